//! Operations that outlive their descriptor, their ring, their thread or their process.

use std::fs::File;
use std::io::{Read, Write, pipe};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::thread;

use super::ring::{
    DEFERRED, GETEVENTS, LINK, MILLISECOND, REGISTER_EVENTFD, REGISTER_FILES, Ring, entry, new_page,
};
use crate::conformance::Report;
use crate::raw::{call, fd, file_with, owned};

pub(super) fn references(report: &mut Report, _: &Path) {
    let (mut ring, (mut near, far)) = (Ring::new(0), UnixStream::pair().unwrap());
    ring.submit(&[
        entry!(TIMEOUT, flags = LINK, addr = MILLISECOND, len = 1, options = 32),
        entry!(SEND, fd = fd(&far), addr = b"x", len = 1),
    ]);
    report.add("a chain goes on while its submitter waits", near.read(&mut [0; 2]));
    ring.submit(&[entry!(RECV, fd = fd(&far), addr = new_page(), len = 1); 2]);
    ring.register(REGISTER_FILES, &[fd(&far)], 1).unwrap();
    drop(far);
    report.add("a write to the closed socket", near.write(b"x"));
    report.fact("it is received", ring.results(3));
    drop(ring);
    report.add("the end of the ring closes it", near.read_to_end(&mut Vec::new()));
}

pub(super) fn ended_submitter(report: &mut Report, _: &Path) {
    let (mut ring, (reader, mut writer)) = (Ring::new(0), pipe().unwrap());
    let read = entry!(READ, fd = fd(&reader), addr = new_page(), len = 1);
    thread::scope(|scope| scope.spawn(|| ring.submit(&[read])).join().unwrap());
    writer.write_all(b"x").unwrap();
    report.fact("its read fails", ring.results(1)[0] < 0);
    report.fact("the byte is left", ring.run(&[read]));
}

pub(super) fn deferred_work(report: &mut Report, _: &Path) {
    let (mut ring, (reader, mut writer)) = (Ring::new(DEFERRED), pipe().unwrap());
    let mut event: File = owned(call!(SYS_eventfd2, 0, 0));
    for file in [fd(&reader), fd(&event), fd(&event)] {
        report.add("eventfd", ring.register(REGISTER_EVENTFD, &[file], 1));
    }
    ring.submit(&[entry!(READ, fd = fd(&reader), addr = new_page(), len = 1)]);
    writer.write_all(b"x").unwrap();
    report.fact("only signs of work", (event.read(&mut [0; 8]).ok(), ring.flags(), ring.ready()));
    report.add(
        "another thread",
        thread::scope(|scope| scope.spawn(|| ring.enter(1, 0, GETEVENTS)).join().unwrap()),
    );
    report.fact("the issuer", (ring.results(1), ring.flags()));
}

pub(super) fn processes(report: &mut Report, _: &Path) {
    let (mut ring, file) = (Ring::new(0), file_with("table", b""));
    let (mut near, far) = UnixStream::pair().unwrap();
    let child = call!(SYS_fork).unwrap();
    if child == 0 {
        let mut own = Ring::new(0);
        own.submit(&[entry!(RECV, fd = fd(&far), addr = new_page(), len = 1)]);
        ring.submit(&[entry!(WRITE, fd = fd(&file), addr = b"abc", len = 3)]);
        ring.enter(0, 1, GETEVENTS).unwrap();
        // This ends only the thread, so the workers are left.
        call!(SYS_exit, 7).unwrap();
    }
    drop(far);
    let mut status = 0;
    report.add("the child ends", call!(SYS_wait4, child, &mut status).map(|_| libc::WIFEXITED(status)));
    report.fact("its completion", ring.results(1));
    report.add("its own ring is closed", near.read_to_end(&mut Vec::new()));
}
