//! The handle for other threads.

use std::convert::identity;

use futures_util::future::join_all;
use samestep_replica::{CallError, Error, Follower, Handle, Options, Watch};

use crate::cluster::{List, SECRET, address, run};

fn sendable<T: Send>(value: T) -> T {
    value
}

/// The machine has an `Rc`, and stays on its thread.
#[test]
fn a_handle_has_the_calls_of_its_node_and_keeps_it_running() {
    fn is_shared<T: Send + Sync>() {}
    is_shared::<(Handle<List>, Follower, Watch)>();
    run(3, identity, async |cluster| {
        let node = cluster.nodes.remove(&cluster.follower().await).unwrap().handle();
        let mut watch = sendable(node.watch("all")).await.unwrap();
        let (len, mut follower) = sendable(node.follow("all", |list| list.0.len())).await.unwrap();
        assert_eq!((len, sendable(node.propose("a")).await), (0, Ok(1)));
        assert_eq!(sendable(node.read(|list| list.0.len())).await, Ok(1));
        assert_eq!(sendable(watch.next()).await.unwrap(), sendable(follower.next()).await.unwrap().payload);
        sendable(node.backup("backup")).await.unwrap();
        let third = cluster.follower().await;
        cluster.sleep(1000).await;
        sendable(node.remove_member(third)).await.unwrap();
        assert_eq!(node.metrics().members.len(), 2);
        sendable(node.clone().close()).await.unwrap();
        assert!(matches!(sendable(node.stopped()).await, Error::Closed));
        assert_eq!(node.propose("b").await, Err(CallError::Stopped));
        assert_eq!(sendable(node.read_stale(|_| ())).await, Err(CallError::Stopped));
        assert_eq!(sendable(node.leader_change(None)).await, Err(CallError::Stopped));
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_on_its_own_thread_serves_the_tasks_of_tokio() {
    let root = tempfile::tempdir().unwrap();
    let options = Options::new(1, "127.0.0.1:0", SECRET).founders([(1, address(1))]).snapshot_bytes(100_000);
    for round in 1..=2 {
        let node = Handle::<List>::spawn(root.path().join("new"), options.clone()).await.unwrap();
        let spawn = |_| {
            let node = node.clone();
            tokio::spawn(async move { node.propose("a").await.unwrap() })
        };
        let mut replies: Vec<_> =
            join_all((0..100).map(spawn)).await.into_iter().map(Result::unwrap).collect();
        replies.sort_unstable();
        assert!(replies.into_iter().eq(round * 100 - 99..=round * 100));
        let reader = node.clone();
        let panicked = tokio::spawn(async move { reader.read(|list| list.0[999].len()).await });
        assert!(panicked.await.unwrap_err().is_panic());
        node.close().await.unwrap();
    }
}
