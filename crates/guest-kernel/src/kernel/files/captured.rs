//! The open files whose writes go to the simulator.

use super::{FileId, Files};
use crate::wire::Channel;

#[derive(Clone, Copy, Debug)]
pub struct Capture {
    pub channel: Channel,
    /// The number of the open file in reports.
    pub number: u64,
    /// Whether the file gets the bytes too.
    pub is_stored: bool,
}

impl Files {
    /// Begins to capture a file. Returns the numbers of the captured files that were closed since the last call.
    pub fn begin_capture(&mut self, id: FileId, channel: Channel, is_stored: bool) -> Vec<u64> {
        let closed = self.captured.keys().filter(|id| !self.open.contains_key(id)).map(|id| id.0).collect();
        self.captured.retain(|id, _| self.open.contains_key(id));
        self.captured.insert(id, Capture { channel, number: id.0, is_stored });
        closed
    }

    pub fn capture(&self, id: FileId) -> Option<Capture> {
        self.captured.get(&id).copied()
    }
}
