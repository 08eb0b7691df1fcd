//! Errors of an evaluation.

use crate::nock::trace::TraceReport;

/// The reason why an evaluation produced no value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NockError {
    /// The formula crashes on this subject. The crash is deterministic, so another run would crash too.
    #[error("crash: {reason}{trace}")]
    Crash {
        /// Why the formula crashed.
        reason: CrashReason,
        /// The trace of the crash.
        trace: TraceReport,
    },
    /// The handler of opcode 12 returned [`ScryAnswer::Blocked`](crate::ScryAnswer::Blocked): the value is not
    /// available now.
    #[error("the value at {path} is not available now: run the formula again later")]
    Blocked {
        /// The requested path, as text.
        path: String,
    },
    /// The formula needs more reductions than [`NockLimits::fuel`](crate::NockLimits::fuel), or runs forever.
    #[error(
        "the formula needs more than its limit of {fuel} reductions: raise the limit, unless the formula loops endlessly{trace}"
    )]
    OutOfFuel {
        /// The maximum number of reductions.
        fuel: u64,
        /// The trace of the formula that was being evaluated.
        trace: TraceReport,
    },
    /// The formula needs more memory than [`NockLimits::memory_bytes_max`](crate::NockLimits::memory_bytes_max).
    #[error(
        "the formula needs more than its limit of {memory_bytes_max} bytes of memory: raise the limit{trace}"
    )]
    OutOfMemory {
        /// The memory limit, in bytes.
        memory_bytes_max: usize,
        /// The trace of the formula that was being evaluated.
        trace: TraceReport,
    },
    /// The watch callback returned [`Watch::Deadline`](crate::Watch::Deadline).
    #[error(
        "the formula exceeded its time limit: raise the limit, unless the formula loops endlessly{trace}"
    )]
    Deadline {
        /// The trace of the formula that was being evaluated.
        trace: TraceReport,
    },
    /// The watch callback returned [`Watch::Interrupt`](crate::Watch::Interrupt).
    #[error("a user or a signal interrupted the formula{trace}")]
    Interrupted {
        /// The trace of the formula that was being evaluated.
        trace: TraceReport,
    },
}

/// Why a formula crashed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CrashReason {
    /// A formula is an atom, but must be a cell.
    #[error("a formula is an atom, but must be a cell")]
    AtomicFormula,
    /// An opcode does not exist.
    #[error("opcode {opcode} does not exist: opcodes are 0 to 12")]
    UnknownOpcode {
        /// The opcode, as text.
        opcode: String,
    },
    /// A formula lacks required operands, or contains an atom where a cell is required.
    #[error("a formula with opcode {opcode} has too few parts, or an atom in place of a cell")]
    MalformedFormula {
        /// The opcode of the formula.
        opcode: u64,
    },
    /// An axis is invalid: it is 0 or a cell.
    #[error("an axis is 0 or a cell, but must be an atom of at least 1")]
    BadAxis,
    /// An axis does not exist in the noun, because its path leads into an atom.
    #[error("axis {axis} leads into an atom")]
    NoSuchAxis {
        /// The axis, as text.
        axis: String,
    },
    /// Opcode 4 was applied to a cell.
    #[error("opcode 4 increments an atom, but got a cell")]
    IncrementOfCell,
    /// The condition of opcode 6 is neither 0 (yes) nor 1 (no).
    #[error("the condition of opcode 6 must be 0 (yes) or 1 (no), but has another value")]
    NotLoobean,
    /// Opcode 12 was used without a handler.
    #[error("opcode 12 was used without a handler: set one with `Nock::with_scry`")]
    BareScry,
    /// The handler of opcode 12 returned [`ScryAnswer::Absent`](crate::ScryAnswer::Absent).
    #[error("the handler of opcode 12 has no value at {path}")]
    ScryAbsent {
        /// The requested path, as text.
        path: String,
    },
}
