//! Tests that start processes. A child has copies of all descriptors for a moment, so these tests run one at a time.
#![cfg(target_os = "linux")]
#![expect(clippy::unwrap_used, reason = "a test may panic")]

#[path = "it/model.rs"]
mod model;

use std::io::{BufRead, BufReader, Write};
use std::process::Stdio;
use std::sync::Mutex;

use samestep_multilog::{MultiLog, Options};
use samestep_test_support::power::scratch;
use samestep_test_support::{Mount, child, require, size};

use crate::model::{Item, Model, Op, batch, small};

static ALONE: Mutex<()> = Mutex::new(());

#[test]
fn kills_lose_no_acknowledged_batch() {
    child::enter(|| {
        let (logs, _) = MultiLog::open("logs", small()).unwrap();
        let mut model = Model::read(&logs).unwrap();
        loop {
            logs.write(model.step()).unwrap();
            println!("\nstep {}", model.steps());
        }
    });
    let (_alone, dir) = (ALONE.lock(), scratch());
    for kill in 0..size(12, 200) {
        let mut child = child::command().current_dir(dir.path()).stdout(Stdio::piped()).spawn().unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap);
        let mut steps = lines.filter_map(|line| line.strip_prefix("step ")?.parse::<u64>().ok());
        let seen = steps.nth(kill % 23).unwrap();
        child.kill().unwrap();
        child.wait().unwrap();
        let found = Model::read(&MultiLog::open(dir.path().join("logs"), small()).unwrap().0).unwrap();
        assert!(found.steps() >= steps.last().unwrap_or(seen));
        assert_eq!(found, Model::after_steps(found.steps()));
    }
}

#[test]
fn a_removal_frees_a_disk_that_another_program_has_filled() {
    let (_alone, dir) = (ALONE.lock(), scratch());
    let _disk = require!(Mount::new(&["-t", "tmpfs", "-o", "size=24m", "none"], dir.path()));
    let open = || {
        MultiLog::open(dir.path().join("logs"), small().segment_bytes(Options::default().segment_bytes))
            .unwrap()
            .0
    };
    let (logs, mut model) = (open(), Model::default());
    let mut write = |logs: &MultiLog, ops: &[_]| logs.write(batch(ops)).map(|()| model.apply(ops).unwrap());
    let append = |id, len| (id, Op::Append(Item { tag: id, len }, None));
    write(&logs, &[(0, Op::Create(1)), (1, Op::Create(1))]).unwrap();
    (0..100).for_each(|_| write(&logs, &[append(0, 10_000), append(1, 100_000)]).unwrap());
    let mut other = std::fs::File::create(dir.path().join("other")).unwrap();
    while other.write_all(&[1; 4096]).is_ok() {}
    for len in [100_000, 1000, 0] {
        let error = std::iter::repeat_with(|| write(&logs, &[append(1, len)])).find_map(Result::err).unwrap();
        assert!(error.is_no_space(), "{error:?}");
    }
    logs.close().unwrap();

    let logs = open();
    write(&logs, &[(1, Op::Remove)]).unwrap();
    (0..20).for_each(|_| write(&logs, &[append(0, 100_000)]).unwrap());
    drop(logs);
    assert_eq!(Model::read(&open()).unwrap(), model);
}

#[test]
fn a_forked_child_leaves_the_logs_to_its_parent() {
    let _alone = ALONE.lock();
    samestep_test_support::fork::isolated(|| {
        let dir = scratch();
        let logs = samestep_test_support::fork::drop_in_child(MultiLog::open(dir.path(), small()).unwrap().0);
        let mut model = Model::default();
        logs.write(model.step()).unwrap();
        logs.close().unwrap();
        assert_eq!(Model::read(&MultiLog::open(dir.path(), small()).unwrap().0).unwrap(), model);
    });
}
