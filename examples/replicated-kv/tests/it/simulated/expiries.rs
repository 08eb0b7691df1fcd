//! Keys with lifetimes.

use std::time::Duration;

use samestep_provider_traits::TimeProvider;
use samestep_sim::{Check, SimContext, assert_always};
use samestep_workloads::Fallible;

use super::connection::{Connection, insist};
use super::{add_servers, is_working};

/// Faults move all clocks by seconds, and one by hours or years. So this checks only that short lifetimes end, and that long ones do not.
pub(super) async fn client(node: SimContext) -> Fallible {
    let mut count = 0;
    while is_working(&node) {
        insist(&node, &["SET", &format!("short:{count}"), "x", "PX", "4000"]).await;
        insist(&node, &["SET", &format!("long:{count}"), "x", "EX", "1800"]).await;
        node.sleep(Duration::from_secs(3)).await;
        count += 1;
    }
    for number in 0..count {
        while insist(&node, &["GET", &format!("short:{number}")]).await != "$-1" {
            node.sleep(Duration::from_secs(1)).await;
        }
        assert_always!(
            insist(&node, &["GET", &format!("long:{number}")]).await == "x",
            "no key expires early"
        );
    }
    Ok(())
}

#[test]
fn a_subscriber_learns_of_an_expiry_on_time() {
    Check::new().without_regressions().seeds(4).run(|test| {
        add_servers(test);
        test.client("client", async |node: SimContext| {
            insist(&node, &["GET", "lease"]).await;
            let mut subscriber = Connection::to(&node, "kv-1").await?;
            assert_eq!(subscriber.exchange(&["SUBSCRIBE", "lease"]).await?, ":1");
            let began = node.time().now();
            Connection::to(&node, "kv-2").await?.exchange(&["SET", "lease", "x", "EX", "2"]).await?;
            assert_eq!([subscriber.reply().await?, subscriber.reply().await?], ["x", "$-1"]);
            let millis = (node.time().now() - began).as_millis();
            assert!((1999..2200).contains(&millis), "the key has lived for {millis} ms");
            Fallible::Ok(())
        });
    });
}
