//! Results that depend on the version, the file system or the timing on Linux. These tests run only on nodes.

use std::io::Write;
use std::os::unix::net::UnixStream;
use std::time::Duration;
use std::{fs, thread};

use samestep_guest::Program;
use samestep_test_support::require;

use super::ring::{Ring, entry, new_page, text};
use crate::node::{run, support};
use crate::raw::{call, fd, file_with};

fn output(seed: u64, main: fn()) -> String {
    let (result, lines) = run(seed, Program::new(main).io_uring());
    result.unwrap();
    lines.join("\n")
}

#[test]
fn a_buffered_write_that_must_not_wait_fails() {
    fn write() {
        let file = file_with("table", b"old");
        let write = entry!(WRITE, fd = fd(&file), addr = b"new", len = 3, options = libc::RWF_NOWAIT);
        println!("{:?} {}", Ring::new(0).run(&[write]), fs::read_to_string("table").unwrap());
    }
    require!(support());
    assert_eq!(output(1, write), format!("[-{}] old", libc::EAGAIN));
}

#[test]
fn the_open_of_a_fifo_does_not_wait_for_the_other_end() {
    fn open() {
        call!(SYS_mknodat, libc::AT_FDCWD, c"fifo", libc::S_IFIFO | 0o600).unwrap();
        let open = |access: i32| entry!(OPENAT, fd = libc::AT_FDCWD, addr = c"fifo", options = access);
        println!(
            "{:?}",
            [libc::O_WRONLY, libc::O_RDONLY].map(|access| Ring::new(0).run(&[open(access)])[0].min(0))
        );
    }
    require!(support());
    assert_eq!(output(1, open), format!("[-{}, 0]", libc::ENXIO));
}

#[test]
fn closing_a_ring_cancels_the_writes_behind_the_first() {
    fn close_early() {
        let file = file_with("table", b"");
        Ring::new(0).submit(&[entry!(WRITE, fd = fd(&file), addr = b"x", len = 1, off = -1); 4]);
        thread::sleep(Duration::from_secs(1));
        println!("{}", fs::read_to_string("table").unwrap());
    }
    require!(support());
    assert_eq!((0..8).map(|seed| output(seed, close_early)).min().unwrap(), "x");
}

#[test]
fn the_receive_that_waited_last_gets_the_first_bytes() {
    fn receive() {
        let (mut ring, page, (mut near, far)) = (Ring::new(0), new_page(), UnixStream::pair().unwrap());
        ring.submit(&[0, 1, 2, 3].map(|offset| entry!(RECV, fd = fd(&far), addr = page + offset, len = 1)));
        for bytes in [b"ab", b"cd"] {
            near.write_all(bytes).unwrap();
            ring.results(2);
        }
        println!("{}", text(page, 4));
    }
    require!(support());
    assert_eq!(output(1, receive), "cdba");
}
