//! The operator's tasks and mistakes. Each begins and ends with three members that serve.

use std::path::PathBuf;
use std::time::Duration;

use samestep_provider_traits::RandomProvider;
use samestep_replica::Error;
use samestep_sim::{assert_always, assert_sometimes};

use super::hosts::{self, Files, Service};
use super::{Operator, Placement};

impl Operator {
    pub(super) async fn bootstrap(&mut self) {
        self.list_founders();
        (0..3).for_each(|member| self.start_member(member));
        // A wrong clock is off by at least an hour.
        self.insist(None, &["SET", "lease", "x", "EX", "1800"]).await;
        self.has_lease = true;
        self.settle().await;
    }

    /// Grows a cluster from one node, and returns a copy from the time when that was the only voter.
    pub(super) async fn grow(&mut self) -> Files {
        self.members[0].service.founders = vec![self.members[0].address()];
        self.start_member(0);
        self.write().await;
        let files = self.copy(0).await;
        self.members[0].service.founders.clear();
        (0..3).for_each(|member| self.start_member(member));
        self.settle().await;
        files
    }

    pub(super) async fn step(&mut self, may_restore: bool) {
        let mut roles = [0, 1, 2];
        self.node.random().shuffle(&mut roles);
        match self.pick(8) {
            0 => self.change_port(roles).await,
            1 => self.rename(roles[0]).await,
            2 => self.start_duplicate(roles[0]).await,
            3 => self.roll_back(roles).await,
            4 if may_restore => self.restore().await,
            5 if self.is_calm => self.deploy_wrong_build(roles[0]).await,
            _ => self.move_member(roles).await,
        }
        self.settle().await;
    }

    pub(super) async fn check_expiry(&mut self) {
        self.insist(None, &["SET", "brief", "x", "PX", "200"]).await;
        self.node.sleep(Duration::from_millis(202)).await;
        assert_always!(self.insist(None, &["GET", "brief"]).await == "$-1", "no read returns an expired key");
    }

    pub(super) async fn start_former_sole_voter(&mut self, files: Files) {
        self.stop_member(0).await;
        // Its peers then notice its return only after a timeout.
        self.node.sleep(Duration::from_secs(2)).await;
        self.members[0].service.dir = self.put(self.members[0].host, files).await;
        self.start_member(0);
        self.probe(self.members[0].host).await;
        self.settle().await;
        assert_sometimes!(true, "a copy of a former sole voter catches up");
    }

    fn list_founders(&mut self) {
        let founders: Vec<_> = self.members.iter().map(Placement::address).collect();
        for member in &mut self.members {
            member.service.founders.clone_from(&founders);
        }
    }

    /// A copy of `member` on the spare host. It is not running yet.
    async fn copy_to_spare(&mut self, member: usize, announces: bool) -> Placement {
        let files = self.copy(member).await;
        let mut copy = Placement {
            host: self.spare,
            name: format!("kv-{}", self.spare),
            ..self.members[member].clone()
        };
        copy.service.dir = self.put(self.spare, files).await;
        if announces {
            copy.service.addresses = vec![copy.address()];
        }
        copy
    }

    /// Lets only the members `holder` and `other` store a key, and stops all members.
    async fn write_without(&mut self, [holder, lagging, other]: [usize; 3]) {
        self.stop_member(lagging).await;
        self.write().await;
        self.stop_member(other).await;
        self.stop_member(holder).await;
    }

    /// Moves a member. Its old host later boots, and meets only a member that lags.
    async fn move_member(&mut self, roles @ [moved, lagging, other]: [usize; 3]) {
        let copy = self.copy_to_spare(moved, self.pick(2) == 0).await;
        let old = std::mem::replace(&mut self.members[moved], copy);
        self.spare = old.host;
        self.start_member(moved);
        self.settle().await;
        self.write_without(roles).await;
        self.start(&old);
        self.start_member(lagging);
        self.probe(self.members[lagging].host).await;
        assert_sometimes!(
            matches!(self.error(old.host), Some(Error::Superseded { .. })),
            "an old host stops"
        );
        self.start_member(moved);
        self.start_member(other);
        self.settle().await;
        self.stop(old.host).await;
    }

    /// Moves a member to another port while one is absent. Both keep their old options, and must then form a quorum.
    async fn change_port(&mut self, [moved, absent, other]: [usize; 3]) {
        for member in [absent, moved, other] {
            self.stop_member(member).await;
        }
        self.members[moved].service.peer_port += 1;
        self.members[other].service.addresses = vec![self.members[moved].address()];
        self.start_member(moved);
        self.start_member(other);
        self.add_member(moved).await;
        self.stop_member(other).await;
        self.start_member(absent);
        self.write().await;
        self.start_member(other);
    }

