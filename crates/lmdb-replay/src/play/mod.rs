//! Replays a log into a [`Machine`](crate::Machine), and checks the mug of each event.

mod error;
mod observer;
mod options;
#[cfg(feature = "vere")]
mod pier;
mod replay;
mod report;
#[cfg(feature = "vere")]
mod start;

#[doc(no_inline)]
pub use self::error::ReplayError;
pub use self::error::ReplayFailure;
pub use self::observer::{EventAt, Notice, Observer};
#[doc(no_inline)]
pub use self::options::ReplayOptions;
pub use self::options::{MugCheck, ValueFormat};
#[cfg(feature = "vere")]
pub use self::pier::{PlayError, PlayOptions, PlayReport, Prepared, log_tag, play, prepare};
#[doc(no_inline)]
pub use self::replay::Replay;
pub use self::report::{Divergence, End, Report};
#[cfg(feature = "vere")]
pub use self::start::Start;
#[cfg(feature = "cli")]
pub(crate) use self::start::recorded_mug;
