//! Calls, and the files that a power cut leaves after them. Conformance tests see only return values.
//!
//! The disk in memory loses everything that is not durable. So a file that may vanish on Linux must vanish here.

use std::env;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;

use samestep_guest::Program;
use samestep_memory_providers::MemoryWorld;
use samestep_test_support::require;

use crate::node::{run_in, support};
use crate::raw::{self, call, fd};

/// A name, the calls, and the files in `data` after the power cut. Before the calls, `data` is empty and durable.
type Row = (&'static str, fn() -> io::Result<()>, &'static str);

const TABLE: &[Row] = &[
    ("no sync", || fs::write("data/a", "1"), ""),
    ("fsync of the file", || write_synced("data/a"), ""),
    ("fsync of the directory", || fs::write("data/a", "1").and_then(|()| sync("data")), "a="),
    ("fsync of both", || write_durable("data/a"), "a=1"),
    ("fsync of another directory", || write_synced("data/a").and_then(|()| sync(".")), ""),
    ("fdatasync", || append(0, File::sync_data), "a=12"),
    ("O_DSYNC", || append(libc::O_DSYNC, |_| Ok(())), "a=12"),
    ("O_SYNC", || append(libc::O_SYNC, |_| Ok(())), "a=12"),
    ("close", || append(0, |_| Ok(())), "a=1"),
    ("fsync of another descriptor", || append(0, |_| sync("data/a")), "a=12"),
    ("sync_file_range", || append(0, |file| call!(SYS_sync_file_range, fd(file), 0, 0, 7).map(drop)), "a=1"),
    ("syncfs", || append(0, |file| call!(SYS_syncfs, fd(file)).map(drop)), "a=12"),
    ("sync", || fs::write("data/a", "1").and_then(|()| call!(SYS_sync).map(drop)), "a=1"),
    ("msync", || store(libc::MS_SYNC), "a=2"),
    ("asynchronous msync", || store(libc::MS_ASYNC), "a=1"),
    ("rename", || write_durable("data/a").and_then(|()| fs::rename("data/a", "data/b")), "a=1"),
    ("unlink", || write_durable("data/a").and_then(|()| fs::remove_file("data/a")), "a=1"),
    ("fsync of a removed directory", || sync_stale(|| fs::remove_dir("data"), "data"), ""),
    ("fsync of a renamed directory", || sync_stale(|| fs::rename("data", "old"), "data"), ""),
    ("fsync of a replaced directory", || sync_stale(|| Ok(()), "new"), ""),
    ("fsync of a directory that took the path", sync_renamed, "a=1"),
    ("fsync of a removed working directory", sync_stale_working_directory, ""),
];

fn sync(path: &str) -> io::Result<()> {
    File::open(path)?.sync_all()
}

fn write_synced(path: &str) -> io::Result<()> {
    fs::write(path, "1")?;
    sync(path)
}

fn write_durable(path: &str) -> io::Result<()> {
    write_synced(path)?;
    sync("data")
}

fn append(flags: i32, then: fn(&File) -> io::Result<()>) -> io::Result<()> {
    write_durable("data/a")?;
    let mut file = File::options().append(true).custom_flags(flags).open("data/a")?;
    file.write_all(b"2")?;
    then(&file)
}

fn store(flags: i32) -> io::Result<()> {
    write_durable("data/a")?;
    let file = File::options().read(true).write(true).open("data/a")?;
    let address = call!(SYS_mmap, 0, 1, libc::PROT_WRITE, libc::MAP_SHARED, fd(&file))?;
    raw::poke(address, b'2');
    call!(SYS_msync, address, 1, flags).map(drop)
}

/// Syncs a descriptor of the old `data`, after a directory that was created as `new` has taken its path.
fn sync_stale(remove: fn() -> io::Result<()>, new: &str) -> io::Result<()> {
    let stale = File::open("data")?;
    remove()?;
    fs::create_dir(new)?;
    fs::rename(new, "data")?;
    sync(".")?;
    write_synced("data/a")?;
    stale.sync_all()
}

fn sync_renamed() -> io::Result<()> {
    fs::create_dir("new")?;
    let directory = File::open("new")?;
    fs::rename("new", "data")?;
    sync(".")?;
    write_synced("data/a")?;
    directory.sync_all()
}

fn sync_stale_working_directory() -> io::Result<()> {
    env::set_current_dir("data")?;
    fs::remove_dir("/data")?;
    fs::create_dir("/data")?;
    sync("/")?;
    write_synced("/data/a")?;
    let _may_fail = sync(".");
    Ok(())
}

fn make_calls() -> io::Result<()> {
    fs::create_dir("data")?;
    sync(".")?;
    let name = env::args().nth(1).unwrap();
    TABLE.iter().find(|row| row.0 == name).unwrap().1()
}

fn list_files() -> io::Result<()> {
    for entry in fs::read_dir("data")? {
        let entry = entry?;
        println!("{}={}", entry.file_name().display(), fs::read_to_string(entry.path())?);
    }
    Ok(())
}

#[test]
fn a_power_cut_leaves_only_the_durable_files() {
    require!(support());
    for (name, _, expected) in TABLE {
        let world = MemoryWorld::new(1);
        run_in(&world, Program::new(make_calls).arg(name))
            .0
            .unwrap_or_else(|error| panic!("{name}: {error}"));
        let (listed, files) = run_in(&world.power_cut(), Program::new(list_files));
        assert_eq!((listed.ok(), files.join(" ").as_str()), (Some(()), *expected), "{name}");
    }
}
