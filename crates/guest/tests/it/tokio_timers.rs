//! Tokio's timers and tasks, with one thread and with several.

use std::collections::BTreeSet;
use std::time::Duration;

use samestep_test_support::{require, size};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::mpsc;
use tokio::time::{Instant, interval, sleep, timeout};

use crate::node::{lines, support};

fn one_thread() {
    race(&Builder::new_current_thread().enable_time().build().unwrap());
}

fn four_workers() {
    race(&Builder::new_multi_thread().worker_threads(4).enable_time().build().unwrap());
}

/// Tasks that wake at the same time.
fn race(runtime: &Runtime) {
    runtime.block_on(async {
        let start = Instant::now();
        let (sender, mut receiver) = mpsc::channel(8);
        for number in 0..6 {
            let sender = sender.clone();
            tokio::spawn(async move {
                sleep(Duration::from_secs(60)).await;
                sender.send(number).await.unwrap();
            });
        }
        drop(sender);
        let mut order = Vec::new();
        while let Some(number) = receiver.recv().await {
            order.push(number);
        }
        assert!(timeout(Duration::from_secs(1), std::future::pending::<()>()).await.is_err());
        let mut ticks = interval(Duration::from_secs(1));
        for _ in 0..5 {
            ticks.tick().await;
        }
        println!("{order:?}");
        println!("{} s", start.elapsed().as_secs());
    });
}

#[test]
fn timers_of_one_thread_take_no_time() {
    require!(support());
    let first = lines(1, one_thread);
    assert_eq!(first[1], "65 s");
    assert_eq!(lines(1, one_thread), first);
}

#[test]
fn the_seed_decides_between_workers() {
    require!(support());
    let mut orders = BTreeSet::new();
    for seed in 0..size(4, 8) {
        let first = lines(seed, four_workers);
        assert_eq!(first[1], "65 s");
        assert_eq!(lines(seed, four_workers), first, "seed {seed}");
        orders.insert(first);
    }
    assert!(orders.len() > 1, "the seeds gave {orders:?}");
}
