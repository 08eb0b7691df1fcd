//! A machine that lists its commands, and nodes that share one world.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;
use std::time::{Duration, SystemTime};

use samestep_memory_providers::{MemoryProviders, MemoryWorld};
use samestep_provider_traits::{File, OpenOptions, Providers, StorageProvider, TimeProvider};
use samestep_replica::sans_io::Invariants;
use samestep_replica::{CallError, Error, Events, Machine, Options, Replica};

pub(crate) type Node = Replica<List, World>;

/// The providers in memory. They collect the warnings, and their wall clock can be wrong.
#[derive(Clone)]
pub(crate) struct World {
    memory: MemoryProviders,
    pub(crate) clock_lead: Duration,
    warnings: Rc<RefCell<Vec<String>>>,
}

impl World {
    pub(crate) fn has_warned(&self, text: &str) -> bool {
        self.warnings.borrow().iter().any(|warning| warning.contains(text))
    }
}

impl Providers for World {
    type Time = Self;
    type Task = <MemoryProviders as Providers>::Task;
    type Random = <MemoryProviders as Providers>::Random;
    type Network = <MemoryProviders as Providers>::Network;
    type Storage = <MemoryProviders as Providers>::Storage;

    fn time(&self) -> &Self {
        self
    }

    fn task(&self) -> &Self::Task {
        self.memory.task()
    }

    fn random(&self) -> &Self::Random {
        self.memory.random()
    }

    fn network(&self) -> &Self::Network {
        self.memory.network()
    }

    fn storage(&self) -> &Self::Storage {
        self.memory.storage()
    }

    fn warn(&self, _: &str, message: &str) {
        self.warnings.borrow_mut().push(message.to_owned());
    }
}

impl TimeProvider for World {
    fn now(&self) -> Duration {
        self.memory.time().now()
    }

    fn wall_clock(&self) -> SystemTime {
        self.memory.time().wall_clock() + self.clock_lead
    }

    fn sleep(&self, duration: Duration) -> impl Future<Output = ()> + use<> {
        self.memory.time().sleep(duration)
    }

    fn sleep_until(&self, deadline: Duration) -> impl Future<Output = ()> + use<> {
        self.memory.time().sleep_until(deadline)
    }
}

/// Each command is an event of the topic `all`, and of the topic with its first byte.
#[derive(Default)]
pub(crate) struct List(pub(crate) Vec<Rc<[u8]>>);

impl Machine for List {
    type Reply = usize;

    fn apply(&mut self, command: &[u8], events: &mut Events) -> usize {
        assert!(command != b"panic", "the test has asked for this panic");
        events.emit("all", command);
        events.emit(&command[..1], command);
        self.0.push(command.into());
        self.0.len()
    }

    fn snapshot(&self) -> Box<dyn Iterator<Item = Vec<u8>>> {
        Box::new(self.0.clone().into_iter().map(|command| command.to_vec()))
    }

    fn restore(&mut self, part: &[u8]) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        self.0.push(part.into());
        Ok(())
    }
}

pub(crate) struct Cluster {
    pub(crate) world: World,
    pub(crate) nodes: BTreeMap<u64, Node>,
    pub(crate) founders: u64,
    configure: fn(Options) -> Options,
    invariants: Invariants,
}

/// Runs `test` on a new cluster, which has a leader.
pub(crate) fn run(founders: u64, configure: fn(Options) -> Options, test: impl AsyncFnOnce(&mut Cluster)) {
    MemoryWorld::new(1).block_on(async |world| {
        let mut cluster = Cluster::new(world.clone(), founders, configure);
        for id in 1..=founders {
            cluster.start(id).await;
        }
        cluster.leader().await;
        world.time().timeout(Duration::from_secs(900), test(&mut cluster)).await.expect("the test must end");
    });
}

impl Cluster {
    pub(crate) fn new(memory: MemoryProviders, founders: u64, configure: fn(Options) -> Options) -> Self {
        let world = World { memory, clock_lead: Duration::ZERO, warnings: Rc::default() };
        Self { world, nodes: BTreeMap::new(), founders, configure, invariants: Invariants::default() }
    }

