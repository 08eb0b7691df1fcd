//! Each entry to random bytes, called by its symbol, as a library calls it.

use std::cell::Cell;
use std::ffi::{c_int, c_long, c_uint};
use std::{io, ptr};

use crate::functions::SYS_GETRANDOM;
use crate::{Hooks, register};

unsafe extern "C" {
    fn getrandom(buffer: *mut u8, length: usize, flags: c_uint) -> isize;
    fn getentropy(buffer: *mut u8, length: usize) -> c_int;
    fn arc4random_buf(buffer: *mut u8, length: usize);
    safe fn arc4random() -> u32;
    safe fn arc4random_uniform(bound: u32) -> u32;
    fn syscall(number: c_long, ...) -> c_long;
}

thread_local!(static BYTE: Cell<Option<u8>> = const { Cell::new(None) });

static HOOKS: Hooks = Hooks::new().random(|bytes| BYTE.get().map(|byte| bytes.fill(byte)).is_some());

type Entry = (&'static str, fn(&mut [u8; 4]));

const ENTRIES: [Entry; 6] = [
    // SAFETY: the buffer has 4 bytes.
    ("getrandom", |bytes| assert_eq!(unsafe { getrandom(bytes.as_mut_ptr(), 4, 0) }, 4)),
    // SAFETY: as above.
    ("getentropy", |bytes| assert_eq!(unsafe { getentropy(bytes.as_mut_ptr(), 4) }, 0)),
    // SAFETY: as above.
    ("syscall", |bytes| assert_eq!(unsafe { syscall(SYS_GETRANDOM, bytes.as_mut_ptr(), 4_usize, 0) }, 4)),
    // SAFETY: as above.
    ("arc4random_buf", |bytes| unsafe { arc4random_buf(bytes.as_mut_ptr(), 4) }),
    ("arc4random", |bytes| *bytes = arc4random().to_ne_bytes()),
    ("arc4random_uniform", |bytes| *bytes = arc4random_uniform(u32::MAX).to_ne_bytes()),
];

fn draw(entry: fn(&mut [u8; 4]), byte: Option<u8>) -> [[u8; 4]; 4] {
    register(&HOOKS);
    BYTE.set(byte);
    let mut draws = [[0; 4]; 4];
    draws.iter_mut().for_each(entry);
    draws
}

#[test]
fn a_hook_decides_the_bytes_of_each_entry() {
    let is_missed = |(_, entry): &&Entry| {
        draw(*entry, Some(1)) != draw(*entry, Some(1)) || draw(*entry, Some(1)) == draw(*entry, Some(2))
    };
    let missed: Vec<_> = ENTRIES.iter().filter(is_missed).map(|(name, _)| *name).collect();
    assert_eq!(missed, [""; 0]);
}

#[test]
fn the_kernel_answers_each_entry_without_a_hook() {
    for (name, entry) in ENTRIES {
        assert_ne!(draw(entry, None), draw(entry, None), "{name}");
    }
}

#[test]
fn a_uniform_number_is_below_its_bound() {
    register(&HOOKS);
    for byte in [None, Some(0), Some(0xff)] {
        BYTE.set(byte);
        for bound in [0, 1, 2, 3, 1000, u32::MAX] {
            assert!(arc4random_uniform(bound) < bound.max(1), "{byte:?}, {bound}");
        }
    }
}

#[test]
fn errors_are_those_of_the_c_library() {
    let error = || io::Error::last_os_error().raw_os_error();
    // SAFETY: the buffer has 257 bytes.
    assert_eq!((unsafe { getentropy([0; 257].as_mut_ptr(), 257) }, error()), (-1, Some(5)));
    // SAFETY: the kernel refuses the null pointer.
    assert_eq!((unsafe { getentropy(ptr::null_mut(), 1) }, error()), (-1, Some(14)));
    // SAFETY: as above.
    assert_eq!((unsafe { syscall(SYS_GETRANDOM, 0_usize, 1_usize, 0) }, error()), (-1, Some(14)));
}

#[test]
fn getrandom_of_zero_bytes_needs_no_buffer() {
    // SAFETY: nothing is written.
    assert_eq!(unsafe { getrandom(ptr::null_mut(), 0, 0) }, 0);
}
