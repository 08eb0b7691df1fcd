//! The three phases of a workload: the setup, the clients, and the final reads.

mod coverage;
mod large;
mod refusals;
mod session;
mod verdict;
mod watches;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use samestep_oracle::{Answer, CallId, RecordedCall, Recording};
use samestep_provider_traits::{JoinHandle, RandomProvider, TaskProvider, TimeProvider};
use samestep_sim::{SimContext, Test};

pub(crate) use self::large::BYTES_MAX as VALUE_BYTES_MAX;
use self::large::LargeValues;
pub use self::large::padded;
use self::refusals::Refusals;
use self::session::{Attempt, Session};
pub(crate) use self::watches::{Watch, watch};
use crate::client::Fallible;
use crate::connector::Connector;
use crate::generators::{Generator, Model, one_of};

/// The options of a [`Workload`](crate::Workload), whose methods document them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Settings {
    pub(crate) clients: usize,
    pub(crate) duration: Option<Duration>,
    pub(crate) pause: Option<Duration>,
    pub(crate) timeout: Duration,
    pub(crate) settle_time: Duration,
    pub(crate) recovery_limit: Duration,
    pub(crate) has_readers: bool,
    pub(crate) value_bytes_max: Option<usize>,
    pub(crate) watchers: Option<(usize, Watch)>,
}

/// The state of one run that outlives all programs.
pub(crate) struct Driver<M: Model, C> {
    checker: M,
    connector: C,
    settings: Settings,
    /// The name under which the test has added the servers.
    group: String,
    /// Whether all clients start their calls at the same instants, so that most calls overlap.
    is_in_step: bool,
    large: Option<LargeValues>,
    generator: RefCell<Box<dyn Generator<M>>>,
    recording: Rc<RefCell<Recording<M::Operation, M::Outcome>>>,
    /// The server that each call went to.
    targets: RefCell<BTreeMap<CallId, Rc<str>>>,
    /// For each confirmed write, the number of calls that had begun before its answer.
    confirmed: RefCell<BTreeMap<CallId, usize>>,
    refusals: RefCell<Refusals<M>>,
    /// The number of clients that have ended their work.
    finished: Cell<usize>,
}

impl<M: Model, C: Connector<M>> Driver<M, C> {
    /// Adds the workload to `test`.
    #[track_caller]
    pub(crate) fn add(
        test: &mut Test,
        checker: M,
        connector: C,
        settings: Settings,
        group: &str,
        recording: Rc<RefCell<Recording<M::Operation, M::Outcome>>>,
    ) {
        let driver = Rc::new(Self {
            generator: RefCell::new(checker.generator(test)),
            is_in_step: one_of(test, [true, false]),
            large: settings.value_bytes_max.map(|bytes| LargeValues::draw(test, bytes)),
            checker,
            connector,
            settings,
            group: group.to_owned(),
            recording,
            targets: RefCell::default(),
            confirmed: RefCell::default(),
            refusals: RefCell::new(Refusals::new()),
            finished: Cell::new(0),
        });
        let name = format!("{group}-{}", M::NAME);
        let shared = Rc::clone(&driver);
        test.setup(&format!("{name}-setup"), move |node| Rc::clone(&shared).set_up(node));
        let shared = Rc::clone(&driver);
        test.clients(&format!("{name}-client"), settings.clients, move |node| Rc::clone(&shared).work(node));
        if let Some((count, watch)) = settings.watchers {
            let shared = Rc::clone(&driver);
            test.clients(&format!("{name}-watcher"), count, move |node| {
                Rc::clone(&shared).check_watch(node, watch)
            });
        }
        test.finally(&name, move |node| driver.finish(node));
    }

    /// Waits until the system is ready.
    async fn set_up(self: Rc<Self>, node: SimContext) -> Fallible {
        // In some runs, the faults begin at once.
        let limit = node.chaos_time().unwrap_or_default().saturating_add(self.settings.recovery_limit);
        let first = self.generator.borrow().first();
        let unavailable = self.call_each_server(&node, limit, &[first], || Ok(())).await?;
        unavailable.map_or(Ok(()), |why| {
            Err(format!("the system is not ready after {limit:?}: {}", self.cause(&why)).into())
        })
    }

