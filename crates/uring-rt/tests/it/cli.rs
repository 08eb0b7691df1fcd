//! Tests of the command `samestep-uring`.

use std::process::Command;

use samestep_test_support::{kernel, require, size};

use crate::machine::{Machine, direct_root, drivers};

/// The value of `--driver`.
fn name_of(driver: Machine) -> &'static str {
    if driver == Machine::Threads { "threads" } else { "ring" }
}

#[test]
fn info_prints_the_driver_and_each_feature() {
    let run = |arguments: &[&str]| {
        Command::new(env!("CARGO_BIN_EXE_samestep-uring")).args(arguments).output().unwrap()
    };
    let output = run(&["info", "--driver", "threads"]);
    let stdout = String::from_utf8(output.stdout).unwrap();
    assert!(output.status.success() && stdout.starts_with("driver    threads\nkernel    "), "{stdout}");
    assert_eq!(run(&["unheard-of"]).status.code(), Some(2));
    assert_eq!(run(&["soak", "--for", "1x"]).status.code(), Some(2));
    let output = run(&["info"]);
    assert_eq!(output.status.success(), kernel::io_uring().is_ok(), "{output:?}");
    require!(kernel::io_uring());
    let stdout = String::from_utf8(output.stdout).unwrap();
    for line in ["\nnode ", "\n    core: cpu ", "\nusable    cpus ", "\nspread    on cpus "] {
        assert!(stdout.contains(line), "{stdout}");
    }
    for line in ["driver    io_uring", "deferred task run       yes", "buffer ring             yes"] {
        assert!(stdout.contains(line), "{stdout}");
    }
}

/// As with `info | head -1`: the text is lost, and nothing else happens.
#[test]
fn closed_stdout_is_not_an_error() {
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let output = Command::new(env!("CARGO_BIN_EXE_samestep-uring"))
        .args(["info", "--driver", "threads"])
        .stdout(writer)
        .output()
        .unwrap();
    let stderr = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success() && !stderr.contains("panicked"), "{stderr}");
}

/// A short soak test on each driver reports no leak, and removes its directory.
#[test]
fn soak_reports_no_leak() {
    for driver in drivers() {
        let root = tempfile::tempdir().unwrap();
        let output = Command::new(env!("CARGO_BIN_EXE_samestep-uring"))
            .args(["soak", "--for", size("1s", "3s"), "--driver", name_of(driver), "--folder"])
            .arg(root.path())
            .output()
            .unwrap();
        let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
        assert!(output.status.success() && stdout.ends_with("flat\n"), "{stdout}{:?}", output.stderr);
        assert_eq!(std::fs::read_dir(root.path()).unwrap().count(), 0);
    }
}

fn run_in(dir: &std::path::Path, arguments: &[&str]) -> (Option<i32>, String, String) {
    let output = Command::new(env!("CARGO_BIN_EXE_samestep-uring"))
        .args(arguments)
        .arg("--folder")
        .arg(dir)
        .output()
        .unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (output.status.code(), text(output.stdout), text(output.stderr))
}

/// The runtime and `latency` read the file that `tune` writes. Both commands remove their own files.
#[test]
fn a_device_is_tuned_and_then_scheduled() {
    let (root, elsewhere) = (require!(direct_root()), tempfile::tempdir().unwrap());
    let properties = elsewhere.path().join("properties");
    let out = properties.to_str().unwrap();
    let driver = name_of(drivers()[0]);
    let tune = |duration| {
        run_in(root.path(), &["tune", "--for", duration, "--size-mib", "8", "--driver", driver, "--out", out])
    };
    // On a slow machine, the command asks for more time.
    let mut runs = ["1s", "8s", "64s", "512s"].into_iter().map(tune);
    let (code, stdout, stderr) = runs.find(|(_, _, stderr)| !stderr.contains("set a longer time")).unwrap();
    assert_eq!(std::fs::read_dir(root.path()).unwrap().count(), 0);
    assert_eq!((code, stdout.as_str()), (Some(0), ""), "{stderr}");
    assert!(stderr.starts_with("this command writes a file of 8.0 MiB in "), "{stderr}");
    let known = samestep_uring_rt::IoProperties::read(&properties).unwrap();
    let text = known.to_string();
    assert!(text.starts_with(&format!("[{}]\n", root.path().display())), "{text}");
    let rates = text.lines().filter_map(|line| line.split_once("s_per_s = ")?.1.parse::<u64>().ok());
    assert_eq!(rates.filter(|rate| *rate > 0).count(), 4, "{text}");
    require!(kernel::io_uring());
    let latency = ["latency", "--for", "1s", "--rounds", "1", "--size-mib", "8", "--properties", out];
    let (code, stdout, stderr) = run_in(root.path(), &latency);
    assert_eq!(std::fs::read_dir(root.path()).unwrap().count(), 0);
    assert_eq!(code, Some(0), "{stderr}");
    for line in ["alone ", "with a bulk load ", "with a scheduled load ", "meanwhile "] {
        assert!(stdout.lines().any(|stderr| stderr.starts_with(line)), "{stdout}");
    }
}

/// A file that is too large for the disk, a missing directory, and incomplete properties are refused.
#[test]
fn invalid_measurement_arguments_are_refused() {
    let root = tempfile::tempdir().unwrap();
    // The second one has 2^64 bytes and a few more.
    for size in ["1000000000000", "17592186044420"] {
        let (code, stdout, stderr) = run_in(root.path(), &["tune", "--size-mib", size]);
        assert_eq!((code, stdout.as_str()), (Some(1), ""), "{stderr}");
        let is_reported =
            stderr.contains("more than half of the") && stderr.contains("choose a smaller --size-mib");
        assert!(is_reported, "{stderr}");
    }
    let nowhere = root.path().join("nowhere");
    let (code, _, stderr) = run_in(&nowhere, &["tune"]);
    assert!(code == Some(1) && stderr.contains("nowhere: No such file or directory"), "{stderr}");
    let properties = root.path().join("properties");
    std::fs::write(&properties, "[0:0]\nreads_per_s = 1\n").unwrap();
    let properties = properties.to_str().unwrap();
    let (code, _, stderr) = run_in(root.path(), &["latency", "--properties", properties]);
    assert!(code == Some(1) && stderr.contains("section [0:0] has no read_bytes_per_s"), "{stderr}");
    assert_eq!(std::fs::read_dir(root.path()).unwrap().count(), 1, "only the properties are there");
}

/// Each completion mode prints its measurements.
#[test]
fn preempt_measures_each_mode() {
    require!(kernel::io_uring());
    let root = tempfile::tempdir().unwrap();
    let output = Command::new(env!("CARGO_BIN_EXE_samestep-uring"))
        .args(["preempt", "--events", "5"])
        .current_dir(root.path())
        .output()
        .unwrap();
    let (stdout, stderr) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success(), "{stderr}");
    for mode in ["deferred", "cooperative"] {
        assert!(stdout.contains(&format!("an event on the latency ring, {mode} task run\n")), "{stdout}");
    }
}
