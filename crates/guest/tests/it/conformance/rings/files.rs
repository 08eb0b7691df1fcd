//! Operations on files and directories.

use std::fs::{self, File};
use std::io::pipe;
use std::os::unix::net::UnixStream;
use std::path::Path;

use libc::AT_FDCWD;

use super::ring::{
    ASYNC, Entry, FIXED, HARDLINK, LINK, PAGE_BYTES, REGISTER_BUFFERS, REGISTER_FILES, Ring,
    UNREGISTER_FILES, entry, load, new_page, text,
};
use crate::conformance::Report;
use crate::raw::{call, fd, file_with, input, owned};

pub(super) fn transfers(report: &mut Report, _: &Path) {
    let (mut ring, page, table) = (Ring::new(0), new_page(), file_with("table", b""));
    let file = fd(&table);
    report.add("buffers", ring.register(REGISTER_BUFFERS, &[page, 16], 1));
    let mut vector = [input(b"mo"), input(b"n")];
    ring.submit(&[
        entry!(WRITE, flags = LINK, fd = file, addr = b"sal", len = 3, off = -1),
        entry!(WRITEV, flags = LINK, fd = file, addr = &mut vector, len = 2, off = -1),
        entry!(READ_FIXED, flags = LINK, fd = file, addr = page, len = 4, off = 2),
        entry!(WRITE_FIXED, flags = LINK, fd = file, addr = page + 1, len = 2, off = 6),
        entry!(FALLOCATE, flags = LINK, fd = file, off = 4, addr = 6),
        entry!(SYNC_FILE_RANGE, flags = LINK, fd = file, options = 2),
        entry!(FADVISE, flags = LINK, fd = file),
        entry!(FSYNC, flags = LINK, fd = file, options = 1, len = 4),
        entry!(FSYNC, flags = LINK, fd = file),
        entry!(READV, fd = file, addr = &[page + 4, 2, page + 8, 99], len = 2),
    ]);
    vector.fill([0; 2]);
    report.fact("a chain", (ring.results(10), text(page, 16)));
    report.fact("beyond a buffer", ring.run(&[entry!(READ_FIXED, fd = file, addr = page + 9, len = 8)]));
    report.fact("at the end", ring.run(&[entry!(READ, fd = file, addr = page, len = 8, off = 10)]));
    let discard = entry!(MADVISE, addr = page, len = PAGE_BYTES, options = libc::MADV_DONTNEED);
    report.fact("advice", (ring.run(&[discard]), text(page, 2)));
}

pub(super) fn refused_transfers(report: &mut Report, _: &Path) {
    let (mut ring, page, table) = (Ring::new(0), new_page(), file_with("table", b"abc"));
    let ((_reader, writer), (near, _far)) = (pipe().unwrap(), UnixStream::pair().unwrap());
    let read_only = File::open("table").unwrap();
    let read = |file: i32| entry!(READ, fd = file, addr = page, len = 2);
    let write = |file: i32| entry!(WRITE, fd = file, addr = page, len = 2);
    let options = libc::RWF_NOWAIT.into();
    for (name, entry) in [
        ("an offset in a pipe", Entry { off: 5, ..write(fd(&writer)) }),
        ("an offset in a socket", Entry { off: 5, ..write(fd(&near)) }),
        ("a negative offset", Entry { off: -5, ..write(fd(&writer)) }),
        ("an end that overflows", Entry { off: i64::MAX, ..read(fd(&table)) }),
        ("polling without IOPOLL", Entry { options: libc::RWF_HIPRI.into(), ..read(fd(&table)) }),
        ("no wait for an empty socket", Entry { options, ..read(fd(&near)) }),
        ("no wait for a socket with space", Entry { options, ..write(fd(&near)) }),
        ("no wait for a read-only file", Entry { options, ..write(fd(&read_only)) }),
    ] {
        report.fact(name, ring.run(&[entry]));
    }
}

pub(super) fn polled_files(report: &mut Report, _: &Path) {
    let (mut ring, table) = (Ring::new(0), file_with("table", b""));
    for condition in [libc::POLLIN, libc::POLLPRI] {
        ring.submit(&[entry!(POLL_ADD, fd = fd(&table), len = 1, options = i32::from(condition))]);
        report.fact("a multishot poll ends at once", ring.completions(1));
    }
}

