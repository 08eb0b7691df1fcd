//! Checks that are evaluated in another process, and recorded in a run of this one.

use std::sync::OnceLock;

use serde::{Deserialize, Serialize};

use crate::assertions::link::Link;
use crate::assertions::macros::{check, check_all, check_each, check_numeric};
use crate::assertions::progress::mark_progress;
use crate::assertions::site::{Site, sites};

/// The operands and the result of a check.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Evaluation {
    Condition { holds: bool, message: String },
    Numeric { holds: bool, left: i64, right: i64 },
    All(Vec<bool>),
    Each(Vec<i64>),
}

impl Evaluation {
    pub(super) fn record(self, site: &'static Site) {
        match self {
            Self::Condition { holds, message } => check(site, holds, || message),
            Self::Numeric { holds, left, right } => check_numeric(site, holds, left, right),
            Self::All(conditions) => check_all(site, &conditions),
            Self::Each(values) => check_each(site, &values),
        }
    }
}

/// Passes all later checks of this process to `sink` instead of recording them. Only the first call has an effect.
pub(crate) fn forward_checks(sink: fn(&[u8])) {
    // Numbers the sites now, so that no check has to wait for another thread.
    sites();
    SINK.get_or_init(|| sink);
}

/// Passes a check to the sink of this process. Returns `false` if there is none.
#[inline]
pub(super) fn is_forwarded(site: &'static Site, evaluation: impl FnOnce() -> Evaluation) -> bool {
    let Some(sink) = SINK.get() else {
        return Link::get().map(|link| link.send_check(site, Some(evaluation()))).is_some();
    };
    sink(&serde_json::to_vec(&(site.index(), evaluation())).expect("a check must convert to JSON"));
    true
}

/// Passes a call of [`mark_progress`] to the sink of this process. Returns `false` if there is none.
pub(super) fn is_mark_forwarded(name: &str) -> bool {
    let Some(sink) = SINK.get() else { return Link::get().map(|link| link.send_mark(name)).is_some() };
    sink(&[MARK, name.as_bytes()].concat());
    true
}

/// Records a check that a sink received. Returns `false` if `bytes` is not such a check.
pub(crate) fn apply_check(bytes: &[u8]) -> bool {
    if let Some(name) = bytes.strip_prefix(MARK) {
        return str::from_utf8(name).map(mark_progress).is_ok();
    }
    let Ok((index, evaluation)) = serde_json::from_slice::<(usize, Evaluation)>(bytes) else { return false };
    let Some(site) = sites().get(index) else { return false };
    evaluation.record(site);
    true
}

static SINK: OnceLock<fn(&[u8])> = OnceLock::new();
/// The start of the bytes of a mark. Those of a check are JSON.
const MARK: &[u8] = b"mark ";
