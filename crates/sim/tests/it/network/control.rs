//! Settings of links, and rules for messages.

use std::cell::RefCell;
use std::io::ErrorKind;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use samestep_provider_traits::{NetworkProvider, TaskProvider, TcpStream, TimeProvider, UdpSocket};
use samestep_sim::{
    ChaosConfiguration, FaultFamily, MessageAction, NetworkConfiguration, NetworkFaults, NetworkLimits,
    NodeId, SimTcpStream, SimWorld, WorldConfig,
};

use super::{address, on, pair, read_to_end, within, world_of, write_all};

const MILLI: Duration = Duration::from_millis(1);

/// How long `bytes` take from one end to the other.
fn transit(world: &SimWorld, from: &SimTcpStream, to: &SimTcpStream, bytes: usize) -> Duration {
    let (from, to) = (from.clone(), to.clone());
    let started = world.now();
    let node = world.nodes()[0];
    let providers = world.providers(node);
    on(world, node, async move {
        let writing = providers.task().spawn("writer", async move { write_all(&from, vec![1; bytes]).await });
        to.read_exact(vec![0; bytes]).await.0.unwrap();
        writing.await.unwrap();
    });
    world.now() - started
}

fn exactly(latency: Duration) -> Range<Duration> {
    latency..latency
}

#[test]
fn links_have_latencies_delays_and_speeds_of_their_own() {
    let (world, nodes) = world_of(WorldConfig::new(1), 3);
    let (near, far, _listener) = pair(&world, &nodes);
    let network = world.network();
    network.set_latency(nodes[0], nodes[1], &exactly(30 * MILLI));
    network.set_latency(nodes[1], nodes[0], &exactly(5 * MILLI));
    assert_eq!(transit(&world, &near, &far, 100), 30 * MILLI);
    assert_eq!(transit(&world, &far, &near, 100), 5 * MILLI);
    network.set_delay(nodes[1], nodes[0], 7 * MILLI);
    assert_eq!(transit(&world, &near, &far, 100), 30 * MILLI);
    assert_eq!(transit(&world, &far, &near, 100), 12 * MILLI);
    // The slower of the two nodes decides.
    network.set_slowness(nodes[0], 3_000);
    network.set_slowness(nodes[1], 2_000);
    network.set_slowness(nodes[2], 9_000);
    assert_eq!(transit(&world, &near, &far, 100), 90 * MILLI);
    assert_eq!(transit(&world, &far, &near, 100), 36 * MILLI);
}

#[test]
fn messages_share_the_bandwidth() {
    let (world, nodes) = world_of(WorldConfig::new(1), 2);
    let (near, far, _listener) = pair(&world, &nodes);
    let network = world.network();
    network.set_latency(nodes[0], nodes[1], &exactly(10 * MILLI));
    network.set_bandwidth(nodes[0], nodes[1], 1_000_000);
    assert_eq!(transit(&world, &near, &far, 50_000), 60 * MILLI);
    // Two datagrams in a row, which take one and two milliseconds.
    let (one, two) = (world.providers(nodes[0]), world.providers(nodes[1]));
    on(&world, nodes[0], async move {
        let from = one.network().bind_udp(address(0, 53)).await.unwrap();
        let to = two.network().bind_udp(address(1, 53)).await.unwrap();
        let started = one.time().now();
        from.send_to(vec![1; 1_000], address(1, 53)).await.0.unwrap();
        from.send_to(vec![1; 2_000], address(1, 53)).await.0.unwrap();
        for expected in [11 * MILLI, 13 * MILLI] {
            to.recv_from(vec![0; 2_000]).await.0.unwrap();
            assert_eq!(one.time().now() - started, expected);
        }
    });
}

