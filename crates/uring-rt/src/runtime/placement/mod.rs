//! The processors of the machine, those that this process may use, and the placement of shards on them.

mod cpu_set;
mod topology;

use std::collections::BTreeMap;
use std::fmt;
use std::io;

use rustix::thread::CpuSet as Mask;

pub(crate) use self::cgroup_quota::Quota;
pub use self::cpu_set::{CpuSet, NoCpuSet};
use self::topology::Topology;
use crate::error::StartError;

/// The processors that the shards run on. Each shard is a thread, which allocates its rings, buffers and tasks itself,
/// so that the memory is near the thread's processor.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Placement {
    /// The system decides where each shard runs.
    #[default]
    Unbound,
    /// All shards run on this processor.
    Fixed(u32),
    /// Each shard runs on a processor of its own. The processors are as far from each other as possible: on
    /// different NUMA nodes, packages and cores. Shards share a core only if there are more shards than
    /// cores. If there are more shards than processors, further shards start again at the first one.
    Spread,
    /// Each shard runs on a processor of its own. The processors are as near to each other as possible: first the
    /// threads of a core, then the cores of a package, and so on. If there are more shards than processors, further
    /// shards start again at the first one.
    Pack,
    /// Shard 0 runs on the lowest of these processors, shard 1 on the next one, and so on. If there are more shards
    /// than processors, further shards start again at the lowest one.
    Custom(CpuSet),
}

/// The processors of this machine, and which of them this process may use. `Display` draws their topology.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Machine {
    topology: Topology,
    allowed: CpuSet,
    quota: Option<Quota>,
}

/// The contents of files by path. Missing files have no entry.
pub(crate) type Tree = BTreeMap<String, String>;

impl Machine {
    /// Reads the machine as this process sees it: the topology from `/sys`, the affinity of this thread, and the quota
    /// of the cgroup. The affinity includes the limits of an administrator's cpuset.
    ///
    /// # Errors
    ///
    /// If the affinity cannot be read. Other missing information is not an error: the processors then count as separate
    /// cores of one package.
    pub fn here() -> io::Result<Self> {
        let allowed = allowed()?;
        let mut tree = Tree::new();
        for path in ["/sys/devices/system/cpu/online", "/sys/devices/system/node/online"] {
            read(&mut tree, path.to_owned());
        }
        for path in topology::files(&tree, &allowed) {
            read(&mut tree, path);
        }
        Ok(Self { topology: Topology::parse(&tree, &allowed), allowed, quota: Quota::here() })
    }

    /// The online processors that this process may use. This set is never empty.
    pub fn cpus(&self) -> &CpuSet {
        &self.allowed
    }

    /// The CPU quota of this process's cgroup, in thousandths of a processor. For example, 2500 allows the full
    /// time of two and a half processors. `None` if there is no quota.
    pub fn quota_millis(&self) -> Option<u32> {
        self.quota.map(Quota::millis)
    }

    /// The number of shards that keeps the processors busy without being throttled by the quota. This is the number of
    /// usable processors, or the quota in whole processors if that is lower, but at least 1.
    pub fn shards(&self) -> usize {
        let cpus = self.allowed.len();
        let whole = self.quota.map_or(cpus, |quota| (quota.millis() / 1000) as usize);
        whole.min(cpus).max(1)
    }

    /// Returns the processor of each of `count` shards, or `None` for shards that are not pinned to one.
    ///
    /// # Errors
    ///
    /// [`StartError::NoSuchCpu`] if the placement is empty, or contains a processor that this process may not
    /// use.
    pub fn place(&self, placement: &Placement, count: usize) -> Result<Vec<Option<u32>>, StartError> {
        let cpus = match placement {
            Placement::Unbound => return Ok(vec![None; count]),
            Placement::Fixed(cpu) => vec![*cpu],
            Placement::Spread => self.topology.spread(),
            Placement::Pack => self.topology.packed(),
            Placement::Custom(cpus) => cpus.iter().collect(),
        };
        let usable = || self.allowed.to_string();
        if let Some(cpu) = cpus.iter().find(|cpu| !self.allowed.contains(**cpu)) {
            return Err(StartError::NoSuchCpu { cpu: Some(*cpu), usable: usable() });
        }
        if cpus.is_empty() {
            return Err(StartError::NoSuchCpu { cpu: None, usable: usable() });
        }
        Ok(cpus.iter().copied().cycle().map(Some).take(count).collect())
    }
}

impl fmt::Display for Machine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.topology.draw(f, |cpu| self.allowed.contains(cpu))?;
        writeln!(f, "usable    cpus {}, by affinity", self.allowed)?;
        match self.quota {
            Some(quota) => writeln!(f, "quota     {quota}")?,
            None => writeln!(f, "quota     none")?,
        }
        let why = match self.quota {
            Some(quota) if (quota.millis() as usize) < self.allowed.len() * 1000 => {
                "one for each whole cpu of the quota"
            }
            _ => "one for each cpu",
        };
        writeln!(f, "shards    {}, {why}", self.shards())
    }
}

/// Returns the processors that this thread may run on, or could before a runtime pinned it.
pub(crate) fn allowed() -> io::Result<CpuSet> {
    let mask = crate::base::affinity::before_pinning()?;
    Ok((0..).take(Mask::MAX_CPU).filter(|cpu: &u32| mask.is_set(*cpu as usize)).collect())
}

fn read(tree: &mut Tree, path: String) {
    if let Ok(text) = std::fs::read_to_string(&path) {
        tree.insert(path, text);
    }
}

pub(crate) mod cgroup_quota;
#[cfg(test)]
mod tests;