    /// Replaces a member's name with its IP address. The name in its options still works.
    async fn rename(&mut self, member: usize) {
        let host = self.members[member].host;
        self.members[member].name = self.ip(host);
        self.add_member(member).await;
        self.node.sleep(Duration::from_secs(2)).await;
        if self.is_calm {
            self.stop_member(member).await;
            let (id, address) = self.members[member].address();
            let is_stored =
                self.hosts[host].borrow().members.iter().any(|it| it.id == id && it.address == address);
            assert_always!(is_stored, "no stale option replaces a stored address");
            self.start_member(member);
        }
    }

    async fn start_duplicate(&mut self, member: usize) {
        let copy = self.copy_to_spare(member, true).await;
        self.start_member(member);
        self.settle().await;
        self.may_be_superseded |= !self.is_calm;
        self.start(&copy);
        let error = self.await_error(copy.host, 4).await;
        if self.is_calm {
            assert_always!(
                matches!(error, Some(Error::Duplicate { .. })),
                "a copy of a running member stops"
            );
        }
        self.stop(copy.host).await;
    }

    /// Starts a member from an old copy, which meets only a member that lags.
    async fn roll_back(&mut self, roles @ [copied, lagging, other]: [usize; 3]) {
        let files = self.copy(copied).await;
        self.start_member(copied);
        self.settle().await;
        self.write_without(roles).await;
        let host = self.members[copied].host;
        self.members[copied].service.dir = self.put(host, files).await;
        if self.pick(2) == 0 {
            let dir = PathBuf::from(&self.members[copied].service.dir);
            self.run_job(host, async move |node| hosts::downgrade(&node, &dir).await).await;
        }
        self.start_member(copied);
        self.start_member(lagging);
        self.probe(host).await;
        self.start_member(other);
    }

    async fn back_up(&mut self, member: usize, name: &str) -> Option<String> {
        self.insist(Some(self.members[member].host), &["BACKUP", name]).await;
        Some(format!("{name}.backup"))
    }

    /// Restores a backup, while the first founder still names an older one. The option then stays.
    async fn restore(&mut self) {
        let [older, newer, later] = [(); 3].map(|()| self.new_name());
        let older = self.back_up(0, &older).await;
        self.write().await;
        let source = self.back_up(1, &newer).await;
        for member in 0..3 {
            self.stop_member(member).await;
        }
        for (member, restore_from) in [older, source.clone(), None].into_iter().enumerate() {
            let dir = self.new_name();
            let service = &mut self.members[member].service;
            *service = Service { dir, restore_from, addresses: Vec::new(), ..service.clone() };
        }
        self.list_founders();
        (0..3).for_each(|member| self.start_member(member));
        while (0..2).all(|member| self.error(self.members[member].host).is_none()) {
            self.pause().await;
        }
        self.members[0].service.restore_from = None;
        self.stop(self.members[0].host).await;
        self.stop(self.members[1].host).await;
        (0..2).for_each(|member| self.start_member(member));
        self.settle().await;

        // A regular backup replaces the source, and a second restore forgets to empty the directories.
        self.back_up(1, &newer).await;
        let mut second = self.members[1].clone();
        second.service.restore_from = self.back_up(1, &later).await;
        self.stop_member(1).await;
        self.start(&second);
        let error = self.await_error(second.host, 60).await;
        assert_always!(matches!(error, Some(Error::Options(_))), "a cluster rejects another source");
        self.start_member(1);
    }

    /// Adds a node with a wrong build, and then restarts a member with it. Nobody writes meanwhile.
    async fn deploy_wrong_build(&mut self, member: usize) {
        let service = Service {
            id: 9,
            dir: self.new_name(),
            peer_port: 16300,
            is_wrong_build: true,
            ..Service::default()
        };
        self.start(&Placement { host: self.spare, name: String::new(), service });
        let address = format!("kv-{}:6300", self.spare);
        loop {
            let reply = self
                .call(self.members[member].host, &["MEMBER", "ADD", "9", &address])
                .await
                .unwrap_or_default();
            assert_always!(reply != "+OK", "a node with another state gets no vote");
            if reply.contains("gets no vote") {
                break;
            }
            self.pause().await;
        }
        self.insist(None, &["MEMBER", "REMOVE", "9"]).await;
        self.stop(self.spare).await;

        self.node.sleep(Duration::from_secs(6)).await;
        // A leader that restarts would cause a comparison by its election.
        let status = self.insist(None, &["STATUS"]).await;
        let is_leader = status.contains(&format!("leader={} ", self.members[member].service.id));
        let member = (member + usize::from(is_leader)) % 3;
        let files = self.copy(member).await;
        let mut wrong = self.members[member].clone();
        wrong.service.is_wrong_build = true;
        self.start(&wrong);
        let error = self.await_error(wrong.host, 15).await;
        assert_always!(
            matches!(error, Some(Error::Diverged { .. })),
            "a restarted node with another state stops"
        );
        self.members[member].service.dir = self.put(wrong.host, files).await;
        self.start_member(member);
    }
}