#[test]
fn stable_connections_have_no_faults() {
    let chaos = ChaosConfiguration {
        clog_probability: 0.5,
        bit_flip_probability: 0.5,
        partial_write_probability: 0.5,
        partial_read_probability: 0.5,
        random_close_probability: 0.05,
        ..ChaosConfiguration::disabled()
    };
    let network = NetworkConfiguration { chaos, ..NetworkConfiguration::default() };
    // A connection must live until the test can mark it.
    for (is_link, per_second) in [(true, 50.0), (false, 3.0)] {
        let faults = NetworkFaults {
            clogs_per_second: per_second,
            closes_per_second: per_second,
            half_opens_per_second: per_second,
            swizzles_per_second: per_second,
            ..NetworkFaults::default()
        };
        let config = WorldConfig::new(1).network(network.clone()).network_faults(faults);
        let (world, nodes) = world_of(config, 2);
        if is_link {
            world.network().set_stable(nodes[0], nodes[1]);
        }
        let (near, far, _listener) = pair(&world, &nodes);
        world.network().mark_connection_stable(&near);
        let sent: Vec<u8> = (0..=250).cycle().take(500_000).collect();
        let expected = sent.clone();
        let mut reading = world.spawn(Some(nodes[1]), "reader", async move { read_to_end(&far).await });
        on(&world, nodes[0], async move {
            for chunk in sent.chunks(1_000) {
                write_all(&near, chunk.to_vec()).await;
            }
        });
        let (received, end) = world.block_on(&mut reading).unwrap().unwrap();
        end.unwrap();
        assert!(received == expected);
        for family in [
            FaultFamily::Clog,
            FaultFamily::BitFlip,
            FaultFamily::PartialRead,
            FaultFamily::PartialWrite,
            FaultFamily::RandomClose,
            FaultFamily::HalfOpen,
        ] {
            assert_eq!(world.faults().count(family), 0, "{family}");
        }
    }
}

/// The later steps of a swizzle do not outlive the end of all faults.
#[test]
fn no_link_is_clogged_after_the_end_of_faults() {
    let faults = NetworkFaults {
        swizzles_per_second: 100.0,
        clog_duration: 100 * MILLI..2_000 * MILLI,
        ..NetworkFaults::default()
    };
    let (world, nodes) = world_of(WorldConfig::new(1).network_faults(faults), 2);
    world.run_until(world.time().after(500 * MILLI));
    world.network().end_faults();
    let (near, far, _listener) = pair(&world, &nodes);
    for _ in 0..20 {
        assert!(transit(&world, &near, &far, 100) < MILLI);
        world.run_until(world.time().after(100 * MILLI));
    }
    assert_eq!(world.faults().count(FaultFamily::Clog), 0);
}

/// The clog would last for 20 s or longer.
#[test]
fn a_clogged_datagram_arrives_when_faults_end() {
    let second = Duration::from_secs(1);
    let faults = NetworkFaults {
        swizzles_per_second: 100.0,
        clog_duration: 20 * second..30 * second,
        ..NetworkFaults::default()
    };
    let (world, nodes) = world_of(WorldConfig::new(1).network_faults(faults), 2);
    let (one, two, network) = (world.providers(nodes[0]), world.providers(nodes[1]), world.network());
    on(&world, nodes[0], async move {
        let from = one.network().bind_udp(address(0, 53)).await.unwrap();
        let to = two.network().bind_udp(address(1, 53)).await.unwrap();
        one.time().sleep(5 * second).await;
        from.send_to("late", address(1, 53)).await.0.unwrap();
        one.time().sleep(10 * MILLI).await;
        network.end_faults();
        within(&one, MILLI, to.recv_from(vec![0; 8])).await.expect("the datagram is still late").0.unwrap();
    });
    assert_eq!(world.faults().count(FaultFamily::Clog), 1);
}

