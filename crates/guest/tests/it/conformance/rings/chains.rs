//! The operations of the ring itself.

use std::io::{Write, pipe};
use std::os::fd::OwnedFd;
use std::path::Path;

use super::ring::{
    ASYNC, DRAIN, Entry, FIXED, HARDLINK, HOUR, LINK, MILLISECOND, REGISTER_SYNC_CANCEL, Ring, SELECT, SKIP,
    SQ_ARRAY, SQ_DROPPED, entry, load, new_page, store,
};
use crate::conformance::{Report, is_simulated};
use crate::raw::{call, fd, file_with, owned};

pub(super) fn links(report: &mut Report, _: &Path) {
    let (mut ring, page, file) = (Ring::new(0), new_page(), file_with("table", b"abc"));
    let (reader, mut writer) = pipe().unwrap();
    for (name, first) in [
        ("a whole read", entry!(READ, fd = fd(&file), addr = page, len = 3)),
        ("a short read", entry!(READ, fd = fd(&file), addr = page, len = 4)),
        ("a bad descriptor", entry!(FSYNC, fd = 999)),
        ("a failed fsync", entry!(FSYNC, fd = fd(&reader))),
        ("a failed unlink", entry!(UNLINKAT, fd = libc::AT_FDCWD, addr = c"absent")),
        ("a failed open", entry!(OPENAT, fd = libc::AT_FDCWD, addr = c"absent")),
        ("a timeout", entry!(TIMEOUT, addr = MILLISECOND, len = 1)),
        ("an invalid entry", entry!(UNKNOWN)),
    ] {
        for flags in [LINK, HARDLINK, LINK | ASYNC] {
            let mut results = ring.run(&[Entry { flags, ..first }, entry!(NOP, flags = LINK), entry!(NOP)]);
            // Kernels differ in whether these errors break a link. A node goes on, which is the harder case for a program.
            let varies = matches!(name, "a failed fsync" | "a failed unlink") && flags != HARDLINK;
            if varies && !is_simulated() && results[1..] == [-libc::ECANCELED; 2] {
                results[1..].fill(0);
            }
            report.fact(name, results);
        }
    }
    report.fact("an invalid end", ring.run(&[entry!(NOP, flags = LINK), entry!(UNKNOWN)]));
    ring.submit(&[
        entry!(READ, fd = fd(&reader), addr = page, len = 1),
        entry!(NOP, flags = DRAIN),
        entry!(NOP),
    ]);
    report.fact("before a drain", ring.ready());
    writer.write_all(b"x").unwrap();
    report.fact("after it", [(); 3].map(|()| ring.completions(1)));
    ring.submit(&[
        entry!(NOP, flags = SKIP | LINK),
        entry!(FSYNC, flags = SKIP | LINK, fd = 999),
        entry!(NOP),
    ]);
    report.fact("skipped completions", (ring.completions(1), ring.ready()));
}

pub(super) fn timeouts(report: &mut Report, _: &Path) {
    const ABSOLUTE: i64 = 1;
    const UPDATE: i64 = 2;
    let (mut ring, (reader, _writer)) = (Ring::new(0), pipe().unwrap());
    let long = entry!(TIMEOUT, addr = HOUR, len = 1);
    report.fact("a count", ring.run(&[Entry { off: 2, ..long }, entry!(NOP), entry!(NOP)]));
    for change in
        [entry!(TIMEOUT_REMOVE), entry!(CANCEL), entry!(TIMEOUT_REMOVE, options = UPDATE, off = MILLISECOND)]
    {
        let addr = ring.submit(&[long]);
        ring.submit(&[Entry { addr, ..change }]);
        report.fact("a change", ring.results(2));
        report.fact("again", ring.run(&[Entry { addr, ..change }]));
    }
    let read = entry!(READ, flags = LINK, fd = fd(&reader), addr = new_page(), len = 1);
    report.fact(
        "too slow",
        ring.run(&[read, entry!(LINK_TIMEOUT, flags = LINK, addr = MILLISECOND, len = 1), entry!(NOP)]),
    );
    report.fact(
        "in time",
        ring.run(&[
            entry!(NOP, flags = LINK),
            entry!(LINK_TIMEOUT, flags = LINK, addr = HOUR, len = 1),
            entry!(NOP),
        ]),
    );
    let mut now = [0_i64; 2];
    call!(SYS_clock_gettime, libc::CLOCK_MONOTONIC, &mut now).unwrap();
    ring.submit(&[
        entry!(TIMEOUT, addr = &[now[0] + 600, 0], len = 1, options = ABSOLUTE),
        entry!(TIMEOUT, addr = &now, len = 1, options = ABSOLUTE),
    ]);
    report.fact("an absolute time", ring.completions(1));
    let arguments = [0, 0, crate::raw::Register::value(MILLISECOND)];
    report.add("a limited wait", call!(SYS_io_uring_enter, fd(&ring.file), 0, 1, 9, &arguments, 24));
}

