//! Appending events to a pier.

use crate::vere::event::StoredEvent;
use crate::vere::example::example;
use crate::vere::maintain::error::{MaintainError, Refusal};
use crate::vere::maintain::versions::refuse_unknown;
use crate::vere::pier::Pier;
use samestep_lmdb_log::Layout;
use samestep_lmdb_log::{EpochWriter, WriteOptions};

/// Appends events to the newest epoch of a pier. A process can have only one `Appender` per pier at a time. A second
/// one fails with `WriteError::InUse`.
#[derive(Debug)]
pub struct Appender<'p> {
    writer: EpochWriter<'p>,
}

impl<'p> Appender<'p> {
    /// Opens the newest epoch of `pier`, and checks all its pages.
    ///
    /// # Errors
    ///
    /// [`Refusal::NoEpoch`] if the log contains no epoch, or another [`MaintainError`].
    ///
    /// # Panics
    ///
    /// If `pier` was not opened with [`Access::Write`](crate::vere::Access::Write).
    pub fn open(pier: &'p Pier, options: WriteOptions) -> Result<Self, MaintainError> {
        refuse_unknown(&pier.log_dir())?;
        // `log` fails if two directories have the same epoch, before one of them is chosen here.
        let newest = pier.log()?.epochs().last().cloned().ok_or(Refusal::NoEpoch)?;
        let guard = pier.write_guard()?;
        let writer = EpochWriter::open(&newest.path, newest.number, Layout::VERE, options, guard)?;
        Ok(Self { writer })
    }

    /// Appends `events` in one transaction, and returns the number of the last one. The events are durable on return.
    ///
    /// To write the same transactions as Vere, pass the whole boot sequence in one call, and later at most 100 events
    /// per call.
    #[doc = example!(
        "let pier = Pier::open(&zod, Access::Write, ProcessIds::Honour)?;"
        "# let jam = &boot;"
        "let mut appender = Appender::open(&pier, WriteOptions::default())?;"
        "assert_eq!(appender.append(&[StoredEvent { mug: 7, jam }])?, 2);"
    )]
    ///
    /// # Errors
    ///
    /// [`Refusal::BadEvent`] if Vere would not write such an event, or an error of LMDB. After an error, no event was
    /// appended.
    pub fn append(&mut self, events: &[StoredEvent<'_>]) -> Result<u64, MaintainError> {
        for (number, event) in (self.writer.last() + 1..).zip(events) {
            let what = match event {
                StoredEvent { jam: [], .. } => "no jam",
                StoredEvent { jam: [.., 0], .. } => "a jam that ends with a zero byte",
                StoredEvent { mug, .. } if mug >> 31 != 0 => "a mug of more than 31 bits",
                _ => continue,
            };
            return Err(Refusal::BadEvent { number, what }.into());
        }
        self.writer.append(events.iter().map(StoredEvent::encode))?;
        Ok(self.writer.last())
    }

    /// The number of the last event in the log.
    pub fn last(&self) -> u64 {
        self.writer.last()
    }
}
