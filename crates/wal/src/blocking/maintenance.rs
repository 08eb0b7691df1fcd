//! Calls of the blocking API that need exclusive access: truncation, pruning, restart, rotation and close.

use std::sync::PoisonError;

use samestep_replay_traits::Index;

use crate::blocking::Wal;
use crate::blocking::group_commit::{Exclusive, Led, Shared, WalState};
use crate::blocking::sync::MutexGuard;
use crate::disk::Disk;
use crate::error::{Failure, PruneError, RestartError, SyncError, TruncateError};
use crate::log::commit::procedure::Procedure;
use crate::op::{FileName, Op};

impl<D: Disk> Wal<D> {
    /// Removes the entries from `from` on, so that the next append gets index `from`. If there are no such entries,
    /// nothing changes. Other threads cannot append until the call returns. Tickets of the removed entries fail with
    /// [`SyncError::Truncated`].
    ///
    /// By default, the removal is durable when the call returns. [`CommitPolicy`](crate::CommitPolicy) can change that.
    ///
    /// ```
    /// # use samestep_wal::*;
    /// # let dir = tempfile::tempdir()?;
    /// # let (wal, _) = Wal::open_or_create(dir.path())?;
    /// wal.append_batch(&["a".into(), "b".into(), "c".into()])?;
    /// wal.truncate_suffix(Index::new(2))?;
    /// assert_eq!(wal.append(b"new b")?, Index::new(2));
    /// # Ok::<_, Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// See [`TruncateError`].
    pub fn truncate_suffix(&self, from: Index) -> Result<(), TruncateError> {
        self.truncate_suffix_as(from, self.is_durable_on_return())
    }

    /// Like [`Self::truncate_suffix`], but `is_durable` replaces the policy.
    pub(crate) fn truncate_suffix_as(&self, from: Index, is_durable: bool) -> Result<(), TruncateError> {
        self.stage_alone(Exclusive::MovesIndices, is_durable, |state| {
            let next = state.log.next_index();
            let staged = state.log.stage_truncate(from);
            state.note_truncation(next);
            staged
        })
    }

    /// Removes the entries up to and including `index`, or all entries if the log ends earlier. Also deletes the files
    /// of segments without remaining entries, except for the newest segment.
    ///
    /// On return, the removal and everything appended before it are durable. Other threads can append while
    /// the files are deleted.
    ///
    /// This works on [a full disk](crate::guide::durability#a-full-disk), too.
    ///
    /// ```
    /// # use samestep_wal::*;
    /// # let dir = tempfile::tempdir()?;
    /// # let (wal, _) = Wal::open_or_create(dir.path())?;
    /// wal.append_batch(&["a".into(), "b".into(), "c".into()])?;
    /// wal.prune_through(Index::new(2))?;
    /// assert_eq!(wal.first_index(), Some(Index::new(3)));
    /// # Ok::<_, Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// See [`PruneError`].
    pub fn prune_through(&self, index: Index) -> Result<(), PruneError> {
        let _removals = self.lock_removals()?;
        let mut prune = Procedure::prune(index);
        loop {
            let result = self
                .run_and_release(self.inner.shared.acquire_exclusive(Exclusive::KeepsIndices), &mut prune);
            if !prune.repeats_after(&result) {
                return Ok(result?);
            }
        }
    }

    /// Removes all entries and continues at `first`: the next append gets that index, which may lie beyond
    /// the end of the log. State records are kept. The snapshot mark is kept if the snapshot covers no entry
    /// from `first` on.
    ///
    /// A replica calls this after it has installed a snapshot of all entries before `first`. The restart is atomic:
    /// after a crash, the log is either unchanged or restarted. The restart is durable on return. Tickets of entries
    /// from `first` on fail with [`SyncError::Truncated`].
    ///
    /// # Errors
    ///
    /// See [`RestartError`].
    pub fn restart_at(&self, first: Index) -> Result<(), RestartError> {
        let (shared, _removals) = (&self.inner.shared, self.lock_removals()?);
        let (state, acquired) = shared.acquire_exclusive(Exclusive::MovesIndices);
        match acquired.map_err(RestartError::from).and_then(|()| Procedure::restart(&state.log, first)) {
            Ok(mut restart) => Ok(self.run_and_release((state, Ok(())), &mut restart)?),
            Err(error) => {
                drop(shared.release(state));
                Err(error)
            }
        }
    }

