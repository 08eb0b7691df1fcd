//! A `restore_from` that stays in a configuration.

use std::convert::identity;

use samestep_provider_traits::{Providers, StorageProvider};
use samestep_replica::Error;

use crate::cluster::{Cluster, Node, run};

/// Runs `test` on a cluster whose founders have all restored the backup `first`, and that has a later backup `second`.
fn with_restored(test: impl AsyncFnOnce(&mut Cluster)) {
    run(3, identity, async |old| {
        old.nodes[&1].backup("first").await.unwrap();
        old.nodes[&1].propose("lost").await.unwrap();
        old.nodes.clear();
        let mut cluster = old.successor();
        for id in 1..=3 {
            cluster.erase(id).await;
            let node = restart(&mut cluster, id, "first").await.unwrap();
            cluster.nodes.insert(id, node);
        }
        cluster.propose("a").await;
        cluster.nodes[&1].backup("second").await.unwrap();
        cluster.sleep(1000).await;
        test(&mut cluster).await;
    });
}

async fn restart(cluster: &mut Cluster, id: u64, source: &str) -> Result<Node, Error> {
    cluster.kill(id).await;
    cluster.open(cluster.options(id).restore_from(source)).await
}

#[test]
fn the_option_may_stay_but_another_source_is_rejected() {
    with_restored(async |cluster| {
        for source in ["second", "erased-1"] {
            let error = restart(cluster, 2, source).await.unwrap_err();
            assert!(error.to_string().contains("did not begin with it"), "{error}");
        }
        assert_eq!(restart(cluster, 2, "first").await.unwrap().propose("b").await, Ok(2));
        cluster.nodes[&3].backup("first").await.unwrap();
        assert_eq!(restart(cluster, 2, "first").await.unwrap().propose("c").await, Ok(3));
        assert!(cluster.world.has_warned("a later backup of this cluster"));
        cluster.world.storage().remove("first".as_ref()).await.unwrap();
        assert_eq!(restart(cluster, 2, "first").await.unwrap().propose("d").await, Ok(4));
    });
}

#[test]
fn an_erased_founder_with_the_option_is_told_to_replace_only_itself() {
    for (id, source) in [(1, "first"), (3, "first"), (1, "second"), (3, "second")] {
        with_restored(async |cluster| {
            cluster.kill(id).await;
            cluster.world.storage().rename(format!("node-{id}").as_ref(), "lost".as_ref()).await.unwrap();
            let error = restart(cluster, id, source).await.unwrap().stopped().await;
            assert_eq!(matches!(error, Error::LostDirectory { .. }), source == "first", "{error}");
            assert!(error.to_string().contains(&format!("remove member {id}")), "{error}");
            assert_eq!(cluster.propose("b").await, 2);
        });
    }
}

#[test]
fn founders_agree_on_their_source_even_if_one_gets_it_late() {
    with_restored(async |cluster| {
        cluster.nodes.clear();
        cluster.sleep(1).await;
        let options = |id: u64| cluster.options(id).dir(format!("new-{id}"));
        let stale = cluster.open(options(1).restore_from("first")).await.unwrap();
        let other = cluster.open(options(2).restore_from("second")).await.unwrap();
        let error = futures_util::future::select(Box::pin(stale.stopped()), Box::pin(other.stopped()));
        assert!(error.await.factor_first().0.to_string().contains("restores another source"));
        drop((stale, other));
        cluster.sleep(1).await;

        let first = cluster.open(options(1)).await.unwrap();
        let second = cluster.open(options(2)).await.unwrap();
        cluster.sleep(1000).await;
        second.close().await.unwrap();
        let _others = [cluster.open(options(2).restore_from("second")).await, cluster.open(options(3)).await];
        assert_eq!(first.propose("b").await, Ok(2));
    });
}
