//! Listings, and the events after them.

use std::convert::identity;

use futures_util::future::{join, join_all};
use samestep_replica::WatchError;

use crate::cluster::run;

#[test]
fn a_listing_and_its_follower_have_each_command_once() {
    run(3, identity, async |cluster| {
        let (writer, reader) = (&cluster.nodes[&1], &cluster.nodes[&cluster.follower().await]);
        let proposals = async {
            for round in 0..10 {
                join_all((0..5).map(|number| writer.propose([round * 5 + number]))).await;
            }
        };
        let follows = async {
            let mut follows = Vec::new();
            for _ in 0..10 {
                follows.push(reader.follow("al", |list| list.0.concat()).await.unwrap());
                cluster.sleep(1).await;
            }
            follows
        };
        for (mut commands, mut follower) in join(proposals, follows).await.1 {
            // Each command has two events.
            assert_eq!(follower.position(), 2 * commands.len() as u64);
            while commands.len() < 50 {
                let event = follower.next().await.unwrap();
                assert_eq!((event.position, &event.topic[..]), (2 * commands.len() as u64 + 1, &b"all"[..]));
                commands.extend(&event.payload);
            }
            assert_eq!(commands, (0..50).collect::<Vec<_>>());
        }
    });
}

#[test]
fn a_follower_learns_of_its_lag_of_a_missing_leader_and_of_a_stop() {
    run(
        3,
        |options| options.watch_bytes_max(2560),
        async |cluster| {
            let ((), mut slow) = cluster.nodes[&1].follow("all", |_| ()).await.unwrap();
            let ((), mut idle) = cluster.nodes[&1].follow("z", |_| ()).await.unwrap();
            join_all((0..20).map(|number| cluster.nodes[&1].propose([number]))).await;
            assert_eq!(
                [slow.next().await, slow.next().await],
                [Err(WatchError::Lagged), Err(WatchError::Lagged)]
            );
            cluster.nodes.retain(|id, _| *id == 1);
            assert!(matches!(idle.next().await, Err(WatchError::NoLeader { .. })));
            cluster.start(2).await.propose("z").await.unwrap();
            assert_eq!(idle.next().await.unwrap().payload, b"z");
            cluster.kill(1).await;
            assert_eq!(idle.next().await, Err(WatchError::Stopped));
        },
    );
}
