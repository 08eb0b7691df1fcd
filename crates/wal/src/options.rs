//! Options of a log.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use samestep_replay_traits::Index;

use crate::format::{NUMBER_LIMIT, RECORD_BYTES_LIMIT, SEGMENT_BYTES_LIMIT, SEGMENT_BYTES_MIN};
use crate::id::LogId;

/// Options to open or create a log. Start from [`Options::default`] or [`Options::create`].
///
/// ```
/// use std::time::Duration;
///
/// use samestep_wal::{CommitPolicy, Options};
///
/// let options = Options::default().segment_bytes(16 << 20).commit(CommitPolicy::Interval(Duration::from_millis(5)));
/// assert_eq!(options.segment_bytes, 16 << 20);
/// ```
///
/// `new_log_id` and `first_index` only apply to a new log. An existing log keeps its identity, but all other options
/// may differ each time that it is opened.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Options {
    /// The identity of the log. If there is no log, opening creates one with this identity. If there is a log with
    /// another identity, opening fails. Default: `None`, which accepts any existing log.
    pub log_id: Option<LogId>,
    /// The identity of a new log. If there is no log, opening creates one with this identity. If there is one, opening
    /// accepts it, whatever its identity is. Has no effect if `log_id` is set. Default: `None`, so opening fails if
    /// there is no log.
    pub new_log_id: Option<LogId>,
    /// The index of the first entry of a new log. Default: 1. Range: 0 to 2^62.
    pub first_index: Index,
    /// When appended records become durable. Default: [`CommitPolicy::StrictSync`].
    ///
    /// [`AsyncWal`](crate::AsyncWal) ignores [`CommitPolicy::Interval`] unless its `tick` is called, and
    /// treats [`CommitPolicy::Group`] like the default.
    pub commit: CommitPolicy,
    /// The size of a segment file, in bytes. Default: 64 MiB. Range: 8 KiB to 4 GiB, a multiple of 8. A
    /// record or batch that does not fit gets a larger segment of its own. Segments are also larger if copies
    /// of the state records would fill more than half of them.
    ///
    /// The first segment of a log is at most 1 MiB. After each segment that was at least half full, the size
    /// grows fourfold, up to this value or an eighth of the disk, whichever is less. If a segment does not
    /// fit on the disk, the log starts a smaller one.
    pub segment_bytes: u64,
    /// Starts a new segment after this number of appends, even if the current one has free space. Meant for tests. A
    /// state record or snapshot mark counts as one append, and a batch as one per entry. Default: `None`, which starts
    /// a segment only when the current one is full. Range: at least 1.
    pub force_rotate_every: Option<u32>,
    /// The largest payload of a record, in bytes. Default: 16 MiB. Range: 1 byte to 1 GiB. The limit applies only to
    /// writes: if it is lowered, larger old records can still be read.
    pub record_bytes_max: u32,
    /// The largest batch, in bytes. Each record counts with its header of 40 bytes, rounded up to a multiple of 8.
    /// Default: 64 MiB. Range: 64 bytes to 2 GiB.
    pub batch_bytes_max: u64,
    /// Maximum number of bytes to buffer. The append that exceeds this number writes all buffered bytes to
    /// the file before it returns. Default: 1 MiB. Range: 0 to 64 MiB; with 0, each append is written
    /// immediately. Under [`CommitPolicy::Group`], its `max_bytes` applies instead.
    pub buffer_bytes: usize,
    /// Which invalid bytes at the end of the log count as a torn write, so that opening drops them. Default:
    /// [`TailModel::Sector`].
    pub tail: TailModel,
    /// Whether opening accepts an entry of the newest segment whose payload is corrupt, and not merely torn.
    /// Reads of that entry then fail, as in older segments. Default: `false`, so opening fails. With `true`, a program
    /// that does not read the entry does not notice the corruption.
    pub keeps_corrupt_entries: bool,
    /// Whether a background thread fills the file of the next segment with zeros. Default: `false`, in which
    /// case some appends also write up to 1 MiB of zeros. [`AsyncWal`](crate::AsyncWal) ignores this option.
    ///
    /// Either way, the work starts when the current segment is half full, and needs disk space for one more segment.
    /// Closing the log removes the file. With the thread, the order of disk operations depends on the scheduler.
    ///
    /// The option has an effect only under [`CommitPolicy::StrictSync`] and [`CommitPolicy::Group`], while
    /// the log grows in small groups. In all other cases, a new segment is a recycled file or is not
    /// zero-filled, and takes no time to create.
    pub prepares_segments: bool,
    /// A callback for slow syncs. Default: `None`. [`AsyncWal`](crate::AsyncWal) has no clock and ignores this option.
    pub slow_sync: Option<SlowSync>,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            log_id: None,
            new_log_id: None,
            first_index: Index::new(1),
            commit: CommitPolicy::StrictSync,
            segment_bytes: 64 << 20,
            force_rotate_every: None,
            record_bytes_max: 16 << 20,
            batch_bytes_max: 64 << 20,
            buffer_bytes: 1 << 20,
            tail: TailModel::Sector,
            keeps_corrupt_entries: false,
            prepares_segments: false,
            slow_sync: None,
        }
    }
}