    /// Makes all appended records durable and starts a new segment, unless the newest is empty.
    ///
    /// # Errors
    ///
    /// See [`SyncError`].
    pub fn rotate(&self) -> Result<(), SyncError> {
        self.check_owner()?;
        let acquired = self.inner.shared.acquire_exclusive(Exclusive::KeepsIndices);
        self.with_losses(self.run_and_release(acquired, &mut Procedure::rotate()))
    }

    /// Makes everything durable and closes the log for all handles: their later calls fail. The files are
    /// deterministic: the same calls on the same log produce the same bytes.
    ///
    /// # Errors
    ///
    /// See [`SyncError`]. The log is closed even after an error.
    pub fn close(self) -> Result<(), SyncError> {
        self.close_handle()
    }

    /// Like [`Self::close`], for a borrowed handle. A clone might not report this handle's losses.
    pub(crate) fn close_handle(&self) -> Result<(), SyncError> {
        let _removals = self.lock_removals()?;
        self.inner.stop_background();
        let result = self.inner.shared.close();
        if matches!(result, Err(Failure::Closed)) {
            return Err(SyncError::Closed);
        }
        self.with_losses(result)
    }

    /// Calls `add_frames` until it returns `true` (staged), and performs operations after each `false`. Nothing else is
    /// staged in the meantime.
    pub(super) fn stage_alone<E: From<Failure>>(
        &self,
        kind: Exclusive,
        is_durable: bool,
        mut add_frames: impl FnMut(&mut WalState) -> Result<bool, E>,
    ) -> Result<(), E> {
        self.check_owner()?;
        let shared = &self.inner.shared;
        let (mut state, mut led) = shared.acquire_exclusive(kind);
        let staged = loop {
            let start = state.log.end_watermark();
            match led.map_err(E::from).and_then(|()| add_frames(&mut state)) {
                Ok(true) => break Ok(start..state.log.end_watermark()),
                Ok(false) => (state, led) = shared.lead_all(state),
                Err(error) => break Err(error),
            }
        };
        // The release may stage the backlog after the frames.
        let claim = staged.as_ref().ok().and_then(|frames| state.claim_frames(frames.clone(), is_durable));
        let state = shared.release(state);
        Ok(shared.commit(state, claim, &staged?, is_durable)?)
    }

    /// Runs `procedure` with the exclusive access that was `acquired`, and ends that access.
    fn run_and_release<'a>(&'a self, acquired: Led<'a>, procedure: &mut Procedure) -> Result<(), Failure> {
        let shared = &self.inner.shared;
        let (state, result) = Shared::<D>::run_procedure(acquired, procedure, |state, procedure| {
            if procedure.is_removing() { self.lead_and_remove(state) } else { shared.lead_all(state) }
        });
        drop(shared.release(state));
        result
    }

    /// Performs all operations. While it removes the files of pruned segments, other threads use the log.
    fn lead_and_remove<'a>(&'a self, mut state: MutexGuard<'a, WalState>) -> Led<'a> {
        let (shared, old) = (&self.inner.shared, state.log.active_segment());
        state.log.hold_removals();
        let (mut state, result) = shared.lead_all(state);
        if state.log.active_segment() != old {
            // An open descriptor would keep the space of the removed file.
            let _closed = shared.disk().perform(&mut Op::Close { file: FileName::Segment(old) });
        }
        let mut files = state.log.take_removals();
        if files.is_empty() {
            return (state, result);
        }
        drop(shared.release(state));
        let mut disk = self.inner.new_disk();
        let is_gone = |file: &&FileName| match disk.perform(&mut Op::Remove { file: **file }) {
            Ok(_) => true,
            Err(error) => error.kind() == std::io::ErrorKind::NotFound,
        };
        // After a failure, the log tries again itself and reports the error.
        let remaining = files.split_off(files.iter().take_while(is_gone).count());
        // The backlog is newer than this call, and `lock_removals` has kept the log open.
        let (mut state, _) = shared.acquire_exclusive(Exclusive::KeepsIndices);
        state.log.finish_removals(remaining);
        let (state, synced) = shared.lead_all(state);
        (state, result.and(synced))
    }

    /// Waits for a call that removes files, and keeps the next one from starting.
    fn lock_removals(&self) -> Result<MutexGuard<'_, ()>, Failure> {
        self.check_owner()?;
        Ok(self.inner.removals.lock().unwrap_or_else(PoisonError::into_inner))
    }
}
