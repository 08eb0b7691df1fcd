//! pidfd_open(2): a file that is ready when its process has ended.

use super::{FileId, Files, Kind};

impl Files {
    pub fn open_process(&mut self, process: u32, has_ended: bool) -> FileId {
        self.add(Kind::Process { process, has_ended })
    }

    /// `None` if the file is no pidfd.
    pub fn process_of(&self, id: FileId) -> Option<u32> {
        if let Kind::Process { process, .. } = self.open[&id].kind { Some(process) } else { None }
    }

    pub(in crate::kernel) fn note_end_of_process(&mut self, process: u32) {
        let pidfds: Vec<_> =
            self.open.keys().copied().filter(|id| self.process_of(*id) == Some(process)).collect();
        for id in pidfds {
            self.file(id).kind = Kind::Process { process, has_ended: true };
            self.touch(id);
        }
    }
}
