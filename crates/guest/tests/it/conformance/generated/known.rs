//! The table of known differences between a node and Linux.
//!
//! A difference is a defect if a call succeeds on one side only, or if data, a signal or readiness differ. A row is for
//! another error number after a misuse, for a documented limit, or for behaviour that varies between kernels or file
//! systems. The states may differ after a known difference, so the comparison of that sequence ends there.

use super::Difference;

pub(super) struct Known {
    /// The name of the generator.
    pub(super) generator: &'static str,
    pub(super) reason: &'static str,
    pub(super) applies: fn(&Difference) -> bool,
}

pub(super) const KNOWN: &[Known] = &[
    // The harness's own test.
    Known { generator: "planted", reason: "The test plants it.", applies: |it| it.step == "Excused" },
];
