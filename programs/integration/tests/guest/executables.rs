//! Executables under the faults and the reports of `sim`.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use samestep_guest::Program;
use samestep_sim::Test;
use samestep_test_support::require;

use crate::{customer, cut_power, search, shop, sleep_secs, support};

pub(crate) fn shell(script: &str) -> Program {
    Program::executable("/bin/sh").args(["-c", script])
}

fn client(test: &mut Test, program: impl Fn() -> Program + Send + Sync + 'static) {
    test.client("customer", move |node| {
        let run = program().run(node.providers());
        async move { Ok(run.await?) }
    });
}

#[test]
fn a_power_cut_ends_all_processes_and_keeps_only_synced_files() {
    const CHECK: &str = "test \"$(cat orders)\" = pears && test ! -e late && test ! -e /dev/shm/orders";
    const WRITE: &str = "echo pears | tee orders >/dev/shm/orders; (sleep 2.5; : >late) & $SYNC; wait";
    require!(support());
    let report = |program: fn(u32) -> Program| {
        search(16).report(|test| {
            shop(test, program);
            customer(test, || sleep_secs(4));
            cut_power(test);
        })
    };
    let synced = report(|boot| shell(if boot == 0 { WRITE } else { CHECK }).env("SYNC", "sync orders ."));
    assert!(synced.is_ok(), "{}", synced.text());
    assert!(!report(|boot| shell(if boot == 0 { WRITE } else { CHECK }).env("SYNC", "true")).is_ok());
}

#[test]
fn nodes_find_each_other_by_dns() {
    require!(support());
    let report = search(1).report(|test| {
        shop(test, |_| shell("true"));
        client(test, || shell("getent ahostsv4 shop | grep -q '^10\\.' && ! getent hosts nowhere"));
    });
    assert!(report.is_ok(), "{}", report.text());
}

/// nginx runs its workers as this user.
#[test]
fn root_can_become_nobody() {
    const SCRIPT: &str = ": >file; chown nobody:nogroup file && test $(stat -c %u:%g file) = 65534:65534";
    require!(support());
    let report = search(1).report(|test| client(test, || shell(SCRIPT).user("root", 0)));
    assert!(report.is_ok(), "{}", report.text());
}

#[test]
fn the_crash_of_a_child_fails_the_run() {
    require!(support());
    let report = search(1).report(|test| client(test, || shell("sh -c 'kill -SEGV $$'; true")));
    assert!(!report.is_ok() && report.text().contains("crashed with signal 11"), "{}", report.text());
}

#[test]
fn a_replay_names_an_executable_that_has_changed() {
    require!(support());
    let directory = tempfile::tempdir().unwrap();
    let (script, saved) = (directory.path().join("settle"), directory.path().join("saved.txt"));
    let report = |seeds, text: &str| {
        fs::write(&script, text)
            .and_then(|()| fs::set_permissions(&script, PermissionsExt::from_mode(0o755)))
            .unwrap();
        search(seeds).regressions(&saved).report(|test| {
            let script = script.clone();
            client(test, move || Program::executable(&script));
        })
    };
    assert!(!report(1, "#!/bin/sh\nfalse\n").is_ok());
    assert!(!report(0, "#!/bin/sh\nfalse\n").text().contains("has changed"));
    let changed = report(0, "#!/bin/sh\ntrue\n").text().to_owned();
    assert!(
        changed.contains("settle has changed") && changed.matches("has changed").count() == 1,
        "{changed}"
    );
}
