//! Runs `play` until a signal or a deadline ends it.

use std::fs;
use std::io::Read;
use std::process::{Child, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use samestep_lmdb_replay::snapshot::{LogTag, SnapshotStore};
use samestep_noun::Noun;
use samestep_test_support::wait_until;

use crate::kernel::{self, Logged};
use crate::model::{command, scratch, text};
use crate::play::check;

/// The CPU time that `child` has used in user mode, in clock ticks: field 14 of `/proc/PID/stat`.
fn user_ticks(child: &Child) -> u64 {
    let stat = fs::read_to_string(format!("/proc/{}/stat", child.id())).unwrap();
    stat.rsplit_once(')').unwrap().1.split_whitespace().nth(11).unwrap().parse().unwrap()
}

/// A kernel that loops endlessly if the data of a card is a cell: `[battery sample kernel]`. The battery is
/// `[6 [3 0 55] [9 2 0 1] [[1 0] 0 7]]`.
pub(crate) fn looping() -> Vec<Logged> {
    let arm: Noun = "[[1 6 [3 0 55] [9 2 0 1] [1 0] 0 7] [1 0] 0 1]".parse().unwrap();
    let kernel = Noun::from(((0, 0, 0, arm), 0));
    let boot = Noun::from((1, 0, 0, kernel));
    let log = |number: u64, noun: Noun| Logged { number, mug: 0, jam: noun.jam() };
    let mut events = vec![log(1, boot), log(2, 0.into())];
    for data in [7.into(), Noun::from((1, 2)), 7.into()] {
        kernel::append(&mut events, ("test", data));
    }
    events
}

/// An interrupt or a deadline inside an endless event saves the state before it, and reports that.
#[test]
fn an_interrupt_saves_the_state() {
    let dir = scratch();
    let (pier, state) = (dir.path().join("pier"), dir.path().join("state"));
    drop(kernel::write(&pier, &looping(), &[]));
    let saved = || {
        let mut tag = [0; 16];
        tag[1] = 1;
        let store = SnapshotStore::new(&state, LogTag(tag));
        store.load(u64::MAX).unwrap().snapshot.map(|snapshot| snapshot.number)
    };
    for signal in [Signal::INT, Signal::TERM] {
        if state.exists() {
            fs::remove_dir_all(&state).unwrap();
        }
        let mut playing = command(&["play", "--state", text(&state), "--snap-at", "1", text(&pier)]);
        let mut child = playing.stderr(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
        // The signal handlers are installed before the first state is saved. After event 3, only event 4 computes.
        wait_until("the state after event 3 is saved", || saved() == Some(3));
        let before = user_ticks(&child);
        wait_until("event 4 runs", || user_ticks(&child) >= before + 5);
        kill_process(Pid::from_child(&child), signal).unwrap();
        let mut error = String::new();
        child.stderr.take().unwrap().read_to_string(&mut error).unwrap();
        assert_eq!(child.wait().unwrap().code(), Some(4), "{error}");
        assert!(error.contains("stopped after event 3"), "{error}");
        assert_eq!(saved(), Some(3));
    }
    let start = ["play", "--state", text(&state), "--timeout", "1", text(&pier)];
    check(&["verify", "--replay", "--timeout", "0", text(&pier)], 4, "has no jets");
    check(&start, 4, "event 4 failed: the formula exceeded its time limit");
    check(
        &["play", "--fuel", "100000", text(&pier)],
        4,
        "event 4 failed: the formula needs more than its limit",
    );
    check(&["play", "-n", "3", text(&pier)], 0, "");
}
