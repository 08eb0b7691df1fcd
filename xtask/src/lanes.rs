//! The lane binary that each lane belongs to.

/// The crate whose binary has the lane or the prefix `name`. All other lanes are only in the whole binary.
pub(crate) fn owner(name: &str) -> Option<&'static str> {
    let (first, _) = name.split_once('/')?;
    let is_mixed = MIXED.iter().any(|mixed| name.starts_with(mixed));
    CRATES.into_iter().find(|known| *known == first && !is_mixed)
}

/// The package and the binary with the lanes of `owner`.
pub(crate) fn package(owner: &str) -> String {
    format!("samestep-lanes-{owner}")
}

/// The crates whose lanes also have a binary of their own.
pub(crate) const CRATES: [&str; 5] = ["wal", "emission", "lmdb", "sim", "uring"];
/// Prefixes of the lanes that are named after one of these crates, but need Raft. Only the whole binary has them.
pub(crate) const MIXED: &[&str] =
    &["emission/outbox-one-transcript", "emission/raft-", "emission/v1-multi-replica-3"];
