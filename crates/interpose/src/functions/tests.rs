//! Functions that the standard library does not call.

mod random;

use std::cell::Cell;
use std::ptr;

use super::{Timespec, Timeval, clock_gettime, gettimeofday, time};
use crate::{CLOCK_REALTIME, Hooks, register};

thread_local!(static SHOWN: Cell<Option<i64>> = const { Cell::new(None) });

static HOOKS: Hooks = Hooks::new().clock(|clock| SHOWN.get().filter(|_| clock == CLOCK_REALTIME));

/// The results of the three functions in nanoseconds, with the precision of each.
fn ask() -> [i64; 3] {
    let (mut timespec, mut timeval) = (Timespec { seconds: 0, nanos: 0 }, Timeval { seconds: 0, micros: 0 });
    // SAFETY: the structure is there to be written.
    assert_eq!(unsafe { clock_gettime(CLOCK_REALTIME, &raw mut timespec) }, 0);
    // SAFETY: as above, and the zone may be null.
    assert_eq!(unsafe { gettimeofday(&raw mut timeval, ptr::null_mut()) }, 0);
    let mut seconds = 0;
    // SAFETY: as above.
    let returned = unsafe { time(&raw mut seconds) };
    assert_eq!(returned, seconds);
    [
        timespec.seconds * 1_000_000_000 + timespec.nanos,
        timeval.seconds * 1_000_000_000 + timeval.micros * 1000,
        seconds * 1_000_000_000,
    ]
}

#[test]
fn all_clock_functions_return_the_same_time() {
    register(&HOOKS);
    SHOWN.set(Some(7_123_456_789));
    assert_eq!(ask(), [7_123_456_789, 7_123_456_000, 7_000_000_000]);
    // Before 1970, seconds are rounded down.
    SHOWN.set(Some(-1));
    assert_eq!(ask(), [-1, -1000, -1_000_000_000]);
    SHOWN.set(None);
    let real = ask();
    assert!(real.iter().all(|shown| *shown > 1_700_000_000_000_000_000), "{real:?}");
    // SAFETY: both may be null.
    assert_eq!(unsafe { gettimeofday(ptr::null_mut(), ptr::null_mut()) }, 0);
}
