//! The network as an ordinary program sees it: timeouts of its own, a reliable loopback, and errors with names.

use std::future::pending;
use std::io::ErrorKind::{self, TimedOut};
use std::time::Duration;

use samestep_provider_traits::{NetworkProvider, TcpListener, TcpStream, UdpSocket};
use samestep_sim::{
    ChaosConfiguration, Down, NetworkConfiguration, NetworkFaults, NetworkLimits, NodeId, Partition,
    SimTcpStream, SimWorld, WorldConfig,
};

use super::{address, on, pair, within, world_of, write_all};

fn two_nodes() -> (SimWorld, Vec<NodeId>) {
    let limits = NetworkLimits {
        silent_crash_probability: 1.0,
        retransmission_timeout: secs(5),
        window_probe_timeout: secs(11),
        ..NetworkLimits::default()
    };
    world_of(WorldConfig::new(1).network_limits(limits), 2)
}

const fn secs(count: u64) -> Duration {
    Duration::from_secs(count)
}

/// The error of a read and the seconds until it, or `None` if the read still waits after an hour.
fn failure(world: &SimWorld, node: NodeId, stream: &SimTcpStream) -> Option<(ErrorKind, u64)> {
    let (start, providers, read) = (world.now(), world.providers(node), stream.read(vec![0; 8]));
    let (read, _) = on(world, node, async move { within(&providers, secs(3600), read).await })?;
    Some((read.unwrap_err().kind(), (world.now() - start).as_secs()))
}

fn last_error(world: &SimWorld, node: NodeId) -> String {
    world.spawn(Some(node), "idle", pending::<()>());
    world.task_dump().split_once("last error: ").unwrap().1.lines().next().unwrap().to_owned()
}

#[test]
fn only_the_keep_alive_of_a_program_ends_an_idle_connection() {
    let cases = [
        (None, None),
        (Some(None), None),
        (Some(Some(secs(3))), Some((TimedOut, 3))),
        (Some(Some(secs(100))), Some((TimedOut, 100))),
    ];
    for fault in ["crash", "partition", "half-open"] {
        for (setting, expected) in cases {
            let (world, nodes) = two_nodes();
            let (near, _far, _listener) = pair(&world, &nodes);
            setting.inspect(|timeout| near.set_keep_alive(*timeout));
            match fault {
                "crash" => world.kill(nodes[1], Down::Crash),
                "partition" => _ = world.network().partition(&Partition::Isolate(nodes[1])),
                _ => assert!(world.network().make_half_open(&near)),
            }
            assert_eq!(failure(&world, nodes[0], &near), expected, "{fault}, {setting:?}");
        }
    }
}

#[test]
fn an_idle_connection_survives_a_partition_within_its_keep_alive() {
    let (world, nodes) = two_nodes();
    let (near, far, _listener) = pair(&world, &nodes);
    near.set_keep_alive(Some(secs(100)));
    far.set_keep_alive(None);
    world.network().partition_for(&Partition::Isolate(nodes[1]), secs(99));
    assert_eq!(failure(&world, nodes[0], &near), None);
    on(&world, nodes[0], async move { write_all(&near, "hi").await });
    assert_eq!(on(&world, nodes[1], far.read_exact(vec![0; 2])).1, b"hi");
}

#[test]
fn the_user_timeout_replaces_the_retransmission_timeout() {
    for (timeout, expected) in [(2, (TimedOut, 2)), (60, (TimedOut, 60)), (0, (TimedOut, 5))] {
        let (world, nodes) = two_nodes();
        let (near, _far, _listener) = pair(&world, &nodes);
        near.set_user_timeout(secs(timeout));
        world.kill(nodes[1], Down::Crash);
        on(&world, nodes[0], near.write_all("anybody there?")).0.unwrap();
        assert_eq!(failure(&world, nodes[0], &near), Some(expected));
    }
}