impl Options {
    /// The default options with [`log_id`](Self#structfield.log_id) set, so that opening creates a log if there is
    /// none.
    pub fn create(log_id: LogId) -> Self {
        Self { log_id: Some(log_id), ..Self::default() }
    }

    /// Whether a log is created if there is none.
    pub(crate) fn creates(&self) -> bool {
        self.log_id.or(self.new_log_id).is_some()
    }

    /// Checks the range of every option.
    pub(crate) fn validate(&self) -> Result<(), OptionsError> {
        let in_range = |name, ok: bool| if ok { Ok(()) } else { Err(OptionsError { name }) };
        let group_bytes_max = match self.commit {
            CommitPolicy::Group { max_bytes } => max_bytes,
            _ => 0,
        };
        in_range("first_index", self.first_index.get() <= NUMBER_LIMIT)?;
        let segment = (SEGMENT_BYTES_MIN..=SEGMENT_BYTES_LIMIT).contains(&self.segment_bytes);
        in_range("segment_bytes", segment && self.segment_bytes.is_multiple_of(8))?;
        in_range("force_rotate_every", self.force_rotate_every != Some(0))?;
        in_range("record_bytes_max", (1..=RECORD_BYTES_LIMIT).contains(&self.record_bytes_max))?;
        in_range("batch_bytes_max", (64..=2 << 30).contains(&self.batch_bytes_max))?;
        in_range("commit", group_bytes_max <= 64 << 20)?;
        in_range("buffer_bytes", self.buffer_bytes <= 64 << 20)
    }

    /// The size at which a group is full.
    pub(crate) fn group_bytes_max(&self) -> usize {
        match self.commit {
            CommitPolicy::Group { max_bytes } => max_bytes,
            _ => self.buffer_bytes,
        }
    }
}

/// Setters. Each has the name of its field, whose documentation has the range and the default.
impl Options {
    /// Sets [`log_id`](Self#structfield.log_id), the identity of the log. If there is no log, opening creates one with
    /// this identity. If there is a log with another identity, opening fails.
    #[must_use]
    pub fn log_id(mut self, log_id: LogId) -> Self {
        self.log_id = Some(log_id);
        self
    }

    /// Sets [`new_log_id`](Self#structfield.new_log_id), the identity of a new log. If there is no log, opening creates
    /// one with this identity. If there is one, opening accepts it, whatever its identity is.
    #[must_use]
    pub fn new_log_id(mut self, new_log_id: LogId) -> Self {
        self.new_log_id = Some(new_log_id);
        self
    }

    /// Sets [`first_index`](Self#structfield.first_index), the index of the first entry of a new log. Default: 1.
    #[must_use]
    pub fn first_index(mut self, first_index: Index) -> Self {
        self.first_index = first_index;
        self
    }

    /// Sets [`commit`](Self#structfield.commit), which decides when appended records become durable. Default:
    /// [`CommitPolicy::StrictSync`].
    ///
    /// [`AsyncWal`](crate::AsyncWal) ignores [`CommitPolicy::Interval`] unless its `tick` is called, and
    /// treats [`CommitPolicy::Group`] like the default.
    #[must_use]
    pub fn commit(mut self, commit: CommitPolicy) -> Self {
        self.commit = commit;
        self
    }

