//! Copies a running outbox into one file.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use samestep_wal::{Index, ReadError};

use super::{Outbox, blocking};
use crate::command::Command;
use crate::error::Error;
use crate::store::backup::{Encoder, PartialFile};
use crate::store::census::Census;

/// The bytes of a backup. While it exists, the log keeps its records.
pub(crate) struct BackupStream {
    outbox: Outbox,
    encoder: Encoder,
    head: Option<Vec<u8>>,
    rest: Range<Index>,
    census: Census,
    _hold: Arc<Index>,
}

impl Outbox {
    /// Writes an online backup to `file`: the outbox keeps serving calls. [`Self::restore`] reads the backup.
    ///
    /// The backup is a consistent point-in-time copy, which includes every change that was confirmed before
    /// the call. Any node of a cluster can write it. The backup is verified and synced before it replaces an
    /// existing file, and is durable on return.
    ///
    /// # Errors
    ///
    /// [`Error::Unusable`] if a pending event is corrupt, or if an existing `file` must not be replaced. That
    /// is the case if the file is not a backup, belongs to another outbox, contains changes that this outbox
    /// lacks, or cannot be compared. A restored outbox counts as another outbox, unless the two backups share
    /// an event. [`Error::Unavailable`] without a quorum. In that case, restore from the directory of a
    /// stopped node.
    pub async fn backup(&self, file: impl Into<PathBuf>) -> Result<(), Error> {
        self.check_owner()?;
        let (path, runtime) = (file.into(), &self.0.runtime);
        let mut file = blocking(runtime, move || PartialFile::create(&path)).await?;
        let mut stream = self.start_backup().await?;
        while let Some(bytes) = stream.next().await? {
            file = blocking(runtime, move || file.write(&bytes).map(|()| file)).await?;
        }
        blocking(runtime, || file.finish().map(drop)).await
    }

    pub(crate) async fn start_backup(&self) -> Result<BackupStream, Error> {
        self.submit(Command::Barrier).await?;
        let state =
            self.store().call(|store| store.head().map(|head| (store.hold(head.indices().start), head)));
        let (hold, head) = state.await?;
        let mut encoder = Encoder::default();
        Ok(BackupStream {
            outbox: self.clone(),
            head: Some(encoder.head(&head)),
            encoder,
            rest: head.indices(),
            census: Census::new(&head.backlog),
            _hold: hold,
        })
    }
}

impl BackupStream {
    /// Returns the next bytes. After an error, the earlier ones are no complete backup.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        if self.head.is_some() || self.rest.is_empty() {
            return Ok(self.head.take().map(Bytes::from));
        }
        let records = match self.outbox.read(self.rest.clone()).await {
            Ok(records) => records,
            // The census shows whether a subscriber needs it.
            Err(ReadError::Corrupt(_)) => vec![Bytes::new()],
            Err(ReadError::Closed) => return Err(Error::Closed),
            Err(error) => return Err(Error::log(error)),
        };
        self.census.count(self.rest.start, &records);
        self.rest.start = Index::new(self.rest.start.get() + records.len() as u64);
        if self.rest.is_empty()
            && let Some((topic, count)) = self.census.missing().next()
        {
            let problem = format!(
                "the topic {topic} has corrupt events ({count}); skip them for each subscriber, and repeat the backup"
            );
            return Err(Error::Unusable { path: "events".into(), problem });
        }
        Ok(Some(self.encoder.frames(&records).into()))
    }
}
