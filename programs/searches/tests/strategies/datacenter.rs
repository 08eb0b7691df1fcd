//! The outages of a data centre, and the limits that a test can set for them.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use samestep_provider_traits::{File, NetworkProvider, TcpListener, TcpStream, TimeProvider, UdpSocket};
use samestep_sim::{
    Attrition, Chaos, Down, FaultFamily, InvariantView, SimContext, Test, Traced, invariant_fn,
};

use super::{Outcome, create, search, sync_root, under};

const SECOND: Duration = Duration::from_secs(1);

type Seen = Arc<Mutex<BTreeSet<&'static str>>>;

/// Returns the outages that three servers meet in 48 runs of a minute.
fn outages(chaos: &Chaos) -> Vec<&'static str> {
    let seen = Seen::default();
    let report = search(48).report(|test| {
        let of_servers = Arc::clone(&seen);
        let _servers = test.node("server", 3, move |node| watch_peers(node, Arc::clone(&of_servers)));
        watch_nodes(test, Arc::clone(&seen));
        under(test, chaos.clone(), 60);
    });
    assert!(report.is_ok(), "{}", report.text());
    seen.lock().unwrap().iter().copied().collect()
}

/// Sends heartbeats, and notes a long silence of all peers and a long pause of its own.
async fn watch_peers(node: SimContext, seen: Seen) -> Outcome {
    let socket = node.network().bind_udp(SocketAddr::new(node.my_ip(), 7)).await?;
    if node.last_down() == Some(Down::Graceful) {
        let mut order: Vec<(usize, Duration)> = node.state().get("restarts").unwrap_or_default();
        order.push((node.number(), node.time().simulation_time()));
        if let [.., (a, _), (b, _), (c, _)] = order[..]
            && (b, c) == ((a + 1) % 3, (a + 2) % 3)
        {
            seen.lock().unwrap().insert("rolling restart");
        }
        node.state().publish("restarts", order);
    }
    let mut silent_seconds = 0;
    while !node.shutdown().is_requested() {
        for peer in node.servers().filter(|peer| peer.ip != node.my_ip()) {
            let _may_be_lost = socket.send_to(vec![1], SocketAddr::new(peer.ip, 7)).await;
        }
        let before = node.time().now();
        node.sleep(SECOND).await;
        if node.time().now() > before + 15 * SECOND {
            seen.lock().unwrap().insert("long pause");
        }
        silent_seconds += 1;
        while node.time().timeout(SECOND / 1000, socket.recv_from(Vec::with_capacity(1))).await.is_ok() {
            silent_seconds = 0;
        }
        if silent_seconds > 20 {
            seen.lock().unwrap().insert("long partition");
        }
    }
    Ok(())
}

fn watch_nodes(test: &mut Test, seen: Seen) {
    let down_since = Mutex::new(std::collections::BTreeMap::new());
    test.invariant(invariant_fn("watch", move |view: &InvariantView<'_>| {
        let (mut seen, mut down_since) = (seen.lock().unwrap(), down_since.lock().unwrap());
        for event in view.new_events() {
            let now = event.time.since_start();
            match event.what {
                Traced::NodeDown => _ = down_since.insert(event.node, now),
                Traced::NodeBooted { .. }
                    if down_since.remove(&event.node).is_some_and(|at| now > at + 15 * SECOND) =>
                {
                    seen.insert("long downtime");
                }
                _ => {}
            }
        }
        seen.extend(
            [(2, "two are down"), (3, "all are down")]
                .iter()
                .find(|(count, _)| *count == down_since.len())
                .map(|(_, name)| name),
        );
        Ok(())
    }));
}

#[test]
fn a_data_centre_has_each_outage() {
    let all =
        ["all are down", "long downtime", "long partition", "long pause", "rolling restart", "two are down"];
    assert_eq!(outages(&Chaos::datacenter()), all);
}

