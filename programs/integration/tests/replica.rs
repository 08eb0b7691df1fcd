//! replica on sim: with default options, slow networks, disks and machines delay a cluster, but never stop it.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::time::{Duration, SystemTime};

use futures_util::future::join_all;
use samestep_provider_traits::{Providers, RandomProvider, SeededRandom, TaskProvider, TimeProvider};
use samestep_replica::{Events, Machine, Options, Replica};
use samestep_sim::{Down, NodeId, SimProviders, SimWorld, StorageConfiguration};
use samestep_test_support::size;

/// The first 32 seeds are the corners of the README's limits, beginning with the slowest. Later ones lie between them.
#[test]
fn a_slow_cluster_serves_each_call_keeps_its_leader_and_fails_over() {
    for seed in size(vec![0, 4, 13, 32], (0..64).collect()) {
        let random = SeededRandom::new(seed);
        let draw = |bit: u64, fast: u64, slow: u64| match (seed < 32, seed >> bit & 1) {
            (true, 0) => slow,
            (true, _) => fast,
            (false, _) => random.random_range(fast.min(slow)..fast.max(slow)),
        };
        let conditions = Conditions {
            round_trip: Duration::from_millis(draw(0, 0, 300)),
            link_bytes_per_second: draw(1, 125_000_000, 2_500_000),
            command_bytes: usize::try_from(draw(2, 16, 4 << 20)).unwrap(),
            sync: Duration::from_millis(draw(3, 1, 1000)),
            apply_micros: u16::try_from(draw(4, 0, 2000)).unwrap(),
        };
        println!("seed {seed}: {conditions:?}");
        let mut cluster = Cluster::start(seed, conditions);
        cluster.load(&conditions);
        let (term, leader) = cluster.leader();
        let count = cluster.load(&conditions);
        assert_eq!(cluster.leader(), (term, leader), "seed {seed} has a needless election");

        let (host, node) = cluster.nodes.remove(usize::try_from(leader - 1).unwrap());
        cluster.world.kill(host, Down::Crash);
        drop(node);
        assert_eq!(cluster.load(&conditions), count + 2 * (1 + SMALL_COMMANDS));
        assert!(cluster.leader().0 <= term + 2, "seed {seed} has needed more than two elections");
    }
}

#[derive(Clone, Copy, Debug)]
struct Conditions {
    round_trip: Duration,
    link_bytes_per_second: u64,
    command_bytes: usize,
    sync: Duration,
    apply_micros: u16,
}

struct Cluster {
    world: SimWorld,
    nodes: Vec<(NodeId, Replica<Counter, Busy>)>,
}

impl Cluster {
    fn start(seed: u64, conditions: Conditions) -> Self {
        let world = SimWorld::new_with_seed(seed);
        let hosts = [1, 2, 3].map(|id| world.add_node(&format!("node-{id}"), [10, 0, 0, id].into()));
        let founders = [1, 2, 3].map(|id| (id, format!("10.0.0.{id}:7000")));
        let mut nodes = Vec::new();
        for (id, host) in (1..).zip(hosts) {
            for other in hosts.into_iter().filter(|other| *other != host) {
                world.network().set_delay(host, other, conditions.round_trip / 2);
                world.network().set_bandwidth(host, other, conditions.link_bytes_per_second);
            }
            let sync = conditions.sync..conditions.sync + Duration::from_micros(1);
            world.configure_storage(host, &StorageConfiguration::default().sync_latency(sync));
            let providers = Busy { inner: world.providers(host), until: Rc::default() };
            let options = Options::new(id, "0.0.0.0:7000", "the secret of this test, with 32 bytes")
                .founders(founders.clone());
            let mut opened = world.spawn(Some(host), "open", Replica::open(providers, options));
            nodes.push((host, world.block_on(&mut opened).unwrap().unwrap().unwrap()));
        }
        let has_begun = |(_, node): &(_, Replica<Counter, Busy>)| node.metrics().applied_index > 1;
        world.run_until_true(|world| nodes.iter().all(has_begun) || world.now() > Duration::from_secs(600));
        Self { world, nodes }
    }

