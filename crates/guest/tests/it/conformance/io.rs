//! Reads, writes, descriptors and waits, on files, pipes and devices.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::Path;

use libc::{O_CLOEXEC, O_NONBLOCK, O_RDONLY, O_RDWR};

use super::{Report, conformance};
use crate::raw::{call, fd, file_with, input, output, owned};

conformance!(vectors, lengths_and_syncs, descriptors, waits, devices, unlinked_files, file_systems);

fn vectors(report: &mut Report, _: &Path) {
    let file = file_with("log", b"0123456789");
    let parts = [input(b"ab"), input(b""), input(b"cde")];
    report.add("writev", call!(SYS_writev, fd(&file), &parts, 3));
    report.add("pwritev", call!(SYS_pwritev, fd(&file), &parts, 3, 8));
    report.add(
        "append once",
        call!(SYS_pwritev2, fd(&file), &parts, 1, 0, 0, libc::RWF_APPEND | libc::RWF_DSYNC),
    );
    report.add("at the position", call!(SYS_pwritev2, fd(&file), &parts, 1, -1));
    report.add("the bytes", fs::read_to_string("log"));
    let (mut front, mut back) = ([0; 3], [0; 20]);
    let parts = [output(&mut front), output(&mut back)];
    report.add("readv", call!(SYS_readv, fd(&file), &parts, 2));
    report.add("preadv", call!(SYS_preadv, fd(&file), &parts, 2, 1));
    report.fact("both buffers", (front, back));
    report.add("preadv2 at the end", call!(SYS_preadv2, fd(&file), &parts, 2, -1));
    report.add("negative offset", call!(SYS_pread64, fd(&file), &mut front, 3, -2));
    report.add("too many buffers", call!(SYS_readv, fd(&file), &parts, 1025));
    report.add("no buffer", call!(SYS_pread64, fd(&file), 0, 3, 0));
    let (reader, writer) = io::pipe().unwrap();
    report.add("writev to a pipe", call!(SYS_writev, fd(&writer), &[input(b"pear"), input(b"s")], 2));
    report.add("readv of a pipe", call!(SYS_readv, fd(&reader), &parts, 2));
    report.add("offset in a pipe", call!(SYS_pwrite64, fd(&writer), b"x", 1, 0));
}

fn lengths_and_syncs(report: &mut Report, _: &Path) {
    let file: File = owned(call!(SYS_creat, c"log", 0o644));
    let length = || fs::metadata("log").map(|found| found.len());
    report.add("allocate", call!(SYS_fallocate, fd(&file), 0, 10, 90).and_then(|_| length()));
    report.add("allocate less", call!(SYS_fallocate, fd(&file), 0, 0, 5).and_then(|_| length()));
    report.add("allocate nothing", call!(SYS_fallocate, fd(&file), 0, 0, 0));
    report.add("truncate", call!(SYS_truncate, c"log", 7).and_then(|_| length()));
    report.add("truncate a directory", call!(SYS_truncate, c".", 0));
    report.add("write", (&file).write(b"pears"));
    report.add("data", call!(SYS_lseek, fd(&file), 2, libc::SEEK_DATA));
    report.add("hole", call!(SYS_lseek, fd(&file), 2, libc::SEEK_HOLE));
    report.add("data after the end", call!(SYS_lseek, fd(&file), 7, libc::SEEK_DATA));
    report.add("fdatasync", file.sync_data());
    report.add("range", call!(SYS_sync_file_range, fd(&file), 0, 0, libc::SYNC_FILE_RANGE_WRITE));
    report.add("range with other flags", call!(SYS_sync_file_range, fd(&file), 0, 0, 8));
    report.add("advice", call!(SYS_fadvise64, fd(&file), 0, 0, libc::POSIX_FADV_DONTNEED));
    report.add("read ahead in a file to write", call!(SYS_readahead, fd(&file), 0, 9));
    let (reader, _writer) = io::pipe().unwrap();
    report.add("fsync of a pipe", call!(SYS_fsync, fd(&reader)));
    report.add("range of a pipe", call!(SYS_sync_file_range, fd(&reader)));
}

