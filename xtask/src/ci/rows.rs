//! The table of checks. The rows of a workspace run in this order, so the short ones come first.

use crate::ci::packages::{Package, Workspace};
use crate::ci::row::{Filter, Mode, Row};
use crate::ci::tools::{
    ACTIONLINT, ARM64_GCC, ARM64_STD, CHROMIUM, CLIPPY, DENY, GDB, GO, IMAGES, JAVA, LAST_RELEASE, LMDB,
    MACOS_STD, MDBOOK, MIRI, NEXTEST, NIGHTLY, NODE, QEMU_USER, ROOTS, RUBY, RUST_SOURCE, RUSTFMT,
    SEMVER_CHECKS, SERVERS, VALGRIND, WINDOWS_STD,
};

/// A command for the root workspace's tests, with the features that add tests. All rows use the same ones, to share a build.
macro_rules! with_features {
    ($command:literal) => {
        concat!(
            $command,
            " --features samestep-emission/prometheus,samestep-lane-runner/check,samestep-lmdb-replay/cli,",
            "samestep-lmdb-replay/ipc,samestep-uring-rt/cli,samestep-wal/cli",
        )
    };
}

pub(super) const ROWS: &[Row] = &[
    Row {
        name: "rustfmt",
        is_quick: true,
        commands: &[".ci/rustfmt"],
        files: &["*.rs", ".ci/rustfmt", "rustfmt.toml"],
        needs: &[RUSTFMT],
        ..ROW
    },
    Row {
        name: "links",
        is_quick: true,
        commands: &[".ci/links"],
        files: &["*.md", ".ci/links", "docs"],
        runs_always: true,
        ..ROW
    },
    Row {
        name: "version",
        is_quick: true,
        commands: &[".ci/version"],
        files: &[".ci/last-release", ".ci/version", "CHANGELOG.md", "programs/Cargo.toml"],
        ..ROW
    },
    Row {
        name: "book",
        is_quick: true,
        commands: &["mdbook build docs/guide"],
        files: &["docs/guide"],
        runs_always: true,
        needs: &[MDBOOK],
        ..ROW
    },
    Row {
        name: "workflows",
        commands: &[
            "actionlint -shellcheck= -pyflakes=",
            "actionlint -shellcheck= -pyflakes= docs/scale-out/github-actions.yml docs/scale-out/compose/github-actions.yml",
        ],
        files: &[".github", "docs/scale-out"],
        needs: &[ACTIONLINT],
        ..ROW
    },
    Row {
        name: "deny",
        commands: &[".ci/deny"],
        files: &["*Cargo.lock", "*Cargo.toml", ".ci/deny", "deny.toml"],
        needs: &[DENY],
        ..ROW
    },
    Row {
        name: "built-once",
        is_quick: true,
        commands: &[".ci/built-once"],
        files: &["*Cargo.lock", "*Cargo.toml", ".ci/built-once"],
        ..ROW
    },
    Row {
        name: "own-lanes",
        commands: &[".ci/own-lanes"],
        packages: |package| package.is_in(&["crates/lane-runner"]),
        files: &[".ci/own-lanes", "examples/own-lanes"],
        ..ROW
    },
    Row {
        name: "semver",
        commands: &[".ci/semver"],
        packages: |package| package.is_in(&["crates"]),
        files: &[".ci/last-release", ".ci/semver", ".ci/semver.awk", "CHANGELOG.md"],
        needs: &[LAST_RELEASE, SEMVER_CHECKS],
        ..ROW
    },
    Row {
        name: "miri",
        commands: &[".ci/miri"],
        packages: |package| package.is_in(&["crates/provider-traits", "crates/uring-rt"]),
        files: &[".ci/miri"],
        needs: &[MIRI],
        ..ROW
    },
    Row {
        name: "doc-coverage",
        commands: &[".ci/doc-coverage"],
        packages: |package| package.is_in(&["crates"]),
        files: &[".ci/doc-coverage"],
        only_in: Some(Mode::Long),
        needs: &[NIGHTLY],
        ..ROW
    },
    Row {
        name: "benches",
        commands: &[".ci/benches"],
        packages: |package| package.is_in(&["crates"]),
        files: &[".ci/benches", "benches", "clippy.toml"],
        only_in: Some(Mode::Long),
        needs: &[CLIPPY],
        ..ROW
    },
    // The root workspace.
    Row {
        name: "tidy",
        is_quick: true,
        commands: &["cargo xtask tidy"],
        files: &["LICENSE-APACHE", "LICENSE-MIT"],
        runs_always: true,
        ..ROOT
    },
    Row {
        name: "clippy",
        is_quick: true,
        commands: &[
            "cargo clippy --quiet --workspace --all-features --all-targets -- -D warnings",
            "cargo clippy --quiet --workspace --all-features --test check --test sanitized --test vm -- -D warnings",
        ],
        ..ROOT_LINT
    },
    Row {
        name: "clippy-no-features",
        // As users build the crates: without the tests and the lanes, which turn on more features.
        commands: &["cargo clippy --quiet --workspace --exclude samestep-lanes* --exclude samestep-replica \
            --no-default-features -- -D warnings"],
        only_in: Some(Mode::Default),
        ..ROOT_LINT
    },
    Row {
        name: "clippy-each-feature",
        commands: &[".ci/feature-sets", ".ci/feature-sets --all-targets"],
        files: &[".ci/feature-sets", "clippy.toml"],
        only_in: Some(Mode::Long),
        ..ROOT_LINT
    },
    // These rows check the columns of docs/guide/src/install.md.
    Row {
        name: "windows",
        is_quick: true,
        commands: &[
            ".ci/cross-check x86_64-pc-windows-msvc --workspace --all-features --exclude samestep-lane* \
            --exclude samestep-lmdb-* --exclude samestep-multilog --exclude samestep-outbox --exclude samestep-replica \
            --exclude samestep-test-support \
            --exclude samestep-integration-tests --exclude samestep-tokio-providers --exclude samestep-wal --exclude samestep-xtask",
        ],
        needs: &[WINDOWS_STD],
        ..ROOT_CROSS
    },
    Row {
        name: "macos",
        is_quick: true,
        commands: &[".ci/cross-check aarch64-apple-darwin --workspace --all-features"],
        needs: &[MACOS_STD],
        ..ROOT_CROSS
    },
    Row {
        name: "arm64",
        is_quick: true,
        // The published crates and features with Linux-specific code. The row `macos` checks the portable code on arm64.
        commands: &[".ci/cross-check aarch64-unknown-linux-gnu -p samestep-guest -p samestep-lane-runner \
            -p samestep-lmdb-log -p samestep-multilog -p samestep-sim -p samestep-tokio-providers -p samestep-uring-rt -p samestep-wal \
            --features samestep-lane-runner/check,samestep-sim/intercept,samestep-uring-rt/cli,samestep-uring-rt/stall-symbols"],
        only_in: Some(Mode::Default),
        needs: &[ARM64_STD],
        ..ROOT_CROSS
    },
    Row {
        name: "arm64-all",
        commands: &[".ci/cross-check aarch64-unknown-linux-gnu --workspace --all-features"],
        only_in: Some(Mode::Long),
        needs: &[ARM64_STD],
        ..ROOT_CROSS
    },
    Row {
        name: "tests",
        is_quick: true,
        commands: &[with_features!("SAMESTEP_MEDIUM=1 cargo test --workspace")],
        filter: Filter::Tests,
        wants: &[CHROMIUM, LMDB, VALGRIND],
        ..ROOT
    },
    Row {
        name: "samestep-check",
        // Only the first command builds the example that these tests run.
        commands: &[
            with_features!("cargo test --workspace --no-run"),
            with_features!("cargo test --workspace --test check"),
        ],
        packages: |package| package.is_in(&["crates/lane-runner"]),
        ..ROOT
    },
    Row {
        name: "nextest",
        // The row `tests` runs all of guest's tests. A process per test can only change how a node starts and ends.
        commands: &[with_features!(
            "cargo nextest run --workspace --filterset \
            package(=samestep-guest)&test(/^(cleanup|node|start|termination)::/)"
        )],
        packages: |package| package.is_in(&["crates/guest"]),
        only_in: Some(Mode::Default),
        needs: &[NEXTEST],
        ..ROOT
    },
    Row {
        name: "nextest-all",
        commands: &[with_features!("cargo nextest run --workspace --filterset package(=samestep-guest)")],
        packages: |package| package.is_in(&["crates/guest"]),
        only_in: Some(Mode::Long),
        needs: &[NEXTEST],
        ..ROOT
    },
    Row {
        name: "single-threaded-openraft",
        commands: &["cargo check -p samestep-wal --features openraft,openraft/singlethreaded"],
        packages: |package| package.is_in(&["crates/wal"]),
        only_in: Some(Mode::Long),
        ..ROOT
    },
    Row {
        name: "lmdb-without-piers",
        commands: &["cargo test -p samestep-lmdb-replay --no-default-features"],
        packages: |package| package.is_in(&["crates/lmdb-replay"]),
        only_in: Some(Mode::Long),
        ..ROOT
    },
    Row {
        name: "intercept",
        commands: &["cargo test --workspace --features samestep-sim/intercept --test intercept"],
        packages: |package| package.is_in(&["crates/sim"]),
        ..ROOT
    },
    Row {
        name: "intercept-all",
        commands: &["cargo test -p samestep-sim --features intercept --lib --test it"],
        packages: |package| package.is_in(&["crates/sim"]),
        only_in: Some(Mode::Long),
        ..ROOT
    },
    Row {
        name: "rustdoc",
        commands: &[
            "RUSTDOCFLAGS=-Dwarnings cargo doc --quiet --workspace --no-deps --all-features",
            ".ci/doc-pages",
        ],
        files: &[".ci/doc-pages"],
        ..ROOT
    },
    // The lanes come late, because they keep all cores busy after the other workspace has finished.
    Row { name: "lanes", commands: &["cargo xtask determinism"], filter: Filter::Lanes, ..LANES },
    Row {
        name: "long-lanes",
        is_quick: true,
        // The row above repeats samples. This one compares every case with the lock file.
        // The longest lane takes half a minute on an idle core, and other rows run beside it.
        commands: &["SAMESTEP_LONG=1 cargo xtask determinism --iterations 2 --timeout 600"],
        filter: Filter::Lanes,
        only_in: Some(Mode::Default),
        ..LANES
    },
    Row {
        name: "soak",
        // Unlike `cargo xtask soak`, this uses the build of the rows above.
        commands: &["cargo xtask determinism soak --for 10s"],
        files: &["determinism.seeds"],
        ..LANES
    },
    Row {
        name: "arm64-lanes",
        commands: &[".ci/arm64-lanes"],
        files: &[".ci/arm64-lanes", "determinism.lock"],
        only_in: Some(Mode::Long),
        needs: &[ARM64_STD, ARM64_GCC, QEMU_USER],
        ..LANES
    },
    Row {
        name: "race",
        commands: &["cargo xtask determinism --race=short"],
        only_in: Some(Mode::Long),
        needs: &[RUST_SOURCE],
        ..LANES
    },
    Row {
        name: "address-sanitizer",
        commands: &["cargo xtask determinism --asan=tests"],
        packages: |package| package.is_in(&["crates/lmdb-log", "crates/uring-rt"]),
        only_in: Some(Mode::Long),
        ..ROOT
    },
    Row {
        name: "sanitized",
        commands: &["cargo test -p samestep-lane-runner --test sanitized"],
        packages: |package| package.is_in(&["crates/lane-runner"]),
        only_in: Some(Mode::Long),
        ..ROOT
    },
    // The outer workspace. Its default members share one build.
    Row {
        name: "outer-clippy",
        commands: &[
            "cargo clippy --quiet -p samestep-axum-* -p samestep-cli -p samestep-compose -p samestep-cover \
            -p samestep-durable-kv -p samestep-https-files -p samestep-job-runner -p samestep-models -p samestep-quickstart \
            -p samestep-replicated-kv -p searches --all-features --all-targets -- -D warnings",
        ],
        packages: |package| package.is_in(&["cli", "examples", "programs/models", "programs/searches"]),
        only_in: Some(Mode::Default),
        ..OUTER_LINT
    },
    Row {
        name: "outer-clippy-all",
        commands: &["cargo clippy --quiet --workspace --all-features --all-targets -- -D warnings"],
        only_in: Some(Mode::Long),
        ..OUTER_LINT
    },
    Row {
        name: "cli-elsewhere",
        // The command runs no node on these platforms, but it must build in order to say so.
        commands: &[
            "../.ci/cross-check aarch64-apple-darwin -p samestep-cli",
            "../.ci/cross-check aarch64-unknown-linux-gnu -p samestep-cli",
        ],
        packages: is_cli,
        files: ROOT_CROSS.files,
        only_in: Some(Mode::Long),
        needs: &[ARM64_STD, MACOS_STD],
        ..OUTER
    },
    Row {
        name: "cli-tests",
        // This builds a part of the next row's targets, with the same features.
        commands: &["cargo test --bin samestep --test it"],
        packages: is_cli,
        filter: Filter::Tests,
        wants: &[CHROMIUM, GDB, GO, JAVA, NODE, RUBY, SERVERS, ROOTS, IMAGES],
        ..OUTER
    },
    Row {
        name: "outer-tests",
        commands: &["cargo test"],
        packages: |package| {
            is_outer(package) && package.is_default_member && !package.is_in(NEED_SERVERS) && !is_cli(package)
        },
        filter: Filter::Tests,
        wants: &[CHROMIUM, GDB, SERVERS, ROOTS, IMAGES],
        ..OUTER
    },
    Row {
        name: "some-servers",
        commands: &["cargo test --test it -- redis:: roots::musl:: planted::"],
        packages: |package| package.is_in(NEED_SERVERS),
        filter: Filter::Tests,
        only_in: Some(Mode::Default),
        wants: &[SERVERS, ROOTS],
        ..OUTER
    },
    Row {
        name: "bug-of-axum-shop",
        commands: &["../.ci/planted-bug axum-shop"],
        packages: |package| package.is_in(&["examples/axum-shop"]),
        files: &[".ci/planted-bug"],
        ..OUTER
    },
    Row {
        name: "intercepted-searches",
        commands: &["cargo test -p searches --features intercept --test planted --test strategies"],
        packages: |package| package.is_in(&["programs/searches"]),
        only_in: Some(Mode::Long),
        ..OUTER
    },
    Row {
        name: "all-servers",
        commands: &["cargo test --no-fail-fast -p programs-servers -p payments-program -p races-program"],
        packages: |package| package.is_in(NEED_SERVERS) || package.is_in(&["programs/payments"]),
        only_in: Some(Mode::Long),
        wants: &[SERVERS, ROOTS],
        ..OUTER
    },
    Row {
        name: "bug-of-payments",
        commands: &["../.ci/planted-bug payments"],
        packages: |package| package.is_in(&["programs/payments"]),
        files: &[".ci/planted-bug"],
        only_in: Some(Mode::Long),
        wants: &[SERVERS],
        ..OUTER
    },
    Row {
        name: "100-seeds",
        commands: &[
            "SIM_SEEDS=100 cargo test --workspace --no-fail-fast --exclude samestep-* --exclude integration \
            --exclude searches --exclude programs-servers --exclude payments-program --exclude sdk-program \
            --exclude races-program",
        ],
        packages: |package| package.is_in(&["programs"]),
        only_in: Some(Mode::Long),
        ..OUTER
    },
    Row {
        name: "tokio-suite",
        commands: &[
            "timeout 1h cargo test -p tokio-suite --test suite -- --nocapture on_linux_and_on_a_node",
        ],
        packages: |package| package.is_in(&["programs/tokio-suite"]),
        only_in: Some(Mode::Long),
        ..OUTER
    },
    Row {
        name: "fuzz",
        commands: &["../.ci/fuzz"],
        packages: |package| package.is_in(&["programs/fuzz"]),
        files: &[".ci/fuzz"],
        only_in: Some(Mode::Long),
        ..OUTER
    },
    Row {
        name: "archive",
        commands: &["../.ci/archive"],
        packages: |package| package.is_in(&["cli"]),
        files: &[".ci/archive"],
        only_in: Some(Mode::Long),
        wants: &[SERVERS],
        ..OUTER
    },
];

