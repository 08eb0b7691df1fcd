//! The order in which a report prefers the runs that fail with one cause.

/// The lowest rank is the most convincing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub(crate) enum Rank {
    Ordinary,
    /// Most services of a cluster have lost power. One that does not sync then loses data by design, and a bug has the
    /// same message.
    Blackout,
    /// A server has crashed in its first start. Many stores do not survive that, and it seldom matters.
    FirstStart,
}