#[test]
fn outages_keep_to_the_limits_of_the_test() {
    let attrition = Attrition::default;
    let cases: [(Chaos, &[&str]); 4] = [
        (Chaos::swarm().without(FaultFamily::GracefulReboot), &[]),
        (Chaos::datacenter().attrition(attrition().down_max(Some(0)).pause(0)), &["long partition"]),
        (
            Chaos::datacenter()
                .attrition(attrition().down_max(Some(1)).graceful(0))
                .without(FaultFamily::Partition),
            &["long downtime", "long pause"],
        ),
        (Chaos::datacenter().attrition(attrition().tag(Some(("zone".to_owned(), "b".to_owned())))), &[]),
    ];
    for (chaos, expected) in cases {
        assert_eq!(outages(&chaos), expected, "{chaos:?}");
    }
}

/// Answers shortly before each sync. That window is less than a thousandth of the time, and has no disk call.
async fn answer_then_sync(node: SimContext) -> Outcome {
    assert!(node.state().get("is in the window") != Some(true), "the power was cut in the window");
    let log = create(&node, "log").await?;
    let listener = node.listen(80).await?;
    loop {
        let (stream, _) = listener.accept().await?;
        log.write_all_at(vec![1], 0).await.0?;
        node.state().publish("is in the window", true);
        let _client_may_be_gone = stream.write_all(vec![1]).await;
        node.sleep(SECOND / 100_000).await;
        node.state().publish("is in the window", false);
        log.sync_data().await?;
    }
}

#[test]
fn most_runs_cut_the_power_right_after_an_answer() {
    let report = search(32).shrink_runs_max(0).report(|test| {
        let _server = test.node("server", 1, answer_then_sync);
        test.client("user", |node| async move {
            while node.time().now() < 11 * SECOND {
                let _stream = node.time().timeout(SECOND, node.connect("server:80")).await;
                node.sleep(SECOND / 40).await;
            }
            Ok(())
        });
        test.chaos(Chaos::datacenter().for_secs(10));
    });
    assert!(report.failed_seeds().len() >= 16, "{}", report.text());
}

/// Syncs each marker only in the boot that writes it. A kill between the two calls leaves it unsynced.
async fn trust_the_markers(node: SimContext) -> Outcome {
    for name in ["a", "b", "c", "d", "e", "f"] {
        let marker = create(&node, name).await?;
        sync_root(&node).await?;
        if marker.metadata().await?.len == 0 {
            assert!(node.state().get::<bool>("has started").is_none(), "a marker is lost");
            marker.write_all_at(vec![1], 0).await.0?;
            marker.sync_data().await?;
        }
    }
    node.state().publish("has started", true);
    std::future::pending().await
}

#[test]
fn a_first_start_is_killed_before_a_sync() {
    let report = search(1_000).shrink_runs_max(0).report(|test| {
        let _server = test.node("server", 1, trust_the_markers);
        test.setup("setup", |node| async move {
            node.sleep(SECOND).await;
            Ok(())
        });
        under(test, Chaos::datacenter(), 10);
    });
    // Other crashes in the setup find it in about 4 runs, and the aimed kills in about 17 more.
    assert!(report.failed_seeds().len() >= 12, "{}", report.text());
}

#[test]
fn a_passing_swarm_of_several_servers_says_what_it_did_not_try() {
    for (chaos, servers, says) in
        [(Chaos::swarm(), 2, true), (Chaos::swarm(), 1, false), (Chaos::datacenter(), 2, false)]
    {
        let report = search(2).report(|test| {
            let _servers = test.node("server", servers, |_| std::future::pending());
            under(test, chaos.clone(), 1);
        });
        assert_eq!(report.text().contains("not tried: power cuts"), says, "{}", report.text());
    }
}

#[test]
fn a_pass_of_servers_without_chaos_says_so() {
    for has_chaos in [false, true] {
        let report = search(1).report(|test| {
            let _server = test.node("server", 1, |_| std::future::pending());
            test.client("idle", |_| async { Ok(()) });
            if has_chaos {
                test.chaos(Chaos::swarm());
            }
        });
        assert_eq!(report.text().contains("not tried: crashes"), !has_chaos, "{}", report.text());
    }
}
