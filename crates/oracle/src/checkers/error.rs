//! The reasons for which a check does not pass.

use std::fmt;

use crate::history::CallId;

/// A [`Checker`](crate::Checker) does not pass a recording.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CheckError {
    /// The system broke its guarantee. There is one example of each anomaly, and the gravest comes first.
    #[error("{}", .0.iter().map(Violation::to_string).collect::<Vec<_>>().join("\n"))]
    Violated(Vec<Violation>),
    /// There is no violation, but the recording lacks the confirmed writes or reads that could show one.
    #[error("the check is incomplete: {reason}")]
    Incomplete {
        /// The missing calls, and the next step.
        reason: String,
    },
    /// The search reached its limit without a verdict.
    #[error(
        "undecided: the search reached its limit of {steps_max} steps; write unique values, or make fewer \
         concurrent calls"
    )]
    Undecided {
        /// The limit of search steps.
        steps_max: u64,
    },
    /// The test is wrong, not the system: it used a value twice, or answered with the outcome of another operation.
    #[error("call {call} cannot be checked: {reason}")]
    Malformed {
        /// The first such call.
        call: CallId,
        /// The rule that the call breaks.
        reason: String,
    },
}

impl CheckError {
    /// The anomalies that were found, the gravest first. Empty unless this is [`Self::Violated`].
    pub fn anomalies(&self) -> Vec<Anomaly> {
        match self {
            Self::Violated(violations) => violations.iter().map(|violation| violation.anomaly).collect(),
            _ => Vec::new(),
        }
    }
}

/// An example of an anomaly. It displays as a line with the broken guarantee, and the few calls that show it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Violation {
    /// The class of the violation.
    pub anomaly: Anomaly,
    /// The start of the message, such as `confirmed adds are lost`. It has no ids or values, so it can group failures.
    /// It is `None` for [`Anomaly::NotLinearizable`], whose message begins with a key.
    pub kind: Option<&'static str>,
    /// The calls that show it.
    pub calls: Vec<CallId>,
    pub(crate) explanation: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.explanation)
    }
}

/// A kind of violation. The names with `G` are from Adya, "Weak Consistency" (1999).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Anomaly {
    /// No order of the calls to a register respects real time and gives their outcomes.
    NotLinearizable,
    /// A confirmed or observed value is missing in the last read or drain.
    Lost,
    /// An element is present after its removal.
    Resurrected,
    /// A read misses a change that was confirmed before the read began. A later read has the change.
    ///
    /// In a session, a read has an older value than an earlier call. Under a lease, a write has an outdated token.
    Stale,
    /// A read has a value that no call wrote, or that only a refused call wrote.
    ///
    /// In a queue, this includes an ack without a delivery. Under a lease, a write has a token without a grant.
    Invented,
    /// A value that was written once is present twice, or a token is granted twice.
    Duplicated,
    /// The order of two records contradicts the order of their appends, or that of two tokens the order of their grants.
    Reordered,
    /// Two calls saw different values at one position of a log or a list, or sessions saw writes in different orders.
    Divergent,
    /// The balances do not add up to the total.
    WrongTotal,
    /// A balance is below zero.
    NegativeBalance,
    /// A transaction's read contradicts its own earlier appends, or its own earlier read.
    Internal,
    /// Write cycle: transactions overwrite each other.
    G0,
    /// Aborted read: a transaction reads the append of a refused one.
    G1a,
    /// Intermediate read: a transaction reads only some of another one's appends to a key.
    G1b,
    /// Circular information flow: a cycle of write and read dependencies.
    G1c,
    /// Read skew or a lost update: a cycle with exactly one anti-dependency.
    GSingle,
    /// A cycle with several anti-dependencies, of which no two are adjacent. A long fork is an example.
    GNonadjacent,
    /// Write skew: a cycle with adjacent anti-dependencies.
    G2,
    /// [`Self::G0`], in a cycle that needs the order of real time.
    G0Realtime,
    /// [`Self::G1c`], in a cycle that needs the order of real time.
    G1cRealtime,
    /// [`Self::GSingle`], in a cycle that needs the order of real time. A stale read is an example.
    GSingleRealtime,
    /// [`Self::GNonadjacent`], in a cycle that needs the order of real time.
    GNonadjacentRealtime,
    /// [`Self::G2`], in a cycle that needs the order of real time.
    G2Realtime,
}
