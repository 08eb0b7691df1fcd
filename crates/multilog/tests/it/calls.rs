//! Limits, group commit, cancellation, and the end of a handle.

use std::assert_matches;
use std::future::poll_fn;
use std::task::Poll;

use samestep_memory_providers::MemoryWorld;
use samestep_multilog::{Batch, Error, Index, MultiLog};
use samestep_provider_traits::{Providers, TaskProvider};
use samestep_wal::Wal;

use crate::model::{Item, Op, batch, small};
use crate::open;
use crate::scratch;

#[test]
fn input_beyond_a_limit_is_refused_and_changes_nothing() {
    let dir = scratch();
    let (logs, _) =
        MultiLog::open(dir.path(), small().record_bytes_max(1000).batch_bytes_max(100_000)).unwrap();
    let write = |op, count| logs.write(batch(&[vec![(1, Op::Create(1))], vec![(1, op); count]].concat()));
    let item = |len| Item { tag: 1, len };
    assert_matches!(
        write(Op::Append(item(1001), None), 1),
        Err(Error::TooLarge { what: "record", bytes: 1001, .. })
    );
    assert_matches!(write(Op::PutState(item(65_537)), 1), Err(Error::TooLarge { what: "state record", .. }));
    assert_matches!(write(Op::Append(item(1000), None), 94), Err(Error::TooLarge { what: "batch", .. }));
    assert_matches!(write(Op::Restart((1 << 62) + 1), 1), Err(Error::OutOfRange { log: 1 }));
    assert_eq!(logs.ids(), [0; 0]);
    write(Op::Append(item(1000), None), 93).unwrap();

    logs.write(batch(&[(u64::MAX, Op::Create((1 << 62) - 1))])).unwrap();
    let last = logs.append(u64::MAX, "last").unwrap();
    assert_matches!(logs.append(u64::MAX, "beyond"), Err(Error::OutOfRange { .. }));
    assert_matches!(logs.read(u64::MAX, Index::new(u64::MAX)), Err(Error::NotWritten { .. }));
    drop(logs);
    assert_eq!(MultiLog::open(dir.path(), small()).unwrap().0.read(u64::MAX, last).unwrap().payload, "last");
}

#[test]
fn the_log_of_another_program_is_refused_unchanged() {
    let dir = scratch();
    Wal::open(dir.path(), small()).unwrap().0.append("other").unwrap();
    assert_matches!(MultiLog::open(dir.path(), small()), Err(Error::Format));
    let (wal, _) = Wal::open(dir.path(), small()).unwrap();
    assert_eq!((wal.next_index().get(), wal.states().count()), (2, 0));
}

#[test]
fn concurrent_appends_share_one_sync() {
    MemoryWorld::new(1).block_on(async |world| {
        let logs = open(&world, small().segment_bytes(1 << 20)).await.unwrap();
        logs.write(batch(&(0..100).map(|id| (id, Op::Create(id))).collect::<Vec<_>>())).await.unwrap();
        let before = logs.metrics().sync_latency_ns.count();
        let append = |id| {
            let logs = logs.clone();
            world.task().spawn("writer", async move { logs.append(id, "entry").await.unwrap() })
        };
        for (id, writer) in (0..).zip((0..100).map(append).collect::<Vec<_>>()) {
            assert_eq!(writer.await.unwrap().get(), id);
        }
        assert_eq!(logs.metrics().sync_latency_ns.count() - before, 1);
    });
}

#[test]
fn a_dropped_write_takes_effect_entirely_or_not_at_all() {
    let counts = [0, 10].map(|yields| {
        MemoryWorld::new(1).block_on(async |world| {
            let logs = open(&world, small()).await.unwrap();
            let mut write = Box::pin(logs.write(batch(&[(1, Op::Create(1)), (2, Op::Create(1))])));
            assert!(poll_fn(|cx| Poll::Ready(write.as_mut().poll(cx))).await.is_pending());
            for _ in 0..yields {
                world.task().yield_now().await;
            }
            drop(write);
            logs.write(batch(&[(3, Op::Create(1))])).await.unwrap();
            logs.ids().len()
        })
    });
    assert_eq!(counts, [1, 3]);
}

#[test]
fn calls_fail_after_a_close_and_after_the_end_of_the_tasks() {
    let world = MemoryWorld::new(1);
    let logs = world.block_on(async |world| {
        let logs = open(&world, small()).await.unwrap();
        logs.clone().close().await.unwrap();
        assert_matches!(logs.write(Batch::new()).await, Err(Error::Closed));
        assert_matches!(logs.read(1, Index::new(1)).await, Err(Error::Closed));
        assert_matches!(logs.close().await, Err(Error::Closed));

        drop(open(&world, small()).await.unwrap());
        world.task().yield_now().await;
        open(&world, small()).await.unwrap()
    });
    drop(world);
    let error = MemoryWorld::new(1).block_on(|_| logs.write(Batch::new())).unwrap_err();
    assert!(matches!(error, Error::Stopped) && error.is_poisoned());
}
