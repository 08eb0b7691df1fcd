//! The names and options of the checkers.

use std::collections::BTreeSet;

use samestep_oracle::jepsen::{self, Format, ReadError, Scalar};
use samestep_oracle::{
    Bank, CallId, CheckError, Isolation, Leases, Log, Queue, Registers, Sessions, Set, Transactions,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Register,
    Registers,
    Set,
    Log,
    Queue,
    Sessions,
    Leases,
    Bank(i64),
    Transactions(Isolation),
}

/// A checker of any type, for a history as JSON lines.
pub(super) trait Oracle {
    /// Returns `None` for a history without calls. Adds the call and the line of each event to `events`.
    fn judge(
        &self,
        history: &[u8],
        events: &mut Vec<(CallId, u64)>,
    ) -> Result<Option<Result<(), CheckError>>, ReadError>;

    /// Returns the history with Jepsen's numbering of events and processes, unless it is malformed.
    fn normalize(&self, history: &[u8]) -> Option<Vec<u8>>;
}

impl<F: Format> Oracle for F {
    fn judge(
        &self,
        history: &[u8],
        events: &mut Vec<(CallId, u64)>,
    ) -> Result<Option<Result<(), CheckError>>, ReadError> {
        let recording = jepsen::read_with_lines(self, history, |call, line| events.push((call, line)))?;
        Ok((!recording.calls().is_empty()).then(|| self.check(&recording)))
    }

    fn normalize(&self, history: &[u8]) -> Option<Vec<u8>> {
        let mut normalized = Vec::new();
        jepsen::write(self, &jepsen::read(self, history).ok()?, &mut normalized).ok()?;
        Some(normalized)
    }
}

impl Kind {
    /// An error lists the names.
    pub(super) fn parse(name: &str) -> Result<Self, String> {
        let bank = || name.strip_prefix("bank=")?.parse().ok().map(Self::Bank);
        let kind = NAMES.into_iter().find(|(known, _)| *known == name).map(|(_, kind)| kind);
        kind.or_else(bank).ok_or_else(|| {
            let names = NAMES.map(|(name, _)| name).join(", ");
            format!("{name:?} is no checker: use {names}, or bank=TOTAL with an integer")
        })
    }

    pub(super) fn name(self) -> &'static str {
        NAMES.into_iter().find(|(_, kind)| *kind == self).map_or("bank", |(name, _)| name)
    }

    pub(super) const fn options(self) -> &'static [&'static str] {
        match self {
            Self::Register | Self::Registers | Self::Sessions | Self::Leases => &[],
            Self::Set | Self::Transactions(_) => &[STALE_READS],
            Self::Log => &[STALE_READS, DUPLICATES],
            Self::Queue => &[NO_DUPLICATES],
            Self::Bank(_) => &[NEGATIVE_BALANCES],
        }
    }

    /// Whether [`STALE_READS`] would accept a history whose last read lacks a confirmed write.
    pub(super) fn can_waive_durability(self, options: &BTreeSet<&str>) -> bool {
        use Isolation::{ReadCommitted, Serializable, Snapshot};
        matches!(self, Self::Transactions(ReadCommitted | Snapshot | Serializable))
            && !options.contains(STALE_READS)
    }

    pub(super) fn oracle(self, options: &BTreeSet<&str>) -> Box<dyn Oracle> {
        fn set<C>(checker: C, is_on: bool, option: fn(C) -> C) -> C {
            if is_on { option(checker) } else { checker }
        }

        let has = |option| options.contains(option);
        match self {
            Self::Register => Box::new(Registers::<(), Scalar>::new()),
            Self::Registers => Box::new(Registers::<Scalar, Scalar>::new()),
            Self::Set => Box::new(set(Set::<Scalar>::new(), has(STALE_READS), Set::allow_stale_reads)),
            Self::Log => {
                let log = set(Log::<Scalar>::new(), has(STALE_READS), Log::allow_stale_reads);
                Box::new(set(log, has(DUPLICATES), Log::allow_duplicates))
            }
            Self::Queue => {
                Box::new(set(Queue::<Scalar>::new(), has(NO_DUPLICATES), Queue::forbid_duplicates))
            }
            Self::Sessions => Box::new(Sessions::<Scalar, Scalar>::new()),
            Self::Leases => Box::new(Leases::<Scalar>::new()),
            Self::Bank(total) => Box::new(set(
                Bank::<Scalar>::new(total),
                has(NEGATIVE_BALANCES),
                Bank::allow_negative_balances,
            )),
            Self::Transactions(isolation) => {
                let lists = Transactions::<Scalar, Scalar>::new(isolation);
                Box::new(set(lists, !has(STALE_READS), Transactions::require_durability))
            }
        }
    }
}

const NAMES: [(&str, Kind); 12] = [
    ("register", Kind::Register),
    ("registers", Kind::Registers),
    ("set", Kind::Set),
    ("log", Kind::Log),
    ("queue", Kind::Queue),
    ("sessions", Kind::Sessions),
    ("leases", Kind::Leases),
    ("read-committed", Kind::Transactions(Isolation::ReadCommitted)),
    ("snapshot", Kind::Transactions(Isolation::Snapshot)),
    ("strong-snapshot", Kind::Transactions(Isolation::StrongSnapshot)),
    ("serializable", Kind::Transactions(Isolation::Serializable)),
    ("strict-serializable", Kind::Transactions(Isolation::StrictSerializable)),
];
const STALE_READS: &str = "allow_stale_reads";
const DUPLICATES: &str = "allow_duplicates";
const NO_DUPLICATES: &str = "forbid_duplicates";
const NEGATIVE_BALANCES: &str = "allow_negative_balances";