#[test]
fn held_messages_can_be_inspected_and_arrive_on_release() {
    let (world, nodes) = world_of(WorldConfig::new(1), 2);
    let (near, far, _listener) = pair(&world, &nodes);
    world.run_until_empty();
    let network = world.network();
    let providers = world.providers(nodes[0]);
    on(&world, nodes[0], async move {
        let socket = providers.network().bind_udp(address(0, 53)).await.unwrap();
        network.hold(nodes[0], nodes[1]);
        write_all(&near, "first").await;
        write_all(&near, "second").await;
        socket.send_to("datagram", address(1, 53)).await.0.unwrap();
        write_all(&far, "the other way").await;
        near.read_exact(vec![0; 13]).await.0.unwrap();
        // The message is held for longer than any limit. The connection must not fail for that reason.
        assert!(within(&providers, Duration::from_secs(500), far.read(vec![0; 8])).await.is_none());
        let messages = network.messages();
        let payloads: Vec<_> = messages.iter().map(|message| &message.payload[..]).collect();
        assert_eq!(payloads, [&b"first"[..], b"second", b"datagram"]);
        assert!(messages.iter().all(|message| (message.from, message.to) == (nodes[0], nodes[1])));
        assert_eq!(messages[0].connection, messages[1].connection);
        assert!(messages[0].connection.is_some() && messages[2].connection.is_none());
        network.release(nodes[0], nodes[1]);
        assert_eq!(far.read_exact(vec![0; 11]).await.1, b"firstsecond");
        assert_eq!(network.messages(), []);
    });
}

/// Sends datagrams 0 to 9, calls `release`, and returns the datagrams in the order in which they arrive.
fn order_of_datagrams(world: &SimWorld, nodes: &[NodeId], release: impl FnOnce() + 'static) -> Vec<u8> {
    let (one, two) = (world.providers(nodes[0]), world.providers(nodes[1]));
    on(world, nodes[0], async move {
        let from = one.network().bind_udp(address(0, 53)).await.unwrap();
        let to = two.network().bind_udp(address(1, 53)).await.unwrap();
        for number in 0..10 {
            from.send_to(vec![number], address(1, 53)).await.0.unwrap();
        }
        one.time().sleep(10 * MILLI).await;
        release();
        let mut came = Vec::new();
        for _ in 0..10 {
            let (received, buf) = to.recv_from(vec![0; 8]).await;
            received.unwrap();
            came.push(buf[0]);
        }
        came
    })
}

#[test]
fn held_datagrams_keep_their_order() {
    let (world, nodes) = world_of(WorldConfig::new(1), 2);
    let network = world.network();
    let in_order: Vec<u8> = (0..10).collect();
    assert_eq!(order_of_datagrams(&world, &nodes, || {}), in_order);
    // These datagrams use the memory of the first ones.
    network.hold(nodes[0], nodes[1]);
    let (from, to) = (nodes[0], nodes[1]);
    assert_eq!(order_of_datagrams(&world, &nodes, move || network.release(from, to)), in_order);
}

/// All datagrams arrive at the same time.
#[test]
fn a_rule_sees_datagrams_in_order() {
    let (world, nodes) = world_of(WorldConfig::new(1), 2);
    let network = world.network();
    network.set_latency(nodes[0], nodes[1], &exactly(MILLI));
    let judged = Rc::new(RefCell::new(Vec::new()));
    let noted = Rc::clone(&judged);
    network.set_rule(move |message| {
        noted.borrow_mut().push(message.payload[0]);
        MessageAction::Pass
    });
    let in_order: Vec<u8> = (0..10).collect();
    assert_eq!(order_of_datagrams(&world, &nodes, || {}), in_order);
    assert_eq!(*judged.borrow(), in_order);
}

/// Sends datagrams 0 to 9 under a rule. Returns those that arrived, with their times.
fn judged(rule: impl Fn(u8) -> MessageAction + 'static) -> Vec<(u8, u128)> {
    let (world, nodes) = world_of(WorldConfig::new(1), 2);
    let network = world.network();
    network.set_latency(nodes[0], nodes[1], &exactly(MILLI));
    network.set_rule(move |message| rule(message.payload[0]));
    let (one, two) = (world.providers(nodes[0]), world.providers(nodes[1]));
    on(&world, nodes[0], async move {
        let from = one.network().bind_udp(address(0, 53)).await.unwrap();
        let to = two.network().bind_udp(address(1, 53)).await.unwrap();
        let started = one.time().now();
        for number in 0..10 {
            from.send_to(vec![number], address(1, 53)).await.0.unwrap();
        }
        let mut came = Vec::new();
        while let Some((received, buf)) = within(&one, 100 * MILLI, to.recv_from(vec![0; 8])).await {
            received.unwrap();
            came.push((buf[0], (one.time().now() - started).as_millis()));
        }
        came.sort_unstable();
        came
    })
}

