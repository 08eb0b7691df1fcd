//! Sources without a call, and programs that could mislead the search.

use std::collections::HashSet;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;
use std::{fs, thread};

use samestep_blame::Kind;

use crate::subject::{lines_in, search};

/// A value that differs in each run, and that no experiment controls. It stands in for the scheduler, whose choices no test
/// may depend on.
fn chance() -> String {
    fs::read_to_string("/proc/sys/kernel/random/uuid").unwrap()
}

fn by_address() -> Vec<u8> {
    let mut nodes: Vec<Box<[u8; 64]>> = (0..8).map(|number| Box::new([number; 64])).collect();
    nodes.sort_by_key(|node| node.as_ptr().addr());
    nodes.iter().map(|node| node[0]).collect()
}

#[test]
fn a_deterministic_program_has_no_source() {
    let findings = search(|| format!("{}", (0..16).collect::<HashSet<u8>>().len()));
    assert_eq!(findings.lines(), [""; 0]);
}

/// Dropping the first set frees its blocks in the order of its seed.
#[test]
fn an_order_by_address_blames_no_call_that_moves_blocks() {
    let (line, keys) = (line!(), || (0..16).collect::<HashSet<u8>>());
    let findings = search(|| {
        drop((0..64).map(|number| Box::new([number; 64])).collect::<HashSet<Box<[u8; 64]>>>());
        format!("{:?}\n{:?}\n", by_address(), keys())
    });
    assert_eq!(lines_in(file!(), &findings), [(0, Kind::Addresses), (line, Kind::HashSeed)]);
}

#[test]
fn an_order_by_address_on_another_thread_is_named() {
    let findings = search(|| format!("{:?}", thread::spawn(by_address).join().unwrap()));
    assert_eq!(lines_in(file!(), &findings), [(0, Kind::Addresses)]);
}

#[test]
fn a_race_is_named_beside_a_call() {
    let (line, keys) = (line!(), || (0..16).collect::<HashSet<u8>>());
    let findings = search(|| format!("{:?}\n{}", keys(), thread::spawn(chance).join().unwrap()));
    assert_eq!(lines_in(file!(), &findings), [(0, Kind::ThreadRace), (line, Kind::HashSeed)]);
}

#[test]
fn noise_without_threads_is_no_race() {
    assert_eq!(lines_in(file!(), &search(chance)), [(0, Kind::Unknown)]);
}

/// Which thread of a pool runs a task does not matter, once its hash map is gone.
#[test]
fn a_map_in_a_pool_is_no_race() {
    let (line, keys) = (line!(), || (0..16).collect::<HashSet<u8>>());
    let findings = search(|| {
        let chosen = chance().bytes().map(usize::from).sum::<usize>() % 4;
        let next = AtomicUsize::new(0);
        let worker = || (next.fetch_add(1, Ordering::Relaxed) == chosen).then(keys);
        let sets: Vec<_> =
            (0..4).filter_map(|_| thread::scope(|it| it.spawn(worker).join().unwrap())).collect();
        format!("{sets:?}")
    });
    assert_eq!(lines_in(file!(), &findings), [(line, Kind::HashSeed)]);
}

#[test]
fn a_generator_that_the_program_seeds_is_not_blamed() {
    let (line, stamp) = (line!(), || Instant::now());
    let findings = search(|| {
        fastrand::seed(7);
        format!("{} {:?}", fastrand::u64(..), stamp())
    });
    assert_eq!(lines_in(file!(), &findings), [(line, Kind::Clock)]);
}

/// rand seeds its generator again after 64 KiB, so the first seed does not matter here.
#[test]
fn a_call_that_reseeds_a_generator_is_not_blamed_for_a_later_draw() {
    let (line, draw) = (line!(), || rand::random::<u64>());
    let findings = search(|| {
        rand::fill(&mut vec![0_u8; 70_000][..]);
        draw().to_string()
    });
    assert_eq!(lines_in(file!(), &findings), [(line, Kind::Generator)]);
}

#[test]
fn both_readings_of_an_elapsed_time_are_named() {
    let line = line!();
    let findings = search(|| {
        let start = Instant::now();
        format!("{}", start.elapsed().as_micros())
    });
    assert_eq!(lines_in(file!(), &findings), [(line + 2, Kind::Clock), (line + 3, Kind::Clock)]);
}
