//! A run that is fully determined by a seed: when events are published, and which node dies in between. The client
//! processes the same bytes in every environment.
//!
//! For this, nothing may depend on time. The script starts the elections. A node dies after all events so far are
//! committed, and the next events begin after the next leader is elected. When messages arrive, and how often, may
//! differ.

use std::cell::RefCell;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use samestep_emission::{LineVersion, Numbering, TranscriptWriter};
use samestep_provider_traits::{JoinHandle, Providers, TaskProvider, TimeProvider};

use super::Result;
use super::client::{self, ClientOptions, Progress};
use super::link::{Link, Notify};
use super::wire::{ToClient, ToNode};

/// The environment of the nodes, as the script controls it.
pub trait Stage {
    /// Kills a node without warning. Nodes are numbered from 1.
    fn kill(&mut self, node: u64) -> Result<()>;
    /// Restarts the node with the data on its disk.
    fn start(&mut self, node: u64) -> Result<()>;
    /// The addresses of all nodes, in the order of their numbers.
    fn addresses(&self) -> Vec<SocketAddr>;
}

/// The steps of a run, in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Script {
    phases: Vec<Phase>,
}

/// Some events, followed by the death of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Phase {
    events: u64,
    victim: Victim,
}

/// The node that dies at the end of a phase.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Victim {
    /// The leader. It restarts after another node is elected.
    Leader,
    /// The node whose number is this much higher than the leader's, modulo 3: 1 or 2. It restarts at once.
    Follower(u64),
}

impl Script {
    /// The script of `seed`. The leader dies in every other phase, so at least twice.
    pub fn new(seed: u64) -> Self {
        let mut rng = Rng(seed);
        let phase = |index: u64| {
            let (events, follower) = (1 + rng.below(6), 1 + rng.below(2));
            Phase {
                events,
                victim: if index.is_multiple_of(2) { Victim::Leader } else { Victim::Follower(follower) },
            }
        };
        Self { phases: (0..PHASES).map(phase).collect() }
    }

    /// Two events, and then the death of the leader.
    pub fn shortest() -> Self {
        Self { phases: vec![Phase { events: 2, victim: Victim::Leader }] }
    }

    /// Number of published events.
    pub fn events(&self) -> u64 {
        self.phases.iter().map(|phase| phase.events).sum()
    }

    /// Number of killed nodes.
    pub fn deaths(&self) -> u64 {
        self.phases.len() as u64
    }

    /// Number of killed leaders.
    pub fn leaders(&self) -> u64 {
        self.phases.iter().filter(|phase| phase.victim == Victim::Leader).count() as u64
    }
}

/// The result of a script.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScriptOutput {
    /// The events that the client processed, in order: canonical lines of version 2, each with a line break.
    pub lines: Vec<u8>,
    /// Digest of the lines.
    pub digest: u64,
    /// Deliveries that were dropped as duplicates. This number differs between environments.
    pub duplicates: u64,
}

/// Runs `script` with the nodes on `stage`. The nodes must be running and must not start elections themselves.
///
/// # Errors
///
/// If an event is lost, duplicated or out of order, or after five minutes without progress.
pub async fn perform<P: Providers>(
    world: &P,
    stage: &mut dyn Stage,
    script: &Script,
) -> Result<ScriptOutput> {
    let lines = Rc::new(RefCell::new((TranscriptWriter::new(LineVersion::V2, Numbering::Own), Vec::new())));
    let shared_lines = Rc::clone(&lines);
    let watch = move |delivery: &samestep_emission::Delivery<'_>| {
        let (canonical, text) = &mut *shared_lines.borrow_mut();
        text.extend_from_slice(canonical.delivery(delivery).expect("all are numbered by themselves"));
        text.push(b'\n');
    };
    let options = ClientOptions { retry: POLL_INTERVAL, watch: Rc::new(watch), ..ClientOptions::default() };
    let progress = Rc::new(RefCell::new(Progress { allowed: 0, ..Progress::default() }));
    let mut driver = Driver::new(world, &stage.addresses(), Rc::clone(&progress));
    let mut leader = driver.elect(&[1, 2, 3]).await?;
    let running = client::run(world.clone(), stage.addresses(), options, Rc::clone(&progress));
    let client =
        world.task().spawn("client", async move { running.await.map_err(|error| error.to_string()) });
    for phase in &script.phases {
        let through = progress.borrow().allowed + phase.events;
        progress.borrow_mut().allowed = through;
        driver.wait(&client, |progress| progress.published == through).await?;
        let node_after = |steps: u64| (leader - 1 + steps) % NODES + 1;
        match phase.victim {
            Victim::Follower(steps) => {
                stage.kill(node_after(steps))?;
                stage.start(node_after(steps))?;
            }
            Victim::Leader => {
                stage.kill(leader)?;
                let next = driver.elect(&[node_after(1), node_after(2)]).await?;
                stage.start(leader)?;
                leader = next;
            }
        }
    }
    progress.borrow_mut().is_stopping = true;
    driver.wait(&client, Progress::is_done).await?;
    client.await??;
    let (canonical, text) = &*lines.borrow();
    let duplicates = progress.borrow().duplicates;
    Ok(ScriptOutput { lines: text.clone(), digest: canonical.digest(), duplicates })
}