#[test]
fn a_write_to_a_closed_end_fails_although_its_reset_is_lost() {
    let chaos = ChaosConfiguration {
        random_close_probability: 1.0,
        random_close_cooldown: secs(10_000),
        ..ChaosConfiguration::disabled()
    };
    let network = NetworkConfiguration { chaos, ..NetworkConfiguration::default() };
    let mut uninformed_count = 0;
    for seed in 0..16 {
        let (world, nodes) = world_of(WorldConfig::new(seed).network(network.clone()), 2);
        let (near, far, _listener) = pair(&world, &nodes);
        let _closes = on(&world, nodes[1], far.write_all("lost"));
        if failure(&world, nodes[0], &near).is_none() {
            uninformed_count += 1;
            on(&world, nodes[0], near.write_all("anybody there?")).0.unwrap();
            assert_eq!(failure(&world, nodes[0], &near).map(|it| it.0), Some(TimedOut), "seed {seed}");
        }
    }
    assert!(uninformed_count > 0);
}

#[test]
fn the_loopback_of_a_program_has_no_faults_and_a_long_backlog() {
    let chaos = ChaosConfiguration {
        bit_flip_probability: 0.5,
        clog_probability: 0.5,
        connect_failure_probability: 0.5,
        packet_loss_probability: 0.5,
        partial_write_probability: 0.5,
        random_close_probability: 0.5,
        ..ChaosConfiguration::disabled()
    };
    let faults =
        NetworkFaults { slow_links_per_second: 1e3, half_opens_per_second: 1e3, ..NetworkFaults::default() };
    let config =
        WorldConfig::new(1).network(NetworkConfiguration { chaos, ..NetworkConfiguration::default() });
    let limits = NetworkLimits { backlog: 1, ..NetworkLimits::default() };
    let (world, nodes) = world_of(config.network_faults(faults).network_limits(limits), 1);
    let providers = world.providers(nodes[0]);
    on(&world, nodes[0], async move {
        let host = crate::simulator().start_program();
        assert_eq!((host.name.as_str(), host.address), ("node-0", Some(address(0, 80).ip())));
        let network = providers.network();
        let (listener, socket) =
            (network.bind_to("0.0.0.0:80").await?, network.bind_udp(address(0, 53)).await?);
        let mut streams = Vec::new();
        for target in ["127.0.0.1:80", "10.0.0.1:80"].repeat(20) {
            streams.push(network.connect_to(target).await?);
        }
        for stream in streams {
            assert_eq!(stream.write("hello").await.0?, 5);
            assert_eq!(listener.accept().await?.0.read(Vec::with_capacity(8)).await.1, b"hello");
            socket.send_to("ping", address(0, 53)).await.0?;
            assert_eq!(socket.recv_from(Vec::with_capacity(8)).await.1, b"ping");
        }
        std::io::Result::Ok(())
    })
    .unwrap();
    assert!(samestep_sim::FaultFamily::ALL.iter().all(|family| world.faults().count(*family) == 0));
}

#[test]
fn a_failed_connection_is_the_last_error_of_its_node() {
    let cases: [(&[&str], &str, &str); 5] = [
        (&["127.0.0.1:80"], "node-1:80", "connection to node-1:80 refused; node-1 listens on 127.0.0.1 only"),
        (&["0.0.0.0:8080"], "node-1:80", "connection to node-1:80 refused; node-1 listens on port 8080"),
        (&[], "node-1:80", "connection to node-1:80 refused; node-1 listens on no port"),
        (&[], "10.9.9.9:80", "connection to 10.9.9.9:80 failed; no node has this address"),
        (
            &[],
            "shop:80",
            r#"the simulated network has no node or group of nodes called "shop": check the name"#,
        ),
    ];
    for (addresses, target, expected) in cases {
        let (world, nodes) = two_nodes();
        let bind =
            |address: &&str| on(&world, nodes[1], world.providers(nodes[1]).network().bind_to(address));
        let _listeners: Vec<_> = addresses.iter().map(bind).collect();
        on(&world, nodes[0], world.providers(nodes[0]).network().connect_to(target)).unwrap_err();
        assert_eq!(last_error(&world, nodes[0]), expected);
    }

    let (world, nodes) = two_nodes();
    let (near, _far, _listener) = pair(&world, &nodes);
    near.set_keep_alive(Some(secs(11)));
    world.kill(nodes[1], Down::Crash);
    failure(&world, nodes[0], &near);
    assert_eq!(last_error(&world, nodes[0]), "connection to node-1:80 timed out; node-1 is down");
    let providers = world.providers(nodes[0]);
    on(&world, nodes[0], async move {
        within(&providers, secs(1), providers.network().connect(address(1, 80))).await
    });
    assert_eq!(last_error(&world, nodes[0]), "connection to node-1:80 got no answer; node-1 is down");
}
