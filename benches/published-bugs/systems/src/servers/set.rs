//! The workload of all servers: a client adds unique numbers to a set. A final read must return each confirmed one.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use samestep_provider_traits::{RandomProvider, TimeProvider};
use samestep_sim::{SimContext, Test};

use crate::Fallible;
use crate::run::{CHAOS_TIME, RECOVERY_TIME_MAX, Run};

pub(crate) const LOST_ADDS: &str = "confirmed adds are lost";

/// A connection to a system that stores a set. It is dropped after an error or a timeout.
pub(super) trait SetClient: Sized + 'static {
    /// The name of the servers to which clients connect.
    const SERVERS: &str;
    /// Duration of the faults and the workload.
    const DURATION: Duration = CHAOS_TIME;

    async fn connect(node: &SimContext, server: &str) -> Fallible<Self>;

    /// Creates the set if it does not exist. Fails if the system is not ready.
    async fn create(&mut self) -> Fallible;

    async fn add(&mut self, value: u64) -> Fallible;

    async fn read(&mut self) -> Fallible<BTreeSet<u64>>;
}

/// Adds the faults, the client and the final read.
pub(super) fn add_workload<C: SetClient>(test: &mut Test, run: Run) {
    run.add_faults(test, C::DURATION);
    run.add_setup(test, create::<C>);
    let workload = Rc::new(Workload { run, attempts: Cell::new(0), confirmed: RefCell::default() });
    let shared = Rc::clone(&workload);
    test.client("client", move |node| Rc::clone(&shared).add_values::<C>(node));
    test.finally("final read", move |node| workload.check::<C>(node));
}

/// Waits until the set exists and each server answers.
async fn create<C: SetClient>(node: SimContext) -> Fallible {
    for server in servers::<C>(&node) {
        let attempt = async || C::connect(&node, server).await?.create().await;
        while with_timeout(&node, attempt()).await.is_err() {
            node.sleep(RETRY_PAUSE).await;
        }
    }
    Ok(())
}

struct Workload {
    run: Run,
    /// Number of adds that have begun. Each adds the count of those before it.
    attempts: Cell<u64>,
    confirmed: RefCell<BTreeSet<u64>>,
}

impl Workload {
    /// Adds values in a closed loop. After an error, it connects to a random server.
    async fn add_values<C: SetClient>(self: Rc<Self>, node: SimContext) -> Fallible {
        let servers = servers::<C>(&node);
        let end = node.time().now() + C::DURATION;
        let mut idle: Option<C> = None;
        while node.time().now() < end {
            let attempt = async {
                let mut client = match idle.take() {
                    Some(client) => client,
                    None => C::connect(&node, servers[node.random().random_range(0..servers.len())]).await?,
                };
                let value = self.next_value();
                client.add(value).await?;
                self.confirmed.borrow_mut().insert(value);
                Ok(client)
            };
            idle = with_timeout(&node, attempt).await.ok();
            if idle.is_some() && node.time().now() < end {
                self.run.count_confirmed();
            }
            node.sleep(C::DURATION / REQUESTS_MAX).await;
        }
        Ok(())
    }

    fn next_value(&self) -> u64 {
        self.attempts.replace(self.attempts.get() + 1)
    }

    /// Lets the system settle, and then reads the set through each server.
    async fn check<C: SetClient>(self: Rc<Self>, node: SimContext) -> Fallible {
        node.sleep(C::DURATION / 5).await;
        for server in servers::<C>(&node) {
            let found = self.read::<C>(&node, server).await?;
            self.compare(&found).map_err(|error| format!("{error} (read through {server})"))?;
        }
        Ok(())
    }

    /// Retries until a read succeeds. An add precedes the read, so that the server has applied all earlier ones.
    async fn read<C: SetClient>(&self, node: &SimContext, server: &str) -> Fallible<BTreeSet<u64>> {
        let end = node.time().now() + RECOVERY_TIME_MAX;
        loop {
            let attempt = async {
                let mut client = C::connect(node, server).await?;
                client.add(self.next_value()).await?;
                client.read().await
            };
            match with_timeout(node, attempt).await {
                Ok(found) => return Ok(found),
                Err(_) if node.time().now() < end => node.sleep(RETRY_PAUSE).await,
                Err(error) => {
                    let outage = format!("{server} is unavailable for {RECOVERY_TIME_MAX:?} without faults");
                    return Err(format!("{outage}: {error}").into());
                }
            }
        }
    }

    fn compare(&self, found: &BTreeSet<u64>) -> Result<(), String> {
        let confirmed = self.confirmed.borrow();
        let lost: Vec<u64> = confirmed.difference(found).copied().collect();
        if !lost.is_empty() {
            return Err(format!("{} of {} {LOST_ADDS}: {}", lost.len(), confirmed.len(), list(&lost)));
        }
        let invented: Vec<u64> = found.range(self.attempts.get()..).copied().collect();
        if !invented.is_empty() {
            return Err(format!("the set has values that no client added: {}", list(&invented)));
        }
        Ok(())
    }
}

fn servers<C: SetClient>(node: &SimContext) -> Vec<&str> {
    node.servers().map(|server| server.name.as_str()).filter(|name| name.starts_with(C::SERVERS)).collect()
}

async fn with_timeout<T>(node: &SimContext, request: impl Future<Output = Fallible<T>>) -> Fallible<T> {
    node.time().timeout(TIMEOUT, request).await?
}

fn list(values: &[u64]) -> String {
    let shown: Vec<String> = values.iter().take(VALUES_SHOWN_MAX).map(u64::to_string).collect();
    let rest = if values.len() > VALUES_SHOWN_MAX { ", .." } else { "" };
    format!("{}{rest}", shown.join(", "))
}

/// Number of requests if each took no time. In 10 s, the pause between them is 25 ms.
const REQUESTS_MAX: u32 = 400;
const TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_PAUSE: Duration = Duration::from_millis(200);
const VALUES_SHOWN_MAX: usize = 10;
