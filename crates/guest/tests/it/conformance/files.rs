//! Files, directories and locks.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::thread;

use rustix::fs::{FlockOperation, fcntl_getfl, fcntl_lock, flock};

use super::{Report, conformance, settle};

conformance!(files, directories, lengths_and_inodes, locks, leases);

fn files(report: &mut Report, directory: &Path) {
    let [one, two, shelf] = ["one", "two", "shelf"].map(|name| directory.join(name));
    fs::write(&one, "pears").unwrap();
    fs::write(&two, "figs").unwrap();
    let mut open = File::options().read(true).write(true).open(&two).unwrap();
    report.add("rename over an open file", fs::rename(&one, &two));
    report.add("the open file", io::read_to_string(&open));
    report.add("the name", fs::read_to_string(&two));
    report.add("write after the end", open.write_at(b"x", 6));
    report.add("position", open.stream_position());
    report.add("before the start", open.seek(SeekFrom::Current(-9)));
    open.rewind().unwrap();
    report.add("a gap", io::read_to_string(&open));
    report.add("removal", fs::remove_file(&two));
    report.add("second removal", fs::remove_file(&two));

    let mut log = File::options().append(true).create(true).open(&one).unwrap();
    log.write_all(b"pears").unwrap();
    log.rewind().unwrap();
    log.write_all(b" and figs").unwrap();
    report.add("appended", fs::read_to_string(&one));
    report.add("read a write-only file", log.read(&mut [0]));
    report.add("length", log.metadata().map(|found| (found.len(), found.is_file(), found.nlink())));
    let other = File::open(&one).unwrap();
    report.add("lock", flock(&log, FlockOperation::NonBlockingLockExclusive));
    report.add("locked", flock(&other, FlockOperation::NonBlockingLockShared));
    drop(log);
    report.add("unlocked", flock(&other, FlockOperation::NonBlockingLockShared));

    fs::create_dir(&shelf).unwrap();
    report.add("file as a directory", File::open(one.join("x")).map(drop));
    report.add("directory as a file", File::create(&shelf).map(drop));
    report.add("read a directory", File::open(&shelf).unwrap().read(&mut [0]));
    report.add("remove a directory as a file", fs::remove_file(&shelf));
    report.add("file over directory", fs::rename(&one, &shelf));
    report.add("long name", File::create(directory.join("x".repeat(256))).map(drop));
    report.add("long enough", File::create(directory.join("x".repeat(255))).map(drop));
}

fn directories(report: &mut Report, directory: &Path) {
    let [full, empty, file] = ["full", "empty", "file"].map(|name| directory.join(name));
    fs::create_dir_all(full.join("deep/deeper")).unwrap();
    fs::create_dir(&empty).unwrap();
    fs::write(&file, "pears").unwrap();
    report.add("remove a full directory", fs::remove_dir(&full));
    report.add("remove a file as a directory", fs::remove_dir(&file));
    report.add("remove a missing directory", fs::remove_dir(directory.join("missing")));
    report.add("directory over full directory", fs::rename(&empty, &full));
    report.add("directory over file", fs::rename(&empty, &file));
    report.add("directory over empty directory", fs::rename(&full, &empty));
    report.add("directory into itself", fs::rename(&empty, empty.join("deep/in")));
    let open = File::open(empty.join("deep")).unwrap();
    fs::rename(&empty, &full).unwrap();
    report.add("sync of a directory that was moved", open.sync_all());
    fs::write(full.join("deep/deeper/file"), "figs").unwrap();
    report.add("remove all", fs::remove_dir_all(&full));
    report.add("all is gone", fs::metadata(&full).map(drop));
    report.add("remove the empty name", fs::remove_dir(&empty));
}

fn lengths_and_inodes(report: &mut Report, directory: &Path) {
    let [log, older] = ["log", "older"].map(|name| directory.join(name));
    let mut file = File::options().read(true).append(true).create(true).open(&log).unwrap();
    file.write_all(b"pears").unwrap();
    report.add("write at an offset, opened to append", file.write_at(b"figs", 0));
    report.add("all of it", fs::read_to_string(&log));
    report.add("shorter", file.set_len(3));
    report.add("longer", file.set_len(6));
    report.add("zeros", fs::read(&log));
    report.add("too long", file.set_len(u64::MAX));
    report.add("length of a file to read", File::open(&log).unwrap().set_len(1));
    report.add("flags", fcntl_getfl(&file).map(|flags| flags.bits()));
    report.add("flags to read", fcntl_getfl(File::open(&log).unwrap()).map(|flags| flags.bits()));
    let number = |path: &Path| fs::metadata(path).unwrap().ino();
    let before = number(&log);
    fs::rename(&log, &older).unwrap();
    fs::write(&log, "new").unwrap();
    let is_same =
        [number(&older) == before, number(&log) == before, file.metadata().unwrap().ino() == before];
    report.fact("inodes after a rename", is_same);
}

fn locks(report: &mut Report, directory: &Path) {
    let path = directory.join("locked");
    let open = || File::options().read(true).write(true).create(true).truncate(false).open(&path).unwrap();
    let [one, two] = [open(), open()];
    let lock = |file: &File, operation| flock(file, operation);
    report.add("shared", lock(&one, FlockOperation::NonBlockingLockShared));
    report.add("shared twice", lock(&two, FlockOperation::NonBlockingLockShared));
    report.add("exclusive beside shared", lock(&one, FlockOperation::NonBlockingLockExclusive));
    report.add("which gave the old one up", lock(&two, FlockOperation::NonBlockingLockExclusive));
    fs::rename(&path, directory.join("moved")).unwrap();
    report.add("another file of the name", lock(&open(), FlockOperation::NonBlockingLockExclusive));
    let waiter = thread::spawn(move || lock(&one, FlockOperation::LockExclusive));
    settle();
    drop(two);
    report.add("after the other was closed", waiter.join().unwrap());
    let [one, two] = [open(), open()];
    let lock = |file: &File, operation| fcntl_lock(file, operation);
    report.add("the program's", lock(&one, FlockOperation::NonBlockingLockExclusive));
    report.add("the program's again", lock(&two, FlockOperation::NonBlockingLockExclusive));
    let reader = File::open(&path).unwrap();
    report.add("exclusive on a file to read", lock(&reader, FlockOperation::NonBlockingLockExclusive));
}

fn leases(report: &mut Report, directory: &Path) {
    let (path, moved) = (directory.join("leased"), directory.join("moved"));
    let file = File::create(&path).unwrap();
    let control = |command: i32, number: i32| {
        crate::raw::syscall(libc::SYS_fcntl, &[crate::raw::fd(&file), command, number].map(i64::from))
    };
    report.add("F_SETSIG", control(10, libc::SIGURG));
    let reader = File::open(&path).unwrap();
    fs::rename(&path, &moved).unwrap();
    report.add("beside a reader", control(libc::F_SETLEASE, libc::F_WRLCK));
    drop(reader);
    let _copy = file.try_clone().unwrap();
    settle();
    report.add("alone", control(libc::F_SETLEASE, libc::F_WRLCK));
    report.add("release", control(libc::F_SETLEASE, libc::F_UNLCK));
}
