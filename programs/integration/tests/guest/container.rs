//! The promises of Linux that hold under faults.

use std::fs::{self, File};
use std::io::{self, ErrorKind, IoSlice, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::FileExt;
use std::os::unix::net::UnixListener;
use std::thread;
use std::time::Instant;

use samestep_guest::Program;
use samestep_sim::{Chaos, Test};
use samestep_test_support::{require, size};

use crate::{customer, cut_power, search, shop, sleep_secs, support};

fn assert_passes(define: fn(&mut Test)) {
    require!(support());
    let report = search(size(16, 64)).report(define);
    assert!(report.is_ok(), "{}", report.text());
}

/// Runs a program on a node with all faults, and restarts it after each crash.
fn under_faults(test: &mut Test, program: fn(u32) -> Program) {
    shop(test, program);
    customer(test, || sleep_secs(5));
    test.chaos(Chaos::swarm().for_secs(3));
}

fn read_the_manifest() -> io::Result<()> {
    let expected = include_bytes!("../../Cargo.toml");
    let (file, mut bytes) = (File::open("config/shop.toml")?, vec![0; expected.len()]);
    for _ in 0..20 {
        assert_eq!(file.read_at(&mut bytes, 0)?, expected.len());
        assert_eq!(bytes, expected);
    }
    Ok(())
}

#[test]
fn a_copy_is_there_after_each_crash_and_is_read_whole() {
    assert_passes(|test| {
        under_faults(test, |_| Program::new(read_the_manifest).copy("Cargo.toml", "config/shop.toml"));
    });
}

fn append_from_two_threads() -> io::Result<()> {
    File::create("log")?;
    let append = |letter: &[u8]| {
        let mut log = File::options().append(true).open("log").unwrap();
        for _ in 0..10 {
            assert_eq!(log.write_vectored(&[letter, letter, b"\n"].map(IoSlice::new)).unwrap(), 3);
        }
    };
    thread::scope(|scope| {
        scope.spawn(|| append(b"a"));
        append(b"b");
    });
    let log = fs::read_to_string("log")?;
    assert!(log.len() == 60 && log.lines().all(|line| ["aa", "bb"].contains(&line)), "{log:?}");
    Ok(())
}

#[test]
fn appends_are_atomic() {
    assert_passes(|test| under_faults(test, |_| Program::new(append_from_two_threads)));
}

fn talk_over_loopback() -> io::Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    for _ in 0..4 {
        let mut client = TcpStream::connect(listener.local_addr()?)?;
        client.write_all(b"pears")?;
        sleep_secs(1);
        listener.accept()?.0.read_exact(&mut [0; 5])?;
    }
    Ok(())
}

#[test]
fn loopback_has_no_faults() {
    assert_passes(|test| under_faults(test, |_| Program::new(talk_over_loopback)));
}

/// Returns whether the clock moved while the program computed.
fn work_takes_time() -> bool {
    let start = Instant::now();
    (0..1000).for_each(|number| drop(std::hint::black_box(number.to_string())));
    !start.elapsed().is_zero()
}

#[test]
fn brief_work_takes_time_only_under_chaos() {
    require!(support());
    let report = |has_chaos| {
        search(16).report(|test| {
            customer(test, || assert!(!work_takes_time(), "the clock moved"));
            if has_chaos {
                test.chaos(Chaos::swarm().for_secs(3));
            }
        })
    };
    let (calm, chaotic) = (report(false), report(true));
    assert!(calm.is_ok(), "{}", calm.text());
    assert!(!chaotic.is_ok() && chaotic.text().contains("the clock moved"), "{}", chaotic.text());
}

fn bind_the_socket_file() -> io::Result<()> {
    let _listener = UnixListener::bind("admin.sock")?;
    File::open(".")?.sync_all()?;
    sleep_secs(60);
    Ok(())
}

#[test]
fn a_socket_file_outlives_a_crash() {
    assert_passes(|test| {
        shop(test, |boot| match boot {
            0 => Program::new(bind_the_socket_file),
            _ => {
                Program::new(|| assert_eq!(bind_the_socket_file().unwrap_err().kind(), ErrorKind::AddrInUse))
            }
        });
        customer(test, || sleep_secs(6));
        cut_power(test);
    });
}
