//! An operator who does to one node everything that the docs warn of.

use std::fs::{self, File};
use std::hash::{BuildHasher, RandomState};
use std::path::Path;
use std::process::{self, ExitCode};
use std::thread;
use std::time::Duration;

use crate::site::copy;

/// Backs up, restores or empties the directory, and then runs the server for a few seconds.
pub(crate) fn careless_server() -> ExitCode {
    let draw = |count: u64| RandomState::new().hash_one(()) % count;
    match draw(16) {
        0..5 => replace("backup", "outbox"),
        5..11 => replace("outbox", "backup"),
        11 => remove("outbox"),
        _ => {}
    }
    let lifetime = Duration::from_millis(500 + draw(5000));
    thread::spawn(move || {
        thread::sleep(lifetime);
        process::exit(1);
    });
    samestep_outbox::cli::main()
}

/// Replaces `target` by a copy of `source`, if that exists. A crash leaves no partial copy.
fn replace(target: &str, source: &str) {
    if Path::new(source).exists() {
        copy(source, "partial");
        sync(Path::new("partial"));
        remove(target);
        fs::rename("partial", target).unwrap();
    }
}

fn remove(directory: &str) {
    let _may_be_missing = fs::remove_dir_all("trash");
    let _may_be_missing = fs::rename(directory, "trash");
    File::open(".").unwrap().sync_all().unwrap();
}

fn sync(path: &Path) {
    for entry in fs::read_dir(path).into_iter().flatten() {
        sync(&entry.unwrap().path());
    }
    File::open(path).unwrap().sync_all().unwrap();
}
