//! The conditions that can last for a whole run, their numbers in replay lines, and their order in a search.

use std::time::Duration;

use crate::kernel::NodeId;
use Trouble::{Dead, Deaf, HungDisk, Mute, NarrowLinks, Paused, SlowBoth, SlowDns, SlowLinks, SlowSyncs};

/// Saved replay lines have the numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(crate) enum Trouble {
    /// The machine vanishes, with its messages to other servers that are on their way.
    Dead = 1,
    Deaf = 2,
    Mute = 3,
    Paused = 4,
    HungDisk = 5,
    SlowLinks = 6,
    SlowSyncs = 7,
    /// The links and the syncs share the limit, so that a call takes no longer than with one of them.
    SlowBoth = 8,
    /// The largest value of a workload needs about a second on a link.
    NarrowLinks = 9,
    /// The servers lose their connections to each other, and each of their lookups takes seconds.
    SlowDns = 0,
}

/// The server that a fault hits, and its moment. Saved replay lines have the numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Aim {
    Leader = 0,
    Follower = 1,
    /// The server that answers a client, in the instant of that answer.
    Reply = 2,
    /// A follower that returns from a partition, and must catch up.
    Return = 3,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Condition {
    pub(crate) trouble: Trouble,
    pub(crate) aim: Aim,
    /// Whether the run lasts [`EXTRA_TIME`] longer. Only such a run can fail for an outage.
    pub(crate) is_long: bool,
}

impl Trouble {
    pub(crate) const ALL: [Self; 10] =
        [Dead, Deaf, Mute, Paused, HungDisk, SlowLinks, SlowSyncs, SlowBoth, NarrowLinks, SlowDns];

    /// Whether it slows all servers. If not, it hits a minority.
    pub(crate) const fn is_slow(self) -> bool {
        matches!(self, SlowLinks | SlowSyncs | SlowBoth | NarrowLinks | SlowDns)
    }

    pub(crate) const fn needs_disk(self) -> bool {
        matches!(self, HungDisk | SlowSyncs)
    }

    pub(super) const fn words(self) -> &'static str {
        match self {
            Dead => "a dead server that stays silent",
            Deaf => "a server that receives nothing",
            Mute => "a server that cannot send",
            Paused => "a paused server",
            HungDisk => "a server whose disk hangs",
            SlowLinks => "slow links",
            SlowSyncs => "slow syncs",
            SlowBoth => "slow links and syncs",
            NarrowLinks => "links of low bandwidth",
            SlowDns => "slow DNS",
        }
    }
}

impl Condition {
    /// It has no victim. Its aim only keeps its variant above 0, which a tape would leave out.
    pub(crate) const SLOW_DNS: Self = Self { trouble: SlowDns, aim: Aim::Follower, is_long: false };

    /// The conditions that a search tries in turn, each with a server of its cluster.
    pub(crate) fn walk(troubles: &[Trouble], clusters: &[Vec<NodeId>]) -> Vec<(NodeId, Self)> {
        let mut clusters: Vec<&Vec<NodeId>> = clusters.iter().collect();
        clusters.sort_by_key(|cluster| cluster.len() == 1);
        let mut walk = Vec::new();
        for (trouble, aim) in WALK.into_iter().filter(|(trouble, _)| troubles.contains(trouble)) {
            for cluster in clusters.iter().take(if trouble.is_slow() { 1 } else { usize::MAX }) {
                let aim = if cluster.len() == 1 && aim == Aim::Follower { Aim::Leader } else { aim };
                let step = (cluster[0], Self { trouble, aim, is_long: false });
                if !walk.contains(&step) {
                    walk.push(step);
                }
            }
        }
        walk
    }

    /// The step of `walk` for a `turn`. After the first round, every other turn kills a server at a reply. That depends on
    /// its moment, so it needs more runs than the other conditions.
    pub(crate) fn of_turn(walk: &[(NodeId, Self)], turn: usize) -> Option<(NodeId, Self)> {
        let Some(later) = turn.checked_sub(walk.len()) else { return Some(walk[turn]) };
        let at_reply = walk.iter().find(|(_, it)| (it.trouble, it.aim) == (Dead, Aim::Reply));
        let step = at_reply.filter(|_| later % 2 == 1).or(walk.get((later / 2).checked_rem(walk.len())?));
        step.copied()
    }

    /// Each field is one decimal digit.
    pub(crate) fn variant(self) -> u64 {
        100 * u64::from(self.is_long) + 10 * self.aim as u64 + self.trouble as u64
    }

    pub(crate) fn of_variant(variant: u64) -> Option<Self> {
        let aims = [Aim::Leader, Aim::Follower, Aim::Reply, Aim::Return];
        Some(Self {
            trouble: Trouble::ALL.into_iter().find(|it| *it as u64 == variant % 10)?,
            aim: aims.into_iter().find(|it| *it as u64 == variant / 10 % 10)?,
            is_long: variant >= 100,
        })
    }
}

/// Correct systems can go for half a minute without a success, so an outage must last much longer.
pub(crate) const EXTRA_TIME: Duration = Duration::from_secs(120);
/// A default search reaches about the first half.
const WALK: [(Trouble, Aim); 17] = [
    (SlowLinks, Aim::Leader),
    (NarrowLinks, Aim::Leader),
    (HungDisk, Aim::Follower),
    (Paused, Aim::Leader),
    (HungDisk, Aim::Leader),
    (Deaf, Aim::Leader),
    (Dead, Aim::Reply),
    (Mute, Aim::Follower),
    (SlowBoth, Aim::Leader),
    (Dead, Aim::Leader),
    (HungDisk, Aim::Return),
    (Paused, Aim::Follower),
    (Mute, Aim::Leader),
    (SlowSyncs, Aim::Leader),
    (Deaf, Aim::Follower),
    (Paused, Aim::Reply),
    (Dead, Aim::Follower),
];
