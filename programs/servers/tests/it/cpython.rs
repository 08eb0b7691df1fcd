//! CPython's own tests of the operating system, from Debian's package. Linux runs them too, and is the judge.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use programs_servers::find_root;
use samestep_sim::DiskImage;
use samestep_test_support::{Capability, Missing, require, size};

use crate::roots::script;

/// The quick ones come first.
const MODULES: [&str; 10] =
    ["select", "time", "posix", "fcntl", "os", "mmap", "socket", "subprocess", "threading", "signal"];

/// Its thread counts while it waits, without a system call. Time does not pass meanwhile, so the count runs out.
/// No call gets a wrong answer, and the node warns of the loop.
const BUSY_THREAD: &str = "test_can_interrupt_tight_loops";

#[test]
fn at_most_one_test_in_a_hundred_fails_and_none_by_a_wrong_answer() {
    let root = require!(find_root("debian"));
    let (mut passed, mut failed) = (0, BTreeMap::new());
    let modules = &MODULES[..size(3, MODULES.len())];
    // On Linux, the tests mostly sleep.
    let start = |module| {
        let root = root.clone();
        thread::spawn(move || on_linux(&root, module))
    };
    for (module, linux) in modules.iter().zip(modules.iter().copied().map(start).collect::<Vec<_>>()) {
        let linux = outcomes(&require!(linux.join().unwrap()));
        let mut node = outcomes(&on_node(&root, module));
        println!("test_{module} has run");
        let is_counted = |(name, outcome): &(String, String)| outcome == "ok" && !name.ends_with("openpty");
        for (name, _) in linux.into_iter().filter(is_counted) {
            match node.remove(&name).unwrap_or_else(|| "not run".to_owned()) {
                outcome if outcome == "ok" => passed += 1,
                outcome => _ = failed.insert(name, outcome),
            }
        }
    }
    println!("{passed} passed, and {} did not: {failed:#?}", failed.len());
    assert!(passed > 100 && failed.len() * 100 <= passed + failed.len());
    assert!(
        failed.iter().all(|(name, outcome)| !outcome.starts_with("wrong") || name.ends_with(BUSY_THREAD))
    );
}

/// The outcomes in the output of `files/cpython.py`, by the name of their test.
fn outcomes(output: &str) -> BTreeMap<String, String> {
    assert!(output.contains("= done"), "{output}");
    let ends = output.lines().filter_map(|line| line.strip_prefix("= ")?.split_once(' '));
    ends.map(|(name, outcome)| (name.to_owned(), outcome.to_owned())).collect()
}

/// The run has no faults.
fn on_node(root: &Path, module: &'static str) -> String {
    let (root, output) = (root.to_owned(), Arc::new(Mutex::new(String::new())));
    let own = Arc::clone(&output);
    DiskImage::prepare(move |node| {
        let output = Arc::clone(&own);
        let python =
            script(&root, "exec python3 cpython.py $0").arg(module).compute_limit(Duration::from_secs(600));
        let run =
            python.on_line(move |line| output.lock().unwrap().extend([line, "\n"])).run(node.providers());
        async move { Ok(run.await?) }
    });
    output.lock().unwrap().clone()
}

/// Runs as the same user in the same root, with a `/tmp` and a loopback of its own.
fn on_linux(root: &Path, module: &str) -> Result<String, Missing> {
    const SCRIPT: &str = r#"
        mount -t proc proc "$0/proc"; mount --rbind /dev "$0/dev"; mount -t tmpfs tmp "$0/tmp"; cp files/cpython.py "$0/tmp"
        chroot "$0" python3 -Bc 'import fcntl, socket; fcntl.ioctl(socket.socket(), 0x8914, b"lo".ljust(16, b"\0") + b"\1")'
        echo mounted
        exec env -i PATH="$PATH" HOME=/ chroot --userspec=1000:1000 "$0" /usr/bin/python3 /tmp/cpython.py "$1""#;
    let mut unshare = Command::new("unshare");
    unshare.args(["--mount", "--net", "sh", "-ec", SCRIPT]).arg(root).arg(module).stdin(Stdio::null());
    let output = unshare.output().map_err(|error| Capability::Mount.missing(error))?;
    if !output.stdout.starts_with(b"mounted") {
        return Err(Capability::Mount.missing(String::from_utf8_lossy(&output.stderr)));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