#[test]
fn rules_filter_datagrams() {
    assert_eq!(judged(|_| MessageAction::Pass), (0..10).map(|number| (number, 1)).collect::<Vec<_>>());
    let came = judged(|number| match number {
        3 => MessageAction::Drop,
        5 => MessageAction::Delay(20 * MILLI),
        _ => MessageAction::Pass,
    });
    assert_eq!(came, [(0, 1), (1, 1), (2, 1), (4, 1), (5, 21), (6, 1), (7, 1), (8, 1), (9, 1)]);
}

#[test]
fn rules_filter_tcp_segments() {
    let (world, nodes) = world_of(WorldConfig::new(1), 2);
    let (near, far, _listener) = pair(&world, &nodes);
    let network = world.network();
    network.set_latency(nodes[0], nodes[1], &exactly(MILLI));
    let judged = Rc::new(RefCell::new(Vec::new()));
    let (noted, weak) = (Rc::clone(&judged), world.downgrade());
    network.set_rule(move |message| {
        // A rule can use the world.
        let now = weak.upgrade().unwrap().now();
        noted.borrow_mut().push((message.payload.clone(), now));
        let times = noted.borrow().iter().filter(|(payload, _)| *payload == message.payload).count();
        match &message.payload[..] {
            b"twice dropped" if times <= 2 => MessageAction::Drop,
            b"delayed" => MessageAction::Delay(50 * MILLI),
            _ => MessageAction::Pass,
        }
    });
    let providers = world.providers(nodes[0]);
    let cleared = network.clone();
    on(&world, nodes[0], async move {
        let started = providers.time().now();
        write_all(&near, "twice dropped").await;
        write_all(&near, "delayed").await;
        write_all(&near, "and behind").await;
        assert_eq!(far.read_exact(vec![0; 13]).await.1, b"twice dropped");
        // The message is sent again after 200 ms, and then after twice that time.
        assert_eq!(providers.time().now() - started, 601 * MILLI);
        assert_eq!(far.read_exact(vec![0; 17]).await.1, b"delayedand behind");
        assert_eq!(providers.time().now() - started, 651 * MILLI);
        cleared.clear_rule();
        write_all(&near, "twice dropped").await;
        far.read_exact(vec![0; 13]).await.0.unwrap();
        assert_eq!(providers.time().now() - started, 652 * MILLI);
    });
    assert_eq!(judged.borrow().len(), 5);
}

#[test]
fn a_stream_whose_segments_are_always_dropped_times_out() {
    let (world, nodes) = world_of(WorldConfig::new(1), 2);
    let (near, _far, _listener) = pair(&world, &nodes);
    world.network().set_rule(|_| MessageAction::Drop);
    let started = world.now();
    let read = on(&world, nodes[0], async move {
        write_all(&near, "never").await;
        near.read(vec![0; 8]).await.0
    });
    assert_eq!(read.unwrap_err().kind(), ErrorKind::TimedOut);
    let took = world.now() - started;
    // The default limit for unacknowledged data.
    assert!(took >= Duration::from_secs(20) && took < Duration::from_secs(21), "{took:?}");
}

/// A segment is sent again every 12.8 s, so it is dropped more than 500 times.
#[test]
fn a_segment_can_be_dropped_for_hours() {
    let two_hours = Duration::from_secs(7_200);
    let limits = NetworkLimits::default().retransmission_timeout(two_hours);
    let (world, nodes) = world_of(WorldConfig::new(1).network_limits(limits), 2);
    let (near, _far, _listener) = pair(&world, &nodes);
    world.network().set_rule(|_| MessageAction::Drop);
    let started = world.now();
    let read = on(&world, nodes[0], async move {
        write_all(&near, "never").await;
        near.read(vec![0; 8]).await.0
    });
    assert_eq!(read.unwrap_err().kind(), ErrorKind::TimedOut);
    assert_eq!((world.now() - started).as_secs(), 7_200);
}

