//! A busy shard serves every source of events, and no source keeps the shard. The tests count rounds of busy tasks.

use std::cell::Cell;
use std::io::Write;
use std::os::unix::net::{UnixDatagram, UnixStream};
use std::pin::Pin;
use std::process::{Command, Stdio};
use std::rc::Rc;
use std::time::Duration;

use rustix::fs::{CWD, FileType, Mode, mknodat};
use samestep_provider_traits::{
    JoinHandle, NetworkProvider, OpenOptions, Providers, StorageProvider, TaskProvider, TcpListener,
    TcpStream, TimeProvider, UdpSocket,
};
use samestep_test_support::{HANG_TIMEOUT, wait_until};
use samestep_uring_rt::{Latency, Shares, Signal, TaskGroup, UringProviders, run_shards, shard_channel};

use crate::machine::{ANY_PORT, builders, drivers, is_readable};

/// The documented limits: polls per turn of the event loop, and operations per poll.
const POLLS_PER_TURN: u64 = 64;
const OPERATIONS_PER_POLL: u64 = 128;

type Wait = Pin<Box<dyn Future<Output = ()>>>;

/// Tasks that are always ready. There are enough of them that each round contains a turn of the event loop.
struct Busy(Rc<Cell<u64>>);

impl Busy {
    fn start(world: &UringProviders) -> Self {
        let polls = Rc::new(Cell::new(0));
        for _ in 0..POLLS_PER_TURN {
            let (tasks, polls) = (world.task().clone(), Rc::clone(&polls));
            drop(world.task().spawn("busy", async move {
                loop {
                    polls.set(polls.get() + 1);
                    tasks.yield_now().await;
                }
            }));
        }
        Self(polls)
    }

    fn rounds(&self) -> u64 {
        self.0.get() / POLLS_PER_TURN
    }

    /// Lets `waiting` begin to wait, calls `cause`, and checks that `waiting` ends within three rounds.
    async fn check_event<T: 'static>(
        &self,
        world: &UringProviders,
        what: &str,
        waiting: impl Future<Output = T> + 'static,
        cause: impl FnOnce(),
    ) {
        let polls = Rc::clone(&self.0);
        let waiting = world.task().spawn("waits", async move { (waiting.await, polls.get()).1 });
        for _ in 0..3 {
            world.task().yield_now().await;
        }
        cause();
        let before = self.rounds();
        let after = world.time().timeout(HANG_TIMEOUT, waiting).await.expect(what).unwrap() / POLLS_PER_TURN;
        assert!(after <= before + 3, "{what} waited for {} rounds", after - before);
    }

    /// Checks that `count` calls, none of which has to wait, neither take a round each nor keep the shard. A call has
    /// up to two operations, and an operation beyond the budget takes two rounds.
    async fn check_backlog(&self, what: &str, count: u64, mut operation: impl AsyncFnMut()) {
        let before = self.rounds();
        for _ in 0..count {
            operation().await;
        }
        let (rounds, polls) = (self.rounds() - before, count / OPERATIONS_PER_POLL);
        assert!((polls - 1..=4 * polls + 5).contains(&rounds), "{count} {what} took {rounds} rounds");
    }
}