    /// Runs one client until the workload's time is over.
    async fn work(self: Rc<Self>, node: SimContext) -> Fallible {
        // A run that confirms an outage has the calls of the ordinary run, and then goes on.
        let usual =
            self.settings.duration.or(node.usual_chaos_time()).or(node.chaos_time()).unwrap_or(DURATION);
        let duration = node.usual_chaos_time().and(node.chaos_time()).unwrap_or(usual);
        let pause = self.settings.pause.unwrap_or(usual / CALLS_PER_CLIENT).max(PAUSE_MIN);
        let (servers, random) = (self.servers(&node)?, node.random());
        let mut session = Session::new(&self, &node, node.number() as u64);
        let mut server = &servers[node.number() % servers.len()];
        let mut failures_in_a_row = 0;
        let began_at = node.time().now();
        // The clients' nodes share the readers among them.
        let has_readers = self.settings.has_readers && servers.len() > 1;
        let read = (node.number()..servers.len()).step_by(self.settings.clients).filter(|_| has_readers);
        let reader = |number| node.task().spawn("reader", Rc::clone(&self).read(node.clone(), number, pause));
        let mut helpers: Vec<_> = read.map(reader).collect();
        if node.number() == 0 && node.judges_progress() {
            helpers.push(node.task().spawn("writer", Rc::clone(&self).write(node.clone(), pause * 3)));
        }
        let elapsed = || node.time().now().saturating_sub(began_at);
        while elapsed() < duration {
            let mut large = None;
            let next = || {
                let mut operation = self.generator.borrow_mut().next(random);
                let value = M::new_value(&mut operation);
                large = self.large.as_ref().filter(|large| value.is_some_and(|it| large.enlarge(&node, it)));
                operation
            };
            let attempt = session.call(server, next).await?;
            if let Some(large) = large {
                let is_refused = matches!(attempt, Attempt::Refused);
                large.handle_end(
                    &node,
                    if is_refused { Duration::ZERO } else { usual / LARGE_VALUES_PER_RUN },
                );
            }
            match attempt {
                Attempt::Done { is_write: true } => failures_in_a_row = 0,
                // A follower may serve reads, and refuse each write.
                Attempt::Done { is_write: false } => {}
                Attempt::Refused => failures_in_a_row += 1,
                Attempt::Unknown(_) => {
                    failures_in_a_row = REFUSALS_MAX;
                    node.sleep(RETRY_PAUSE).await;
                }
            }
            if failures_in_a_row >= REFUSALS_MAX {
                failures_in_a_row = 0;
                server = &servers[random.random_range(0..servers.len())];
            }
            let rest = pause.as_nanos() - elapsed().as_nanos() % pause.as_nanos();
            let rest = Duration::from_nanos(u64::try_from(rest).unwrap_or(u64::MAX));
            node.sleep(if self.is_in_step { rest } else { random.random_range(Duration::ZERO..pause * 2) })
                .await;
        }
        for helper in helpers {
            helper.abort();
            helper.await.unwrap_or(Ok(()))?;
        }
        self.finished.set(self.finished.get() + 1);
        Ok(())
    }

    /// Reads from one server, whatever it answers. The other clients wait in a write at a deposed leader, and then leave
    /// it. So only a reader is there while that server answers from an old state.
    async fn read(self: Rc<Self>, node: SimContext, server: usize, pause: Duration) -> Fallible {
        let mut session = Session::new(&self, &node, (self.settings.clients + 1 + server) as u64);
        session.is_reader = true;
        let server = &self.servers(&node)?[server];
        loop {
            node.sleep(pause).await;
            if let Attempt::Unknown(_) =
                session.call(server, || self.generator.borrow().recent_read()).await?
            {
                node.sleep(RETRY_PAUSE).await;
            }
        }
    }

    /// Only writes. The other clients read a key before they overwrite it, so reads that starve would stop their writes too.
    async fn write(self: Rc<Self>, node: SimContext, pause: Duration) -> Fallible {
        let servers = self.servers(&node)?;
        let mut session = Session::new(&self, &node, (self.settings.clients + 1 + servers.len()) as u64);
        for server in servers.iter().cycle() {
            let next = || self.generator.borrow_mut().last_write(node.random());
            while let Attempt::Done { .. } = session.call(server, next).await? {
                node.sleep(pause).await;
            }
            node.sleep(RETRY_PAUSE).await;
        }
        Ok(())
    }

    /// Shows that the system has recovered, reads everything through each server, and checks the calls.
    async fn finish(self: Rc<Self>, node: SimContext) -> Fallible {
        let limit = self.settings.recovery_limit;
        let no_write = self.write_once(&node).await?;
        node.sleep(self.settings.settle_time).await;
        let reads = self.generator.borrow().final_reads();
        // A checker can excuse all reads but the last one, so each server's reads must be the last ones once.
        let check = || self.check(no_write.is_none());
        // If writes fail, a read may show the reason.
        let read_limit = if no_write.is_none() { limit } else { limit / 8 };
        let no_read = self.call_each_server(&node, read_limit, &reads, check).await?;
        if let Some(why) = no_write.or(no_read) {
            self.check(false)?;
            let failure =
                if self.has_written() { "does not recover within" } else { "confirms no write, even in" };
            return Err(format!("the system {failure} {limit:?} without faults: {}", self.cause(&why)).into());
        }
        self.await_open_calls(&node).await?;
        self.cover_all_kinds(&node).await
    }

