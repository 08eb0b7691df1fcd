//! The programs that rows need besides Cargo, and their installation.

use std::env;
use std::error::Error;
use std::ffi::OsString;
use std::fs::File;
use std::path::Path;
use std::process::{Command, Stdio};

/// A program, a library or an image. Both commands are for `sh`, and run in the root of the repository.
#[derive(Debug)]
pub(super) struct Tool {
    pub(super) name: &'static str,
    /// Succeeds if the tool is there. Without it, `install` runs each time, and its success counts.
    probe: Option<&'static str>,
    install: &'static str,
    /// The directory of its programs, if it is not in `PATH`.
    bin: Option<&'static str>,
    /// The way to get it if `install` fails.
    pub(super) advice: &'static str,
}

impl Tool {
    /// Installs the tool if it is missing. Returns whether it is there.
    pub(super) fn provide(&self, root: &Path, path: &OsString, lock: &Path) -> Result<bool, Box<dyn Error>> {
        let succeeds = |script: &str| {
            let mut shell = Command::new("sh");
            shell.args(["-c", script]).current_dir(root).env("PATH", path);
            shell
                .stdin(Stdio::null())
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .status()
                .map(|status| status.success())
        };
        let is_there = || self.probe.map(succeeds).transpose();
        if is_there()? == Some(true) {
            return Ok(true);
        }
        // Rows run side by side, and apt fails if another instance runs.
        let lock = File::create(lock)?;
        lock.lock()?;
        Ok(is_there()? == Some(true) || succeeds(self.install)? && is_there()? != Some(false))
    }
}

/// The value of `PATH`, followed by the directories of `tools`.
#[expect(clippy::disallowed_methods, reason = "a command: it reads its environment")]
pub(super) fn path<'a>(
    root: &Path,
    tools: impl Iterator<Item = &'a Tool>,
) -> Result<OsString, Box<dyn Error>> {
    let own = env::var_os("PATH").unwrap_or_default();
    let added = tools.filter_map(|tool| Some(root.join(tool.bin?)));
    Ok(env::join_paths(env::split_paths(&own).chain(added))?)
}

macro_rules! debian {
    ($package:literal, $probe:literal) => {
        Tool {
            name: $package,
            probe: Some($probe),
            install: concat!("[ $(id -u) = 0 ] && apt-get update && apt-get install --yes ", $package),
            bin: None,
            advice: concat!("apt-get install ", $package),
        }
    };
}

macro_rules! conda_forge {
    ($program:literal) => {
        conda_forge!($program, $program)
    };
    ($program:literal, $package:literal) => {
        Tool {
            name: $program,
            probe: Some(concat!("command -v ", $program)),
            install: concat!(
                "micromamba create --yes --channel conda-forge --prefix \"$PWD\"/target/tools/",
                $program,
                " ",
                $package
            ),
            bin: Some(concat!("target/tools/", $program, "/bin")),
            advice: concat!("install ", $program, ", or micromamba to fetch it"),
        }
    };
}

macro_rules! rustup {
    ($name:literal, $probe:literal, $install:literal) => {
        Tool {
            name: $name,
            probe: Some($probe),
            install: concat!("timeout 300 ", $install),
            bin: None,
            advice: $install,
        }
    };
}

macro_rules! rust_target {
    ($target:literal) => {
        Tool {
            name: $target,
            probe: Some(concat!("test -d \"$(rustc --print target-libdir --target ", $target, ")\"")),
            install: concat!("timeout 300 rustup target add ", $target),
            bin: None,
            advice: concat!("rustup target add ", $target),
        }
    };
}

pub(super) const ARM64_GCC: Tool = debian!(
    "gcc-aarch64-linux-gnu libc6-dev-arm64-cross",
    "echo '#include <stdio.h>' | aarch64-linux-gnu-gcc -E -"
);
pub(super) const CHROMIUM: Tool =
    debian!("chromium", "command -v chromium || command -v chromium-browser || command -v google-chrome");