pub(super) fn fifos(report: &mut Report, _: &Path) {
    let (mut ring, _table) = (Ring::new(0), file_with("table", b""));
    call!(SYS_mknodat, AT_FDCWD, c"fifo", libc::S_IFIFO | 0o600).unwrap();
    // The other end is open, because Linux waits for it if a concurrent mount disturbs the lookup of the path.
    ring.submit(&[entry!(OPENAT, flags = ASYNC, fd = AT_FDCWD, addr = c"fifo", options = libc::O_WRONLY)]);
    let _reader = File::open("fifo").unwrap();
    let _writer: File = owned(Ok(ring.results(1)[0].into()));
    for path in [c"fifo", c"table"] {
        for options in [0, libc::O_NONBLOCK] {
            let open = entry!(OPENAT, fd = AT_FDCWD, addr = path, options = options);
            let file: File = owned(Ok(ring.run(&[open])[0].into()));
            report.add(
                "flags",
                call!(SYS_fcntl, fd(&file), libc::F_GETFL).map(|flags| flags & i64::from(libc::O_NONBLOCK)),
            );
        }
    }
}

pub(super) fn paths(report: &mut Report, _: &Path) {
    const SIZE_OFFSET: i64 = 40;
    let (mut ring, page) = (Ring::new(0), new_page());
    fs::write("a", "12345").unwrap();
    let mut name = *b"shelf/b\0";
    ring.submit(&[
        entry!(MKDIRAT, flags = LINK, fd = AT_FDCWD, addr = c"shelf", len = 0o755),
        entry!(RENAMEAT, flags = LINK, fd = AT_FDCWD, addr = c"a", len = AT_FDCWD, off = &mut name),
        entry!(LINKAT, flags = LINK, fd = AT_FDCWD, addr = c"shelf/b", len = AT_FDCWD, off = c"c"),
        entry!(SYMLINKAT, flags = LINK, fd = AT_FDCWD, addr = c"c", off = c"d"),
        entry!(UNLINKAT, flags = HARDLINK, fd = AT_FDCWD, addr = c"shelf", options = libc::AT_REMOVEDIR),
        entry!(UNLINKAT, flags = LINK, fd = AT_FDCWD, addr = c"shelf/b"),
        entry!(STATX, fd = AT_FDCWD, addr = c"d", len = libc::STATX_SIZE, off = page),
    ]);
    name.fill(0);
    report.fact("a chain", (ring.results(7), load(page + SIZE_OFFSET), fs::exists("shelf/b").ok()));
    let file = ring.run(&[entry!(OPENAT, fd = AT_FDCWD, addr = c"d")])[0];
    let read = entry!(READ, flags = LINK, fd = file, addr = page, len = 5);
    report.fact("close", (ring.run(&[read, entry!(CLOSE, flags = LINK, fd = file), read]), text(page, 5)));
    report.fact("close of the ring", ring.run(&[entry!(CLOSE, fd = fd(&ring.file))]));
}

pub(super) fn registered_files(report: &mut Report, _: &Path) {
    let (mut ring, page) = (Ring::new(0), new_page());
    let open = |slot: i32| entry!(OPENAT, flags = LINK, fd = AT_FDCWD, addr = c"a", slot = slot);
    let read = |slot: i32| entry!(READ, flags = FIXED, fd = slot, addr = page, len = 9);
    report.add("a bad descriptor", ring.register(REGISTER_FILES, &[0, 999], 2));
    for _ in 0..2 {
        report.add("table", ring.register(REGISTER_FILES, &[fd(&file_with("a", b"1")), -1, -1], 3));
    }
    report.fact("after its descriptor", ring.run(&[read(0), read(1), read(3)]));
    for slot in [2, -1, -1, 4] {
        report.fact("open into a slot", ring.run(&[open(slot), read(1)]));
    }
    let update = [fd(&file_with("b", b"")), -1];
    report.fact("a closed file", ring.run(&[entry!(FILES_UPDATE, addr = &update, len = 2)]));
    let other = file_with("b", b"22");
    report.fact(
        "update",
        ring.run(&[entry!(FILES_UPDATE, addr = &[fd(&other), -1], len = 2), read(0), read(1)]),
    );
    report.fact("close", ring.run(&[entry!(CLOSE, slot = 1), entry!(CLOSE, slot = 1), read(0)]));
    for _ in 0..2 {
        report.add("removal", ring.register(UNREGISTER_FILES, 0, 0));
    }
}
