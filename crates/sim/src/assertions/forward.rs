//! Takes the macros of this process. A run of this thread records them, or else the run of another process.

use std::sync::OnceLock;

use samestep_provider_traits::assertions::{
    self, Draw, Evaluation, Link, Recorder, Site, ask_node, pass_on, sites,
};
use serde::{Deserialize, Serialize};

use crate::assertions::progress::mark_progress;
use crate::assertions::record::record;
use crate::assertions::{buggify, current};
use crate::world::registry;

/// An [`Evaluation`] in a message. Executables of other releases send it, so it may only gain variants.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum SentEvaluation {
    Condition { holds: bool, message: String },
    Numeric { holds: bool, left: i64, right: i64 },
    All(Vec<bool>),
    Each(Vec<i64>),
    State(u64, u64),
}

impl SentEvaluation {
    fn of(evaluation: Evaluation<'_>) -> Self {
        match evaluation {
            Evaluation::Condition(holds, message) => Self::Condition { holds, message: message.to_owned() },
            Evaluation::Numeric(holds, left, right) => Self::Numeric { holds, left, right },
            Evaluation::All(conditions) => Self::All(conditions.to_vec()),
            Evaluation::Each(values) => Self::Each(values.to_vec()),
            Evaluation::State(index, hash) => Self::State(index, hash),
        }
    }

    pub(super) fn record(&self, site: &'static Site) {
        let evaluation = match *self {
            Self::Condition { holds, ref message } => Evaluation::Condition(holds, message),
            Self::Numeric { holds, left, right } => Evaluation::Numeric(holds, left, right),
            Self::All(ref conditions) => Evaluation::All(conditions),
            Self::Each(ref values) => Evaluation::Each(values),
            Self::State(index, hash) => Evaluation::State(index, hash),
        };
        record(site, evaluation);
    }
}

/// Lets the macros of this process reach this crate.
pub(super) fn install() {
    assertions::install(Recorder { check, draw });
}

/// Passes all later checks of this process to `sink` instead of recording them. Only the first call has an effect.
pub(crate) fn forward_checks(sink: fn(&[u8])) {
    // Numbers the sites now, so that no check has to wait for another thread.
    sites();
    SINK.get_or_init(|| sink);
    install();
}

/// Passes a call of [`mark_progress`] to the run of another process. Returns `false` if there is none.
pub(super) fn is_mark_forwarded(name: &str) -> bool {
    let Some(sink) = SINK.get() else { return link().map(|link| link.send_mark(name)).is_some() };
    sink(&[MARK, name.as_bytes()].concat());
    true
}

/// Records a check that a sink received. Returns `false` if `bytes` is not such a check.
pub(crate) fn apply_check(bytes: &[u8]) -> bool {
    if let Some(name) = bytes.strip_prefix(MARK) {
        return str::from_utf8(name).map(mark_progress).is_ok();
    }
    let Ok((index, evaluation)) = serde_json::from_slice::<(usize, SentEvaluation)>(bytes) else {
        return false;
    };
    let Some(site) = sites().get(index) else { return false };
    evaluation.record(site);
    true
}

fn check(site: &'static Site, evaluation: Evaluation<'_>) {
    if let Some(sink) = SINK.get() {
        let message = (site.index(), SentEvaluation::of(evaluation));
        sink(&serde_json::to_vec(&message).expect("a check must convert to JSON"));
    } else if current::is_recording() && link().is_none() {
        record(site, evaluation);
    } else {
        pass_on(site, evaluation);
    }
}

fn draw(site: &'static Site, draw: Draw) -> Option<u64> {
    if SINK.get().is_some() || link().is_some() {
        ask_node(site, draw)
    } else if current::is_recording() {
        buggify::decide(site, draw)
    } else {
        None
    }
}

/// A world within an executable on a node keeps its own checks.
#[inline]
fn link() -> Option<&'static Link> {
    if registry::current().is_some() { None } else { Link::get() }
}

static SINK: OnceLock<fn(&[u8])> = OnceLock::new();
/// The start of the bytes of a mark. Those of a check are JSON.
const MARK: &[u8] = b"mark ";
