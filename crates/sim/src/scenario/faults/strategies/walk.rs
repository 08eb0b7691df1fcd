//! The outages that a search plans for a [victim](super::victim), and their numbers in replay lines.

use crate::kernel::fault_log::FaultFamily;

/// A kind of outage. Saved replay lines have the numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(crate) enum Way {
    Kill = 1,
    Partition = 2,
    Pause = 3,
    Shutdown = 4,
    PowerCut = 5,
    DiskHang = 6,
}

/// The servers of a cluster that an outage hits. Saved replay lines have the numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    Leader = 0,
    /// A crash hits all servers, and any other outage hits the leader.
    All = 1,
    Follower = 2,
    /// The target of the run or the leader, because a bug can belong to a service or to a role.
    TargetOrLeader = 3,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PlannedOutage {
    /// `None` leaves the choice to the seed.
    pub(crate) way: Option<Way>,
    pub(crate) scope: Scope,
    /// Whether the run has one long outage, or several brief ones.
    pub(crate) is_long: bool,
}

impl Way {
    /// In the order of the walk.
    pub(crate) const ALL: [Self; 6] =
        [Self::Kill, Self::Partition, Self::Pause, Self::Shutdown, Self::PowerCut, Self::DiskHang];

    pub(crate) const fn family(self) -> FaultFamily {
        match self {
            Self::Kill | Self::PowerCut => FaultFamily::Crash,
            Self::Partition => FaultFamily::Partition,
            Self::Pause => FaultFamily::Pause,
            Self::Shutdown => FaultFamily::GracefulReboot,
            Self::DiskHang => FaultFamily::DiskStall,
        }
    }
}

impl PlannedOutage {
    /// The outage of a cluster that has had `turn` runs. A round has a long outage of each of `ways`, and then a run with
    /// brief outages.
    pub(crate) fn of_walk(ways: &[Way], turn: usize, cluster_size: usize) -> Self {
        let way = ways.get(turn % (ways.len() + 1)).copied();
        let round = if cluster_size > 1 { turn / (ways.len() + 1) } else { 0 };
        Self { way, scope: ROUNDS[round % ROUNDS.len()], is_long: way.is_some() }
    }

    /// Each field is one decimal digit.
    pub(crate) fn variant(self) -> u64 {
        let way = self.way.map_or(0, |way| way as u64);
        FIRST_VARIANT + 100 * u64::from(self.is_long) + 10 * self.scope as u64 + way
    }

    /// `None` for the low variants, which count the runs of a cluster.
    pub(crate) fn of_variant(variant: u64) -> Option<Self> {
        let digits = variant.checked_sub(FIRST_VARIANT)?;
        let scopes = [Scope::Leader, Scope::All, Scope::Follower, Scope::TargetOrLeader];
        Some(Self {
            way: Way::ALL.into_iter().find(|way| *way as u64 == digits % 10),
            scope: scopes.into_iter().find(|scope| *scope as u64 == digits / 10 % 10)?,
            is_long: digits >= 100,
        })
    }
}

const ROUNDS: [Scope; 4] = [Scope::Leader, Scope::All, Scope::Follower, Scope::Leader];
const FIRST_VARIANT: u64 = 1_000_000_000;

#[cfg(test)]
mod tests {
    use super::{PlannedOutage, Way};

    #[test]
    fn the_variants_of_the_walk_keep_their_numbers() {
        let walk = (0..16).map(|turn| PlannedOutage::of_walk(&Way::ALL, turn, 3));
        let digits = [101, 102, 103, 104, 105, 106, 0, 111, 112, 113, 114, 115, 116, 10, 121, 122];
        for (outage, digits) in walk.zip(digits) {
            assert_eq!(outage.variant(), 1_000_000_000 + digits);
            assert_eq!(PlannedOutage::of_variant(outage.variant()), Some(outage));
        }
        assert_eq!(PlannedOutage::of_variant(101), None);
    }
}