pub(super) fn polls(report: &mut Report, _: &Path) {
    const ALL_OF_FILE: i64 = 3;
    let (mut ring, (reader, mut writer)) = (Ring::new(0), pipe().unwrap());
    let poll = entry!(POLL_ADD, fd = fd(&reader), options = i32::from(libc::POLLIN));
    report.fact(
        "cancel by file",
        ring.run(&[poll, poll, entry!(CANCEL, fd = fd(&reader), options = ALL_OF_FILE)]),
    );
    let target = ring.submit(&[poll]);
    report.add("cancel at once", ring.register(REGISTER_SYNC_CANCEL, &[target, 0, -1, -1, 0, 0, 0, 0], 1));
    report.fact("its target", ring.results(1));
    let multishot = ring.submit(&[Entry { len: 1, ..poll }]);
    for _ in 0..2 {
        writer.write_all(b"x").unwrap();
        report.fact("the write has posted", (ring.ready(), ring.completions(1)));
    }
    ring.submit(&[entry!(POLL_REMOVE, addr = multishot), poll]);
    report.fact("removal", ring.completions(3));
    let epoll: OwnedFd = owned(call!(SYS_epoll_create1, 0));
    let add = entry!(
        EPOLL_CTL,
        fd = fd(&epoll),
        len = libc::EPOLL_CTL_ADD,
        off = fd(&reader),
        addr = &[libc::EPOLLIN, 7, 0]
    );
    report.fact("epoll", ring.run(&[add, add]));
    let mut event = [0; 3];
    report.add("its event", call!(SYS_epoll_wait, fd(&epoll), &mut event, 1, 0).map(|_| event));
}

pub(super) fn full_queues(report: &mut Report, _: &Path) {
    let (mut small, mut other) = (Ring::open(1, 0).unwrap(), Ring::new(0));
    for _ in 0..4 {
        small.submit(&[entry!(NOP)]);
        report.fact("completions and flags", (small.ready(), small.flags()));
    }
    report.fact("all arrive", ([(); 4].map(|()| small.completions(1)), small.flags()));
    report.fact(
        "messages",
        other.run(&[entry!(MSG_RING, fd = fd(&small.file), off = 70, len = 5), entry!(MSG_RING, fd = 1)]),
    );
    report.fact("the message", small.completions(1));
    small.push(&entry!(NOP));
    store(small.word(SQ_ARRAY), 9, 4);
    report.add("an invalid index", small.enter(1, 0, 0).map(|count| (count, load(small.word(SQ_DROPPED)))));
}

pub(super) fn invalid_entries(report: &mut Report, _: &Path) {
    for (entries, flags) in [(0, 0), (1 << 20, 0), (1, 1 << 31), (1, 1 << 13), (1, 1 << 9), (1, 1 << 2)] {
        report.add("setup", Ring::open(entries, flags).map(drop));
    }
    report.add("no ring", call!(SYS_io_uring_enter, 1));
    for invalid in [
        entry!(UNKNOWN),
        entry!(NOP, flags = 128),
        entry!(FSYNC, flags = SELECT),
        entry!(FSYNC, options = 2),
        entry!(FSYNC, addr = 1),
        entry!(READ, flags = FIXED),
        entry!(READ, ioprio = -1),
        entry!(TIMEOUT, addr = HOUR),
        entry!(TIMEOUT, len = 1),
        entry!(TIMEOUT, addr = &[-1_i64, 0], len = 1),
        entry!(LINK_TIMEOUT, addr = HOUR, len = 1),
        entry!(POLL_ADD, len = 64),
        entry!(CANCEL, options = 6),
        entry!(ACCEPT, options = 1),
        entry!(RECV, ioprio = 2),
        entry!(OPENAT),
        entry!(CLOSE, flags = FIXED),
        entry!(UNLINKAT, addr = c"a", options = 1),
    ] {
        let mut ring = Ring::new(0);
        ring.push(&invalid);
        ring.push(&entry!(NOP));
        report.fact(&format!("opcode {}", invalid.code), (ring.enter(2, 0, 0).ok(), ring.results(1)));
    }
}