    /// Sets [`segment_bytes`](Self#structfield.segment_bytes), the size of a segment file, in bytes. Default: 64 MiB.
    #[must_use]
    pub fn segment_bytes(mut self, segment_bytes: u64) -> Self {
        self.segment_bytes = segment_bytes;
        self
    }

    /// Sets [`force_rotate_every`](Self#structfield.force_rotate_every), the number of appends after which a new
    /// segment starts, even if the current one has free space. Default: a new segment starts only when the current one
    /// is full.
    #[must_use]
    pub fn force_rotate_every(mut self, force_rotate_every: u32) -> Self {
        self.force_rotate_every = Some(force_rotate_every);
        self
    }

    /// Sets [`record_bytes_max`](Self#structfield.record_bytes_max), the largest payload of a record, in bytes.
    /// Default: 16 MiB.
    #[must_use]
    pub fn record_bytes_max(mut self, record_bytes_max: u32) -> Self {
        self.record_bytes_max = record_bytes_max;
        self
    }

    /// Sets [`batch_bytes_max`](Self#structfield.batch_bytes_max), the largest batch, in bytes. Default: 64 MiB.
    #[must_use]
    pub fn batch_bytes_max(mut self, batch_bytes_max: u64) -> Self {
        self.batch_bytes_max = batch_bytes_max;
        self
    }

    /// Sets [`buffer_bytes`](Self#structfield.buffer_bytes), the maximum number of bytes to buffer. Default: 1 MiB.
    #[must_use]
    pub fn buffer_bytes(mut self, buffer_bytes: usize) -> Self {
        self.buffer_bytes = buffer_bytes;
        self
    }

    /// Sets [`tail`](Self#structfield.tail), the model that decides which invalid bytes at the end of the log count as
    /// a torn write. Default: [`TailModel::Sector`].
    #[must_use]
    pub fn tail(mut self, tail: TailModel) -> Self {
        self.tail = tail;
        self
    }

    /// Sets [`keeps_corrupt_entries`](Self#structfield.keeps_corrupt_entries), whether opening accepts an entry
    /// with a corrupt payload. Default: `false`.
    #[must_use]
    pub fn keeps_corrupt_entries(mut self, keeps_corrupt_entries: bool) -> Self {
        self.keeps_corrupt_entries = keeps_corrupt_entries;
        self
    }

    /// Sets [`prepares_segments`](Self#structfield.prepares_segments), whether a background thread creates the file of
    /// the next segment in advance. Default: `false`. [`AsyncWal`](crate::AsyncWal) ignores this option.
    #[must_use]
    pub fn prepares_segments(mut self, prepares_segments: bool) -> Self {
        self.prepares_segments = prepares_segments;
        self
    }

    /// Sets [`slow_sync`](Self#structfield.slow_sync), a callback for slow syncs. Default: no callback.
    /// [`AsyncWal`](crate::AsyncWal) ignores this option.
    #[must_use]
    pub fn slow_sync(mut self, slow_sync: SlowSync) -> Self {
        self.slow_sync = Some(slow_sync);
        self
    }
}

/// When an appended record becomes durable: from then on, it survives a power cut.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CommitPolicy {
    /// Each append returns after its record is durable. Concurrent appends share one sync.
    ///
    /// If the last sync served one append, the next append syncs immediately. If it served several, the next sync waits
    /// until the same number of appends has arrived, but no longer than a sync usually takes, and at most 1 ms. If most
    /// of them do not arrive in time, some of the next syncs start without waiting.
    StrictSync,
    /// Each append returns after its record is durable, like under [`Self::StrictSync`], but more appends share a sync.
    /// Before a sync starts, other threads that are ready to append get to run, until `max_bytes` are buffered or no
    /// other thread appends.
    ///
    /// This can help only while cores are free. On a busy machine, each yield gives up a whole time slice,
    /// and the throughput can fall to a third of that under [`Self::StrictSync`].
    ///
    /// [`AsyncWal`](crate::AsyncWal) has one writer, and treats this policy like [`Self::StrictSync`].
    Group {
        /// The number of buffered bytes at which the sync starts. Range: 0 to 64 MiB. Later appends wait for the next
        /// sync.
        max_bytes: usize,
    },
    /// Appends return immediately. A record becomes durable at most this duration after its append, plus the
    /// time of two syncs, because an earlier one may still be running. Until then, a crash can lose it.
    ///
    /// [`Wal`](crate::Wal) syncs on a background thread. [`AsyncWal`](crate::AsyncWal) syncs only if its `tick` is
    /// called regularly.
    Interval(Duration),
    /// Appends do not sync. A record becomes durable at the next `sync`, rotation, prune or `close`, or when a caller
    /// waits for its ticket.
    ///
    /// Until then, a power cut can lose the record. If only the process is killed, records in its buffer are lost.
    NoSync,
}

