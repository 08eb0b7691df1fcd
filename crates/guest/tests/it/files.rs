//! Files of the standard library, on the node's disk.

use std::fs::{self, File, OpenOptions};
use std::io::{BufRead, BufReader, ErrorKind, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::FileExt;
use std::{env, io, thread};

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