    /// Each node gets one command of the drawn size and a burst of small ones, and reads. Returns the count after that.
    fn load(&self, conditions: &Conditions) -> usize {
        let command =
            |bytes: usize| [&conditions.apply_micros.to_le_bytes()[..], &vec![0; bytes - 2]].concat();
        let tasks = self.nodes.iter().map(|(host, node)| {
            let (node, small, large) = (node.clone(), command(16), command(conditions.command_bytes));
            self.world.spawn(Some(*host), "calls", async move {
                let commands = [&large].into_iter().chain([&small; SMALL_COMMANDS]);
                let replies = join_all(commands.map(|command| node.propose(command))).await;
                let replies: Vec<usize> = replies.into_iter().map(Result::unwrap).collect();
                assert!(replies.is_sorted());
                let count = node.read(|counter| counter.0).await.unwrap();
                assert!(count >= replies[SMALL_COMMANDS]);
                count
            })
        });
        let tasks: Vec<_> = tasks.collect();
        tasks.into_iter().map(|mut task| self.world.block_on(&mut task).unwrap().unwrap()).max().unwrap()
    }

    /// The term and the leader, on which all nodes agree.
    fn leader(&self) -> (u64, u64) {
        let mut all: Vec<_> =
            self.nodes.iter().map(|(_, node)| (node.metrics().term, node.metrics().leader)).collect();
        all.dedup();
        let [(term, Some(leader))] = all[..] else { panic!("the nodes have the terms and leaders {all:?}") };
        (term, leader)
    }
}

/// A command begins with the microseconds for which it keeps its node busy.
#[derive(Default)]
struct Counter(usize);

impl Machine for Counter {
    type Reply = usize;

    fn apply(&mut self, command: &[u8], _: &mut Events) -> usize {
        let time = Duration::from_micros(u16::from_le_bytes([command[0], command[1]]).into());
        CURRENT.with_borrow(|node| node.iter().for_each(|node| node.until.set(node.now() + time)));
        self.0 += 1;
        self.0
    }

    fn snapshot(&self) -> Box<dyn Iterator<Item = Vec<u8>>> {
        Box::new([self.0.to_le_bytes().to_vec()].into_iter())
    }

    fn restore(&mut self, part: &[u8]) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        self.0 = usize::from_le_bytes(part.try_into()?);
        Ok(())
    }
}

/// Providers whose thread takes time to compute. Its clock is then ahead, and none of its tasks runs.
#[derive(Clone)]
struct Busy {
    inner: SimProviders,
    until: Rc<Cell<Duration>>,
}

thread_local!(static CURRENT: RefCell<Option<Busy>> = const { RefCell::new(None) });

impl Providers for Busy {
    type Time = Self;
    type Task = Self;
    type Random = <SimProviders as Providers>::Random;
    type Network = <SimProviders as Providers>::Network;
    type Storage = <SimProviders as Providers>::Storage;

    fn time(&self) -> &Self {
        self
    }

    fn task(&self) -> &Self {
        self
    }

    fn random(&self) -> &Self::Random {
        Providers::random(&self.inner)
    }

    fn network(&self) -> &Self::Network {
        Providers::network(&self.inner)
    }

    fn storage(&self) -> &Self::Storage {
        Providers::storage(&self.inner)
    }
}

impl TimeProvider for Busy {
    fn now(&self) -> Duration {
        self.inner.time().now().max(self.until.get())
    }

    fn wall_clock(&self) -> SystemTime {
        self.inner.time().wall_clock()
    }

    fn sleep(&self, duration: Duration) -> impl Future<Output = ()> + use<> {
        self.inner.time().sleep(duration)
    }

    fn sleep_until(&self, deadline: Duration) -> impl Future<Output = ()> + use<> {
        self.inner.time().sleep_until(deadline)
    }
}

impl TaskProvider for Busy {
    type JoinHandle<T: 'static> = <<SimProviders as Providers>::Task as TaskProvider>::JoinHandle<T>;

    fn spawn<F: Future + 'static>(&self, name: &str, future: F) -> Self::JoinHandle<F::Output> {
        let node = self.clone();
        self.inner.task().spawn(name, async move {
            let (mut future, mut pause) = (pin!(future), None);
            poll_fn(|cx| {
                while node.until.get() > node.inner.time().now() {
                    let pause = pause.insert(Box::pin(node.sleep_until(node.until.get())));
                    std::task::ready!(pause.as_mut().poll(cx));
                }
                CURRENT.set(Some(node.clone()));
                let polled = future.as_mut().poll(cx);
                CURRENT.set(None);
                polled
            })
            .await
        })
    }

    /// The other tasks that waited for the thread run first.
    fn yield_now(&self) -> impl Future<Output = ()> + use<> {
        self.sleep_until(self.now() + Duration::from_micros(1))
    }
}

/// With 2 ms each, those of one node take more than two election timeouts.
const SMALL_COMMANDS: usize = 600;