/// Starts elections, and waits for progress.
struct Driver<P> {
    world: P,
    /// One link to each node.
    links: Vec<Link>,
    /// Notified by all links.
    wakeup: Notify,
    progress: Rc<RefCell<Progress>>,
    /// Term of the last leader.
    term: u64,
}

/// The status of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct NodeStatus {
    newest: (u64, u64),
    node: u64,
    serves: bool,
}

impl<P: Providers> Driver<P> {
    fn new(world: &P, nodes: &[SocketAddr], progress: Rc<RefCell<Progress>>) -> Self {
        let wakeup = Notify::default();
        let links = nodes.iter().map(|address| Link::to(world, *address, &wakeup)).collect();
        Self { world: world.clone(), links, wakeup, progress, term: 0 }
    }

    /// Makes one of `nodes` the leader, while the others are down, and returns it.
    ///
    /// Only the node with the newest entry is asked to campaign. If two were asked, both could win, one after the
    /// other, and the epoch would not match the script. Entries from the dead leader may still arrive and make
    /// another node the newest. Then the first node loses, and a late request to it has no effect. An entry of a new
    /// term shows that a node has won and only needs followers.
    async fn elect(&mut self, nodes: &[u64]) -> Result<u64> {
        let time = self.world.time().clone();
        // The delay doubles, so that an election can end on a machine of any speed.
        let (mut ask_at, mut delay) = (time.now(), POLL_INTERVAL);
        let deadline = time.now() + PROGRESS_TIMEOUT;
        while time.now() < deadline {
            let statuses = self.ask(nodes).await?;
            if let Some(leader) = statuses.iter().find(|status| status.serves) {
                self.term = leader.newest.0;
                return Ok(leader.node);
            }
            let is_open =
                statuses.len() == nodes.len() && statuses.iter().all(|status| status.newest.0 <= self.term);
            let best = statuses.iter().max().filter(|_| is_open);
            if let Some(best) = best.filter(|_| time.now() >= ask_at) {
                let (newest_term, newest_index) = best.newest;
                self.link(best.node).send(ToNode::Campaign { newest_term, newest_index }.encode()?);
                ask_at = time.now() + delay;
                delay *= 2;
            }
            time.sleep(POLL_INTERVAL).await;
        }
        Err(format!("none of {nodes:?} leads after {PROGRESS_TIMEOUT:?}").into())
    }

    /// The status of the nodes that answer in time.
    async fn ask(&self, nodes: &[u64]) -> Result<Vec<NodeStatus>> {
        let time = self.world.time();
        let deadline = time.now() + RESPONSE_TIMEOUT;
        for &node in nodes {
            // Answers to earlier requests.
            while self.link(node).take().is_some() {}
            self.link(node).send(ToNode::Status.encode()?);
        }
        let mut statuses: Vec<NodeStatus> = Vec::new();
        while statuses.len() < nodes.len() && time.now() < deadline {
            for &node in nodes {
                while let Some(frame) = self.link(node).take() {
                    if let ToClient::Status { newest_term, newest_index, serves } = ToClient::decode(&frame)?
                    {
                        statuses.retain(|status| status.node != node);
                        statuses.push(NodeStatus { newest: (newest_term, newest_index), node, serves });
                    }
                }
            }
            let _either = time.timeout(POLL_INTERVAL, self.wakeup.notified()).await;
            if statuses.len() < nodes.len() && !nodes.iter().all(|&node| self.link(node).is_open()) {
                break;
            }
        }
        Ok(statuses)
    }

    /// Waits until `condition` returns true. Fails if the client has failed, or after [`PROGRESS_TIMEOUT`].
    async fn wait(
        &self,
        client: &impl JoinHandle<std::result::Result<(), String>>,
        condition: impl Fn(&Progress) -> bool,
    ) -> Result<()> {
        let time = self.world.time();
        let deadline = time.now() + PROGRESS_TIMEOUT;
        while !condition(&self.progress.borrow()) {
            if client.is_finished() {
                return Err(format!("the client failed: {}", self.progress.borrow().failure).into());
            }
            if time.now() > deadline {
                return Err(format!(
                    "still waiting after {PROGRESS_TIMEOUT:?}: {:?}",
                    self.progress.borrow()
                )
                .into());
            }
            time.sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    fn link(&self, node: u64) -> &Link {
        &self.links[usize::try_from(node - 1).expect("nodes are few")]
    }
}

impl<P> Drop for Driver<P> {
    fn drop(&mut self) {
        self.links.iter().for_each(Link::close);
    }
}

/// SplitMix64: Steele, Lea and Flood, "Fast splittable pseudorandom number generators", 2014.
struct Rng(u64);

impl Rng {
    /// A number below `bound`, which must be small.
    fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % bound
    }
}

const PHASES: u64 = 4;
const NODES: u64 = 3;
/// Polling interval.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Maximum time to wait for an answer.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(200);
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(300);
