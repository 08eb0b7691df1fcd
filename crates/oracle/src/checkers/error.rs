//! The reasons for which a check does not pass.

use std::fmt;

use crate::history::CallId;

/// The reason why a recording did not pass a [`Checker`](crate::Checker).
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CheckError {
    /// The system violated its guarantee. The list contains one example of each anomaly, most severe first.
    #[error("{}", .0.iter().map(Violation::to_string).collect::<Vec<_>>().join("\n"))]
    Violated(Vec<Violation>),
    /// There is no violation, but the recording lacks the confirmed writes or reads that could reveal one.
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
    /// The test is wrong, not the system: it used a value twice, or recorded an outcome that belongs to
    /// another kind of operation.
    #[error("call {call} cannot be checked: {reason}")]
    Malformed {
        /// The first such call.
        call: CallId,
        /// The rule that the call breaks.
        reason: String,
    },
}

impl CheckError {
    /// The anomalies that were found, most severe first. Empty unless this is [`Self::Violated`].
    pub fn anomalies(&self) -> Vec<Anomaly> {
        match self {
            Self::Violated(violations) => violations.iter().map(|violation| violation.anomaly).collect(),
            _ => Vec::new(),
        }
    }
}

/// An example of an anomaly. Its `Display` output states the violated guarantee, followed by the few calls
/// that demonstrate the violation.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Violation {
    /// The class of the violation.
    pub anomaly: Anomaly,
    /// The start of the message, such as `confirmed adds are lost`. It contains no ids or values, so you can
    /// group failures by it. It is `None` for [`Anomaly::NotLinearizable`], whose message begins with a key.
    pub kind: Option<&'static str>,
    /// The calls that demonstrate the violation.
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
    /// No order of the calls to a register respects real time and explains their outcomes.
    NotLinearizable,
    /// A confirmed or observed value is missing in the last read or drain.
    Lost,
    /// An element is present after its removal.
    Resurrected,
    /// A read misses a change that was confirmed before the read began. A later read includes the change.
    ///
    /// In a session, a read returns an older value than an earlier call saw or wrote. Under a lease, a write
    /// uses a stale token.
    Stale,
    /// A read returns a value that no call wrote, or that only a refused call wrote.
    ///
    /// In a queue, this includes an ack without a delivery. Under a lease, it includes a write with a token
    /// that was never granted.
    Invented,
    /// A value that was written once is present twice, or a token is granted twice.
    Duplicated,
    /// The order of two records contradicts the order of their appends, or the order of two tokens
    /// contradicts the order of their grants.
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
    /// [`Self::G0`], in a cycle that includes a real-time dependency.
    G0Realtime,
    /// [`Self::G1c`], in a cycle that includes a real-time dependency.
    G1cRealtime,
    /// [`Self::GSingle`], in a cycle that includes a real-time dependency. A stale read is an example.
    GSingleRealtime,
    /// [`Self::GNonadjacent`], in a cycle that includes a real-time dependency.
    GNonadjacentRealtime,
    /// [`Self::G2`], in a cycle that includes a real-time dependency.
    G2Realtime,
}
