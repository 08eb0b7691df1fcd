//! Files and signals: signalfd(2), and the SIGIO of `O_ASYNC`.

use super::{FileId, Files, Kind, ready};
use crate::wire::Errno;

/// A signalfd. It is ready when the process that opened it has a pending signal of the set.
#[derive(Clone, Copy, Debug)]
pub(super) struct SignalFile {
    process: u32,
    set: u64,
    pending: u64,
}

/// The state of `O_ASYNC` and `F_SETOWN`.
#[derive(Clone, Copy, Debug, Default)]
pub struct Notification {
    pub is_on: bool,
    pub process: u32,
}

impl SignalFile {
    pub(super) fn readiness(self) -> u32 {
        ready::when(self.pending & self.set != 0, ready::IN)
    }
}

impl Files {
    pub fn open_signal_file(&mut self, process: u32, set: u64) -> FileId {
        let id = self.add(Kind::Signals(SignalFile { process, set, pending: 0 }));
        self.signalfds.insert((process, id));
        id
    }

    /// The signals that a signalfd reads. `EINVAL` for another file.
    pub fn signal_set(&mut self, id: FileId) -> Result<&mut u64, Errno> {
        if let Kind::Signals(file) = &mut self.file(id).kind { Ok(&mut file.set) } else { Err(libc::EINVAL) }
    }

    pub fn notification(&mut self, id: FileId) -> &mut Notification {
        &mut self.file(id).notification
    }

    pub(super) fn close_signal_file(&mut self, id: FileId, file: SignalFile) {
        self.signalfds.remove(&(file.process, id));
    }

    pub(in crate::kernel) fn has_signal_files(&self, process: u32) -> bool {
        self.signal_files_of(process).next().is_some()
    }

    pub(in crate::kernel) fn set_pending_signals(&mut self, process: u32, pending: u64) {
        for id in self.signal_files_of(process).collect::<Vec<_>>() {
            if let Kind::Signals(file) = &mut self.file(id).kind {
                file.pending = pending;
            }
            self.touch(id);
        }
    }

    /// The processes that get SIGIO, because a file of theirs has received input since the last call.
    pub(in crate::kernel) fn take_notified(&mut self) -> Vec<u32> {
        let has_input = |id: &FileId| self.readiness(*id) & (ready::IN | ready::HUP) != 0;
        let owners = self.notifying.iter().filter(|id| has_input(id));
        let owners = owners.map(|id| self.open[id].notification.process).collect();
        self.notifying.clear();
        owners
    }

    fn signal_files_of(&self, process: u32) -> impl Iterator<Item = FileId> {
        self.signalfds.range((process, FileId(0))..=(process, FileId(u64::MAX))).map(|(_, id)| *id)
    }
}
