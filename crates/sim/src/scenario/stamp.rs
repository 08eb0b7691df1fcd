//! The versions of the search. A saved replay line must reproduce its run, so it selects the version that wrote it.

use super::date::Date;
use crate::scenario::kind::TestKind;

/// The rules by which a seed and a tape become a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Version {
    /// Faults come only at random times.
    V1,
    /// Faults also hit at the program's events, and crashes may kill only the process.
    V2,
    /// Faults come in bursts, a restart keeps the page cache, and a run waits for the shutdown of its servers.
    V3,
    /// Nodes can be containers, and a line has its date. Earlier lines had other models of ext4 and of guest's Linux,
    /// which are not kept.
    V4,
    /// Outages can hand over, and disks can hang.
    V5,
    /// The restart of a service waits for its grace period. Earlier lines do that too, and their replay says so.
    V6,
    /// On the providers, `[::]` serves IPv4 too, and a write to a departed reader gives `BrokenPipe`.
    V7,
}

impl Version {
    /// The version of a new line. The last one changes only the runs of a Rust test.
    pub(crate) const fn current(kind: TestKind) -> Self {
        if matches!(kind, TestKind::Rust) { Self::V7 } else { Self::V6 }
    }

    /// The version that wrote a replay line with `config`, for the test whose description has this `hash`, and the date
    /// of its run. A line of another test counts as the `current` version if it has a date, and otherwise as the last
    /// version without one.
    pub(crate) fn of(config: u64, hash: u64, current: Self) -> (Self, Date) {
        let undated =
            [Self::V1, Self::V2, Self::V3].into_iter().find(|it| it.config(hash, Date::FIXED) == config);
        match (undated, Date::from_digits((config >> 32) as u32)) {
            (None, Some(date)) => {
                let earlier =
                    [Self::V4, Self::V5, Self::V6].into_iter().find(|it| it.config(hash, date) == config);
                (earlier.unwrap_or(current), date)
            }
            _ => (undated.unwrap_or(Self::V3), Date::FIXED),
        }
    }

    /// Gives the configuration of a new line the date of a `saved` one, if that has a date.
    pub(crate) fn with_date_of(config: u64, saved: Option<u64>) -> u64 {
        let date = saved.and_then(|saved| Date::from_digits((saved >> 32) as u32));
        date.map_or(config, |date| Self::V4.config(config, date))
    }

    /// The configuration in a replay line of this version, for the test whose description has this `hash`.
    pub(crate) fn config(self, hash: u64, date: Date) -> u64 {
        match self {
            Self::V1 => hash,
            Self::V2 => hash ^ 0x0200_0000_0000_0002,
            Self::V3 => hash ^ 0x0300_0000_0000_0003,
            Self::V4 => u64::from(date.to_digits()) << 32 | hash & 0xffff_ffff,
            Self::V5 => Self::V4.config(hash, date) ^ 0x0500_0005,
            Self::V6 => Self::V4.config(hash, date) ^ 0x0600_0006,
            Self::V7 => Self::V4.config(hash, date) ^ 0x0700_0007,
        }
    }
}
