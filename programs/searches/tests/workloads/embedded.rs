//! A store in a program that crashes.

use std::fs::{self, File};
use std::io::Write;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use samestep_sim::{Chaos, Down, Test};
use samestep_test_support::require;
use samestep_workloads::oracle::{Answer, Set, SetOperation, SetOutcome};
use samestep_workloads::{Client, Fallible, Workload};

use crate::{assert_finds, assert_passes, guest_support};

/// An empty file for each element. The variable `BUG` selects a bug.
#[derive(Clone)]
struct Files(Arc<Mutex<String>>);

fn has_bug(name: &str) -> bool {
    std::env::var("BUG").is_ok_and(|bug| bug == name)
}

impl Client<Set> for Files {
    fn open(path: &str) -> Fallible<Self> {
        if has_bug("no second open") && fs::exists(path)? {
            return Err("the lock file exists\nremove it".into());
        }
        fs::create_dir_all(path)?;
        for directory in [path, "."] {
            File::open(directory)?.sync_all()?;
        }
        Ok(Self(Arc::new(Mutex::new(path.to_owned()))))
    }

    fn call(&mut self, operation: SetOperation) -> Fallible<Answer<SetOutcome>> {
        // The workload must not depend on the program's output.
        write!(std::io::stdout(), "no end of line")?;
        assert!(!has_bug("panic") || operation != SetOperation::Add(20), "the page is corrupt");
        while has_bug("hang") && operation == SetOperation::Add(20) {
            std::thread::sleep(Duration::from_secs(1));
        }
        let directory = self.0.lock().unwrap();
        match operation {
            SetOperation::Add(20) if has_bug("error") => return Err("wrong checksum".into()),
            SetOperation::Add(element) => drop(File::create(format!("{directory}/{element}"))?),
            SetOperation::Remove(element) => drop(fs::remove_file(format!("{directory}/{element}"))),
            SetOperation::Read => {
                let names = fs::read_dir(&*directory)?
                    .map(|entry| Ok(entry?.file_name().to_string_lossy().parse()?));
                return Ok(Answer::Done(SetOutcome::Elements(names.collect::<Fallible<_>>()?)));
            }
        }
        if !has_bug("no sync") {
            File::open(&*directory)?.sync_all()?;
        }
        Ok(Answer::Done(SetOutcome::Changed))
    }
}

impl Drop for Files {
    fn drop(&mut self) {
        assert!(!has_bug("no close"), "the store cannot be closed");
    }
}

fn workload(bug: &'static str) -> Workload<Set> {
    Workload::new(Set::new())
        .pause(Duration::from_millis(100))
        .program(move |program| program.env("BUG", bug))
}

fn with_one_reboot(test: &mut Test, bug: &'static str, how: Down) {
    workload(bug).embedded::<Files>(test, "store");
    test.chaos(Chaos::none().for_secs(2));
    test.inject("reboot", move |faults| async move {
        faults.sleep(Duration::from_secs(1)).await;
        faults.reboot("store", how, Duration::from_millis(100)).await;
        Ok(())
    });
}

#[test]
fn the_history_outlives_the_program() {
    require!(guest_support());
    let define = |test: &mut Test, bug| {
        workload(bug).embedded::<Files>(test, "store");
        test.chaos(Chaos::datacenter().for_secs(2));
    };
    let report = assert_passes(4, |test| define(test, "none"));
    assert!(report.contains("confirmed writes"), "{report}");
    assert_finds(32, "are lost", |test| define(test, "no sync"));
}

#[test]
fn a_failure_of_the_store_fails_the_test() {
    require!(guest_support());
    let cases = [
        ("no second open", Down::Crash, " confirmed writes: the lock file exists remove it"),
        ("error", Down::Crash, "the store has failed: wrong checksum"),
        ("panic", Down::Crash, "the page is corrupt"),
        ("no close", Down::Graceful, "the store cannot be closed"),
    ];
    for (bug, how, failure) in cases {
        assert_finds(4, failure, |test| with_one_reboot(test, bug, how));
    }
}

#[test]
fn a_call_that_never_returns_fails_the_test() {
    require!(guest_support());
    for (clients, failure) in [(1, "the call Add(20) has not returned"), (3, "without faults: Add(20)")] {
        assert_finds(1, failure, |test| {
            workload("hang")
                .clients(clients)
                .duration(Duration::from_secs(5))
                .embedded::<Files>(test, "store");
        });
    }
}

#[test]
fn two_stores_share_a_test() {
    require!(guest_support());
    assert_passes(1, |test| {
        for name in ["first", "second"] {
            workload("none").duration(Duration::from_secs(1)).embedded::<Files>(test, name);
        }
    });
}

#[test]
fn a_store_that_restarts_may_fail() {
    require!(guest_support());
    assert_passes(2, |test| {
        let workload = workload("error").duration(Duration::from_secs(3));
        workload.embedded::<Files>(test, "store").restarts(Duration::from_millis(100));
        test.known("wrong checksum");
    });
}