impl CommitPolicy {
    /// Whether an append is durable when it returns.
    pub(crate) fn is_durable_on_return(self) -> bool {
        matches!(self, Self::StrictSync | Self::Group { .. })
    }
}

/// A callback that reports slow syncs. [`AsyncWal`](crate::AsyncWal) never calls it.
#[derive(Clone)]
pub struct SlowSync {
    /// Syncs that take at least this long are reported.
    pub threshold: Duration,
    hook: Arc<dyn Fn(Duration) + Send + Sync>,
}

impl SlowSync {
    /// Calls `hook` with the duration of each sync that took at least `threshold`. `hook` runs on the thread that
    /// performed the sync, and all callers of that sync wait until it returns, so keep it short. If `hook` panics, all
    /// later calls fail until the log is opened again.
    pub fn new(threshold: Duration, hook: impl Fn(Duration) + Send + Sync + 'static) -> Self {
        Self { threshold, hook: Arc::new(hook) }
    }

    pub(crate) fn report(&self, took: Duration) {
        (self.hook)(took);
    }
}

/// Two values are equal if they have the same threshold and the same hook.
impl PartialEq for SlowSync {
    fn eq(&self, other: &Self) -> bool {
        self.threshold == other.threshold && Arc::ptr_eq(&self.hook, &other.hook)
    }
}

impl Eq for SlowSync {}

impl fmt::Debug for SlowSync {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SlowSync").field("threshold", &self.threshold).finish_non_exhaustive()
    }
}

/// Which bytes after the last valid record count as a torn write, so that opening drops them.
///
/// Neither model drops bytes that are proven to have been durable. If such bytes are not valid, opening fails with
/// [`OpenError::Corrupt`](crate::OpenError::Corrupt).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TailModel {
    /// Drops all bytes after the last valid record, unless no torn write explains them: a single bit has
    /// flipped, or the defect is in a sector of 512 bytes that was provably written. Opening then fails,
    /// because the record was probably durable and corrupted later. In a recycled segment, a lost sector can
    /// look like a flip. Opening then corrects the bit if a second checksum confirms that, and reports
    /// [`TailFound::CorrectedBit`](crate::TailFound::CorrectedBit).
    /// [The tail rule](crate::guide::format#the-tail-rule) describes the limits.
    Sector,
    /// Drops all bytes after the last valid record. If they are a durable record that was corrupted later, that record
    /// is lost without an error, unless a later record or `wal.meta` proves that it was durable.
    Evidence,
}

/// An option is out of the range that its field documents. Nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("option {name} is out of range{}", range_of(.name))]
pub struct OptionsError {
    /// The name of the field of [`Options`].
    pub name: &'static str,
}

/// The range of each option, for the message.
fn range_of(name: &str) -> &'static str {
    match name {
        "first_index" => ": 0 to 2^62",
        "segment_bytes" => ": 8 KiB to 4 GiB, a multiple of 8",
        "force_rotate_every" => ": at least 1",
        "record_bytes_max" => ": 1 byte to 1 GiB",
        "batch_bytes_max" => ": 64 bytes to 2 GiB",
        "commit" => ": `max_bytes` of `CommitPolicy::Group` must be at most 64 MiB",
        "buffer_bytes" => ": at most 64 MiB",
        _ => "",
    }
}
