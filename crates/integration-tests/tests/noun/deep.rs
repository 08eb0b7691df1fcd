//! Tests nouns that break recursive code, and bytes that break code without limits.

use samestep_noun::{CueError, CueLimits, Noun, live_bytes};
use samestep_test_support::size;

use crate::alloc::peak_bytes;

/// Number of cells in a chain.
fn depth() -> u64 {
    size(100_000, 10_000_000)
}

/// Runs `test` on a stack of 128 KiB, which has less than two bytes per cell of a chain. So any recursion overflows it.
fn on_small_stack(test: impl FnOnce() + Send) {
    std::thread::scope(|scope| {
        std::thread::Builder::new().stack_size(128 << 10).spawn_scoped(scope, test).unwrap();
    });
}

/// A chain of cells, which `wrap` creates. Every operation works on it, and freeing needs no memory.
fn check_chain(steps: u64, wrap: impl Fn(Noun, u64) -> Noun) {
    let before = live_bytes();
    let build = || (0..steps).fold(Noun::ZERO, |inner, at| wrap(inner, at % 3));
    let noun = build();
    let mug = noun.mug();
    let jam = noun.jam();
    let (again, peak) = peak_bytes(|| Noun::cue_within(&jam, &CueLimits::new(4 << 30)).unwrap());
    assert!((peak as u64) < 320 * depth(), "{peak}");
    assert!(again == noun, "and is equal, cell by cell, before any mug is known");
    assert_eq!(again.mug(), mug);
    drop(again);
    let ((), peak) = peak_bytes(|| drop(noun));
    assert_eq!(peak, 0, "freeing takes no memory");
    assert_eq!(live_bytes(), before);
}

#[test]
fn deep_right_chain_needs_no_stack() {
    on_small_stack(|| check_chain(depth(), |inner, at| Noun::cell(at, inner)));
}

#[test]
fn deep_left_chain_needs_no_stack() {
    on_small_stack(|| check_chain(depth(), Noun::cell));
}

#[test]
fn deep_zigzag_chain_needs_no_stack() {
    // Each step adds two cells.
    let step = |inner, at| if at == 1 { Noun::cell((at, at), inner) } else { Noun::cell(inner, (at, at)) };
    on_small_stack(|| check_chain(depth() / 2, step));
}

/// [x x], doubled 60 times.
fn doubled(times: u32) -> Noun {
    (0..times).fold(Noun::from(7), |half, _| Noun::cell(&half, &half))
}

/// A noun of 2^60 cells that takes the memory of sixty can be jammed, cued, compared, hashed and freed quickly.
#[test]
fn a_doubling_bomb_stays_small() {
    let (bytes, peak) = peak_bytes(|| doubled(60).jam());
    assert!(bytes.len() < 150, "{}", bytes.len());
    assert!(peak < 20_000, "{peak}");
    let (noun, peak) = peak_bytes(|| Noun::cue_within(&bytes, &CueLimits::new(20_000)).unwrap());
    assert!(peak < 20_000, "{peak}");
    // The two nouns share no cell, and have no cached mug.
    assert_eq!(noun, doubled(60));
    assert_ne!(noun, doubled(61));
    let other = (0..60).fold(Noun::from(8), |half, _| Noun::cell(&half, &half));
    assert_ne!(noun, other);
    assert_eq!(noun.mug(), doubled(60).mug());
    assert!(noun.to_string().len() < 5000);
}

/// After n doublings, the noun has 2^n cells, and every byte of its jam matters.
#[test]
fn each_doubling_takes_one_cell() {
    let times = size(30_000, 1_000_000);
    on_small_stack(|| {
        let bytes = doubled(times).jam();
        let (noun, peak) = peak_bytes(|| Noun::cue(&bytes).unwrap());
        assert!(peak < 300 * times as usize, "{peak}");
        assert_eq!(noun, doubled(times));
    });
}

/// The densest possible jam, a comb of cells with zeros, needs the memory that the documentation of the limits states.
#[test]
fn memory_is_bounded_by_the_input() {
    // `01` starts a cell, and `10` is the atom 0. So each cell takes four bits.
    let bytes = vec![0b1001_1001; 100_000];
    let (outcome, peak) = peak_bytes(|| Noun::cue(&bytes));
    assert!(matches!(outcome, Err(CueError::UnexpectedEnd { .. })));
    assert!(peak < 600 * bytes.len(), "{peak}");
    let mut whole = bytes;
    whole.push(0b10);
    let (noun, peak) = peak_bytes(|| Noun::cue(&whole).unwrap());
    assert!(peak < 600 * whole.len(), "{peak}");
    assert_eq!(noun.items().count(), 200_000);
}

/// A length of 2^62 bits is refused without an allocation.
#[test]
fn a_claimed_length_takes_no_memory() {
    // 0 for an atom, 63 zeros and a one, and 62 bits of length.
    let mut bytes = vec![0; 8];
    bytes.extend([0xff; 8]);
    let (outcome, peak) = peak_bytes(|| Noun::cue(&bytes));
    assert!(matches!(outcome, Err(CueError::UnexpectedEnd { bit: 0 })), "{outcome:?}");
    assert!(peak < 1000, "{peak}");
}
