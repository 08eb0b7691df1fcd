//! Faults at the program's own events.

use std::net::SocketAddr;
use std::time::Duration;

use samestep_provider_traits::{NetworkProvider, TimeProvider, UdpSocket};
use samestep_sim::{Attrition, Chaos, FaultFamily, Test};

use super::{create, finds, keep_identity, read, search, store, sync_root, under};

#[test]
fn a_crash_hits_the_first_boot() {
    let line = finds(64, "the identity is corrupt", |test, has_bug| {
        let _server = test.node("server", 1, move |node| keep_identity(node, has_bug));
        under(test, Chaos::swarm(), 1);
    });
    assert!(line.contains("event.") && line.split(',').count() <= 6, "{line}");
}

#[test]
fn no_crash_hits_an_event_if_the_test_rules_it_out() {
    let attrition = Attrition::default;
    let cases = [
        Chaos::swarm().without(FaultFamily::Crash),
        Chaos::swarm().attrition(attrition().crash(0)),
        Chaos::swarm().attrition(attrition().down_max(Some(0))),
        Chaos::swarm().attrition(attrition().every(Duration::from_secs(5)..Duration::from_secs(6))),
        Chaos::swarm().attrition(attrition().tag(Some(("zone".to_owned(), "b".to_owned())))),
        Chaos::none().attrition(attrition()),
    ];
    for chaos in cases {
        let report = search(32).report(|test| {
            let _server = test.node("server", 1, |node| keep_identity(node, true));
            under(test, chaos.clone(), 1);
        });
        assert_eq!(report.acted(FaultFamily::Crash), 0, "{chaos:?}");
    }
}

/// The first crash must keep the page cache, and the second must lose it.
#[test]
fn a_kill_is_followed_by_a_power_cut() {
    finds(256, "a vote was forgotten", |test, has_bug| {
        let _server = test.node("server", 1, move |node| async move {
            let has_voted = read(&node, "vote").await?.is_some_and(|vote| vote == b"y");
            assert!(has_voted || !node.state().contains("told"), "a vote was forgotten");
            create(&node, "vote").await?;
            sync_root(&node).await?;
            if !has_voted || !has_bug {
                store(&node, "vote", b"y").await?;
            }
            node.state().publish("told", true);
            Ok(store(&node, "journal", b"told").await?)
        });
        under(test, Chaos::swarm(), 1);
    });
}

/// Sends a datagram to itself over a peer each 10 ms, and reports the time that the answers take.
fn ping(test: &mut Test, judge: impl Fn(Duration, Option<Duration>) + Copy + 'static) {
    test.client("echo", |node| async move {
        let socket = node.network().bind_udp(SocketAddr::new(node.my_ip(), 7)).await?;
        let timeout = Duration::from_secs(5);
        while let Ok((received, bytes)) =
            node.time().timeout(timeout, socket.recv_from(Vec::with_capacity(8))).await
        {
            socket.send_to(bytes, received?.1).await.0?;
        }
        Ok(())
    });
    test.client("ping", move |node| async move {
        let socket = node.network().bind_udp(SocketAddr::new(node.my_ip(), 7)).await?;
        let echo = SocketAddr::new(node.get_peer_by_name("echo").unwrap().ip, 7);
        for _ in 0..3 {
            node.sleep(Duration::from_millis(10)).await;
            let sent = node.time().now();
            socket.send_to(vec![1], echo).await.0?;
            let answer =
                node.time().timeout(Duration::from_secs(1), socket.recv_from(Vec::with_capacity(8))).await;
            judge(sent, answer.ok().map(|_| node.time().now().saturating_sub(sent)));
            node.sleep(Duration::from_secs(1)).await;
        }
        Ok(())
    });
}

fn reliable_datagrams() -> Chaos {
    let families = [FaultFamily::DatagramLoss, FaultFamily::DatagramDuplicate, FaultFamily::BuggifiedDelay];
    families.into_iter().fold(Chaos::swarm(), Chaos::without).for_secs(1)
}

#[test]
fn a_partition_begins_at_a_send() {
    let report = search(128).shrink_runs_max(0).report(|test| {
        ping(test, |sent, answer| assert!(answer.is_some() || sent > Duration::from_millis(11)));
        test.chaos(reliable_datagrams().without(FaultFamily::Clog));
    });
    // Timers alone begin a partition within these 11 ms in fewer than one of 300 runs.
    assert!(report.failed_seeds().len() >= 5, "{}", report.text());
}

#[test]
fn the_network_is_slow_in_some_seeds_until_faults_are_healed() {
    let report = search(64).shrink_runs_max(0).report(|test| {
        ping(test, |sent, answer| {
            let is_slow = answer.is_some_and(|answer| answer > Duration::from_millis(20));
            samestep_sim::assert_sometimes!(is_slow, "slow answer");
            assert!(!is_slow || sent < Duration::from_secs(1));
        });
        test.chaos(reliable_datagrams());
    });
    assert!(report.is_ok() && report.assertions()["slow answer"].successes >= 8, "{}", report.text());
}

#[test]
fn a_pause_begins_at_a_check() {
    finds(128, "the lease ended", |test, has_bug| {
        let _server = test.node("server", 1, move |node| async move {
            let taken = node.time().now();
            samestep_sim::assert_reachable!("a lease is taken");
            node.sleep(Duration::from_micros(10)).await;
            let is_valid = node.time().now() < taken + Duration::from_millis(90);
            assert!(is_valid || !has_bug, "the lease ended");
            Ok(())
        });
        under(test, Chaos::swarm().without(FaultFamily::BuggifiedDelay), 1);
    });
}