    /// Another cluster in the same world, without nodes.
    pub(crate) fn successor(&self) -> Self {
        Self::new(self.world.memory.clone(), self.founders, self.configure)
    }

    pub(crate) fn options(&self, id: u64) -> Options {
        let founders = (1..=self.founders).filter(|_| id <= self.founders).map(|id| (id, address(id)));
        (self.configure)(Options::new(id, address(id), SECRET).founders(founders).dir(format!("node-{id}")))
    }

    pub(crate) async fn open(&self, options: Options) -> Result<Node, Error> {
        Replica::open(self.world.clone(), options).await
    }

    pub(crate) async fn start(&mut self, id: u64) -> Node {
        let node = Replica::open_checked(self.world.clone(), self.options(id), self.invariants.clone())
            .await
            .unwrap();
        self.nodes.insert(id, node.clone());
        node
    }

    /// The test must have no other handle of the node.
    pub(crate) async fn kill(&mut self, id: u64) {
        self.nodes.remove(&id);
        self.sleep(1).await;
    }

    /// Waits for a leader whose majority answers.
    pub(crate) async fn leader(&self) -> u64 {
        for _ in 0..1000 {
            for (id, node) in &self.nodes {
                if node.metrics().leader == Some(*id) && node.read(|_| ()).await.is_ok() {
                    return *id;
                }
            }
            self.sleep(10).await;
        }
        panic!("no node leads")
    }

    pub(crate) async fn follower(&self) -> u64 {
        let leader = self.leader().await;
        *self.nodes.keys().find(|id| **id != leader).unwrap()
    }

    pub(crate) async fn propose(&self, command: impl AsRef<[u8]>) -> usize {
        self.nodes[&self.leader().await].propose(command).await.unwrap()
    }

    /// The number of commands that node `id` has, once it can read.
    pub(crate) async fn len(&self, id: u64) -> usize {
        loop {
            match self.nodes[&id].read(|list| list.0.len()).await {
                Err(CallError::Refused { .. }) => self.sleep(10).await,
                len => return len.unwrap(),
            }
        }
    }

    pub(crate) async fn sleep(&self, millis: u64) {
        self.world.time().sleep(Duration::from_millis(millis)).await;
    }

    /// Writes the files of the directory `from` into `to`, as `cp` does.
    pub(crate) async fn copy(&self, from: &str, to: &str) {
        let storage = self.world.storage();
        for dir in ["", "log"] {
            let [from, to] = [from, to].map(|root| Path::new(root).join(dir));
            storage.create_dir_all(&to).await.unwrap();
            for entry in storage.list(&from).await.unwrap().iter().filter(|entry| entry.name != "log") {
                let bytes = self.read_file(from.join(&entry.name)).await;
                self.write_file(to.join(&entry.name), bytes).await;
            }
        }
    }

    pub(crate) async fn read_file(&self, path: impl AsRef<Path>) -> Vec<u8> {
        let file = self.world.storage().open(path.as_ref(), OpenOptions::read_only()).await.unwrap();
        let len = usize::try_from(file.metadata().await.unwrap().len).unwrap();
        file.read_exact_at(vec![0; len], 0).await.1
    }

    pub(crate) async fn write_file(&self, path: impl AsRef<Path>, bytes: Vec<u8>) {
        let file = self.world.storage().open(path.as_ref(), OpenOptions::read_write().create_empty()).await;
        file.unwrap().write_all_and_sync(bytes, 0).await.0.unwrap();
    }

    pub(crate) async fn erase(&self, id: u64) {
        let (from, to) = (format!("node-{id}"), format!("erased-{id}"));
        self.world.storage().rename(from.as_ref(), to.as_ref()).await.unwrap();
    }
}

pub(crate) fn address(id: u64) -> String {
    format!("127.0.0.1:{}", 7000 + id)
}

pub(crate) const SECRET: &str = "the secret of these tests, with 32 bytes";