#[test]
fn a_busy_shard_notices_each_kind_of_event() {
    for machine in drivers() {
        machine.world(|world| async move {
            let (network, busy) = (world.network(), Busy::start(&world));
            let arrived = |fd: &std::os::fd::OwnedFd| wait_until("the event has arrived", || is_readable(fd));

            let listener = network.bind(ANY_PORT).await.unwrap();
            let (address, fd) =
                (listener.local_addr().unwrap(), listener.with_fd(|fd| fd.try_clone_to_owned()));
            let mut client = None;
            let connect = || {
                client = Some(std::net::TcpStream::connect(address).unwrap());
                arrived(&fd.unwrap());
            };
            let (slot, accept) = (Rc::new(Cell::new(None)), listener.accept());
            let accepted = Rc::clone(&slot);
            busy.check_event(&world, "accept", async move { accepted.set(accept.await.ok()) }, connect).await;

            let (stream, _) = slot.take().unwrap();
            let send = || {
                client.as_ref().unwrap().write_all(b"x").unwrap();
                arrived(&stream.with_fd(|fd| fd.try_clone_to_owned()).unwrap());
            };
            busy.check_event(&world, "TCP", stream.read(vec![0; 1]), send).await;

            let udp = network.bind_udp(ANY_PORT).await.unwrap();
            let send = || {
                std::net::UdpSocket::bind(ANY_PORT)
                    .unwrap()
                    .send_to(b"x", udp.local_addr().unwrap())
                    .unwrap();
                arrived(&udp.with_fd(|fd| fd.try_clone_to_owned()).unwrap());
            };
            busy.check_event(&world, "UDP", udp.recv_from(vec![0; 1]), send).await;

            let (near, mut far) = UnixStream::pair().unwrap();
            let read = network.unix_stream_from(near).unwrap().read(vec![0; 1]);
            busy.check_event(&world, "Unix stream", read, || far.write_all(b"x").unwrap()).await;

            let (near, far) = UnixDatagram::pair().unwrap();
            let near = network.unix_datagram_from(near).unwrap();
            busy.check_event(&world, "Unix datagram", near.recv_from(vec![0; 1]), || _ = far.send(b"x"))
                .await;

            let mut child = world
                .process()
                .spawn(Command::new("cat").stdin(Stdio::piped()).stdout(Stdio::piped()))
                .unwrap();
            let (stdout, pipe) = (child.stdout.take().unwrap(), format!("/proc/{}/fd/1", child.id()));
            let read = async move { stdout.read(vec![0; 1]).await };
            busy.check_event(&world, "pipe", read, || std::fs::write(pipe, "x").unwrap()).await;

            // No other test uses this signal.
            let mut signals = world.process().signals(&[Signal::new(libc::SIGXFSZ)]).unwrap();
            let raise = || signal_hook::low_level::raise(libc::SIGXFSZ).unwrap();
            busy.check_event(&world, "signal", async move { signals.recv().await }, raise).await;

            let deadline = world.time().now() + Duration::from_millis(5);
            let pass = || wait_until("the deadline has passed", || world.time().now() > deadline);
            busy.check_event(&world, "timer", world.time().sleep_until(deadline), pass).await;

            let (mut sender, mut receiver) = shard_channel(1);
            let send = || std::thread::scope(|scope| _ = scope.spawn(|| sender.try_send(1).unwrap()));
            busy.check_event(&world, "other thread", async move { receiver.recv().await }, send).await;
        });
    }
}

/// Each step takes longer than the interval of the checks, so the speed of the machine does not matter.
#[test]
fn an_event_waits_for_one_step_of_a_yielding_task() {
    for machine in drivers() {
        machine.world(|world| async move {
            let step = || {
                let end = world.time().now() + Duration::from_micros(50);
                while world.time().now() < end {}
            };
            let (near, mut far) = UnixStream::pair().unwrap();
            let near = world.network().unix_stream_from(near).unwrap();
            let deadline = world.time().now() + Duration::from_millis(5);
            let waits: [(Wait, &mut dyn FnMut()); 2] = [
                (Box::pin(world.time().sleep_until(deadline)), &mut || {
                    wait_until("the slack has passed", || {
                        world.time().now() > deadline + Duration::from_millis(1)
                    });
                }),
                (Box::pin(async move { drop(near.read(vec![0; 1]).await) }), &mut || {
                    far.write_all(b"x").unwrap();
                }),
            ];
            for (wait, cause) in waits {
                let waiting = world.task().spawn("waits", wait);
                for _ in 0..3 {
                    step();
                    world.task().yield_now().await;
                }
                cause();
                step();
                world.task().yield_now().await;
                assert!(waiting.is_finished(), "{machine:?}");
            }
        });
    }
}

