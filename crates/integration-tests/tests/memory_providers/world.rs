use std::cell::RefCell;
use std::future::pending;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use samestep_memory_providers::MemoryWorld;
use samestep_provider_traits::{
    File, NetworkProvider, OpenOptions, Providers, RandomProvider, StorageProvider, TaskProvider,
    TcpListener, TcpStream, TimeProvider, UdpSocket,
};

#[test]
fn time_advances_only_by_jumps_to_timers() {
    let world = MemoryWorld::new(1);
    world.block_on(|world| async move {
        let year = Duration::from_secs(365 * 86_400);
        let wall_clock = world.time().wall_clock();
        world.time().sleep(year).await;
        assert_eq!(world.time().now(), year);
        assert_eq!(world.time().wall_clock(), wall_clock + year);
        world.task().yield_now().await;
        assert_eq!(world.time().now(), year);
    });
}

#[test]
#[should_panic(expected = "the waiting tasks: the program, reader, writer")]
fn deadlock_report_names_the_waiting_tasks() {
    let _ = MemoryWorld::new(1).block_on(|world| async move {
        drop(world.task().spawn("reader", pending::<()>()));
        world.task().spawn("writer", pending::<()>()).await
    });
}

/// A time-out without a limit must not hide the deadlock.
#[test]
#[should_panic(expected = "deadlock: all tasks wait, and no timer is left")]
fn a_sleep_until_the_end_of_time_never_ends() {
    MemoryWorld::new(1).block_on(|world| async move {
        world.time().sleep(Duration::from_secs(1)).await;
        world.time().sleep(Duration::MAX).await;
    });
}

#[test]
fn append_mode_writes_go_to_the_end() {
    MemoryWorld::new(1).block_on(|world| async move {
        let options = OpenOptions::read_write().create().append();
        let one = world.storage().open(Path::new("log"), options).await.unwrap();
        let other = world.storage().open(Path::new("log"), options).await.unwrap();
        for (file, text) in [(&one, "first, "), (&other, "second, "), (&one, "third")] {
            file.write_all_at(text, 0).await.0.unwrap();
        }
        assert_eq!(other.read_exact_at(vec![0; 20], 0).await.1, b"first, second, third");
    });
}

#[test]
fn a_write_of_no_bytes_does_not_extend_a_file() {
    MemoryWorld::new(1).block_on(|world| async move {
        let options = OpenOptions::read_write().create();
        let file = world.storage().open(Path::new("empty"), options).await.unwrap();
        assert_eq!(file.write_at(Vec::new(), 100).await.0.unwrap(), 0);
        assert_eq!(file.metadata().await.unwrap().len, 0);
    });
}

#[test]
fn a_dir_cannot_be_opened_as_a_file() {
    MemoryWorld::new(1).block_on(|world| async move {
        let storage = world.storage();
        storage.create_dir_all(Path::new("shelf")).await.unwrap();
        let cases = [
            (OpenOptions::read_only(), ErrorKind::IsADirectory),
            (OpenOptions::read_write(), ErrorKind::IsADirectory),
            (OpenOptions::read_write().create(), ErrorKind::IsADirectory),
            (OpenOptions::read_write().create_empty(), ErrorKind::IsADirectory),
            (OpenOptions::read_write().create_new(), ErrorKind::AlreadyExists),
        ];
        for (options, expected) in cases {
            let error = storage.open(Path::new("shelf"), options).await.unwrap_err();
            assert_eq!(error.kind(), expected, "{options:?}");
        }
    });
}

#[test]
fn wildcard_listener_accepts_on_every_address() {
    MemoryWorld::new(1).block_on(|world| async move {
        for (all, one) in [("0.0.0.0:80", "127.0.0.1:80"), ("[::]:80", "[::1]:80")] {
            let listener = world.network().bind(all.parse().unwrap()).await.unwrap();
            let stream = world.network().connect(one.parse().unwrap()).await.unwrap();
            let (accepted, peer) = listener.accept().await.unwrap();
            assert_eq!(peer, stream.local_addr().unwrap());
            assert_eq!(accepted.local_addr().unwrap(), one.parse().unwrap());
        }
    });
}

#[test]
fn a_closed_listener_resets_connections_that_it_did_not_accept() {
    MemoryWorld::new(1).block_on(|world| async move {
        let listener = world.network().bind("127.0.0.1:80".parse().unwrap()).await.unwrap();
        let stream = world.network().connect(listener.local_addr().unwrap()).await.unwrap();
        listener.close().await.unwrap();
        assert_eq!(stream.read(vec![0; 8]).await.0.unwrap_err().kind(), ErrorKind::ConnectionReset);
    });
}

