//! A log that feeds one outbox. It is either in memory, or in a directory and durable before it is applied.

use std::path::{Path, PathBuf};

use samestep_emission::{
    Applied, Change, Fingerprint, Index, NodeId, Outbox, OverflowPolicy, Rejected, Relay, RelayOptions, Seq,
    SubscriptionId, Target, Term,
};
use samestep_replay_traits::LaneError;
use samestep_wal::{LogId, Options, Wal};

use super::TOKEN;

pub(super) struct Log {
    entries: Vec<Vec<u8>>,
    directory: Option<(PathBuf, Wal)>,
    pub(super) outbox: Outbox,
}

impl Log {
    /// An empty log in memory.
    pub(super) fn in_memory() -> Self {
        Self { entries: Vec::new(), directory: None, outbox: Outbox::new() }
    }

    /// Opens and replays the log in the directory `dir`, or creates an empty one.
    pub(super) fn open(dir: &Path) -> Result<Self, LaneError> {
        let mut options = Options::create(LogId::new(*b"emission's lanes"));
        options.segment_bytes = 16 << 10;
        let (wal, _) = Wal::open(dir, options)?;
        let mut outbox = Outbox::new();
        outbox.replay(wal.reader(Index::new(1))?)?;
        Ok(Self { entries: Vec::new(), directory: Some((dir.to_owned(), wal)), outbox })
    }

    /// Replaces the process: only the log remains.
    pub(super) fn restart(self) -> Result<Self, LaneError> {
        if let Some((dir, wal)) = self.directory {
            drop(wal);
            return Self::open(&dir);
        }
        let mut outbox = Outbox::new();
        for (index, entry) in (1..).zip(&self.entries) {
            let _answer = outbox.apply_entry(Index::new(index), entry)?;
        }
        Ok(Self { outbox, ..self })
    }

    /// Applies the entries that `outbox` lacks, and returns their number. For logs in memory.
    pub(super) fn replay_into(&self, outbox: &mut Outbox) -> Result<u64, LaneError> {
        let from = outbox.applied().get();
        let missing = (1..).zip(&self.entries).filter(|(index, _)| *index > from);
        let mut count = 0;
        for (index, entry) in missing {
            let _answer = outbox.apply_entry(Index::new(index), entry)?;
            count += 1;
        }
        Ok(count)
    }

    /// Appends `change` and applies it. A rejected change stays in the log.
    pub(super) fn try_append(&mut self, change: &Change<'_>) -> Result<Result<Applied, Rejected>, LaneError> {
        let mut entry = Vec::new();
        change.encode(&mut entry)?;
        self.append_entry(entry)
    }

    fn append_entry(&mut self, entry: Vec<u8>) -> Result<Result<Applied, Rejected>, LaneError> {
        let index = match &mut self.directory {
            Some((_, wal)) => wal.append(&entry)?,
            None => Index::new(self.entries.len() as u64 + 1),
        };
        let answer = self.outbox.apply_entry(index, &entry)?;
        if self.directory.is_none() {
            self.entries.push(entry);
        }
        Ok(answer)
    }

    /// Like [`Self::try_append`], but a rejection fails the lane.
    pub(super) fn append(&mut self, change: &Change<'_>) -> Result<Applied, LaneError> {
        Ok(self.try_append(change)??)
    }

    pub(super) fn start_epoch(&mut self, term: u64) -> Result<(), LaneError> {
        let relay = Relay::new(Term::new(term), RelayOptions::default())?;
        for entry in relay.start_epoch(&self.outbox, NodeId::new(1)) {
            self.append_entry(entry)??;
        }
        super::expect("has the current rules", &self.outbox.is_upgraded(), &true)
    }

    pub(super) fn subscribe(
        &mut self,
        client: &str,
        fingerprint: u64,
        stall: OverflowPolicy,
    ) -> Result<SubscriptionId, LaneError> {
        let (client, fingerprint) = (client.as_bytes(), Fingerprint::new(fingerprint));
        match self.append(&Change::Subscribe { client, fingerprint, token: TOKEN, stall })? {
            Applied::Subscribed { subscription } => Ok(subscription),
            other => Err(LaneError::failed(format!("not subscribed: {other:?}"))),
        }
    }

    pub(super) fn emit(&mut self, subscription: SubscriptionId, payload: &[u8]) -> Result<(), LaneError> {
        self.append(&Change::Emit { target: Target::Subscription(subscription), origin: None, payload })?;
        Ok(())
    }

    pub(super) fn acknowledge(
        &mut self,
        subscription: SubscriptionId,
        through: u64,
    ) -> Result<(), LaneError> {
        self.append(&Change::Acknowledge { subscription, through: Seq::new(through) })?;
        Ok(())
    }

    pub(super) fn compact(
        &mut self,
        id: SubscriptionId,
        through: u64,
        snapshot: &[u8],
    ) -> Result<(), LaneError> {
        self.append(&Change::Compact { subscription: id, through: Seq::new(through), snapshot })?;
        Ok(())
    }

    /// A relay for the current leader.
    pub(super) fn relay(&self) -> Result<Relay, LaneError> {
        let options = RelayOptions { resend_ticks_min: 4, resend_ticks_max: 16, ..RelayOptions::default() };
        Ok(Relay::new(self.outbox.leader_epoch().term, options)?)
    }
}
