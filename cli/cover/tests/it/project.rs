//! A user's project, which depends on sim and guest. Its build takes about two CPU minutes, so all tests share it.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

use samestep_test_support::size;

use crate::generator::Generated;

pub(crate) static SMALL: LazyLock<Generated> = LazyLock::new(|| Generated::new(1, size(4, 40)));

/// The directory of the built binaries.
static BUILT: LazyLock<PathBuf> = LazyLock::new(|| {
    let (package, directory) = (Path::new(env!("CARGO_MANIFEST_DIR")), directory());
    let crates = package.join("../../crates");
    let fixture = |name: &str| fs::read_to_string(package.join("tests/fixture").join(name)).unwrap();
    let files = [
        ("Cargo.toml", MANIFEST.replace("CRATES", crates.to_str().unwrap())),
        ("src/lib.rs", fixture("driver.rs")),
        ("src/store.rs", fixture("store.rs")),
        ("src/main.rs", fixture("searches.rs")),
        ("src/generated.rs", SMALL.text()),
        // Its counters fill several pages.
        ("src/large.rs", Generated::new(2, 60).text()),
        ("src/llvm.rs", "mod large;\nfn main() { fixture::run_for_llvm(large::main) }".to_owned()),
    ];
    fs::create_dir_all(directory.join("src")).unwrap();
    for (name, text) in files {
        if fs::read_to_string(directory.join(name)).ok().as_ref() != Some(&text) {
            fs::write(directory.join(name), text).unwrap();
        }
    }
    fs::copy(package.join("../../Cargo.lock"), directory.join("Cargo.lock")).unwrap();
    // Cargo does not notice a new version of its wrapper.
    run(cargo(&["cargo", "clean", "--package=fixture"]));
    run(cargo(&[env!("CARGO_BIN_EXE_samestep-cover"), "cargo", "build", "--bin=fixture"]));
    run(cargo(&["cargo", "rustc", "--bin=llvm", "--", "-Cinstrument-coverage"]));
    run(cargo(&[
        "rustc",
        "--edition=2024",
        "-Cinstrument-coverage",
        "src/large.rs",
        "--out-dir=target/debug",
    ]));
    directory.join("target/debug")
});

pub(crate) fn built(name: &str) -> PathBuf {
    BUILT.join(name)
}

/// An empty directory for the files of one test.
pub(crate) fn output(test: &str) -> PathBuf {
    let path = directory().join("output").join(test);
    let _absent = fs::remove_dir_all(&path);
    fs::create_dir_all(&path).unwrap();
    path
}

/// Runs the binary with probes, and returns its output. `directory` gets the files of its searches.
pub(crate) fn search(directory: &Path, arguments: &[&str]) -> String {
    let mut command = Command::new(built("fixture"));
    command.args(arguments).env("SIM_OUTPUT", directory);
    run(command)
}

/// Returns the standard output of a command, which must succeed.
pub(crate) fn run(mut command: Command) -> String {
    let output = command.env_remove("SIM_SEEDS").env_remove("SIM_TIME").output().unwrap();
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

fn cargo(words: &[&str]) -> Command {
    let mut command = Command::new(words[0]);
    command.args(&words[1..]).current_dir(directory()).env("CARGO_TARGET_DIR", "target");
    command
}

fn directory() -> PathBuf {
    Path::new(env!("CARGO_TARGET_TMPDIR")).join("cover-fixture")
}

const MANIFEST: &str = r#"
workspace = {}
package = { name = "fixture", edition = "2024" }
bin = [{ name = "fixture", path = "src/main.rs" }, { name = "llvm", path = "src/llvm.rs" }]
profile.dev = { debug = false, incremental = false }
[dependencies]
samestep-guest.path = 'CRATES/guest'
samestep-sim.path = 'CRATES/sim'
"#;