#[test]
fn several_tasks_can_wait_at_one_socket() {
    MemoryWorld::new(1).block_on(|world| async move {
        let (network, tasks) = (world.network().clone(), world.task().clone());
        let listener = Rc::new(network.bind("127.0.0.1:80".parse().unwrap()).await.unwrap());
        let socket = Rc::new(network.bind_udp("127.0.0.1:53".parse().unwrap()).await.unwrap());
        let worker = |_| {
            let (listener, socket) = (Rc::clone(&listener), Rc::clone(&socket));
            tasks.spawn("worker", async move {
                let _stream = listener.accept().await.unwrap();
                socket.recv_from(vec![0; 8]).await.0.unwrap();
            })
        };
        let workers: Vec<_> = (0..3).map(worker).collect();
        tasks.yield_now().await;
        let mut streams = Vec::new();
        for _ in 0..3 {
            streams.push(network.connect(listener.local_addr().unwrap()).await.unwrap());
        }
        tasks.yield_now().await;
        for _ in 0..3 {
            socket.send_to("work", socket.local_addr().unwrap()).await.0.unwrap();
        }
        for worker in workers {
            worker.await.unwrap();
        }
    });
}

#[test]
fn wildcard_socket_reserves_its_port_on_every_address() {
    MemoryWorld::new(1).block_on(|world| async move {
        let [all, one, other]: [SocketAddr; 3] =
            ["0.0.0.0:80", "127.0.0.1:80", "127.0.0.2:80"].map(|address| address.parse().unwrap());
        for (first, second) in [(all, one), (one, all)] {
            let _listener = world.network().bind(first).await.unwrap();
            assert_eq!(world.network().bind(second).await.unwrap_err().kind(), ErrorKind::AddrInUse);
        }
        let _listener = world.network().bind(one).await.unwrap();
        world.network().bind(other).await.expect("each single address has its own ports");
    });
}

#[test]
fn reply_comes_from_the_destination_of_the_request() {
    MemoryWorld::new(1).block_on(|world| async move {
        for (all, one) in [("0.0.0.0:53", "127.0.0.1:53"), ("[::]:53", "[::1]:53")] {
            let server = world.network().bind_udp(all.parse().unwrap()).await.unwrap();
            let client = world.network().bind_udp(all.replace("53", "0").parse().unwrap()).await.unwrap();
            client.send_to("question", one.parse().unwrap()).await.0.unwrap();
            let (_, asking) = server.recv_from(vec![0; 8]).await.0.unwrap();
            server.send_to("answer", asking).await.0.unwrap();
            assert_eq!(client.recv_from(vec![0; 8]).await.0.unwrap(), (6, one.parse().unwrap()));
        }
    });
}

#[test]
fn ipv6_wildcard_socket_receives_ipv4_replies() {
    MemoryWorld::new(1).block_on(|world| async move {
        let server = world.network().bind_udp("127.0.0.1:53".parse().unwrap()).await.unwrap();
        let client = world.network().bind_udp("[::]:0".parse().unwrap()).await.unwrap();
        client.send_to("question", server.local_addr().unwrap()).await.0.unwrap();
        let (_, asking) = server.recv_from(vec![0; 8]).await.0.unwrap();
        server.send_to("answer", asking).await.0.unwrap();
        let mapped = "[::ffff:127.0.0.1]:53".parse().unwrap();
        assert_eq!(client.recv_from(vec![0; 8]).await.0.unwrap(), (6, mapped));
    });
}

#[test]
fn tasks_resume_in_the_next_block_on() {
    let world = MemoryWorld::new(1);
    let (tasks, time) = (world.providers().task().clone(), world.providers().time().clone());
    let task = tasks.spawn("slow", async move {
        time.sleep(Duration::from_secs(1)).await;
        7
    });
    world.block_on(|world| async move { world.task().yield_now().await });
    assert_eq!(world.block_on(|_| task), Ok(7));
}

#[test]
fn dropping_a_world_drops_its_tasks_oldest_first() {
    struct DropRecorder(u32, Rc<RefCell<Vec<u32>>>);
    impl Drop for DropRecorder {
        fn drop(&mut self) {
            self.1.borrow_mut().push(self.0);
        }
    }
    let (world, dropped) = (MemoryWorld::new(1), Rc::new(RefCell::new(Vec::new())));
    world.block_on(|world| {
        let dropped = Rc::clone(&dropped);
        async move {
            for number in 0..3 {
                let recorder = DropRecorder(number, Rc::clone(&dropped));
                let held = world.clone();
                drop(world.task().spawn("holder", async move {
                    pending::<()>().await;
                    drop((recorder, held));
                }));
            }
            world.task().yield_now().await;
        }
    });
    drop(world);
    assert_eq!(*dropped.borrow(), [0, 1, 2]);
}

#[test]
fn one_seed_gives_one_run() {
    let run = |seed| {
        MemoryWorld::new(seed).block_on(|world| async move {
            let draws: Vec<u64> = (0..8).map(|_| world.random().next_u64()).collect();
            (draws, world.random().fork("disk").next_u64())
        })
    };
    assert_eq!(run(7), run(7));
    assert_ne!(run(7), run(8));
}
