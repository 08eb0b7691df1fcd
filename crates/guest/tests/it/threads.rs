//! Threads, locks and randomness.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Barrier, Condvar, Mutex, OnceLock, RwLock, mpsc};
use std::thread;
use std::time::Duration;

use samestep_test_support::require;

use crate::node::{lines, support};
use crate::raw::libc_heap_shrinks;

/// Threads that wake at the same time and race for a lock.
fn race() {
    let order = Arc::new(Mutex::new(Vec::new()));
    let start = |number| {
        let order = Arc::clone(&order);
        thread::spawn(move || {
            thread::sleep(Duration::from_secs(1));
            order.lock().unwrap().push(number);
        })
    };
    let threads: Vec<_> = (0..5).map(start).collect();
    for thread in threads {
        thread.join().unwrap();
    }
    println!("{:?}", order.lock().unwrap());
}

#[test]
fn the_seed_decides_a_race() {
    require!(support());
    let mut orders = BTreeSet::new();
    for seed in 0..8 {
        let order = lines(seed, race);
        assert_eq!(lines(seed, race), order, "seed {seed}");
        orders.insert(order);
    }
    assert!(orders.len() > 4, "8 seeds gave {orders:?}");
}

/// Prints values that differ between processes as a rule: keys of hash maps, addresses, ids and clocks.
fn print_nondeterministic_values() {
    static LOCK: Mutex<()> = Mutex::new(());
    let map: HashMap<u32, u32> = (0..10).map(|number| (number, number)).collect();
    println!("{:?}", map.keys().collect::<Vec<_>>());
    let (on_stack, large) = (0, vec![0_u8; 1 << 20]);
    println!("{:p} {:p} {:p} {:p}", &raw const LOCK, &raw const on_stack, Box::new(1), &raw const large[0]);
    for _ in 0..3 {
        let in_thread = thread::spawn(|| {
            let on_stack = 0;
            format!("{:p} {:p} {:?}", &raw const on_stack, Box::new(1), thread::current().id())
        });
        println!("{}", in_thread.join().unwrap());
    }
    println!("{:?} {:?}", std::time::SystemTime::now(), std::time::Instant::now());
    println!("{} {:?}", std::process::id(), thread::available_parallelism());
}

#[test]
fn a_seed_determines_the_run() {
    require!(support());
    let first = lines(1, print_nondeterministic_values);
    for _ in 0..8 {
        assert_eq!(lines(1, print_nondeterministic_values), first);
    }
    assert_ne!(lines(2, print_nondeterministic_values)[0], first[0], "hash maps have other keys");
}

/// Each kind of lock, with threads that wait for it.
fn use_all_locks() {
    let (rounds, table, once) = (Barrier::new(4), RwLock::new(Vec::new()), OnceLock::new());
    let (turn, changed) = (Mutex::new(0), Condvar::new());
    let (sender, receiver) = mpsc::sync_channel(1);
    thread::scope(|scope| {
        for number in 0..4 {
            let (rounds, table, once, turn, changed) = (&rounds, &table, &once, &turn, &changed);
            let sender = sender.clone();
            scope.spawn(move || {
                for _ in 0..3 {
                    rounds.wait();
                    table.write().unwrap().push(number);
                    rounds.wait();
                    assert_eq!(table.read().unwrap().len() % 4, 0);
                }
                once.get_or_init(|| thread::sleep(Duration::from_secs(1)));
                let mut turn = changed.wait_while(turn.lock().unwrap(), |turn| *turn != number).unwrap();
                *turn += 1;
                changed.notify_all();
                sender.send(number).unwrap();
            });
        }
        drop(sender);
        println!("{:?}", receiver.iter().collect::<Vec<_>>());
    });
    let parked = thread::spawn(thread::park);
    parked.thread().unpark();
    parked.join().unwrap();
}

#[test]
fn all_locks_of_the_standard_library_work() {
    require!(support());
    for seed in 0..8 {
        let lines = lines(seed, use_all_locks);
        assert_eq!(lines, ["[0, 1, 2, 3]"], "seed {seed}");
    }
}

/// Blocks of many sizes, which keep their contents.
fn use_the_heap() {
    let mut blocks: Vec<Vec<u8>> = Vec::new();
    for round in 0..200_usize {
        let byte = u8::try_from(round).unwrap();
        blocks.push(vec![byte; round * round * 7]);
        blocks[round / 2].resize(round * 1000, byte);
        if round % 3 == 0 {
            blocks[round / 3] = Vec::new();
        }
        assert!(vec![0_u8; round * 5000].chunks(5000).all(|chunk| chunk == [0; 5000]));
    }
    let intact =
        |(index, block): (usize, &Vec<u8>)| block.first().is_none_or(|first| usize::from(*first) >= index);
    assert!(blocks.iter().enumerate().all(intact));
    assert!(Vec::<u8>::new().try_reserve_exact(1 << 40).is_err());
    println!("{}", blocks.iter().map(Vec::len).sum::<usize>());
}

#[test]
fn the_heap_keeps_its_contents() {
    require!(support());
    let lines = lines(1, use_the_heap);
    assert_eq!(lines.len(), 1);
}

/// The kernel's buffers are on that heap. If it shrank when a thread ends, the process would deadlock.
#[test]
fn the_heap_of_the_c_library_never_shrinks() {
    require!(support());
    assert_eq!(lines(1, || println!("{}", libc_heap_shrinks())), ["false"]);
}
