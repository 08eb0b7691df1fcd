//! An operator moves, copies and restores nodes, and leaves old hosts and old options behind.
//!
//! The operator is also the only client. No read may lack an acknowledged key or a long lease, and no node may stop
//! without a cause. After the faults, the operator takes one more of the [`steps`], and also checks its exact outcome.

mod hosts;
mod steps;

use std::cell::RefCell;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use samestep_provider_traits::{RandomProvider, TimeProvider};
use samestep_replica::Error;
use samestep_sim::{Chaos, Check, SimContext, Test, assert_always};
use samestep_test_support::size;
use samestep_workloads::Fallible;

use self::hosts::{Files, Host, POLL_INTERVAL, Service};
use super::connection::Connection;
use super::is_working;

#[test]
fn the_store_survives_its_operator() {
    let report = Check::new().seeds(size(48, 400)).without_regressions().report(define);
    println!("{}", report.text());
    assert!(report.is_ok());
    let assertions = report.assertions();
    assert!(assertions.values().all(|stats| stats.successes > 0), "{assertions:?}");
}

fn define(test: &mut Test) {
    let hosts: [Rc<RefCell<Host>>; 4] = Default::default();
    let shared = hosts.clone();
    test.node("kv", 4, move |node: SimContext| {
        let host = Rc::clone(&shared[node.number()]);
        hosts::supervise(node, host)
    });
    test.client("operator", move |node| Box::pin(Operator::new(node, hosts.clone()).work()));
    test.chaos(Chaos::datacenter().with_wrong_clock().with_slow_dns().for_secs(12));
}

struct Operator {
    node: SimContext,
    hosts: [Rc<RefCell<Host>>; 4],
    members: [Placement; 3],
    /// The host without a member.
    spare: usize,
    /// The number of keys that the cluster has acknowledged.
    keys: u64,
    has_lease: bool,
    /// Whether the current step has begun after the faults.
    is_calm: bool,
    /// Whether a copy may have replaced a member that a fault had silenced.
    may_be_superseded: bool,
    /// The number of names that the operator has given to directories and backups.
    names: u64,
}

/// A member on its host.
#[derive(Clone)]
struct Placement {
    host: usize,
    /// The host's name or IP address, as the operator has last passed it to the cluster.
    name: String,
    service: Service,
}

impl Placement {
    fn address(&self) -> (u64, String) {
        (self.service.id, format!("{}:{}", self.name, self.service.peer_port))
    }
}

impl Operator {
    fn new(node: SimContext, hosts: [Rc<RefCell<Host>>; 4]) -> Self {
        let members = [0, 1, 2].map(|host| Placement {
            host,
            name: format!("kv-{host}"),
            service: Service {
                id: host as u64 + 1,
                dir: "first".into(),
                peer_port: 16379,
                ..Service::default()
            },
        });
        Self {
            node,
            hosts,
            members,
            spare: 3,
            keys: 0,
            has_lease: false,
            is_calm: false,
            may_be_superseded: false,
            names: 0,
        }
    }

    async fn work(mut self) -> Fallible {
        let sole_copy = if self.pick(8) == 0 {
            Some(self.grow().await)
        } else {
            self.bootstrap().await;
            None
        };
        self.insist(None, &["SET", "value", hosts::SWAPPED]).await;
        while is_working(&self.node) {
            self.step(sole_copy.is_none()).await;
        }
        // A lookup that has begun during the faults takes up to 8 s.
        let calm_at = self.node.chaos_time().unwrap_or_default() + Duration::from_secs(9);
        self.node.sleep(calm_at.saturating_sub(self.node.time().now())).await;
        self.settle().await;
        self.is_calm = true;
        self.check_expiry().await;
        match sole_copy {
            Some(files) => self.start_former_sole_voter(files).await,
            None => self.step(true).await,
        }
        Ok(())
    }

    fn pick(&self, bound: usize) -> usize {
        self.node.random().random_range(0..bound)
    }

    fn new_name(&mut self) -> String {
        self.names += 1;
        format!("name-{}", self.names)
    }

    fn ip(&self, host: usize) -> String {
        self.node.servers().nth(host).unwrap().ip.to_string()
    }

    fn start(&self, placement: &Placement) {
        let mut host = self.hosts[placement.host].borrow_mut();
        host.service = Some(placement.service.clone());
        host.error = None;
    }

    fn start_member(&self, member: usize) {
        self.start(&self.members[member]);
    }

    async fn stop_member(&mut self, member: usize) {
        self.tend().await;
        self.stop(self.members[member].host).await;
    }

    async fn stop(&self, host: usize) {
        self.run_job(host, async |_| Ok(())).await;
    }

    /// Stops the service of `host`, and runs `job` there.
    async fn run_job(&self, host: usize, job: impl AsyncFn(SimContext) -> Fallible + 'static) {
        let job = Rc::new(job);
        self.hosts[host].borrow_mut().service = None;
        self.hosts[host].borrow_mut().job = Some(Rc::new(move |node| {
            let job = Rc::clone(&job);
            Box::pin(async move { job(node).await })
        }));
        while self.hosts[host].borrow().job.is_some() {
            self.pause().await;
        }
    }

