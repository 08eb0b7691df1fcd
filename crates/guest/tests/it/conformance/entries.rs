//! Links, FIFOs, renames, and the events about them.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::{FileTypeExt, MetadataExt, symlink};
use std::path::Path;
use std::thread;

use libc::{AT_FDCWD, O_NONBLOCK, O_RDONLY, O_WRONLY};

use super::{Report, conformance, settle};
use crate::raw::{call, fd, file_with, owned};

conformance!(removed_directory, hard_links, symbolic_links, fifos, renames, working_directory, inotify);

fn hard_links(report: &mut Report, _: &Path) {
    let mut file = file_with("table", b"rows");
    let inode = file.metadata().unwrap().ino();
    let links = |name: &str| fs::metadata(name).map(|found| (found.nlink(), found.ino() == inode));
    report.add("link", call!(SYS_link, c"table", c"checkpoint"));
    report.add("taken name", fs::hard_link("table", "checkpoint"));
    report.add("missing file", fs::hard_link("missing", "other"));
    report.add("link to a directory", fs::hard_link(".", "other"));
    report.add("both names", links("checkpoint"));
    file.write_all(b"new rows").unwrap();
    report.add("rename onto the same file", fs::rename("table", "checkpoint").and_then(|()| links("table")));
    fs::remove_file("table").unwrap();
    report.add("one name", links("checkpoint"));
    report.add("its bytes", fs::read_to_string("checkpoint"));
    fs::remove_file("checkpoint").unwrap();
    report.add("no name", file.metadata().map(|found| found.nlink()));
}

fn symbolic_links(report: &mut Report, directory: &Path) {
    fs::create_dir_all("releases/7/conf").unwrap();
    fs::write("releases/7/conf/shop", "pears").unwrap();
    report.add("relative", call!(SYS_symlink, c"releases/7", c"current"));
    report.add("beside it", call!(SYS_symlinkat, c"conf/shop", AT_FDCWD, c"current/shop"));
    symlink(directory.join("current/conf"), "absolute").unwrap();
    symlink("new", "dangling").unwrap();
    symlink("loop", "loop").unwrap();
    symlink("/dev/null", "quiet").unwrap();
    for path in [
        "current/shop",
        "absolute/shop",
        "absolute/../shop",
        "current/../7/shop",
        "dangling",
        "loop",
        "quiet",
        "current/shop/",
    ] {
        report.add(path, fs::read_to_string(path));
        report.add(
            "canonical",
            fs::canonicalize(path).map(|it| it.strip_prefix(directory).map(Path::to_owned).ok()),
        );
        report.add("is a link", fs::symlink_metadata(path).map(|found| found.is_symlink()));
    }
    report.add("taken name", symlink("x", "dangling"));
    report.add("exclusive creation", File::create_new("dangling").map(drop));
    report.add("creation", fs::write("dangling", "figs").and_then(|()| fs::read_to_string("new")));
    report.add("not followed", call!(SYS_open, c"current/shop", O_RDONLY | libc::O_NOFOLLOW));
    let mut target = [0_u8; 4];
    report.add("cut target", call!(SYS_readlinkat, AT_FDCWD, c"current", &mut target, 4).map(|_| target));
    report.add("no link", fs::read_link("new"));
    report.add("its length", fs::symlink_metadata("current").map(|found| found.len()));
    report.add(
        "through a link",
        fs::create_dir("current/logs").and_then(|()| fs::rename("new", "current/logs/new")),
    );
    let mut kinds: Vec<_> = fs::read_dir("current")
        .unwrap()
        .flatten()
        .map(|it| (it.file_name(), it.file_type().unwrap().is_symlink()))
        .collect();
    kinds.sort();
    report.fact("entries", kinds);
    report.add("as a directory", fs::remove_dir("current"));
    report.add(
        "removal keeps the target",
        fs::remove_file("current").and_then(|()| fs::exists("releases/7/logs/new")),
    );
}

fn fifos(report: &mut Report, _: &Path) {
    report.add("mknod", call!(SYS_mknod, c"jobs", libc::S_IFIFO | 0o600));
    report.add("again", call!(SYS_mknodat, AT_FDCWD, c"jobs", libc::S_IFIFO | 0o600));
    report.add("type", fs::metadata("jobs").map(|found| (found.file_type().is_fifo(), found.mode() & 0o777)));
    report.add("writer alone", call!(SYS_open, c"jobs", O_WRONLY | O_NONBLOCK));
    let mut reader: File = owned(call!(SYS_open, c"jobs", O_RDONLY | O_NONBLOCK));
    let conditions = |file: &File| {
        let mut polled = libc::pollfd { fd: fd(file), events: libc::POLLIN, revents: 0 };
        call!(SYS_poll, &mut polled, 1, 0).map(|_| polled.revents)
    };
    report.add("before a writer", conditions(&reader));
    report.add("read then", reader.read(&mut [0]));
    fs::write("jobs", "pears").unwrap();
    report.add("after a writer", conditions(&reader));
    report.add("its bytes", io::read_to_string(reader));
    let waiting = thread::spawn(|| fs::read_to_string("jobs"));
    settle();
    fs::write("jobs", "figs").unwrap();
    report.add("a reader that waited", waiting.join().unwrap());
}

