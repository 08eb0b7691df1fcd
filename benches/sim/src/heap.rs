//! The baseline: the standard library's heap of (time, number, task), and nothing else.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use samestep_bench_harness::Rng;

use crate::sleeps::sleep_micros;

/// Each of the `deadlines` expires `each` times, and is replaced by a later one. The heap is filled before the work
/// begins.
pub(crate) fn prepare_timers(deadlines: u64, each: u64) -> impl FnOnce() -> u64 {
    let mut tasks: Vec<(Rng, u64)> = (0..deadlines).map(|task| (Rng::new(task), 0)).collect();
    let mut heap = BinaryHeap::new();
    let mut number = 0;
    for (task, (rng, _)) in tasks.iter_mut().enumerate() {
        heap.push(Reverse((sleep_micros(rng) * 1000, number, task)));
        number += 1;
    }
    move || {
        let mut fired = 0;
        while let Some(Reverse((time, _, task))) = heap.pop() {
            fired += 1;
            let (rng, done) = &mut tasks[task];
            *done += 1;
            if *done < each {
                heap.push(Reverse((time + sleep_micros(rng) * 1000, number, task)));
                number += 1;
            }
        }
        assert_eq!(fired, deadlines * each, "each deadline expired");
        fired
    }
}

/// Two events and a copy of 64 bytes per request, for four clients.
pub(crate) fn requests(each: u64) -> u64 {
    let mut rng = Rng::new(0);
    let mut heap: BinaryHeap<_> = (0..4_u64).map(|client| Reverse((client, client, client))).collect();
    let (mut number, mut events) = (4, 0_u64);
    let (mut bytes, mut sum) = ([7_u8; 64], 0_u64);
    while let Some(Reverse((time, _, client))) = heap.pop() {
        events += 1;
        bytes[..8].copy_from_slice(&events.to_le_bytes());
        let copy = std::hint::black_box(bytes);
        sum += u64::from(copy[0]);
        if events + 4 <= 8 * each {
            heap.push(Reverse((time + sleep_micros(&mut rng), number, client)));
            number += 1;
        }
    }
    std::hint::black_box(sum);
    events / 2
}