#[test]
fn a_connection_can_be_cut_for_a_time() {
    let (world, nodes) = world_of(WorldConfig::new(1), 2);
    let (near, far, _listener) = pair(&world, &nodes);
    world.network().cut_connection(&far, 300 * MILLI);
    let took = transit(&world, &near, &far, 100).max(transit(&world, &far, &near, 100));
    assert_eq!(took, 300 * MILLI);
    assert!(world.faults().count(FaultFamily::Clog) > 0);
}

/// The second cut lasts longer than the first one, which delayed the bytes.
#[test]
fn bytes_that_two_cuts_delay_arrive_when_faults_end() {
    let (world, nodes) = world_of(WorldConfig::new(1), 2);
    let (near, far, _listener) = pair(&world, &nodes);
    let (providers, network) = (world.providers(nodes[0]), world.network());
    on(&world, nodes[0], async move {
        network.cut_connection(&near, Duration::from_secs(10));
        write_all(&near, "late").await;
        providers.time().sleep(10 * MILLI).await;
        network.cut_connection(&near, Duration::from_secs(20));
        network.end_faults();
        let read = within(&providers, MILLI, far.read_exact(vec![0; 4])).await;
        read.expect("the bytes are still late").0.unwrap();
    });
}

#[test]
fn closed_connections_leave_no_pending_events() {
    let (world, nodes) = world_of(WorldConfig::new(1), 2);
    let (near, far, listener) = pair(&world, &nodes);
    world.network().make_half_open(&near);
    let partition = world.network().partition_for(&samestep_sim::Partition::Isolate(nodes[0]), 900 * MILLI);
    on(&world, nodes[0], {
        let near = near.clone();
        async move { write_all(&near, "into the void").await }
    });
    world.run_until(world.time().after(10 * MILLI));
    world.network().heal(partition);
    drop((near, far, listener));
    let now = world.now();
    world.run_until_empty();
    assert!(world.now() - now < 2 * MILLI, "{:?} later", world.now() - now);
    assert_eq!(world.pending_event_count(), 0);
}

#[test]
fn a_half_open_connection_is_silent_until_its_limits() {
    let (world, nodes) = world_of(WorldConfig::new(1), 2);
    let (near, far, _listener) = pair(&world, &nodes);
    far.set_keep_alive(Some(Duration::from_secs(60)));
    assert!(world.network().make_half_open(&near));
    let started = world.now();
    let mut reading = world.spawn(Some(nodes[1]), "reader", async move { read_to_end(&far).await });
    let read = on(&world, nodes[0], async move {
        write_all(&near, "into the void").await;
        near.read(vec![0; 8]).await.0
    });
    assert_eq!(read.unwrap_err().kind(), ErrorKind::TimedOut);
    assert!((world.now() - started).as_secs() == 20, "the writer's limit");
    let (received, end) = world.block_on(&mut reading).unwrap().unwrap();
    assert_eq!((&received[..], end.unwrap_err().kind()), (&b""[..], ErrorKind::TimedOut));
    assert_eq!(world.now() - started, Duration::from_secs(60), "the keep-alive of the reader");
    assert_eq!(world.faults().count(FaultFamily::HalfOpen), 1);
}

/// Both ends had everything when the connection became half open. The reset that is lost later takes nothing away.
#[test]
fn a_half_open_connection_keeps_received_bytes() {
    let (world, nodes) = world_of(WorldConfig::new(1), 2);
    let (near, far, _listener) = pair(&world, &nodes);
    let (asking, answering) = (near.clone(), far.clone());
    on(&world, nodes[1], async move {
        write_all(&asking, "a question that is not read").await;
        write_all(&answering, "an answer").await;
        answering.shutdown().await.unwrap();
    });
    world.run_until_empty();
    assert!(world.network().make_half_open(&near));
    drop(far);
    world.run_until(world.time().after(10 * MILLI));
    let (received, end) = on(&world, nodes[0], async move { read_to_end(&near).await });
    assert_eq!(received, b"an answer");
    end.unwrap();
}
