//! Finds the sources of the dependency tokio, and declares each of its test files as a module.

use std::error::Error;
use std::fmt::Write;
use std::path::Path;
use std::process::Command;
use std::{env, fs};

/// The prefixes of the files about I/O, files, processes, signals, time and the runtime.
const INCLUDED: &str =
    "buffered duplex_stream fs io_ net_ no_rt process_ rt_ signal_ tcp_ test_clock time_ udp uds_ unix_";
/// These need `--cfg tokio_unstable`, and some connect to the internet.
const EXCLUDED: &str = "fs_uring rt_unstable";

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=../Cargo.lock");
    let mut cargo = Command::new(env::var("CARGO")?);
    let output =
        cargo.args(["metadata", "--format-version=1", "--filter-platform", &env::var("TARGET")?]).output()?;
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let metadata: serde_json::Value = serde_json::from_slice(&output.stdout)?;
    let tokio =
        metadata["packages"].as_array().into_iter().flatten().find(|package| package["name"] == "tokio");
    let manifest =
        tokio.and_then(|tokio| tokio["manifest_path"].as_str()).ok_or("tokio is not a dependency")?;

    println!("cargo::rustc-env=TOKIO_MANIFEST={manifest}");

    let files = fs::read_dir(Path::new(manifest).with_file_name("tests"))?;
    let mut files = files.map(|entry| Ok(entry?.path())).collect::<std::io::Result<Vec<_>>>()?;
    files.sort();
    let mut modules = String::new();
    for file in files {
        let name = file.file_stem().unwrap_or_default().to_string_lossy();
        let is_in = |prefixes: &str| prefixes.split(' ').any(|prefix| name.starts_with(prefix));
        if is_in(INCLUDED) && !is_in(EXCLUDED) {
            writeln!(modules, "#[path = {:?}] mod {name};", file.to_string_lossy())?;
        }
    }
    Ok(fs::write(Path::new(&env::var("OUT_DIR")?).join("modules.rs"), modules)?)
}
