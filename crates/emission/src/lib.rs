#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

// From the bottom up: each module uses those above it.

/// Numbers, clients and fingerprints.
mod ids;

/// LEB128 numbers and byte strings, as records and snapshots have them.
mod wire;

mod limits;

/// Records of the log.
mod change;

mod window;

/// The replicated state that these records produce.
mod outbox;

/// The leader's side: deliveries, reconnecting, metrics.
mod relay;

/// The client's side.
mod receiver;

/// Emissions as lines with a hash over them.
mod transcript;

pub mod backlog;

mod old_names;

pub use change::{Change, DecodeError, EncodeError, Origin, OverflowPolicy, Target};
pub use ids::client::{CLIENT_BYTES_MAX, ClientId, ClientIdError, TOKEN_BYTES, Token};
pub use ids::fingerprint::{Fingerprint, ParseFingerprintError};
pub use ids::number::{Epoch, NodeId, ProducerId, Seq, SubscriptionId, Term, Tick};
pub use limits::{Limits, LimitsError, PAYLOAD_BYTES_LIMIT};
#[expect(deprecated, reason = "this exports the deprecated names themselves")]
pub use old_names::{
    Canonicalizer, Notifier, NotifierOptions, NotifierOptionsError, Refused, Reign, StallPolicy,
};
pub use outbox::error::{ApplyError, Full, Rejected, TryApplyError};
pub use outbox::subscription::{PendingEvent, Subscription};
pub use outbox::{Applied, LeaderEpoch, Outbox, ProducerInfo, ReplayError, RestoreError};
pub use receiver::{Receiver, Resumption, Verdict};
pub use relay::metrics::{Histogram, Metrics, Reconnects};
pub use relay::reconnect::{Answer, Position, Reconnect, Restart};
pub use relay::resume::{Leadership, ResumeError};
pub use relay::token::ResumeToken;
pub use relay::{
    AckError, Connection, Delivery, DeliveryKind, NotLeading, Output, Relay, RelayOptions, RelayOptionsError,
};
pub use samestep_replay_traits::{Index, Record, ReplaySource};
pub use transcript::{DuplicateKey, Emission, Field, LineVersion, Numbering, TranscriptWriter};
