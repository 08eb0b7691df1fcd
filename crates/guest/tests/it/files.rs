//! Files of the standard library, on the node's disk.

use std::fmt::Write as _;
use std::fs::{self, File, OpenOptions};
use std::io::{BufRead, BufReader, ErrorKind, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::{env, io, thread};

use rustix::fs::{FallocateFlags, fallocate};
use samestep_test_support::require;

use crate::node::{lines, support};

fn use_files() -> io::Result<()> {
    fs::create_dir_all("books/2026")?;
    fs::write("books/2026/may", "pears\nplums\n")?;
    let mut file = OpenOptions::new().append(true).read(true).open("/books/2026/may")?;
    file.write_all(b"figs\n")?;
    assert_eq!(file.metadata()?.len(), 17);
    assert_eq!(file.seek(SeekFrom::End(-5))?, 12);
    let mut last = String::new();
    file.read_to_string(&mut last)?;
    assert_eq!(last, "figs\n");
    let mut first = [0; 5];
    file.read_exact_at(&mut first, 0)?;
    assert_eq!(&first, b"pears");
    fs::copy("books/2026/may", "books/copy")?;
    fs::rename("books/copy", "books/2026/june")?;
    File::open("books/2026")?.sync_all()?;
    let mut names: Vec<_> = fs::read_dir("books/2026")?.map(|entry| entry.unwrap().file_name()).collect();
    names.sort();
    assert_eq!(names, ["june", "may"]);
    let june = File::open("books/2026/june")?;
    assert_eq!(BufReader::new(june).lines().collect::<io::Result<Vec<_>>>()?, ["pears", "plums", "figs"]);
    File::options().write(true).open("books/2026/june")?.set_len(5)?;
    assert_eq!(fs::read_to_string("books/../books/./2026/june")?, "pears");
    fs::remove_file("books/2026/may")?;
    println!("{} {}", env::current_dir()?.display(), fs::canonicalize("books/2026/june")?.display());
    Ok(())
}

#[test]
fn a_program_keeps_files() {
    require!(support());
    let lines = lines(1, use_files);
    assert_eq!(lines, ["/ /books/2026/june"]);
}

fn provoke_errors() -> io::Result<()> {
    fs::create_dir("shop")?;
    fs::write("till", "5")?;
    let errors = [
        File::open("missing").map(drop),
        File::create("missing/till").map(drop),
        File::create_new("till").map(drop),
        File::create("shop").map(drop),
        fs::create_dir("shop"),
        fs::create_dir("missing/shop"),
        File::open("till/drawer").map(drop),
        fs::remove_file("missing"),
        File::open("till")?.write(b"6").map(drop),
        fs::metadata("/proc/self/missing").map(drop),
    ];
    let kinds = errors.map(|result| result.unwrap_err().kind());
    let expected = [
        ErrorKind::NotFound,
        ErrorKind::NotFound,
        ErrorKind::AlreadyExists,
        ErrorKind::IsADirectory,
        ErrorKind::AlreadyExists,
        ErrorKind::NotFound,
        ErrorKind::NotADirectory,
        ErrorKind::NotFound,
        // `EBADF` has no kind.
        io::Error::from_raw_os_error(9).kind(),
        ErrorKind::NotFound,
    ];
    assert_eq!(kinds, expected);
    Ok(())
}

#[test]
fn errors_of_files_are_those_of_linux() {
    require!(support());
    lines(1, provoke_errors);
}

fn write_from_many_threads() {
    let log = File::options().append(true).create(true).open("log").unwrap();
    thread::scope(|scope| {
        for number in 0..4 {
            let mut log = &log;
            let line = format!("clerk {number}\n");
            scope.spawn(move || (0..8).for_each(|_| log.write_all(line.as_bytes()).unwrap()));
        }
    });
    let log = fs::read_to_string("log").unwrap();
    assert_eq!(log.lines().filter(|line| line.len() == 7).count(), 32, "{log}");
    print!("{log}");
}

#[test]
fn lines_that_are_appended_stay_whole() {
    require!(support());
    for seed in 0..4 {
        let log = lines(seed, write_from_many_threads);
        assert_eq!(lines(seed, write_from_many_threads), log, "seed {seed}");
    }
}

/// The ranges of data in a file, and the number of its blocks of 512 bytes.
fn extents(file: &File) -> String {
    let (mut text, mut offset) = (String::new(), 0);
    while let Ok(start) = rustix::fs::seek(file, rustix::fs::SeekFrom::Data(offset)) {
        offset = rustix::fs::seek(file, rustix::fs::SeekFrom::Hole(start)).unwrap();
        write!(text, "{start}..{offset} ").unwrap();
    }
    format!("{text}in {}", file.metadata().unwrap().blocks())
}

/// Hosts differ in their holes, so these results are those of ext4.
#[test]
fn a_hole_takes_no_blocks() {
    require!(support());
    let main: fn() -> io::Result<()> = || {
        let file = File::create_new("sparse")?;
        let punch = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        let steps: [&dyn Fn() -> io::Result<()>; 6] = [
            &|| file.set_len(1 << 20),
            &|| file.write_all_at(&[1; 3 * 4096], 8191),
            &|| Ok(fallocate(&file, punch, 8000, 9000)?),
            &|| file.write_all_at(&[0], 12_288),
            &|| file.set_len(12_288).and_then(|()| file.set_len(1 << 20)),
            &|| Ok(fallocate(&file, FallocateFlags::empty(), 0, 1 << 20)?),
        ];
        steps.iter().try_for_each(|step| step().map(|()| println!("{}", extents(&file))))
    };
    let expected = [
        "in 0",
        "4096..20480 in 32",
        "4096..8192 16384..20480 in 16",
        "4096..8192 12288..20480 in 24",
        "4096..8192 in 8",
        "0..1048576 in 2048",
    ];
    assert_eq!(lines(1, main), expected);
}
