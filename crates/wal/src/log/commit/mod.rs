//! The rules of a commit that all handles share. A handle adds only its way of waiting.

pub(crate) mod delay;
pub(crate) mod metrics;
pub(crate) mod procedure;
pub(super) mod requests;
pub(crate) mod watchers;