#[test]
fn a_busy_shard_takes_sixty_events_per_turn() {
    for machine in drivers() {
        machine.with_runtime(async |world, runtime| {
            let pairs: Vec<_> = (0..60).map(|_| world.network().unix_pair().unwrap()).collect();
            for (near, _) in &pairs {
                world.time().timeout(Duration::ZERO, near.read(vec![0; 1])).await.unwrap_err();
            }
            for (_, far) in &pairs {
                far.with_fd(|fd| Ok(rustix::io::write(fd, b"x")?)).unwrap();
            }
            let turns = runtime.stats().turns;
            while runtime.stats().turns == turns {
                world.task().yield_now().await;
            }
            assert_eq!(runtime.stats().receive_buffers_out, 60, "{machine:?}");
        });
    }
}

#[test]
fn a_backlog_is_served_in_batches_between_rounds() {
    for machine in drivers() {
        machine.world(|world| async move {
            let (network, busy) = (world.network(), Busy::start(&world));
            let listener = network.bind(ANY_PORT).await.unwrap();
            let address = listener.local_addr().unwrap();
            (0..400).for_each(|_| drop(std::net::TcpStream::connect(address).unwrap()));
            busy.check_backlog("accepts", 400, async || drop(listener.accept().await.unwrap())).await;

            let udp = network.bind_udp(ANY_PORT).await.unwrap();
            let (near, far) = network.unix_datagram_pair().unwrap();
            let echo = async || {
                udp.send_to("x", udp.local_addr().unwrap()).await.0.unwrap();
                udp.recv_from(vec![0; 1]).await.0.unwrap();
            };
            busy.check_backlog("UDP datagrams", 1000, echo).await;
            let echo = async || {
                near.send("x").await.0.unwrap();
                far.recv_from(vec![0; 1]).await.0.unwrap();
            };
            busy.check_backlog("Unix datagrams", 1000, echo).await;

            let stream = network.connect(address).await.unwrap();
            busy.check_backlog("sends", 1000, async || stream.write_all("x").await.0.unwrap()).await;

            let mut child = world
                .process()
                .spawn(Command::new("cat").stdin(Stdio::piped()).stdout(Stdio::piped()))
                .unwrap();
            let (stdin, stdout) = (child.stdin.take().unwrap(), child.stdout.take().unwrap());
            std::fs::write(format!("/proc/{}/fd/1", child.id()), [0; 1000]).unwrap();
            busy.check_backlog("pipe reads", 1000, async || drop(stdout.read(vec![0; 1]).await)).await;
            busy.check_backlog("pipe writes", 1000, async || stdin.write_all("x").await.0.unwrap()).await;

            let mut signals = world.process().signals(&[Signal::new(libc::SIGXCPU)]).unwrap();
            let signal = async || {
                signal_hook::low_level::raise(libc::SIGXCPU).unwrap();
                signals.recv().await;
            };
            busy.check_backlog("signals", 1000, signal).await;
            busy.check_backlog("late timers", 1000, async || world.time().sleep_until(Duration::ZERO).await)
                .await;

            let (mut sender, mut receiver) = shard_channel(1000);
            busy.check_backlog("channel sends", 1000, async || sender.send(1).await.unwrap()).await;
            busy.check_backlog("channel values", 1000, async || _ = receiver.recv().await).await;
        });
    }
}

/// A shard starts a backlog of calls in batches, so that a flood of them cannot keep it.
#[test]
fn calls_from_shards_start_in_batches() {
    for builder in builders() {
        let batches = run_shards(1, &builder, |shard| async move {
            let started = std::sync::Arc::new(std::sync::atomic::AtomicU64::new(0));
            let count = || started.load(std::sync::atomic::Ordering::Relaxed);
            for _ in 0..1000 {
                let started = std::sync::Arc::clone(&started);
                let call = shard.submit_to(0, move || {
                    started.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
                    async {}
                });
                let _sent =
                    std::pin::pin!(call).poll(&mut std::task::Context::from_waker(std::task::Waker::noop()));
            }
            let (world, mut batches) = (shard.providers(".", 1).unwrap(), Vec::new());
            while count() < 1000 {
                let before = count();
                world.task().yield_now().await;
                batches.push(count() - before);
            }
            batches
        });
        assert_eq!(batches.unwrap()[0].iter().max(), Some(&OPERATIONS_PER_POLL));
    }
}

