//! The futures of `SendWal` do not block, keep their order, and are durable on return.

use std::pin::pin;
use std::sync::atomic::Ordering::SeqCst;
use std::task::{Context, Waker};
use std::time::Duration;

use samestep_test_support::wait_until;
use samestep_wal::{CommitPolicy, Error, FollowError, Index, Op, SendWal, StateRecord, SyncError};

use crate::support::hooked::Hooked;
use crate::support::small;
use crate::switch::Switch;

const ONE: Index = Index::new(1);

fn block_on<T>(future: impl Future<Output = T> + Send) -> T {
    tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(future)
}

fn open(disk: Hooked, commit: CommitPolicy) -> SendWal<Hooked> {
    block_on(SendWal::open_on(disk, small().commit(commit))).unwrap().0
}

fn is_pending(future: std::pin::Pin<&mut impl Future>) -> bool {
    future.poll(&mut Context::from_waker(Waker::noop())).is_pending()
}

fn vote() -> StateRecord {
    StateRecord { index: ONE, aux: 2, payload: b"vote".to_vec() }
}

#[test]
fn no_call_blocks_during_a_sync_and_changes_keep_their_order() {
    let (disk, slow) = Switch::slow_disk(|op| matches!(op, Op::SyncData { .. }));
    let wal = open(disk, CommitPolicy::StrictSync);
    let mut follower = wal.follow(ONE);
    slow.is_on.store(true, SeqCst);
    let mut first = pin!(wal.put_state(1, vote()));
    assert!(is_pending(first.as_mut()));
    wait_until("the sync begins", || slow.hits.load(SeqCst) > 0);
    let (mut old, mut truncate) = (pin!(wal.append(b"old")), pin!(wal.truncate_suffix(ONE)));
    let (mut new, mut prune) = (pin!(wal.append(b"new")), pin!(wal.prune_through(Index::new(0))));
    assert!(is_pending(old.as_mut()) && is_pending(truncate.as_mut()));
    assert!(is_pending(pin!(wal.append(b"dropped before it starts"))));
    assert!(
        is_pending(new.as_mut()) && is_pending(prune.as_mut()) && is_pending(pin!(follower.next_entry()))
    );
    slow.is_on.store(false, SeqCst);
    block_on(async {
        first.await.unwrap();
        assert_eq!(new.await.unwrap(), ONE);
        assert!(matches!(old.await, Err(Error::Sync(SyncError::Truncated { .. }))));
        assert_eq!(wal.entries(wal.indices(), 99).await.unwrap().len(), 1);
        assert_eq!(follower.next_entry().await.unwrap().payload, b"new".as_slice());
    });
}

#[test]
fn every_change_is_durable_on_return_under_every_policy() {
    for commit in
        [CommitPolicy::StrictSync, CommitPolicy::NoSync, CommitPolicy::Interval(Duration::from_millis(1))]
    {
        let wal = open(Hooked::new(|_| Ok(())), commit);
        block_on(async {
            let is_synced = async || !wal.run(samestep_wal::Wal::has_unsynced).await;
            assert!(wal.append(b"entry").await.is_ok() && is_synced().await);
            assert!(wal.put_state(1, vote()).await.is_ok() && is_synced().await);
            assert!(wal.truncate_suffix(ONE).await.is_ok() && is_synced().await);
        });
    }
}

#[test]
fn a_full_disk_fails_the_call_that_it_hits() {
    let (disk, full) = Switch::full_disk();
    let wal = open(disk, CommitPolicy::NoSync);
    assert!(full.during(|| block_on(wal.append(b"lost"))).unwrap_err().is_no_space());
    assert!(full.during(|| block_on(wal.put_state(1, vote()))).unwrap_err().is_no_space());
    assert_eq!((block_on(wal.append(b"kept")).unwrap(), wal.state(1)), (ONE, None));
}

#[test]
fn each_clone_learns_that_the_record_of_its_dropped_ticket_is_gone() {
    let (disk, full) = Switch::full_disk();
    let other = open(disk, CommitPolicy::StrictSync);
    let (syncs, closes) = (other.clone(), other.clone());
    let append = |wal: &SendWal<Hooked>| block_on(wal.run(|wal| wal.append_ticket(b"lost"))).unwrap();
    let (failing, unseen) = (append(&other), [append(&syncs), append(&closes)]);
    assert!(matches!(full.during(|| failing.wait()), Err(SyncError::NoSpace(_))));
    drop(unseen);
    for wal in [&other, &syncs] {
        assert!(matches!(block_on(wal.run(samestep_wal::Wal::sync)), Err(SyncError::NoSpace(_))));
        block_on(wal.run(samestep_wal::Wal::sync)).unwrap();
    }
    drop(closes.clone());
    assert!(closes.indices().is_empty() && matches!(block_on(closes.close()), Err(SyncError::NoSpace(_))));
}

#[test]
fn a_follower_gets_durable_entries_and_learns_of_truncation_pruning_and_closing() {
    let wal = open(Hooked::new(|_| Ok(())), CommitPolicy::NoSync);
    let (mut follower, mut slow) = (wal.follow(ONE), wal.follow(ONE));
    block_on(async {
        let waiting = tokio::spawn(async move { (follower.next_entry().await, follower) });
        tokio::task::yield_now().await;
        wal.run(|wal| wal.append_batch(&["a".into(), "b".into()])).await.unwrap();
        let (first, mut follower) = waiting.await.unwrap();
        assert_eq!(first.unwrap().payload, b"a".as_slice());
        assert_eq!(wal.run(samestep_wal::Wal::durable_index).await, Some(Index::new(2)));

        wal.truncate_suffix(ONE).await.unwrap();
        wal.append(b"c").await.unwrap();
        assert!(matches!(
            follower.next_entry().await,
            Err(Error::Follow(FollowError::Truncated { from: ONE }))
        ));
        assert_eq!(follower.next_entry().await.unwrap().payload, b"c".as_slice());

        wal.prune_through(ONE).await.unwrap();
        assert!(matches!(slow.next_entry().await, Err(Error::Follow(FollowError::Pruned { .. }))));

        let waiting = tokio::spawn(async move { follower.next_entry().await });
        tokio::task::yield_now().await;
        wal.close().await.unwrap();
        assert!(matches!(waiting.await.unwrap(), Err(Error::Sync(SyncError::Closed))));
    });
}
