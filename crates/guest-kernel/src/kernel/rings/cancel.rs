//! Finds operations in flight, to cancel or to change them.

use std::collections::BTreeSet;

use super::abi::{Entry, cancel, poll, sqe};
use super::{Ending, Opcode, Operation, OperationId, Rings, Stage, with_key};
use crate::kernel::FileId;
use crate::wire::Errno;

impl Rings<'_> {
    pub(super) fn add_to_index(&mut self, id: OperationId) {
        let &mut Operation { ring, entry, .. } = self.operation(id);
        self.ring(ring).by_user_data.insert((entry.user_data, id));
    }

    pub(super) fn remove_from_index(&mut self, id: OperationId) {
        let &mut Operation { ring, entry, file, .. } = self.operation(id);
        self.ring(ring).by_user_data.remove(&(entry.user_data, id));
        if let Some(file) = file {
            self.state.by_file.remove(&(file, id));
        }
    }

    /// `ASYNC_CANCEL`. `own` is that operation itself.
    pub(super) fn cancel_matching(
        &mut self,
        ring: FileId,
        entry: &Entry,
        own: Option<OperationId>,
    ) -> Result<i32, Errno> {
        let has = |options| entry.options & options != 0;
        let state = &*self.state;
        let candidates: Box<dyn Iterator<Item = OperationId>> = if has(cancel::ANY) {
            Box::new(state.rings[&ring].by_user_data.iter().map(|(_, id)| *id))
        } else if has(cancel::FD) {
            let file = self.file_of(ring, entry.fd, has(cancel::FD_FIXED) || entry.has(sqe::FIXED_FILE))?;
            Box::new(with_key(&state.by_file, file))
        } else {
            Box::new(with_key(&state.rings[&ring].by_user_data, entry.address))
        };
        let is_meant = |id: &OperationId| {
            let operation = &state.operations[id];
            debug_assert!(
                operation.can_be_found() || operation.opcode == Opcode::LinkTimeout,
                "the index must omit an operation that no cancellation finds"
            );
            Some(*id) != own && operation.ring == ring && operation.can_be_found()
        };
        let takes_all = has(cancel::ALL | cancel::ANY);
        // User data is often an address, so it must not decide the order.
        let found: BTreeSet<_> =
            candidates.filter(is_meant).take(if takes_all { usize::MAX } else { 1 }).collect();
        let results: Vec<_> = found.into_iter().map(|id| self.cancel(id)).collect();
        if !takes_all {
            results.first().copied().unwrap_or(Err(libc::ENOENT))
        } else if own.is_none() && results.contains(&Err(libc::EALREADY)) {
            // A synchronous cancellation waits for these.
            Err(libc::EALREADY)
        } else {
            Ok(results.len().try_into().unwrap_or(i32::MAX))
        }
    }

    pub(super) fn cancel(&mut self, id: OperationId) -> Result<i32, Errno> {
        let operation = self.operation(id);
        if !operation.can_be_found() {
            return Err(libc::ENOENT);
        }
        if operation.stage == Stage::Running {
            operation.is_cancelled = true;
            return Err(libc::EALREADY);
        }
        self.release_serial(id);
        self.schedule(id, Stage::Ended(Ending::CANCELLED));
        Ok(0)
    }

    /// `POLL_REMOVE`, which can also set new conditions or new user data.
    pub(super) fn change_poll(&mut self, ring: FileId, entry: &Entry) -> Result<i32, Errno> {
        let id = self.find_waiting(ring, entry.address, Opcode::PollAdd)?;
        if entry.length == 0 {
            return self.cancel(id);
        }
        if entry.length & poll::UPDATE_EVENTS != 0 {
            self.operation(id).entry.options = entry.options;
        }
        if entry.length & poll::UPDATE_USER_DATA != 0 {
            self.operation(id).entry.user_data = entry.offset;
            self.ring(ring).by_user_data.remove(&(entry.address, id));
            self.ring(ring).by_user_data.insert((entry.offset, id));
        }
        self.schedule(id, Stage::Woken);
        Ok(0)
    }

    /// The oldest operation with this user data and opcode that waits for a file or a time.
    pub(super) fn find_waiting(
        &self,
        ring: FileId,
        user_data: u64,
        opcode: Opcode,
    ) -> Result<OperationId, Errno> {
        let is_meant = |id: &OperationId| {
            let operation = &self.state.operations[id];
            operation.opcode == opcode
                && matches!(operation.stage, Stage::Armed { .. } | Stage::Woken | Stage::Timing { .. })
        };
        with_key(&self.state.rings[&ring].by_user_data, user_data).find(is_meant).ok_or(libc::ENOENT)
    }
}

impl Operation {
    /// Whether a cancellation finds it. So `ENOENT` does not mean that an operation has ended.
    fn can_be_found(&self) -> bool {
        match self.stage {
            Stage::Queued | Stage::Running => !self.is_on_device,
            Stage::Armed { .. } | Stage::Woken => true,
            Stage::Timing { .. } => self.opcode == Opcode::Timeout,
            Stage::Held
            | Stage::Unseen
            | Stage::Invalid(_)
            | Stage::Released
            | Stage::Expired
            | Stage::Ended(_) => false,
        }
    }
}
