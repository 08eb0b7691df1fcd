//! The versions of the search. A saved replay line must reproduce its run, so it selects the version that wrote it.

/// The rules by which a seed and a tape become a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Version {
    /// Faults come only at random times.
    V1,
    /// Faults also hit at the program's events, and crashes may kill only the process.
    V2,
    /// Faults come in bursts, a restart keeps the page cache, and a run waits for the shutdown of its servers.
    V3,
}

impl Version {
    const ALL: [Self; 3] = [Self::V1, Self::V2, Self::V3];
    pub(crate) const CURRENT: Self = Self::V3;

    /// The version that wrote a replay line with `config` for the test whose description has this `hash`. Returns
    /// `None` if the line belongs to another test.
    pub(crate) fn of(config: u64, hash: u64) -> Option<Self> {
        Self::ALL.into_iter().find(|version| version.config(hash) == config)
    }

    /// The configuration in a replay line of this version, for the test whose description has this `hash`.
    pub(crate) const fn config(self, hash: u64) -> u64 {
        hash ^ match self {
            Self::V1 => 0,
            Self::V2 => 0x0200_0000_0000_0002,
            Self::V3 => 0x0300_0000_0000_0003,
        }
    }
}
