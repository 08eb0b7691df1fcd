//! Threads write and read while the background thread rewrites.

use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker};
use std::thread;

use samestep_multilog::{Error, Index, MultiLog};
use samestep_test_support::size;

use crate::model::{Item, Model, Op, batch, small};
use crate::scratch;

#[test]
fn an_idle_log_stays_readable_while_its_entries_move() {
    let dir = scratch();
    let (logs, _) = MultiLog::open(dir.path(), small()).unwrap();
    let idle: Vec<_> = (0..20).map(|tag| Item { tag, len: 100 }).collect();
    let mut ops: Vec<_> = (0..5).map(|id| (id, Op::Create(0))).collect();
    ops.extend(idle.iter().map(|item| (0, Op::Append(*item, None))));
    logs.write(batch(&ops)).unwrap();
    let (rounds, is_done) = (size(300, 10_000), AtomicBool::new(false));
    thread::scope(|scope| {
        let write = |id| {
            for tag in 0..rounds {
                let ops = [(id, Op::Prune(u64::MAX)), (id, Op::Append(Item { tag, len: 900 }, Some(tag)))];
                if id == 1 { spin(logs.write_async(batch(&ops))) } else { logs.write(batch(&ops)) }.unwrap();
                assert_eq!(logs.aux(id, Index::new(tag)).unwrap(), tag);
            }
        };
        let writers = [1, 2, 3, 4].map(|id| scope.spawn(move || write(id)));
        scope.spawn(|| {
            while !is_done.load(Ordering::SeqCst) {
                let entries = logs.entries(0, Index::new(0)..Index::new(20), u64::MAX).unwrap();
                assert_eq!(entries.iter().map(Item::of).collect::<Vec<_>>(), idle);
                thread::yield_now();
            }
        });
        let results = writers.map(thread::ScopedJoinHandle::join);
        is_done.store(true, Ordering::SeqCst);
        assert!(results.iter().all(Result::is_ok));
    });
    logs.reclaim().unwrap();
    assert!(logs.usage().rewritten_bytes > 0);
    let before = Model::read(&logs).unwrap();
    drop(logs);
    assert_eq!(Model::read(&MultiLog::open(dir.path(), small()).unwrap().0).unwrap(), before);
}

#[test]
fn a_close_completes_the_earlier_writes_and_refuses_later_ones() {
    let dir = scratch();
    let (logs, _) = MultiLog::open(dir.path(), small()).unwrap();
    let writes: Vec<_> = (0..50).map(|id| logs.write_async(batch(&[(id, Op::Create(1))]))).collect();
    logs.clone().close().unwrap();
    writes.into_iter().try_for_each(spin).unwrap();
    assert!(matches!(spin(logs.write_async(batch(&[(0, Op::Remove)]))), Err(Error::Closed)));
    assert_eq!(MultiLog::open(dir.path(), small()).unwrap().0.ids().len(), 50);
}

fn spin<T>(future: impl Future<Output = T>) -> T {
    let mut future = pin!(future);
    loop {
        match future.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(output) => return output,
            Poll::Pending => thread::yield_now(),
        }
    }
}
