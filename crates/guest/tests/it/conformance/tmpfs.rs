//! The tree below `/dev/shm`.

use std::ffi::CString;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, symlink};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::{env, process};

use samestep_provider_traits::{RandomProvider, SeededRandom};

use super::{Report, conformance};
use crate::raw::call;

conformance!(random_changes, special_files);

/// Calls `f` in a new directory of `/dev/shm`.
pub(super) fn in_memory(f: impl FnOnce()) {
    let directory = format!("/dev/shm/samestep-tree-{}", process::id());
    fs::create_dir(&directory).and_then(|()| env::set_current_dir(&directory)).unwrap();
    f();
    fs::remove_dir_all(directory).unwrap();
}

fn rename(from: &str, to: &str, flags: u32) -> io::Result<()> {
    let [from, to] = [from, to].map(|path| CString::new(path).unwrap());
    call!(SYS_renameat2, libc::AT_FDCWD, from.as_c_str(), libc::AT_FDCWD, to.as_c_str(), flags).map(drop)
}

fn tree(path: &Path) -> String {
    let found = fs::symlink_metadata(path).unwrap();
    if !found.is_dir() {
        return format!("{}: {} {:?}", path.display(), found.nlink(), fs::read_to_string(path).ok());
    }
    let mut entries: Vec<_> = path.read_dir().unwrap().map(|entry| tree(&entry.unwrap().path())).collect();
    entries.sort();
    format!("{}: [{}]", path.display(), entries.join(", "))
}

fn random_changes(report: &mut Report, _: &Path) {
    let random = SeededRandom::new(1);
    let pick = |count: usize| random.random_range(0..count);
    let path = || (0..=pick(2)).map(|_| ["a", "a-", "b"][pick(3)]).collect::<Vec<_>>().join("/");
    in_memory(|| {
        for step in 0..600 {
            let [one, other] = [path(), path()];
            let kind = pick(10);
            let result = match kind {
                0 | 1 => fs::create_dir(&one),
                2 => fs::write(&one, step.to_string()),
                3 => fs::remove_file(&one),
                4 => fs::remove_dir(&one),
                5 => fs::hard_link(&one, &other),
                6 => symlink(&other, &one),
                7 => rename(&one, &other, 0),
                8 => rename(&one, &other, libc::RENAME_NOREPLACE),
                _ => rename(&one, &other, libc::RENAME_EXCHANGE),
            };
            report.add(&format!("step {step} of kind {kind} with {one} and {other}"), result);
            if step % 20 == 19 {
                report.fact("tree", tree(Path::new(".")));
            }
        }
    });
}

fn special_files(report: &mut Report, _: &Path) {
    in_memory(|| {
        let _listener = UnixListener::bind("socket").unwrap();
        report.add("connect", UnixStream::connect("socket").map(drop));
        report.add("open a socket", File::open("socket").map(drop));
        call!(SYS_mknod, c"fifo", libc::S_IFIFO | 0o600).unwrap();
        let mut fifo = File::options().read(true).write(true).open("fifo").unwrap();
        report.add("FIFO", fifo.write_all(b"abc").and_then(|()| fifo.read(&mut [0; 8])));
        report
            .add("read-only", File::options().write(true).create_new(true).mode(0o400).open("new").map(drop));
        fs::create_dir("old").and_then(|()| env::set_current_dir("old")).unwrap();
        fs::rename("../old", "../moved").and_then(|()| fs::write("file", "text")).unwrap();
        report.add("in a moved directory", fs::read_to_string("../moved/file"));
        report.add("sync", File::open(".").and_then(|directory| directory.sync_all()));
    });
}