/// Opens of pipes block all threads of the threads driver. It must add a thread though the shard never sleeps.
#[test]
fn busy_shard_opens_a_file_despite_blocked_opens() {
    for machine in drivers() {
        let (runtime, root) = (machine.runtime(), tempfile::tempdir().unwrap());
        let world = runtime.providers(root.path(), 1).unwrap();
        let pipe = root.path().join("pipe");
        mknodat(CWD, &pipe, FileType::Fifo, Mode::RUSR | Mode::WUSR, 0).unwrap();
        runtime.block_on(async {
            let _busy = Busy::start(&world);
            for _ in 0..6 {
                drop(world.task().spawn(
                    "blocked",
                    world.storage().open("pipe".as_ref(), OpenOptions::read_only().create()),
                ));
            }
            world.task().yield_now().await;
            let open = world.storage().open("file".as_ref(), OpenOptions::read_write().create_new());
            world.time().timeout(HANG_TIMEOUT, open).await.unwrap().unwrap();
        });
        let _other_end = std::fs::File::options().read(true).write(true).open(pipe).unwrap();
        runtime.shutdown().unwrap();
    }
}

/// The second signal is returned though the first one arrives before each call.
#[test]
fn a_frequent_signal_hides_no_other() {
    for machine in drivers() {
        machine.world(|world| async move {
            let [frequent, rare] = [libc::SIGVTALRM, libc::SIGPWR].map(Signal::new);
            let mut signals = world.process().signals(&[frequent, rare]).unwrap();
            signal_hook::low_level::raise(rare.number()).unwrap();
            for expected in [frequent, rare] {
                signal_hook::low_level::raise(frequent.number()).unwrap();
                assert_eq!(signals.recv().await, expected);
            }
        });
    }
}

/// With a slack, an idle shard wakes up once per multiple of it, and no timer fires early.
#[test]
fn timer_slack_coalesces_wake_ups() {
    const SLACK: Duration = Duration::from_millis(50);
    for machine in drivers() {
        let runtime = machine.build(|builder| builder.timer_slack(SLACK));
        let time = runtime.providers(".", 1).unwrap().time().clone();
        runtime.block_on(async {
            while runtime.stats().parks < 3 {
                let (parks, deadline) = (runtime.stats().parks, time.now() + Duration::from_millis(1));
                time.sleep_until(deadline).await;
                assert!(time.now() >= deadline);
                let multiple =
                    (deadline - Duration::from_millis(1)).as_nanos().next_multiple_of(SLACK.as_nanos());
                // A timer that is due before the shard sleeps fires at once.
                assert!(runtime.stats().parks == parks || time.now().as_nanos() >= multiple, "{machine:?}");
            }
        });
    }
}

/// The loops end when the timer has fired and the measured times follow the shares.
#[test]
fn yield_if_needed_honours_shares_and_timers() {
    for machine in drivers() {
        for latency in [Latency::NotImportant, Latency::Matters(Duration::from_micros(500))] {
            machine.with_runtime(async |world, runtime| {
                let is_over = Rc::new(Cell::new(false));
                let give_up = world.time().now() + HANG_TIMEOUT;
                let queues = [("large", 1000, Latency::NotImportant), ("small", 100, latency)];
                let loops = queues.map(|(name, shares, latency)| {
                    let queue =
                        world.task().create_queue(name, TaskGroup::ROOT, Shares::new(shares), latency);
                    let (inner, is_over) = (world.clone(), Rc::clone(&is_over));
                    world.task().spawn_into(queue, name, async move {
                        while !is_over.get() && inner.time().now() < give_up {
                            inner.task().yield_if_needed().await;
                        }
                    })
                });
                let run_ns =
                    |name| runtime.stats().queues.iter().find(|queue| queue.name == name).unwrap().run_ns;
                while run_ns("small") < 2_000_000 || run_ns("large") < 5 * run_ns("small") {
                    world.time().sleep(Duration::from_millis(1)).await;
                    assert!(world.time().now() < give_up, "{machine:?} {latency:?}");
                }
                is_over.set(true);
                for task in loops {
                    task.await.unwrap();
                }
            });
        }
    }
}