fn descriptors(report: &mut Report, _: &Path) {
    let mut file = file_with("log", b"pears");
    let copy: File = owned(call!(SYS_dup, fd(&file)));
    report.add("shared position", (&copy).read(&mut [0; 2]).and_then(|_| io::read_to_string(&file)));
    report.add("dup2", call!(SYS_dup2, fd(&file), 100));
    report.add("dup3", call!(SYS_dup3, fd(&file), 101, O_CLOEXEC));
    report.add("dup3 to itself", call!(SYS_dup3, 101, 101));
    report.fact("closed on exec", [100, 101].map(|number| call!(SYS_fcntl, number, libc::F_GETFD).ok()));
    report.add("mark a range", call!(SYS_close_range, 100, 100, libc::CLOSE_RANGE_CLOEXEC));
    report.add("marked", call!(SYS_fcntl, 100, libc::F_GETFD));
    report.add("close a range", call!(SYS_close_range, 100, 200));
    report.add("closed", call!(SYS_close, 101));
    report.add("begin to append", call!(SYS_fcntl, fd(&file), libc::F_SETFL, libc::O_APPEND));
    call!(SYS_lseek, fd(&file), 1, libc::SEEK_SET).unwrap();
    let mut left = 0;
    report.add("bytes left", call!(SYS_ioctl, fd(&file), libc::FIONREAD, &mut left).map(|_| left));
    report.add("appended", file.write_all(b"!").and_then(|()| fs::read_to_string("log")));
    let mut ends = [0; 2];
    call!(SYS_pipe, &mut ends).unwrap();
    report.fact("ends of a pipe", ends.map(|end: i32| call!(SYS_fcntl, end, libc::F_GETFL).ok()));
    let counter: File = owned(call!(SYS_eventfd, 3));
    let mut value = [0; 8];
    report.add("counter", (&counter).read(&mut value).map(|_| value));
    let semaphore: File = owned(call!(SYS_eventfd2, 1, libc::EFD_SEMAPHORE | O_NONBLOCK));
    report.fact("semaphore", [(); 2].map(|()| (&semaphore).read(&mut value).ok()));
    let path: File = owned(call!(SYS_open, c"log", libc::O_PATH));
    report.add("read a path", (&path).read(&mut value));
    report.add("its length", path.metadata().map(|found| found.len()));
    report.add("file as a directory", call!(SYS_open, c"log", O_RDONLY | libc::O_DIRECTORY));
    report.add("directory to write", call!(SYS_open, c".", O_RDWR));
}

fn waits(report: &mut Report, _: &Path) {
    let (reader, mut writer) = io::pipe().unwrap();
    let (both, count) = (1_u64 << fd(&reader) | 1 << fd(&writer), fd(&writer) + 1);
    let epoll: File = owned(call!(SYS_epoll_create, 1));
    call!(SYS_epoll_ctl, fd(&epoll), libc::EPOLL_CTL_ADD, fd(&reader), &[libc::EPOLLIN, 7, 0]).unwrap();
    for step in ["empty", "filled"] {
        let ([mut readable, mut writable], mut timeout) = ([both; 2], [0_i64, 1000]);
        report.add(step, call!(SYS_select, count, &mut readable, &mut writable, 0, &mut timeout));
        report.fact("sets", [readable >> fd(&reader), writable >> fd(&writer)]);
        let mut readable = 1_u64 << fd(&reader);
        report.add("pselect6", call!(SYS_pselect6, count, &mut readable, 0, 0, &mut [0_i64, 1000]));
        let mut polled =
            [fd(&reader), -1, 99].map(|fd| libc::pollfd { fd, events: libc::POLLIN, revents: 0 });
        report.add("poll", call!(SYS_poll, &mut polled, 3, 1).map(|_| polled.map(|one| one.revents)));
        report.add("ppoll", call!(SYS_ppoll, &mut polled, 2, &mut [0_i64, 1000]));
        let mut event = [0; 3];
        report.add("epoll_wait", call!(SYS_epoll_wait, fd(&epoll), &mut event, 1, 1).map(|_| event));
        report.add("epoll_pwait", call!(SYS_epoll_pwait, fd(&epoll), &mut event, 1, 1));
        let [count, again] = [
            call!(SYS_epoll_wait, fd(&epoll), &mut event, 1, 0),
            call!(SYS_epoll_pwait2, fd(&epoll), &mut event, 1, &[0_i64, 1000]),
        ];
        report.fact("epoll_pwait2", super::works(again, |again| again == count.unwrap()));
        writer.write_all(b"x").unwrap();
    }
    report.add("closed descriptor", call!(SYS_select, 64, &mut (1_u64 << 60)));
    report.add("no size", call!(SYS_epoll_create, 0));
}

