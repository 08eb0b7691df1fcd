//! Links the counter once more, statically. Cargo has no setting that does this for one binary.

use std::env;
use std::process::Command;

fn main() {
    let source = "src/bin/counter.rs";
    println!("cargo::rerun-if-changed={source}");
    let variable = |name| env::var(name).unwrap();
    let status = Command::new(variable("RUSTC"))
        .args([
            source,
            "--edition=2024",
            "-Ctarget-feature=+crt-static",
            "--target",
            &variable("TARGET"),
            "-o",
        ])
        .arg(variable("OUT_DIR") + "/static-counter")
        .status();
    assert!(status.unwrap().success(), "cannot link statically: install the C library's static archive");
}