fn renames(report: &mut Report, _: &Path) {
    fs::write("one", "pears").unwrap();
    fs::write("two", "figs").unwrap();
    call!(SYS_mkdirat, AT_FDCWD, c"shelf", 0o755).unwrap();
    let rename = |from: &std::ffi::CStr, to: &std::ffi::CStr, flags: u32| {
        call!(SYS_renameat2, AT_FDCWD, from, AT_FDCWD, to, flags)
    };
    report.add("taken name", rename(c"one", c"two", libc::RENAME_NOREPLACE));
    report.add("missing file", rename(c"zero", c"two", libc::RENAME_NOREPLACE));
    report.add("free name", rename(c"one", c"three", libc::RENAME_NOREPLACE));
    report.add("exchange", rename(c"two", c"three", libc::RENAME_EXCHANGE));
    report.fact("exchanged", ["two", "three"].map(|name| fs::read_to_string(name).ok()));
    report.add(
        "with a directory",
        rename(c"two", c"shelf", libc::RENAME_EXCHANGE).and_then(|_| fs::read("shelf")),
    );
    report.add("with nothing", rename(c"two", c"one", libc::RENAME_EXCHANGE));
    report.add("both flags", rename(c"two", c"three", libc::RENAME_EXCHANGE | libc::RENAME_NOREPLACE));
    let directory = File::open("two").unwrap();
    report.add("into a directory", call!(SYS_renameat, AT_FDCWD, c"three", fd(&directory), c"four"));
    report.add("found there", fs::read_to_string("two/four"));
}

fn working_directory(report: &mut Report, directory: &Path) {
    fs::create_dir_all("one/sys").unwrap();
    let (start, current) = (File::open(".").unwrap(), || {
        std::env::current_dir().map(|it| it.strip_prefix(directory).unwrap().to_owned())
    });
    report.add("chdir", std::env::set_current_dir("one/sys").and_then(|()| current()));
    report.add("after a rename", fs::rename("../../one", "../../two").and_then(|()| current()));
    report.add("a file", call!(SYS_fchdir, fd(&file_with("file", b""))));
    report.add("fchdir", call!(SYS_fchdir, fd(&start)).and_then(|_| current()));
    report.add("short buffer", call!(SYS_getcwd, &mut [0_u8; 2], 2));
}

fn inotify(report: &mut Report, _: &Path) {
    const CHANGES: u32 = libc::IN_ALL_EVENTS & !(libc::IN_OPEN | libc::IN_ACCESS | libc::IN_CLOSE_NOWRITE);
    drop(owned::<File>(call!(SYS_inotify_init)));
    let instance: File = owned(call!(SYS_inotify_init1, O_NONBLOCK));
    let events = |report: &mut Report, what: &str, done: io::Result<()>| {
        done.unwrap();
        let (mut bytes, mut seen) = ([0; 1024], Vec::new());
        let mut rest = (&instance).read(&mut bytes).map_or(&[][..], |count| &bytes[..count]);
        while let [watch, mask, cookie, length, ..] = *rest.as_chunks().0 {
            let (name, next) = rest[16..].split_at(u32::from_ne_bytes(length) as usize);
            seen.push((
                watch[0],
                u32::from_ne_bytes(mask),
                cookie != [0; 4],
                String::from_utf8_lossy(name).replace('\0', "_"),
            ));
            rest = next;
        }
        report.fact(what, seen);
    };
    report.add("watch", call!(SYS_inotify_add_watch, fd(&instance), c".", CHANGES));
    report.add("missing file", call!(SYS_inotify_add_watch, fd(&instance), c"missing", CHANGES));
    events(report, "creation", fs::write("conf", "1"));
    events(report, "rewrite", fs::write("conf", "2"));
    report.add("watch a file", call!(SYS_inotify_add_watch, fd(&instance), c"conf", CHANGES));
    report.add(
        "as a directory",
        call!(SYS_inotify_add_watch, fd(&instance), c"conf", CHANGES | libc::IN_ONLYDIR),
    );
    events(report, "mode", call!(SYS_chmod, c"conf", 0o600).map(drop));
    events(report, "directory", fs::create_dir("shelf"));
    events(report, "below it", fs::write("shelf/new", "3"));
    events(report, "rename", fs::rename("conf", "old"));
    events(report, "replacement", fs::rename("shelf/new", "old"));
    events(report, "removal", fs::remove_file("old").and_then(|()| fs::remove_dir("shelf")));
    events(report, "end of a watch", call!(SYS_inotify_rm_watch, fd(&instance), 1).map(drop));
    report.add("again", call!(SYS_inotify_rm_watch, fd(&instance), 1));
}

fn removed_directory(report: &mut Report, top: &Path) {
    let removals: [fn() -> io::Result<()>; 2] = [|| fs::remove_dir("../gone"), || Ok(())];
    for remove in removals {
        fs::create_dir_all("gone").and_then(|()| fs::create_dir("new")).unwrap();
        fs::write("new/file", "").unwrap();
        let stale = File::open("gone").unwrap();
        call!(SYS_chdir, c"gone").and_then(|_| remove()).unwrap();
        fs::rename(top.join("new"), top.join("gone")).unwrap();
        report.add("fsync", stale.sync_all());
        for directory in [fd(&stale), AT_FDCWD] {
            report.add("open", call!(SYS_openat, directory, c"file", O_RDONLY));
            report.add("create", call!(SYS_openat, directory, c"other", O_WRONLY | libc::O_CREAT, 0o600));
            report.add("mkdir", call!(SYS_mkdirat, directory, c"other", 0o700));
            report.add("unlink", call!(SYS_unlinkat, directory, c"file", 0));
        }
        report.add("list", call!(SYS_getdents64, fd(&stale), &mut [0_u8; 256], 256));
        report.add("getcwd", call!(SYS_getcwd, &mut [0_u8; 4096], 4096));
        report.add("leave", call!(SYS_chdir, c"..").and_then(|_| fs::exists("gone/file")));
        report.add("return", call!(SYS_fchdir, fd(&stale)).and_then(|_| fs::exists("file")));
        std::env::set_current_dir(top).and_then(|()| fs::remove_file("gone/file")).unwrap();
    }
}
