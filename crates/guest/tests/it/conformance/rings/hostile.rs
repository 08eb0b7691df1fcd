//! Wrong programs, which run only on nodes.

use std::io::{Read, Write, pipe};
use std::os::unix::net::UnixStream;
use std::time::Duration;
use std::{env, fs, thread};

use samestep_guest::{Program, RunError};
use samestep_test_support::{child, require, size};

use super::ring::{
    DEFERRED, Entry, GETEVENTS, LINK, MILLISECOND, REGISTER_FILES, Ring, SQPOLL, SUBMIT_ALL, entry, new_page,
    store,
};
use crate::node::{itself, run, support};
use crate::raw::{Register, call, fd, file_with};

#[test]
fn random_entries_and_corrupt_queues_do_not_harm_the_kernel() {
    child::enter(|| {
        let mut state: u64 = env::var("SEED").unwrap().parse().unwrap();
        let mut pick = |values: &[i64]| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            values[usize::try_from(state >> 33).unwrap() % values.len()]
        };
        for flags in [0, SQPOLL, SUBMIT_ALL, SUBMIT_ALL | DEFERRED].repeat(10) {
            abuse(Ring::new(flags), &mut pick);
        }
    });
    require!(support());
    for seed in 0..size(2, 60) {
        let (result, lines) = run(seed, itself().io_uring().env("SEED", seed.to_string()));
        result.unwrap_or_else(|error| panic!("seed {seed}: {error}: {lines:#?}"));
    }
}

/// Starts from plausible entries, because the checks refuse nearly all random bytes.
fn abuse(mut ring: Ring, pick: &mut impl FnMut(&[i64]) -> i64) {
    let (page, file, (mut near, far)) = (new_page(), file_with("table", b"abc"), UnixStream::pair().unwrap());
    let files = [fd(&file), fd(&far), fd(&ring.file), -1].map(i64::from);
    let odd = [0, 1, 2, 3, 4, 18, 256, -1, i64::MIN, i64::MAX, i32::MAX.into(), page, ring.pages[0]];
    // `CLOSE` and `MADVISE` would harm the test itself, and `FALLOCATE` would fill the disk.
    let codes: Vec<i64> = (0..50).filter(|code| ![17, 19, 25].contains(code)).collect();
    ring.register(REGISTER_FILES, &[fd(&file), fd(&far), -1], 3).unwrap();
    near.set_nonblocking(true).unwrap();
    for step in 0..200_i64 {
        let (target, fd) = (step - pick(&[1, 2, 3]), pick(&files));
        let plausible = [
            Entry { code: pick(&codes), fd, addr: pick(&[0, page]), ..Entry::default() },
            Entry { code: pick(&[22, 23, 26, 27]), fd, addr: page, len: 4, ..Entry::default() },
            Entry { code: pick(&[11, 15]), addr: MILLISECOND.value(), len: 1, ..Entry::default() },
            Entry { code: pick(&[7, 12, 14]), fd, addr: target, ..Entry::default() },
            entry!(POLL_ADD, fd = fd, len = pick(&[0, 1]), options = 1),
            entry!(PROVIDE_BUFFERS, fd = 2, addr = page, len = 2),
        ];
        let mut entry = plausible[usize::try_from(pick(&[0, 0, 1, 1, 2, 3, 4, 5])).unwrap()];
        entry.flags = pick(&[0, 0, LINK, 8])
            | pick(&[0, 0, 0, 1, 16, 16, 32])
            | if step > 150 { pick(&[0, 2, 64]) } else { 0 };
        let Entry { ioprio, addr, len, options, buffer, slot, off, code, .. } = &mut entry;
        // The disk in memory has no holes.
        let offset = (![2, 5, 23].contains(code)).then_some(off);
        for field in [ioprio, addr, len, options, buffer, slot].into_iter().chain(offset) {
            if pick(&codes) < 4 {
                *field = pick(&odd);
            }
        }
        ring.push(&entry);
        match pick(&codes) {
            0 if step > 100 => store(ring.pages[0] + 4 * (pick(&codes) % 16), pick(&odd), 4),
            1..4 => {
                _ = call!(
                    SYS_io_uring_register,
                    files[2],
                    pick(&codes[..24]),
                    pick(&odd),
                    pick(&[0, 1, 2, 32])
                );
            }
            4..8 => _ = near.write(b"xyz"),
            8..12 => thread::sleep(Duration::from_micros(600)),
            12..30 => _ = ring.enter(99, 0, GETEVENTS),
            _ => {}
        }
    }
}

#[test]
fn polled_sends_read_their_buffers_late_and_in_order() {
    fn reuse_buffer() {
        let (mut ring, page, (mut near, far)) = (Ring::new(SQPOLL), new_page(), UnixStream::pair().unwrap());
        let mut bytes = [0; 3];
        store(page, 0x03_02_01, 3);
        ring.submit(&[0, 1, 2].map(|offset| entry!(SEND, fd = fd(&far), addr = page + offset, len = 1)));
        store(page + 2, 9, 1);
        near.read_exact(&mut bytes).unwrap();
        println!("{bytes:?}");
    }
    require!(support());
    let mut lines: Vec<_> =
        (0..8).flat_map(|seed| run(seed, Program::new(reuse_buffer).io_uring()).1).collect();
    lines.retain(|line| line != "[1, 2, 3]");
    lines.dedup();
    assert_eq!(lines, ["[1, 2, 9]"]);
}

#[test]
fn workers_are_no_threads_of_the_program() {
    fn wait_forever() {
        let (mut ring, file, (mut reader, _writer)) =
            (Ring::new(0), file_with("table", b""), pipe().unwrap());
        ring.run(&[entry!(FSYNC, fd = fd(&file)); 4]);
        println!("{}", fs::read_dir("/proc/self/task").unwrap().count());
        reader.read_exact(&mut [0]).unwrap();
    }
    require!(support());
    let (result, lines) = run(1, Program::new(wait_forever).io_uring());
    assert!(matches!(&result, Err(RunError::Deadlock { threads }) if threads.len() == 1), "{result:?}");
    assert_eq!(lines, ["1"]);
}
