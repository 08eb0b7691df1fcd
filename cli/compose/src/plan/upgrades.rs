//! The containers that replace others in an upgrade.

use samestep_sim::command::Role;

use super::{ContainerPlan, Plan, Result, in_service};

impl ContainerPlan {
    /// This container after a number of upgrades.
    pub(crate) fn at_version(&self, version: usize) -> &Self {
        version.checked_sub(1).map_or(self, |index| &self.upgrades[index])
    }

    pub(super) fn add_upgrade(&mut self, mut next: Self) {
        // The supervisor knows from the start whether it waits for a health check.
        if next.health.is_some() != self.health.is_some() {
            next.health.clone_from(&self.health);
        }
        self.upgrades.push(Self { role: self.role, ..next });
    }
}

impl Plan {
    pub(super) fn check_upgrade(&self, container: &ContainerPlan) -> Result<()> {
        let reason = if container.service.versions.is_empty() {
            return Ok(());
        } else if container.role != Role::Server {
            "it is no server, so it never restarts: remove it from `upgrade`, or choose its version with `vary`"
        } else if self.settings.faults.spare.contains(&container.service.name) {
            "an upgrade restarts it: remove it from `upgrade`, or from `faults.spare`"
        } else {
            return Ok(());
        };
        Err(in_service(&container.service)(reason.into()))
    }
}
