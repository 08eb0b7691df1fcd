//! Names from version 0.1.0. The crate root re-exports them, so programs that use them still compile.

use crate::{LeaderEpoch, Relay, RelayOptions, RelayOptionsError, TranscriptWriter};

/// The old name of [`Relay`].
#[deprecated(note = "renamed to `Relay`")]
pub type Notifier = Relay;
/// The old name of [`RelayOptions`].
#[deprecated(note = "renamed to `RelayOptions`")]
pub type NotifierOptions = RelayOptions;
/// The old name of [`RelayOptionsError`].
#[deprecated(note = "renamed to `RelayOptionsError`")]
pub type NotifierOptionsError = RelayOptionsError;
/// The old name of [`LeaderEpoch`].
#[deprecated(note = "renamed to `LeaderEpoch`")]
pub type Reign = LeaderEpoch;
/// The old name of [`TranscriptWriter`].
#[deprecated(note = "renamed to `TranscriptWriter`")]
pub type Canonicalizer = TranscriptWriter;

// Variants cannot be imported through a type alias, so `use samestep_emission::StallPolicy::Suspend` needs a re-export.

/// The old name of [`OverflowPolicy`](crate::OverflowPolicy).
pub use crate::change::OverflowPolicy as StallPolicy;
/// The old name of [`Rejected`](crate::Rejected).
pub use crate::outbox::error::Rejected as Refused;
