//! Refuses calls before a node proposes them, so that they take no space in the Raft logs.
//!
//! A full disk stops a node, and both logs need new segments for the calls that free space. So as the disk fills, a node
//! first refuses events, and then the other calls that make the backlog longer.

use std::sync::Arc;
use std::{fs, io};

use samestep_emission::backlog::{Cursor, Published, Refusal};
use samestep_wal::DiskError;

use super::{Store, free_bytes};
use crate::command::{Command, Issuer};
use crate::error::Error;

impl Store {
    /// Whether the backlog and the disk certainly have room for calls with events of at most `bytes`.
    pub(crate) fn has_room(&self, bytes: u64, issuer: Issuer) -> bool {
        (bytes == 0 || self.backlog.bytes().saturating_add(bytes) <= issuer.backlog_bytes_max)
            && self.check_disk(bytes).is_ok()
    }

    /// The refusal of each of `commands` in the present state, if it has one. The backlog does not change.
    pub(crate) fn screen(
        &mut self,
        commands: &[Command],
        issuer: Issuer,
    ) -> Result<Vec<Option<Error>>, Error> {
        let bytes = commands.iter().map(Command::event_bytes).sum();
        if self.check_disk(bytes).is_err() {
            // This may release the log that a slow backup or transfer holds.
            self.prune()?;
        }
        // Without pending events, no acknowledgement could free space.
        let [for_events, for_others] =
            [bytes, 0].map(|bytes| self.check_disk(bytes).err().filter(|_| self.backlog.bytes() > 0));
        let screen = |command: &Command| match command {
            Command::Publish { .. } => self.refusal_of_events(command, issuer, for_events.as_ref()),
            _ => for_others.clone().filter(|_| self.is_in_vain(command)),
        };
        let refusals: Vec<_> = commands.iter().map(screen).collect();
        if let Some(refusal) = refusals.iter().flatten().next()
            && !std::mem::replace(&mut self.is_full, true)
        {
            tracing::warn!(refusal = refusal.chain(), "node refuses calls");
        }
        Ok(refusals)
    }

    /// Fails if the disk lacks the reserve for calls with events of `bytes`. Calls without events need a segment less.
    pub(super) fn check_disk(&self, bytes: u64) -> Result<(), Error> {
        let Some(free) = free_bytes(&self.directory) else { return Ok(()) };
        let segments = RAFT_SEGMENTS + 1 + u64::from(bytes > 0);
        let mut needed = segments * self.segment_bytes + 2 * (self.checkpoint.snapshot_bytes + bytes);
        if free < needed {
            needed -= self.raft_log_bytes().min(RAFT_SEGMENTS * self.segment_bytes);
        }
        if free >= needed {
            return Ok(());
        }
        let shortage =
            io::Error::new(io::ErrorKind::StorageFull, format!("{free} of {needed} bytes are free"));
        let op = "keep space for the acknowledgements";
        Err(Error::NoSpace(DiskError { op, file: None, source: Arc::new(shortage) }.into()))
    }

    /// `shortage` is the refusal of events that the backlog would accept.
    fn refusal_of_events(
        &mut self,
        publish: &Command,
        issuer: Issuer,
        shortage: Option<&Error>,
    ) -> Option<Error> {
        let bytes_max = issuer.backlog_bytes_max;
        // Under a limit of 0, the backlog makes all its checks, and then refuses any new event with its size.
        match publish.apply(&mut self.backlog, Issuer { backlog_bytes_max: 0, ..issuer }, &mut Vec::new()) {
            Ok(Published::New) => unreachable!("no event must fit a backlog of 0 bytes"),
            Ok(Published::Duplicate) => None,
            Err(Refusal::Full { bytes, .. }) if bytes <= bytes_max => shortage.cloned(),
            Err(Refusal::Full { bytes, topic, subscriber, .. }) => {
                Some(Refusal::Full { bytes, bytes_max, topic, subscriber }.into())
            }
            Err(refusal) => Some(refusal.into()),
        }
    }

    /// Whether `command` adds a record, and does not help to free the oldest event. Each removal ends some state, so
    /// their number is bounded.
    fn is_in_vain(&self, command: &Command) -> bool {
        let (backlog, oldest) = (&self.backlog, self.backlog.needed_from());
        match command {
            Command::Acknowledge { topic, name, token } => backlog
                .cursor(topic, name)
                .is_some_and(|cursor| cursor.read_from > oldest && token.seq() > cursor.acknowledged),
            Command::Subscribe { topic, name } => {
                let is_unclaimed = |(other, floor, count): (&str, Cursor, usize)| {
                    (other, floor.read_from, count) == (topic, oldest, 0)
                };
                backlog.cursor(topic, name).is_none() && !backlog.topics().any(is_unclaimed)
            }
            _ => false,
        }
    }

    fn raft_log_bytes(&self) -> u64 {
        let files = fs::read_dir(self.directory.join("raft")).into_iter().flatten().flatten();
        files.filter_map(|file| Some(file.metadata().ok()?.len())).sum()
    }
}

/// The size to which the Raft log grows, unless a follower is slow.
const RAFT_SEGMENTS: u64 = 5;
