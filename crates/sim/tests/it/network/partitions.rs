//! The effect of partitions on messages in flight, on handshakes, and on idle connections.

use std::io::ErrorKind;
use std::time::Duration;

use samestep_provider_traits::{
    JoinHandle, NetworkProvider, TaskProvider, TcpListener, TcpStream, TimeProvider,
};
use samestep_sim::{FaultFamily, NetworkLimits, NodeId, Partition, SimTcpStream, SimWorld, WorldConfig};

use super::{address, on, pair, read_to_end, within, world_of, write_all};

const SECOND: Duration = Duration::from_secs(1);

fn config() -> WorldConfig {
    WorldConfig::new(1).network_limits(NetworkLimits {
        window_bytes: 10_000,
        connect_timeout: 7 * SECOND,
        retransmission_timeout: 5 * SECOND,
        window_probe_timeout: 11 * SECOND,
        ..NetworkLimits::default()
    })
}

fn there(nodes: &[NodeId]) -> Partition {
    Partition::OneWay { from: nodes[0], to: nodes[1] }
}

fn back(nodes: &[NodeId]) -> Partition {
    Partition::OneWay { from: nodes[1], to: nodes[0] }
}

fn both(nodes: &[NodeId]) -> Partition {
    Partition::Pair(nodes[0], nodes[1])
}

#[test]
fn a_partition_delays_bytes_in_flight_until_it_heals() {
    for partition in [there, both] {
        let (world, nodes) = world_of(config(), 2);
        let (near, far, _listener) = pair(&world, &nodes);
        let network = world.network();
        let providers = world.providers(nodes[0]);
        on(&world, nodes[0], async move {
            // One message is in flight when the link closes, and one is sent after that.
            write_all(&near, "one,").await;
            let closed = network.partition(&partition(&nodes));
            write_all(&near, "two,").await;
            let reading = within(&providers, 4 * SECOND, far.read(vec![0; 8]));
            assert!(reading.await.is_none(), "bytes crossed a partition");
            network.heal(closed);
            let healed = providers.time().now();
            write_all(&near, "three").await;
            assert_eq!(far.read_exact(vec![0; 13]).await.1, b"one,two,three");
            assert!(providers.time().now() - healed < Duration::from_millis(2));
        });
        assert_eq!(world.faults().count(FaultFamily::Partition), 1);
    }
}

#[test]
fn a_partition_that_stops_nothing_is_not_counted() {
    let (world, nodes) = world_of(config(), 3);
    let (near, far, _listener) = pair(&world, &nodes);
    let network = world.network();
    network.partition(&Partition::Isolate(nodes[2]));
    network.partition_for(&both(&nodes), SECOND);
    let providers = world.providers(nodes[0]);
    on(&world, nodes[0], async move {
        providers.time().sleep(2 * SECOND).await;
        write_all(&near, "x").await;
        assert_eq!(far.read(vec![0; 8]).await.0.unwrap(), 1);
    });
    assert_eq!(world.faults().count(FaultFamily::Partition), 0);
}

#[test]
fn a_link_opens_when_the_last_partition_is_healed() {
    let (world, nodes) = world_of(config(), 3);
    let network = world.network();
    let one = network.partition(&both(&nodes));
    let two = network.partition(&Partition::Isolate(nodes[1]));
    assert!(network.is_partitioned(nodes[0], nodes[1]));
    network.heal(one);
    network.heal(one);
    assert!(network.is_partitioned(nodes[0], nodes[1]));
    network.heal(two);
    assert!(!network.is_partitioned(nodes[0], nodes[1]));
    network.partition_for(&both(&nodes), SECOND);
    network.partition(&both(&nodes));
    network.heal_all();
    assert!(!network.is_partitioned(nodes[0], nodes[1]));
    // The end of the temporary partition must not end a later one.
    let later = network.partition(&both(&nodes));
    world.run_until_empty();
    assert!(network.is_partitioned(nodes[1], nodes[0]));
    network.heal(later);
}

