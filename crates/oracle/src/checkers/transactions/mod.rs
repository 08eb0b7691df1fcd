//! Isolation of transactions on lists.

mod components;
mod cycles;
mod graph;
mod interned;
mod reads;
mod report;

use std::fmt;
use std::marker::PhantomData;

use self::graph::Graph;
use self::interned::Interned;
use self::report::Report;
use crate::checkers::Checker;
use crate::checkers::error::CheckError;
use crate::checkers::evidence::require_final_read;
use crate::recording::Recording;

/// Checks the isolation of transactions that append to lists and read them.
///
/// An operation is the list of a transaction's steps. Its outcome contains one list per read step, in order.
/// A refused transaction is aborted. A transaction with an unknown outcome counts as committed if a read
/// observes one of its appends.
///
/// A list reveals the order of its appends, and thereby the dependencies between transactions. The checker
/// searches the dependency graph for cycles, as in Kingsbury and Alvaro, "Elle" (2020). It reports one
/// example of each forbidden anomaly.
///
/// | [`Isolation`] | Forbidden [anomalies](crate::Anomaly) |
/// |---|---|
/// | `ReadCommitted` | `Invented`, `Duplicated`, `Reordered`, `Divergent`, `Internal`, G0, G1a, G1b, G1c |
/// | `Snapshot` | those of `ReadCommitted`, G-single, G-nonadjacent |
/// | `StrongSnapshot` | those of `Snapshot`, their real-time forms, `Lost` |
/// | `Serializable` | those of `Snapshot`, G2 |
/// | `StrictSerializable` | those of `Serializable`, their real-time forms, `Lost` |
///
/// Under `ReadCommitted`, two reads of a key in one transaction may differ. At the other levels, that is `Internal`.
///
/// # Lost appends
///
/// A confirmed append is `Lost` if the last read of its key began after the confirmation, and lacks it. The
/// levels without real-time constraints allow any read to be stale, so they report no loss unless you
/// [require](Self::require_durability) it.
///
/// # Limits
///
/// The check takes nearly linear time, and is exact with one exception. If two transactions append to a key
/// and no read reveals their order, then the snapshot levels can miss a cycle that depends on that order. A
/// final read of all keys rules that out. The search for further anomalies and for shorter examples is
/// bounded.
///
/// # Example
///
/// Two transactions each read the key that the other one appends to. This is write skew.
///
/// ```
/// use samestep_oracle::ListOperation::{Append, Read};
/// use samestep_oracle::{Anomaly, Answer, Checker, Isolation, Recording, Transactions};
///
/// let mut recording = Recording::new();
/// let first = recording.invoke(0, vec![Read("x"), Append("y", 1)]);
/// let second = recording.invoke(1, vec![Read("y"), Append("x", 2)]);
/// recording.answer(first, Answer::Done(vec![vec![]]));
/// recording.answer(second, Answer::Done(vec![vec![]]));
///
/// assert_eq!(Transactions::new(Isolation::Snapshot).check(&recording), Ok(()));
/// let error = Transactions::new(Isolation::Serializable).check(&recording).unwrap_err();
/// assert_eq!(error.anomalies(), [Anomaly::G2]);
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Transactions<K = u64, V = u64> {
    isolation: Isolation,
    requires_durability: bool,
    lists: PhantomData<fn() -> (K, V)>,
}

/// A step of a transaction. This enum is exhaustive.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum ListOperation<K = u64, V = u64> {
    /// Appends a value to the list of a key. No other step appends this value to this key.
    Append(K, V),
    /// Reads the whole list of a key. The list of a key without appends is empty.
    Read(K),
}

/// The isolation level that a system claims.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Isolation {
    /// Forbids G0 and G1.
    ReadCommitted,
    /// Also forbids G-single and G-nonadjacent.
    Snapshot,
    /// Snapshot isolation in which each snapshot includes all transactions that were confirmed before its
    /// transaction began.
    StrongSnapshot,
    /// Forbids all cycles of dependencies.
    Serializable,
    /// Serializable in an order that respects real time.
    StrictSerializable,
}

impl Isolation {
    const fn respects_real_time(self) -> bool {
        matches!(self, Self::StrongSnapshot | Self::StrictSerializable)
    }
}

/// The name of the guarantee, such as `snapshot isolation`.
impl fmt::Display for Isolation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::ReadCommitted => "read committed",
            Self::Snapshot => "snapshot isolation",
            Self::StrongSnapshot => "strong snapshot isolation",
            Self::Serializable => "serializability",
            Self::StrictSerializable => "strict serializability",
        })
    }
}

impl<K, V> Transactions<K, V> {
    /// Creates the checker of a store that is initially empty.
    pub const fn new(isolation: Isolation) -> Self {
        Self { isolation, requires_durability: false, lists: PhantomData }
    }

    /// Reports lost appends at every level. The recording must end with a read of all keys that is not stale.
    /// If no read of its key follows a confirmed append, the result is [`CheckError::Incomplete`].
    pub const fn require_durability(mut self) -> Self {
        self.requires_durability = true;
        self
    }
}

impl<K: Clone + Ord + fmt::Debug, V: Clone + Ord + fmt::Debug> Checker for Transactions<K, V> {
    type Operation = Vec<ListOperation<K, V>>;
    type Outcome = Vec<Vec<V>>;

    fn check(&self, recording: &Recording<Self::Operation, Self::Outcome>) -> Result<(), CheckError> {
        check(&Interned::new(recording)?, self.isolation, self.requires_durability)
    }
}

fn check(history: &Interned<'_>, isolation: Isolation, requires_durability: bool) -> Result<(), CheckError> {
    let mut report = Report::new(history, isolation);
    if requires_durability || isolation.respects_real_time() {
        reads::check_durability(history, &mut report);
    }
    let versions = reads::check(history, isolation, &mut report);
    let graph = Graph::new(history, &versions, isolation);
    for (anomaly, cycle) in cycles::find(history, &graph, isolation) {
        report.add_cycle(anomaly, &cycle);
    }
    report.into_result()?;
    require_evidence(history, requires_durability)
}

/// Fails unless a read could have seen a committed append. For durability, a read must follow each confirmed one.
fn require_evidence(history: &Interned<'_>, requires_durability: bool) -> Result<(), CheckError> {
    let mut last_readers = vec![None; history.keys.len()];
    for read in history.reads() {
        last_readers[history.steps[read].key] = Some(history.transaction_of(read));
    }
    let appends = || {
        let with_reader = |append| (history.transaction_of(append), last_readers[history.steps[append].key]);
        history.committed_appends().map(with_reader)
    };
    let reason = if history.transactions.iter().all(|transaction| transaction.confirmed.is_none()) {
        "no transaction is confirmed; make calls while the system is healthy"
    } else if appends().next().is_none() {
        "no append is confirmed or was read; append while the system is healthy"
    } else if history.reads().all(|read| history.list(read).is_empty())
        && appends().all(|(writer, reader)| reader.is_none_or(|reader| reader.precedes(writer)))
    {
        "no confirmed read covers a committed append; end the test with a read of all keys"
    } else {
        let unread = appends().filter(|(writer, reader)| {
            writer.confirmed.is_some() && reader.is_none_or(|reader| !writer.precedes(reader))
        });
        return if requires_durability {
            require_final_read(unread.map(|(writer, _)| writer.id))
        } else {
            Ok(())
        };
    };
    Err(CheckError::Incomplete { reason: reason.to_owned() })
}