const ROW: Row = Row {
    name: "",
    commands: &[],
    workspace: None,
    packages: |_| false,
    files: &[],
    runs_always: false,
    filter: Filter::None,
    is_quick: false,
    only_in: None,
    needs: &[],
    wants: &[],
};
const ROOT: Row = Row { workspace: Some(Workspace::Root), packages: |package| !is_outer(package), ..ROW };
const ROOT_LINT: Row = Row { files: &["clippy.toml"], needs: &[CLIPPY], ..ROOT };
const ROOT_CROSS: Row = Row { files: &[".ci/cross-check"], ..ROOT };
const LANES: Row =
    Row { packages: |package| package.is_in(&["lanes", "xtask"]), files: &["determinism.lock"], ..ROOT };
const OUTER: Row = Row { workspace: Some(Workspace::Outer), packages: is_outer, ..ROW };
const OUTER_LINT: Row = Row { files: &["clippy.toml", "programs/clippy.toml"], needs: &[CLIPPY], ..OUTER };

/// The default mode installs only a few of the servers that these packages test.
const NEED_SERVERS: &[&str] = &["programs/races", "programs/servers"];

fn is_cli(package: &Package) -> bool {
    package.name == "samestep-cli"
}

fn is_outer(package: &Package) -> bool {
    package.workspace == Workspace::Outer
}