#[test]
fn handshakes_wait_for_the_heal_and_time_out() {
    for (partition, lasts) in
        [(there as fn(&[NodeId]) -> Partition, 3), (back, 3), (both, 3), (there, 9), (back, 9)]
    {
        let (world, nodes) = world_of(config(), 2);
        let (client, server) = (world.providers(nodes[0]), world.providers(nodes[1]));
        let listener =
            on(&world, nodes[1], async move { server.network().bind(address(1, 80)).await.unwrap() });
        let started = world.now();
        world.network().partition_for(&partition(&nodes), lasts * SECOND);
        let connected =
            on(&world, nodes[0], async move { client.network().connect(address(1, 80)).await.map(|_| ()) });
        let took = world.now() - started;
        if lasts < 7 {
            connected.unwrap();
            assert!(took >= lasts * SECOND && took < lasts * SECOND + SECOND / 10, "{took:?}");
        } else {
            assert_eq!(connected.unwrap_err().kind(), ErrorKind::TimedOut);
            assert_eq!(took, 7 * SECOND);
        }
        assert!(world.faults().count(FaultFamily::Partition) > 0);
        drop(listener);
    }
}

/// The server accepts a connection, but the client gets the answer only after its timeout.
#[test]
fn a_syn_ack_after_the_timeout_is_reset() {
    let limits = NetworkLimits { connect_timeout: 2 * SECOND, ..NetworkLimits::default() };
    let (world, nodes) = world_of(WorldConfig::new(1).network_limits(limits), 2);
    let (client, server) = (world.providers(nodes[0]), world.providers(nodes[1]));
    let listener = on(&world, nodes[1], async move { server.network().bind(address(1, 80)).await.unwrap() });
    let mut reading = world.spawn(Some(nodes[1]), "server", async move {
        let (stream, _) = listener.accept().await.unwrap();
        stream.read(vec![0; 8]).await.0
    });
    world.network().partition_for(&back(&nodes), 5 * SECOND);
    let connected =
        on(&world, nodes[0], async move { client.network().connect(address(1, 80)).await.map(|_| ()) });
    assert_eq!(connected.unwrap_err().kind(), ErrorKind::TimedOut);
    let read = world.block_on(&mut reading).expect("the server waits forever").unwrap();
    assert_eq!(read.unwrap_err().kind(), ErrorKind::ConnectionReset);
    assert!(world.now() < 6 * SECOND, "{:?}", world.now());
}

/// How long it takes until a read fails, and the error.
fn failure(world: &SimWorld, node: NodeId, stream: SimTcpStream) -> (ErrorKind, Duration) {
    let started = world.now();
    let (_, end) = on(world, node, async move { read_to_end(&stream).await });
    (end.unwrap_err().kind(), world.now() - started)
}

#[test]
fn a_long_partition_fails_the_writer_and_an_end_with_keep_alive() {
    let (world, nodes) = world_of(config(), 2);
    let (near, far, _listener) = pair(&world, &nodes);
    far.set_keep_alive(Some(11 * SECOND));
    let partition = world.network().partition(&both(&nodes));
    on(&world, nodes[0], {
        let near = near.clone();
        async move { write_all(&near, "never comes").await }
    });
    // The writer's connection fails. The other end is not notified.
    let (kind, took) = failure(&world, nodes[0], near);
    assert_eq!(kind, ErrorKind::TimedOut);
    assert!(took >= 5 * SECOND && took < 5 * SECOND + SECOND / 100, "{took:?}");
    let (kind, took) = failure(&world, nodes[1], far);
    assert_eq!(kind, ErrorKind::TimedOut);
    assert!(took <= 11 * SECOND, "{took:?}");
    world.network().heal(partition);
}