    /// Stops a member, and reads its directory.
    async fn copy(&mut self, member: usize) -> Files {
        self.tend().await;
        let Placement { host, service, .. } = &self.members[member];
        let files = Rc::new(RefCell::new(Files::default()));
        let (dir, result) = (PathBuf::from(&service.dir), Rc::clone(&files));
        self.run_job(*host, async move |node| {
            result.replace(hosts::read_directory(&node, &dir).await?);
            Ok(())
        })
        .await;
        files.take()
    }

    /// Writes a new directory on `host`, and returns its name.
    async fn put(&mut self, host: usize, files: Files) -> String {
        let name = self.new_name();
        let dir = PathBuf::from(&name);
        self.run_job(host, async move |node| Ok(hosts::write_directory(&node, &dir, &files).await?)).await;
        name
    }

    fn error(&self, host: usize) -> Option<Error> {
        self.hosts[host].borrow().error.clone()
    }

    /// Waits for the error of `host`, for at most `seconds`.
    async fn await_error(&self, host: usize, seconds: u64) -> Option<Error> {
        let end = self.node.time().now() + Duration::from_secs(seconds);
        while self.error(host).is_none() && self.node.time().now() < end {
            self.pause().await;
        }
        self.error(host)
    }

    /// Follows the advice of each member that has stopped.
    async fn tend(&mut self) {
        for placement in &self.members {
            let is_started = self.hosts[placement.host].borrow().service.is_some();
            match self.error(placement.host).filter(|_| is_started) {
                None => continue,
                // A fault can delay the last statuses of the member's previous process.
                Some(Error::Duplicate { .. }) if !self.is_calm => {}
                Some(Error::Superseded { .. }) if self.may_be_superseded => {
                    let dir = PathBuf::from(&placement.service.dir);
                    self.run_job(
                        placement.host,
                        async move |node| Ok(hosts::delete_mark(&node, &dir).await?),
                    )
                    .await;
                }
                Some(error) => panic!("node {} has stopped: {error:?}", placement.service.id),
            }
            self.start(placement);
        }
    }

    async fn pause(&self) {
        let limit = self.node.chaos_time().unwrap_or_default() + Duration::from_secs(180);
        assert!(self.node.time().now() < limit, "the operator still waits, long after the faults");
        self.node.sleep(POLL_INTERVAL).await;
    }

    /// Returns `None` if no reply arrives in time.
    async fn call(&self, host: usize, words: &[&str]) -> Option<String> {
        let call = async { Connection::to(&self.node, &self.ip(host)).await?.exchange(words).await };
        self.node.time().timeout(Duration::from_secs(4), call).await.ok()?.ok()
    }

    /// Repeats a call until its reply is no error. Without a `host`, each attempt calls any member.
    async fn insist(&mut self, host: Option<usize>, words: &[&str]) -> String {
        loop {
            let host = host.unwrap_or_else(|| self.members[self.pick(3)].host);
            match self.call(host, words).await {
                Some(reply) if !reply.starts_with('-') => return reply,
                Some(_) => self.assist_recovery(host).await,
                None => {}
            }
            self.pause().await;
            self.tend().await;
        }
    }

    /// A copy that restarts before it has stored the end of its recovery needs both other members again.
    async fn assist_recovery(&self, host: usize) {
        let Some(id) = self.hosts[host].borrow().service.as_ref().map(|service| service.id) else { return };
        let status = self.call(host, &["STATUS"]).await.unwrap_or_default();
        let recovering = status.split_once("in_doubt=[").and_then(|(_, rest)| rest.split_once(']'));
        if recovering.is_some_and(|(ids, _)| ids.contains(&id.to_string())) {
            let stopped = self.members.iter().filter(|it| self.hosts[it.host].borrow().service.is_none());
            stopped.for_each(|placement| self.start(placement));
        }
    }

    async fn add_member(&mut self, member: usize) {
        let Placement { name, service, .. } = &self.members[member];
        let (id, address) = (service.id.to_string(), format!("{name}:{}", service.peer_port - 10_000));
        self.insist(None, &["MEMBER", "ADD", &id, &address]).await;
    }

    async fn write(&mut self) {
        self.insist(None, &["SET", &format!("key-{}", self.keys), "x"]).await;
        self.keys += 1;
    }

    fn expected_keys(&self) -> Vec<String> {
        let newest = (self.keys.saturating_sub(2)..self.keys).map(|number| format!("key-{number}"));
        newest.chain(self.has_lease.then(|| "lease".to_owned())).collect()
    }

    /// Reads through `host` for some seconds, while the cluster may be unable to reply.
    async fn probe(&self, host: usize) {
        let end = self.node.time().now() + Duration::from_secs(3);
        while self.node.time().now() < end {
            let reply = self.call(host, &["GET", &format!("key-{}", self.keys - 1)]).await;
            assert_always!(reply.as_deref() != Some("$-1"), "no old directory serves an old state");
            self.pause().await;
        }
    }

    /// Waits until each member serves at its address, and checks its keys.
    async fn settle(&mut self) {
        self.write().await;
        for member in 0..3 {
            self.add_member(member).await;
            for key in self.expected_keys() {
                let reply = self.insist(Some(self.members[member].host), &["GET", &key]).await;
                assert_always!(reply == "x", "each member has the acknowledged keys and the lease");
            }
        }
    }
}