pub(super) const GDB: Tool = debian!("gdb", "command -v gdb");
pub(super) const JAVA: Tool = debian!("default-jdk-headless", "command -v javac");
pub(super) const LMDB: Tool = debian!("liblmdb-dev", "echo '#include <lmdb.h>' | ${CC:-cc} -E -");
pub(super) const NODE: Tool = debian!("nodejs", "command -v node");
pub(super) const QEMU_USER: Tool = debian!("qemu-user", "command -v qemu-aarch64");
pub(super) const RUBY: Tool = debian!("ruby", "command -v ruby");
pub(super) const VALGRIND: Tool = debian!("valgrind", "command -v valgrind");

pub(super) const ACTIONLINT: Tool = conda_forge!("actionlint");
pub(super) const DENY: Tool = conda_forge!("cargo-deny");
pub(super) const GO: Tool = conda_forge!("go", "go-nocgo");
pub(super) const MDBOOK: Tool = conda_forge!("mdbook");
pub(super) const NEXTEST: Tool = conda_forge!("cargo-nextest");

pub(super) const CLIPPY: Tool = rustup!("clippy", "cargo clippy --version", "rustup component add clippy");
pub(super) const RUSTFMT: Tool = rustup!("rustfmt", "rustfmt --version", "rustup component add rustfmt");
pub(super) const RUST_SOURCE: Tool = rustup!(
    "rust-src",
    "test -f \"$(rustc --print sysroot)\"/lib/rustlib/src/rust/library/Cargo.lock",
    "rustup component add rust-src"
);

pub(super) const ARM64_STD: Tool = rust_target!("aarch64-unknown-linux-gnu");
pub(super) const MACOS_STD: Tool = rust_target!("aarch64-apple-darwin");
pub(super) const WINDOWS_STD: Tool = rust_target!("x86_64-pc-windows-msvc");

// A whole toolchain is not installed unasked.
pub(super) const NIGHTLY: Tool = Tool {
    name: "nightly",
    probe: Some("rustup run nightly rustc --version"),
    install: "false",
    bin: None,
    advice: "rustup toolchain install nightly --profile minimal",
};
pub(super) const MIRI: Tool = Tool {
    name: "miri",
    probe: Some("rustup run nightly cargo miri --version"),
    advice: "rustup toolchain install nightly --component miri,rust-src",
    ..NIGHTLY
};

pub(super) const LAST_RELEASE: Tool = Tool {
    name: "the last release",
    probe: Some("git cat-file -e $(cat .ci/last-release)"),
    install: "false",
    bin: None,
    advice: "git fetch --unshallow",
};
/// Its build takes many minutes, so only the long mode makes one, without optimization.
pub(super) const SEMVER_CHECKS: Tool = Tool {
    name: "cargo-semver-checks",
    probe: Some("command -v cargo-semver-checks"),
    install: "[ \"$SAMESTEP_LONG\" = 1 ] && cargo install --locked --debug --root target/tools/semver-checks \
        --config profile.dev.debug=false --config 'profile.dev.package.\"*\".opt-level=0' cargo-semver-checks@0.51.0",
    bin: Some("target/tools/semver-checks/bin"),
    advice: "cargo install --locked cargo-semver-checks",
};

// Without arguments, these scripts install all that they know. The long mode needs that.
pub(super) const SERVERS: Tool = Tool {
    name: "servers",
    probe: None,
    install: "[ \"$SAMESTEP_LONG\" = 1 ] || set -- redis-server python-sdk go-tickets; programs/servers/install \"$@\"",
    // The example of the README runs the Redis in `PATH`.
    bin: Some("programs/target/servers/redis-server/bin"),
    advice: "run programs/servers/install to see why",
};
pub(super) const ROOTS: Tool = Tool {
    name: "root directories",
    probe: None,
    install: "[ \"$SAMESTEP_LONG\" = 1 ] || set -- musl; programs/servers/install-root \"$@\"",
    bin: None,
    advice: "run programs/servers/install-root as root",
};
pub(super) const IMAGES: Tool = Tool {
    name: "images",
    probe: None,
    install: "[ \"$SAMESTEP_LONG\" = 1 ] || set -- busybox; cli/tests/make-images cli/target/images \"$@\"",
    bin: None,
    advice: "run `cli/tests/make-images cli/target/images` as root",
};
