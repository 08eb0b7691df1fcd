//! The members of a test that a Compose file describes. Only samestep-compose uses this interface.

use std::net::IpAddr;
use std::rc::Rc;

use samestep_provider_traits::workload::Role;

use crate::scenario::cluster::ProcessFuture;
use crate::scenario::context::SimContext;
use crate::scenario::date::Date;
use crate::scenario::{Node, Test};
use crate::world::enter;

/// A member that has names and an address of its own.
#[derive(Clone, Debug)]
pub struct Service {
    /// Its name in reports and lookups.
    pub name: String,
    /// Further names. A lookup ignores their case, and returns all members with the name. A reverse lookup returns the
    /// first.
    pub aliases: Vec<String>,
    /// Its address, which no other member may have.
    pub address: IpAddr,
    /// A client is part of the setup, so it starts at once.
    pub role: Role,
    /// An earlier member of the same kind. Faults count majorities per kind.
    pub sibling: Option<String>,
}

#[doc(hidden)]
impl Test {
    /// Whether this run only measures the work without faults. It ends when the faults would end.
    pub const fn is_baseline(&self) -> bool {
        self.is_baseline
    }

    /// As [`Self::container_nodes`], but the hash in replay lines stays the same. So older lines still fit.
    pub const fn container_services(&mut self, date: Option<Date>) {
        self.has_containers = true;
        self.date = date;
    }

    /// Adds one member. `configuration` is part of the hash in replay lines.
    #[track_caller]
    pub fn service(
        &mut self,
        service: Service,
        configuration: &str,
        run: impl Fn(SimContext) -> ProcessFuture + 'static,
    ) -> Node<'_> {
        // An alias can depend on the directory of the checkout.
        self.describe(&(service.role, configuration));
        let index = self.members.len();
        let sibling = self.members.iter().find(|member| Some(&member.peer.name) == service.sibling.as_ref());
        let group = sibling.map(|member| member.group);
        self.add(&service.name, 1.into(), service.role, run);
        if service.role == Role::Client {
            self.setups.insert(index);
        }
        let member = &mut self.members[index];
        member.group = group.unwrap_or(member.group);
        member.peer.ip = service.address;
        member.aliases = service.aliases;
        Node { test: self, first: index }
    }
}

#[doc(hidden)]
impl Node<'_> {
    /// Lets a client of the setup continue with `run` when the system is ready.
    pub fn after_setup(self, run: impl Fn(SimContext) -> ProcessFuture + 'static) {
        self.test.members[self.first].after_setup = Some(Rc::new(run));
    }
}

#[doc(hidden)]
impl SimContext {
    /// Fails the run, as an error of a member does. Does nothing if guest has reported the same error.
    pub fn fail(&self, message: String) {
        enter(self.providers().boot_id.world, |core| {
            if !core.failures.iter().any(|known| known.to_string().starts_with(&message)) {
                core.fail(crate::Failure::Error { message });
            }
        });
    }

    /// As [`Self::fail`], for a mistake in the test that shows only after the setup. The run counts as never ready.
    pub fn fail_setup(&self, message: String) {
        enter(self.providers().boot_id.world, |core| core.kernel.progress.has_setup_failure = true);
        self.fail(message);
    }

    /// Whether another member has tried to connect to this server.
    pub fn has_callers(&self) -> bool {
        enter(self.providers().boot_id.world, |core| core.kernel.progress.has_callers(self.node()))
    }

    /// Sets whether this server counts as up in the measured work, until its next boot.
    pub fn count_as_up(&self, is_up: bool) {
        enter(self.providers().boot_id.world, |core| {
            core.kernel.progress.node_down(self.node(), core.kernel.now, false);
            if is_up {
                core.kernel.progress.node_booted(self.node(), core.kernel.now);
            }
        });
    }

    /// Lets other members use this member's storage. A power cut of one of them can lose its unsynced writes there.
    pub fn share_disk(&self) {
        enter(self.providers().boot_id.world, |core| core.disks.share(self.node()));
    }
}
