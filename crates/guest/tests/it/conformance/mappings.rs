//! Memory, and files in it.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;

use libc::{MAP_PRIVATE, MAP_SHARED, PROT_READ, PROT_WRITE};

use super::{Report, conformance};
use crate::raw::{call, fd, file_with, peek, poke};

conformance!(read_only, writable, appending, growing, large, anonymous, persistent_memory);

fn map(file: &File, length: i64, protection: i32, flags: i32) -> io::Result<i64> {
    call!(SYS_mmap, 0, length, protection, flags, fd(file), 0)
}

fn read_only(report: &mut Report, _: &Path) {
    let file = file_with("mapped", &[b'a'; 5000]);
    let bytes = |start: i64| [0, 10, 4096, 4999, 5000].map(|offset| peek(start + offset));
    let shared = map(&file, 8192, PROT_READ, MAP_SHARED).unwrap();
    let private = map(&file, 8192, PROT_READ | PROT_WRITE, MAP_PRIVATE).unwrap();
    report.fact("at first", (bytes(shared), bytes(private)));
    file.write_all_at(b"b", 10).unwrap();
    file.write_all_at(b"c", 5000).unwrap();
    poke(private, b'p');
    report.fact("written", (bytes(shared), peek(private), fs::read("mapped").unwrap()[0]));
    // Memory after the last page of a file cannot be read.
    file.set_len(4097).and_then(|()| file.set_len(5001)).unwrap();
    report.fact("truncated", bytes(shared));
    report.add("unmapped", call!(SYS_munmap, shared, 8192));
    let reader = File::open("mapped").unwrap();
    report.add("file to read", map(&reader, 1, PROT_WRITE, MAP_SHARED));
    let mapped = map(&reader, 1, PROT_READ, MAP_SHARED).unwrap();
    report.add("made writable", call!(SYS_mprotect, mapped, 1, PROT_WRITE));
    report.add(
        "file to write",
        map(&File::options().write(true).open("mapped").unwrap(), 1, PROT_READ, MAP_SHARED),
    );
    report.add("no length", map(&file, 0, PROT_READ, MAP_SHARED));
    report.add("directory", map(&File::open(".").unwrap(), 1, PROT_READ, MAP_SHARED));
}

fn writable(report: &mut Report, _: &Path) {
    let file = file_with("index", &[1; 6000]);
    let stored =
        || fs::read("index").map(|bytes| (bytes.len(), [0, 1, 2, 4096, 5999].map(|offset| bytes[offset])));
    let one = map(&file, 8192, PROT_READ | PROT_WRITE, MAP_SHARED).unwrap();
    let other = map(&File::open("index").unwrap(), 8192, PROT_READ, MAP_SHARED).unwrap();
    poke(one, 2);
    poke(one + 5999, 0);
    poke(one + 6000, 9);
    report.fact("the other mapping", peek(other));
    report.add("without a sync", stored());
    poke(one + 1, 3);
    file.write_all_at(&[4], 2).unwrap();
    report.add("beside a write", stored().map(|stored| (stored, peek(one + 2))));
    poke(one, 1);
    report.add("back as it was", call!(SYS_msync, one, 4096, libc::MS_SYNC).and_then(|_| stored()));
    report.add("unaligned sync", call!(SYS_msync, one + 1, 1, libc::MS_SYNC));
    drop(file);
    poke(one + 4096, 5);
    report.add("pages dropped", call!(SYS_madvise, one, 8192, libc::MADV_DONTNEED).map(|_| peek(one + 4096)));
    poke(one, 6);
    call!(SYS_munmap, one, 8192).and_then(|_| call!(SYS_munmap, other, 8192)).unwrap();
    report.add("closed and unmapped", stored());
}

/// `O_APPEND` moves only the writes of a file, and only while it is set.
fn appending(report: &mut Report, _: &Path) {
    let open = |name| {
        fs::write(name, b"pears").unwrap();
        File::options().read(true).append(true).open(name).unwrap()
    };
    for (name, protection) in [("mapped", PROT_READ | PROT_WRITE), ("made writable", PROT_READ)] {
        let mut file = open(name);
        let start = map(&file, 4096, protection, MAP_SHARED).unwrap();
        call!(SYS_mprotect, start, 4096, PROT_READ | PROT_WRITE).unwrap();
        poke(start, b'b');
        file.write_all(b"!").and_then(|()| file.write_all_at(b"?", 1)).unwrap();
        poke(start + 5, b'.');
        call!(SYS_msync, start, 4096, libc::MS_SYNC).and_then(|_| call!(SYS_munmap, start, 4096)).unwrap();
        report.add(name, fs::read(name));
    }
    let (mut file, hole) = (open("punched"), libc::FALLOC_FL_PUNCH_HOLE | libc::FALLOC_FL_KEEP_SIZE);
    call!(SYS_fallocate, fd(&file), hole, 1, 2).and_then(|_| file.write(b"!")).unwrap();
    report.add("punched", fs::read("punched"));
    let file = open("flag removed");
    call!(SYS_fcntl, fd(&file), libc::F_SETFL, 0).and_then(|_| file.write_at(b"b", 0)).unwrap();
    report.add("flag removed", fs::read("flag removed"));
}

