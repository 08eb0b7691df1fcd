//! The new container that an upgrade creates. As in Docker, it has the volumes of the old one, and nothing else.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use samestep_guest::service::{Bind, MARKS};
use samestep_provider_traits::simulator::Owner;
use samestep_provider_traits::{Attributes, StorageProvider};
use samestep_sim::SimContext;

use super::container::Container;
use crate::plan::ContainerPlan;

/// The upgrades of one container so far. Clones share them, because an export reads them after the run.
#[derive(Clone, Default)]
pub(super) struct Upgrades(Arc<Mutex<Upgraded>>);

#[derive(Clone, Default)]
pub(super) struct Upgraded {
    /// Number of upgrades.
    pub(super) version: usize,
    /// The first files of the volumes that an earlier version has filled.
    pub(super) binds: BTreeMap<PathBuf, Bind>,
}

impl Upgrades {
    pub(super) fn get(&self) -> MutexGuard<'_, Upgraded> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Container {
    /// Replaces the container, if this boot brings its next version.
    pub(super) async fn upgrade_if_due(&self, context: &SimContext) {
        let version = self.system.supervisor.version(self.index);
        let before = self.state().upgrades.get().clone();
        if version == before.version {
            return;
        }
        let (old, new) = (self.plan(), self.system.plan.containers[self.index].at_version(version));
        let disk = context.storage().inodes().expect("a simulated disk must have inodes");
        let mut binds = BTreeMap::new();
        let own = old.mounts.iter().filter(|mount| mount.remote.is_none()).map(|mount| &mount.target);
        for target in own.filter(|target| new.mounts.iter().any(|mount| mount.target == **target)) {
            let first = before.binds.get(target).cloned().or_else(|| first_files(old, target));
            // Docker fills an empty volume again, from the new image.
            let is_empty = |bind: &Bind| has_no_files(bind) && disk.list(on_disk(target)).is_empty();
            binds.extend(first.filter(|bind| !is_empty(bind)).map(|bind| (target.clone(), bind)));
        }
        let kept = binds
            .keys()
            .flat_map(|target| [on_disk(target).to_owned(), Path::new(MARKS).join(on_disk(target))]);
        context.keep_only(&kept.collect::<Vec<_>>());
        *self.state().upgrades.get() = Upgraded { version, binds: binds.clone() };

        // A volume at a new path belongs to the service's user. It must not pass to that of the next version.
        let mut attributes = Attributes::default();
        attributes.owner = Some(Owner { user: old.user.id, group: old.user.group.unwrap_or(old.user.id) });
        for (target, _) in binds.iter().filter(|(_, bind)| matches!(bind, Bind::Empty(_))) {
            if old.user.id != new.user.id
                && disk.metadata(on_disk(target)).is_some_and(|it| it.owner.is_none())
            {
                let changed = context.storage().set_attributes(on_disk(target), attributes).await;
                changed.expect("no program may run while its container is replaced");
            }
        }
    }
}

fn first_files(container: &ContainerPlan, target: &Path) -> Option<Bind> {
    container.root.binds.get(target).cloned().or_else(|| container.root.in_image(target).map(Bind::System))
}

fn has_no_files(bind: &Bind) -> bool {
    match bind {
        Bind::Empty(_) => true,
        Bind::System(directory) => directory.read_dir().is_ok_and(|mut entries| entries.next().is_none()),
        Bind::Project(_) | Bind::Own(_) | Bind::Absent => false,
    }
}

fn on_disk(path: &Path) -> &Path {
    path.strip_prefix("/").unwrap_or(path)
}