#[test]
fn an_idle_connection_outlives_a_partition_until_its_keep_alive() {
    for (keep_alive, lasts, survives) in [(None, 12, true), (Some(11), 10, true), (Some(11), 12, false)] {
        let (world, nodes) = world_of(config(), 2);
        let (near, far, _listener) = pair(&world, &nodes);
        for end in [&near, &far] {
            end.set_keep_alive(keep_alive.map(Duration::from_secs));
        }
        world.network().partition_for(&both(&nodes), lasts * SECOND);
        let providers = world.providers(nodes[0]);
        on(&world, nodes[0], async move {
            providers.time().sleep(15 * SECOND).await;
            for (writer, reader) in [(&near, &far), (&far, &near)] {
                let written = writer.write("still there?").await.0;
                let read = reader.read(vec![0; 16]).await.0;
                assert_eq!(written.is_ok() && matches!(read, Ok(12)), survives, "{written:?} {read:?}");
            }
        });
    }
}

/// The bytes arrive, but their acknowledgements do not. The writer stalls, and then its connection fails.
#[test]
fn a_closed_return_link_stalls_the_writer() {
    let (world, nodes) = world_of(config(), 2);
    let (near, far, _listener) = pair(&world, &nodes);
    let network = world.network();
    let partition = network.partition(&back(&nodes));
    let providers = world.providers(nodes[0]);
    on(&world, nodes[0], async move {
        let (near_again, far_again) = (near.clone(), far.clone());
        let reader = providers.task().spawn("reader", async move { read_to_end(&far_again).await });
        let writer =
            providers.task().spawn("writer", async move { near_again.write_all(vec![1; 25_000]).await.0 });
        providers.time().sleep(4 * SECOND).await;
        assert!(!writer.is_finished(), "more than a window was sent without an acknowledgement");
        network.heal(partition);
        writer.await.unwrap().unwrap();
        near.shutdown().await.unwrap();
        assert_eq!(reader.await.unwrap().0.len(), 25_000);
        network.partition(&back(&nodes));
        near.set_keep_alive(Some(11 * SECOND));
        let failed = near.read(vec![0; 8]);
        far.write("unheard").await.0.unwrap();
        assert_eq!(failed.await.0.unwrap_err().kind(), ErrorKind::TimedOut);
    });
}

#[test]
fn a_writer_times_out_without_acknowledgements() {
    let (world, nodes) = world_of(config(), 2);
    let (near, far, _listener) = pair(&world, &nodes);
    world.network().partition(&back(&nodes));
    on(&world, nodes[0], {
        let (near, far) = (near.clone(), far.clone());
        async move {
            write_all(&near, "heard").await;
            assert_eq!(far.read(vec![0; 8]).await.0.unwrap(), 5);
        }
    });
    let (kind, took) = failure(&world, nodes[0], near);
    assert_eq!(kind, ErrorKind::TimedOut);
    assert!(took > 4 * SECOND && took < 6 * SECOND, "{took:?}");
    drop(far);
}

#[test]
fn backlogs_keep_their_order_over_a_partition() {
    let (world, nodes) = world_of(config(), 3);
    let server = world.providers(nodes[1]);
    let listener = on(&world, nodes[1], async move { server.network().bind(address(1, 80)).await.unwrap() });
    world.network().partition_for(&both(&nodes), SECOND);
    let mut clients: Vec<_> = [0, 2]
        .into_iter()
        .map(|number| {
            let client = world.providers(nodes[number]);
            world.spawn(Some(nodes[number]), "client", async move {
                client.network().connect(address(1, 80)).await.unwrap()
            })
        })
        .collect();
    let accepted = on(&world, nodes[1], async move {
        [listener.accept().await.unwrap().1, listener.accept().await.unwrap().1]
    });
    // The connection that was not delayed arrives first.
    let locals: Vec<_> = clients
        .iter_mut()
        .map(|client| world.block_on(client).unwrap().unwrap().local_addr().unwrap())
        .collect();
    assert_eq!(accepted, [locals[1], locals[0]]);
}