fn growing(report: &mut Report, _: &Path) {
    let file = file_with("data", b"");
    let start = map(&file, 4096, PROT_READ, MAP_SHARED).unwrap();
    file.set_len(4096).unwrap();
    report.add("made writable", call!(SYS_mprotect, start, 4096, PROT_READ | PROT_WRITE));
    poke(start, 7);
    call!(SYS_fallocate, fd(&file), 0, 0, 1 << 22).unwrap();
    let moved = call!(SYS_mremap, start, 4096, 1 << 22, libc::MREMAP_MAYMOVE).unwrap();
    poke(moved + (1 << 21), 8);
    report.add("both bytes", fs::read("data").map(|bytes| (bytes[0], bytes[1 << 21], bytes.len())));
    poke(moved + (1 << 21), 9);
    file.set_len(100).unwrap();
    report.add("truncated", fs::read("data").map(|bytes| bytes.len()));
    file.set_len(1 << 22).unwrap();
    report.add("zeros again", fs::read("data").map(|bytes| (bytes[1 << 21], peek(moved + (1 << 21)))));
}

/// A node write-protects a large file to find its changed pages. Each step could hide a store from that.
fn large(report: &mut Report, _: &Path) {
    let (file, start) = map_large();
    let mut check = |name, offset| report.fact(name, stored(&file, offset));
    for (offset, byte) in [(0, 1), (0, 2), (0, 0), (MIB - 1, 3), (MIB, 4), (MIB + 8192, 5), (2 * MIB, 6)] {
        poke(start + offset, byte);
        check("a store", offset);
    }
    call!(SYS_pread64, fd(&file), start, 1, MIB).unwrap();
    check("a store of the kernel", 0);
    poke(start, 7);
    call!(SYS_madvise, start, 3 * MIB, libc::MADV_DONTNEED).unwrap();
    peek(start);
    check("dropped, and read again", 0);
    for protection in [PROT_READ, PROT_READ | PROT_WRITE] {
        call!(SYS_mprotect, start, 3 * MIB, protection).unwrap();
    }
    poke(start, 8);
    check("made writable again", 0);
    let brief = call!(SYS_mmap, 0, 4096, PROT_WRITE, MAP_SHARED, fd(&file), MIB).unwrap();
    poke(brief, 9);
    call!(SYS_munmap, brief, 4096).unwrap();
    check("a brief mapping", MIB);
    call!(SYS_munmap, start, 4096).unwrap();
    for byte in [10, 11] {
        poke(start + MIB, byte);
        check("the rest of a mapping", MIB);
    }
    call!(SYS_mprotect, start + MIB, 4096, PROT_READ | PROT_WRITE).unwrap();
    let moved = call!(SYS_mremap, start + MIB, MIB, 2 * MIB, libc::MREMAP_MAYMOVE).unwrap();
    for byte in [12, 13] {
        poke(moved + 4096, byte);
        check("a part that has moved", MIB + 4096);
    }
    file.set_len(1 << 20).and_then(|()| file.set_len(3 << 20)).unwrap();
    poke(moved, 14);
    check("truncated and extended", MIB);
}

/// Maps a sparse file of 3 MiB.
pub(super) fn map_large() -> (File, i64) {
    let file = file_with("large", b"a");
    file.set_len(3 << 20).unwrap();
    let start = map(&file, 3 * MIB, PROT_READ | PROT_WRITE, MAP_SHARED).unwrap();
    (file, start)
}

pub(super) fn stored(file: &File, offset: i64) -> u8 {
    let mut byte = [0];
    file.read_exact_at(&mut byte, offset.cast_unsigned()).unwrap();
    byte[0]
}

fn anonymous(report: &mut Report, _: &Path) {
    let start = map(&File::open("/dev/zero").unwrap(), 4096, PROT_READ | PROT_WRITE, MAP_PRIVATE).unwrap();
    poke(start, 1);
    report.add("dropped", call!(SYS_madvise, start, 4096, libc::MADV_DONTNEED).map(|_| peek(start)));
    report.add("lock", call!(SYS_mlock, start, 4096));
    report.add("unlock", call!(SYS_munlock, start, 4096));
    report.add("break", call!(SYS_brk, 0).map(|end| end > 0));
    report.add(
        "barriers",
        call!(SYS_membarrier, 0).map(|all| all & i64::from(libc::MEMBARRIER_CMD_PRIVATE_EXPEDITED)),
    );
    let page = call!(SYS_mmap, 0, 1, 0, MAP_PRIVATE | libc::MAP_ANONYMOUS, -1).unwrap();
    report.fact(
        "no protection key",
        super::works(call!(SYS_pkey_mprotect, page, 1, PROT_READ, -1), |it| it == 0),
    );
    report.fact("an unknown protection key", call!(SYS_pkey_mprotect, page, 1, PROT_READ, 9).is_err());
}

/// A database that gets such a mapping, or finds its log on the device of `/dev/shm`, skips its syncs.
fn persistent_memory(report: &mut Report, _: &Path) {
    let file = file_with("log", &[0; 4096]);
    report.add("MAP_SYNC", map(&file, 4096, PROT_READ, libc::MAP_SHARED_VALIDATE | libc::MAP_SYNC));
    let device = |path| fs::metadata(path).unwrap().dev();
    report.fact("devices", ["/dev/shm", "/proc"].map(|path| device(path) == device("log")));
}

const MIB: i64 = 1 << 20;
