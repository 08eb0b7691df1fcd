//! The answers that worlds, and the threads that run them, give to calls of the C library.

use samestep_interpose::{CLOCK_REALTIME, Hooks};

use super::{Intercepted, intercept, outside};
use crate::clock::monotonic::FIRST_UPTIME;
use crate::kernel::FIXED_EPOCH;
use crate::random::stream::Stream;
use crate::world::WorldState;

pub(super) static HOOKS: Hooks = Hooks::new().clock(read_clock).random(fill_random).thread(|_| {
    // The thread starts nevertheless. The run has failed, and the program continues until the end of the instant.
    let _counted = intercept(Intercepted::Thread, |_| ());
    None
});

fn fill_random(bytes: &mut [u8]) -> bool {
    let drawn = intercept(Intercepted::RandomBytes, |core| core.intercepted.random.next_u64());
    let Some(key) = drawn.or_else(|| outside(Stream::next_u64)) else { return false };
    let words = Stream::from_seed(key);
    for (index, chunk) in (0..).zip(bytes.chunks_mut(8)) {
        chunk.copy_from_slice(&words.nth(index).to_le_bytes()[..chunk.len()]);
    }
    true
}

fn read_clock(clock: i32) -> Option<i64> {
    // CPU time clocks are left to the machine, because programs do not use them as the time of day.
    if matches!(clock, CLOCK_PROCESS_CPUTIME_ID | CLOCK_THREAD_CPUTIME_ID) {
        return None;
    }
    let is_wall_clock = matches!(clock, CLOCK_REALTIME | CLOCK_REALTIME_COARSE | CLOCK_TAI);
    let shown = |core: &mut WorldState| {
        if is_wall_clock {
            core.wall_clock_nanos(core.kernel.node)
        } else {
            let now = core.kernel.now;
            let of_node = core.kernel.node.map(|node| core.clocks.monotonic(node).uptime(now));
            of_node.unwrap_or(FIRST_UPTIME + now.since_start()).as_nanos().cast_signed()
        }
    };
    let at_start = || if is_wall_clock { FIXED_EPOCH } else { FIRST_UPTIME }.as_nanos().cast_signed();
    let nanos = intercept(Intercepted::Clock, shown).or_else(|| outside(|_| at_start()))?;
    Some(i64::try_from(nanos.max(0)).unwrap_or(i64::MAX))
}

const CLOCK_PROCESS_CPUTIME_ID: i32 = 2;
const CLOCK_THREAD_CPUTIME_ID: i32 = 3;
const CLOCK_REALTIME_COARSE: i32 = 5;
const CLOCK_TAI: i32 = 11;
