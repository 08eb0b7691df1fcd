//! The code behind the macros, such as `assert_always!` and `buggify!`. It is not part of the public interface.
//!
//! A simulator in this process [installs](install) a recorder. An executable on a simulated node has a [`Link`] instead.
//! In any other process, the first macro finds neither, and each later one only loads a flag.

mod link;
mod macros;
mod site;
mod values;

use std::ops::Range;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU8, Ordering};

pub use self::link::{BUGGIFY_CALL, Link, ask_node};
pub use self::site::{Site, SiteKind, sites};
pub use self::values::{KnobValue, Number};

/// The operands and the result of a check.
#[derive(Clone, Copy, Debug)]
pub enum Evaluation<'a> {
    /// Whether a condition holds, and the message of a failure.
    Condition(bool, &'a str),
    /// Whether a comparison holds, and its operands.
    Numeric(bool, i64, i64),
    /// The conditions of `assert_sometimes_all!`.
    All(&'a [bool]),
    /// The values of `assert_sometimes_each!`.
    Each(&'a [i64]),
    /// The index and the hash of `assert_same_state!`.
    State(u64, u64),
}

/// The decision that a `buggify` site needs. The answer `None` means the ordinary behaviour.
#[derive(Clone, Copy, Debug)]
pub enum Draw {
    /// Whether the site fires, with this probability or else the run's.
    Firing(Option<f64>),
    /// The offset of a knob's value in a range of this length.
    Knob(u64),
}

/// The functions with which a simulator takes the macros of its process.
#[derive(Clone, Copy, Debug)]
pub struct Recorder {
    /// Records a check.
    pub check: fn(&'static Site, Evaluation<'_>),
    /// Makes a decision.
    pub draw: fn(&'static Site, Draw) -> Option<u64>,
}

/// A check that failed, such as `assert_always!`.
#[derive(Clone, Copy, Debug)]
pub struct FalseCheck<'a> {
    /// The site of the check.
    pub site: &'static Site,
    /// Details of the violation. Can be empty.
    pub detail: &'a str,
}

/// Passes all later macros of this process to `recorder`. Only the first call has an effect.
pub fn install(recorder: Recorder) {
    RECORDER.get_or_init(|| recorder);
    MODE.store(OBSERVED, Ordering::Relaxed);
}

/// Sets the receiver of [`report_false_check`]. The process of a program calls this if no simulator takes its checks.
pub fn receive_false_checks(sink: fn(FalseCheck<'_>)) {
    FALSE_CHECK_SINK.get_or_init(|| sink);
    MODE.store(OBSERVED, Ordering::Relaxed);
}

/// Reports a check that failed outside of a simulation. Has no effect outside of the process of a program.
pub fn report_false_check(check: FalseCheck<'_>) {
    if let Some(sink) = FALSE_CHECK_SINK.get() {
        sink(check);
    }
}

/// Implements the macros that check one condition.
#[inline]
pub fn check(site: &'static Site, holds: bool, message: impl FnOnce() -> String) {
    if !is_idle() && is_observed() {
        let message = if holds || !site.kind().is_strict() { String::new() } else { message() };
        record(site, Evaluation::Condition(holds, &message));
    }
}

/// Implements the macros that compare two numbers.
#[inline]
pub fn check_numeric(site: &'static Site, holds: bool, left: i64, right: i64) {
    if !is_idle() && is_observed() {
        record(site, Evaluation::Numeric(holds, left, right));
    }
}

/// Implements `assert_sometimes_all!`.
#[inline]
pub fn check_all(site: &'static Site, conditions: &[bool]) {
    if !is_idle() && is_observed() {
        record(site, Evaluation::All(conditions));
    }
}

/// Implements `assert_sometimes_each!`.
#[inline]
pub fn check_each(site: &'static Site, values: &[i64]) {
    if !is_idle() && is_observed() {
        record(site, Evaluation::Each(values));
    }
}

/// Implements `assert_same_state!`.
#[inline]
pub fn check_state(site: &'static Site, index: u64, hash: impl FnOnce() -> u64) {
    if !is_idle() && is_observed() {
        record(site, Evaluation::State(index, hash()));
    }
}

/// Implements `buggify!` and `buggify_with_prob!`.
#[inline]
pub fn buggify(site: &'static Site, probability: Option<f64>) -> bool {
    !is_idle() && is_observed() && draw(site, Draw::Firing(probability)).is_some()
}

/// Implements `buggify_knob!`.
#[inline]
pub fn knob<T: KnobValue>(site: &'static Site, default: T, range: Range<T>) -> T {
    if is_idle() || !is_observed() {
        return default;
    }
    let span = if range.is_empty() { 0 } else { range.end.offset_from(range.start) };
    draw(site, Draw::Knob(span)).map_or(default, |offset| range.start.at_offset(offset))
}

/// Handles a check that no recorder takes.
pub fn pass_on(site: &'static Site, evaluation: Evaluation<'_>) {
    if let Some(link) = Link::get() {
        return link.send_check(site, Some(evaluation));
    }
    match evaluation {
        _ if !site.kind().is_strict() => {}
        Evaluation::Condition(false, detail) => report_false_check(FalseCheck { site, detail }),
        Evaluation::Numeric(false, left, right) => {
            report_false_check(FalseCheck { site, detail: &describe_operands(left, right) });
        }
        _ => {}
    }
}

/// The message of a false comparison.
pub fn describe_operands(left: i64, right: i64) -> String {
    format!("left is {left}, right is {right}")
}

#[inline]
fn is_idle() -> bool {
    MODE.load(Ordering::Relaxed) == IDLE
}

/// Decides the mode at the first call.
#[cold]
fn is_observed() -> bool {
    if MODE.load(Ordering::Relaxed) == UNDECIDED {
        let mode = if Link::get().is_some() { OBSERVED } else { IDLE };
        // Another thread may have installed a recorder meanwhile.
        let _newer = MODE.compare_exchange(UNDECIDED, mode, Ordering::Relaxed, Ordering::Relaxed);
    }
    !is_idle()
}

fn record(site: &'static Site, evaluation: Evaluation<'_>) {
    match RECORDER.get() {
        Some(recorder) => (recorder.check)(site, evaluation),
        None => pass_on(site, evaluation),
    }
}

fn draw(site: &'static Site, draw: Draw) -> Option<u64> {
    match RECORDER.get() {
        Some(recorder) => (recorder.draw)(site, draw),
        None => Link::get().and_then(|_| ask_node(site, draw)),
    }
}

static RECORDER: OnceLock<Recorder> = OnceLock::new();
static FALSE_CHECK_SINK: OnceLock<fn(FalseCheck<'_>)> = OnceLock::new();
static MODE: AtomicU8 = AtomicU8::new(UNDECIDED);
const UNDECIDED: u8 = 0;
const IDLE: u8 = 1;
const OBSERVED: u8 = 2;