    /// Fails if a call that a client has abandoned stays in the system.
    async fn await_open_calls(&self, node: &SimContext) -> Fallible {
        let limit = self.settings.recovery_limit / 2;
        let deadline = node.time().now().saturating_add(limit);
        while let Some(operation) = self.connector.open_call() {
            if node.time().now() >= deadline {
                return Err(
                    format!("a call does not return within {limit:?} without faults: {operation:?}").into()
                );
            }
            node.sleep(RETRY_PAUSE).await;
        }
        Ok(())
    }

    /// Adds the calls that may be the reason for a failure.
    fn cause(&self, failure: &str) -> String {
        let open =
            self.connector.open_call().map_or_default(|call| format!("; the call {call:?} has not returned"));
        format!("{failure}{open}{}", self.refusals.borrow().describe())
    }

    fn has_written(&self) -> bool {
        let is_write = |call: &RecordedCall<_, _>| match call.answer() {
            Answer::Done(outcome) => M::is_write(call.operation(), outcome),
            Answer::Refused | Answer::Unknown => false,
        };
        self.recording.borrow().calls().iter().any(is_write)
    }

    /// Tries the servers in turn until one confirms a write. Returns the reason if none does in time.
    async fn write_once(&self, node: &SimContext) -> Fallible<Option<String>> {
        let deadline = node.time().now().saturating_add(self.settings.recovery_limit);
        let mut session = Session::new(self, node, self.settings.clients as u64);
        for server in self.servers(node)?.iter().cycle() {
            match session.call(server, || self.generator.borrow_mut().last_write(node.random())).await? {
                Attempt::Done { is_write: true } => break,
                attempt if node.time().now() >= deadline => {
                    return Ok(Some(format!("no server confirms a write; {server} {attempt}")));
                }
                _ => node.sleep(RETRY_PAUSE).await,
            }
        }
        Ok(None)
    }

    /// Performs `operations` through each server, and calls `after_server` each time. A server may refuse them if another
    /// one has done them, as a follower does. Returns the reason if the servers need longer than `limit`.
    async fn call_each_server(
        &self,
        node: &SimContext,
        limit: Duration,
        operations: &[M::Operation],
        after_server: impl Fn() -> Fallible,
    ) -> Fallible<Option<String>> {
        let deadline = node.time().now().saturating_add(limit);
        let mut session = Session::new(self, node, self.settings.clients as u64);
        let mut waiting = VecDeque::from(self.servers(node)?);
        let mut has_one_done = false;
        while let Some(server) = waiting.pop_front() {
            match session.call_all(&server, operations).await? {
                Attempt::Done { .. } => {
                    has_one_done = true;
                    after_server()?;
                }
                Attempt::Refused if has_one_done => {}
                attempt if node.time().now() >= deadline => return Ok(Some(format!("{server} {attempt}"))),
                _ => {
                    waiting.push_back(server);
                    node.sleep(RETRY_PAUSE).await;
                }
            }
        }
        Ok(None)
    }

    fn servers(&self, node: &SimContext) -> Fallible<Vec<Rc<str>>> {
        let group = &self.group;
        let members = node
            .servers()
            .filter(|peer| peer.name == *group || peer.name == format!("{group}-{}", peer.number));
        let servers: Vec<Rc<str>> = members.map(|peer| peer.name.as_str().into()).collect();
        if servers.is_empty() {
            let names: Vec<&str> = node.servers().map(|peer| peer.name.as_str()).collect();
            return Err(format!(
                "the test has no servers named {group:?}, but only {names:?}: pass the name that `Test::node` got"
            )
            .into());
        }
        Ok(servers)
    }
}

/// The duration of a workload in a test without faults.
const DURATION: Duration = Duration::from_secs(10);
/// By default, a client makes this many calls if they take no time.
const CALLS_PER_CLIENT: u32 = 200;
const LARGE_VALUES_PER_RUN: u32 = 32;
/// Ends the workload of a system whose calls take no time.
pub(crate) const PAUSE_MIN: Duration = Duration::from_micros(100);
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// After this many refusals without a confirmed write, a client draws its server again.
const REFUSALS_MAX: u32 = 4;
