//! `Sharded::join`: each program stores its own value, and gets a handle to all.

use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use samestep_provider_traits::{Providers, TaskProvider};
use samestep_uring_rt::{CallError, Sharded, run_shards};

use crate::machine::builders;

#[test]
fn each_shard_reaches_all_values_of_each_join() {
    for builder in builders() {
        let outputs = run_shards(3, &builder, async |shard| {
            let mut sums = Vec::new();
            for round in 0..20 {
                let own = Rc::new(round + shard.number());
                let all = Sharded::join(&shard, Rc::clone(&own)).await.unwrap();
                assert!(Rc::ptr_eq(&all.local(&shard).unwrap(), &own));
                sums.push(all.map_reduce(async |value| *value, 0, |sum, value| sum + value).await.unwrap());
            }
            sums
        });
        let expected: Vec<_> = (0..20).map(|round| 3 * round + 3).collect();
        assert_eq!(outputs.unwrap(), vec![expected; 3]);
    }
}

#[test]
fn a_join_waits_for_a_late_shard_which_may_then_end() {
    let is_late_joining = Arc::new(AtomicBool::new(false));
    let outputs = run_shards(2, &builders()[0], move |shard| {
        let is_late_joining = Arc::clone(&is_late_joining);
        async move {
            if shard.number() == 1 {
                // Shard 0 answers only while its program waits.
                shard.submit_to(0, async || ()).await.unwrap();
                shard.providers(".", 0).unwrap().task().yield_now().await;
                is_late_joining.store(true, Ordering::Relaxed);
            }
            Sharded::join(&shard, Rc::new(())).await.is_ok() && is_late_joining.load(Ordering::Relaxed)
        }
    });
    assert_eq!(outputs.unwrap(), [true, true]);
}

#[test]
fn a_program_that_ends_fails_the_joins_of_the_others() {
    for builder in builders() {
        let outputs = run_shards(3, &builder, async |shard| {
            let value = Rc::new(());
            if shard.number() == 1 {
                return None;
            }
            let error = Sharded::join(&shard, Rc::clone(&value)).await.unwrap_err();
            assert_eq!(Rc::strong_count(&value), 1);
            Some(error)
        });
        let ended = Some(CallError::Ended { shard: 1 });
        assert_eq!(outputs.unwrap(), [ended.clone(), None, ended]);
    }
}