fn devices(report: &mut Report, _: &Path) {
    for name in ["null", "zero", "full", "urandom"] {
        let mut device = File::options().read(true).write(true).open(Path::new("/dev").join(name)).unwrap();
        let mut bytes = [7; 32];
        report.add(name, device.read(&mut bytes).map(|count| (count, bytes == [0; 32], bytes == [7; 32])));
        report.add("write", device.write(b"pears"));
        report.add("seek", call!(SYS_lseek, fd(&device), 0, libc::SEEK_SET));
        report.add(
            "type",
            device.metadata().map(|found| std::os::unix::fs::FileTypeExt::is_char_device(&found.file_type())),
        );
        for writes in [false, true] {
            let device = File::options().read(!writes).write(writes).open(Path::new("/dev").join(name));
            let mut device = device.unwrap();
            report.add("access mode", call!(SYS_fcntl, fd(&device), libc::F_GETFL).map(|flags| flags & 3));
            report.add("one-way read", device.read(&mut bytes));
            report.add("one-way write", device.write(b"pears"));
        }
    }
    let file = file_with("log", b"pears");
    let link = format!("/proc/self/fd/{}", fd(&file));
    report.add("name of a descriptor", fs::read_link(&link).map(|path| path.ends_with("log")));
    report.add("its file", fs::read_to_string(&link));
    report.add("its length", fs::metadata(&link).map(|found| found.len()));
    report.add("missing device", File::open("/dev/pears").map(drop));
}

fn unlinked_files(report: &mut Report, _: &Path) {
    let mut file = file_with("log", b"pears");
    let link = format!("/proc/self/fd/{}", fd(&file));
    fs::remove_file("log").unwrap();
    report.add("name", fs::read_link(&link).map(|path| path.ends_with("log (deleted)")));
    report.add("read", fs::read_to_string(&link));
    report.add("rewrite", fs::write(&link, "figs").and_then(|()| fs::exists("log")));
    fs::write("log", "another file").unwrap();
    let mut again = File::options().read(true).append(true).open(&link).unwrap();
    report.add("append", again.write_all(b" and plums").and_then(|()| fs::read_to_string("log")));
    report.add("own position", file.read(&mut [0; 32]));
    drop(file);
    report.add("after the first is closed", fs::read_to_string(format!("/proc/self/fd/{}", fd(&again))));
}

fn file_systems(report: &mut Report, _: &Path) {
    report.add("sync", call!(SYS_sync));
    report.add("syncfs", call!(SYS_syncfs, fd(&file_with("log", b"pears"))));
    report.add("of a device", call!(SYS_syncfs, fd(&File::open("/dev/null").unwrap())));
    report.add("of a path", call!(SYS_syncfs, call!(SYS_open, c"log", libc::O_PATH).unwrap()));
    report.add("of nothing", call!(SYS_syncfs, -1));
}
