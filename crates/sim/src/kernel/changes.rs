//! Notices that a server has changed its behaviour: it writes to a file again after an unusual silence.
//!
//! A replicated log is silent while it has no leader. So its next writes are the first entry of a new leader, or a
//! catch-up. A fault among them leaves that step half done. The signal needs no knowledge of the program.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use crate::kernel::triggers::{Fired, Source};
use crate::kernel::{Kernel, NodeId};
use crate::random::stream::combine;

/// Identifies the files whose paths differ only in numbers, such as the segments of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FileClass(u64);

/// The writes of the watched servers to the files that they write often. By default, none is watched.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    pub(crate) watched: Vec<NodeId>,
    rhythms: BTreeMap<(NodeId, FileClass), Rhythm>,
    /// The server that began the current round of writes, and the time of its latest write.
    round: Option<(NodeId, Duration)>,
    /// The same for the last round that another server joined. In a replicated log, its first server is the leader.
    pub(crate) last_replication: Option<(NodeId, Duration)>,
    pub(crate) aim: Option<Aim>,
}

/// Selects the write that triggers a fault.
#[derive(Clone, Debug)]
pub(crate) struct Aim {
    /// Whether it is a write of the second server that changes, and not of the first.
    is_second: bool,
    /// Number of writes to let pass in the files of that change.
    writes: usize,
    /// The server that changed first, and when.
    first: Option<(NodeId, Duration)>,
    selected: Option<(NodeId, FileClass)>,
}

#[derive(Debug)]
struct Rhythm {
    first: Duration,
    last: Duration,
    count: u32,
}

impl FileClass {
    /// Numbers can be hexadecimal, so the letters `a` to `f` do not count either.
    pub(crate) fn of(path: &Path) -> Self {
        let letters = path.as_os_str().as_encoded_bytes().iter().filter(|byte| !byte.is_ascii_hexdigit());
        Self(letters.fold(0, |hash, byte| combine(hash, (*byte).into())))
    }
}

impl Aim {
    pub(crate) const fn new(is_second: bool, writes: usize) -> Self {
        Self { is_second, writes, first: None, selected: None }
    }

    /// Returns whether this is the selected write.
    fn handle_write(&mut self, writer: (NodeId, FileClass), is_change: bool, now: Duration) -> bool {
        if is_change && self.selected.is_none() {
            // An old leader writes alone.
            self.first.take_if(|(_, time)| now - *time >= FOLLOW_TIME_MAX);
            let is_second = self.first.get_or_insert((writer.0, now)).0 != writer.0;
            self.selected = (is_second == self.is_second).then_some(writer);
        }
        if self.selected != Some(writer) {
            return false;
        }
        let is_due = self.writes == 0;
        self.writes = self.writes.saturating_sub(1);
        is_due
    }
}

impl Changes {
    /// If the write triggers a fault, returns the event. Its peer is the server that changed first.
    fn handle_write(&mut self, writer: (NodeId, FileClass), now: Duration) -> Option<Fired> {
        if self.rhythms.len() >= RHYTHMS_MAX && !self.rhythms.contains_key(&writer) {
            return None;
        }
        let rhythm = self.rhythms.entry(writer).or_insert(Rhythm { first: now, last: now, count: 0 });
        let is_change = rhythm.handle_write(now)?;
        let first =
            self.round.filter(|(_, last)| now - *last < ROUND_GAP).map_or(writer.0, |(first, _)| first);
        self.round = Some((first, now));
        if first != writer.0 {
            self.last_replication = self.round;
        }
        let aim = self.aim.take_if(|aim| aim.handle_write(writer, is_change, now))?;
        Some(Fired { source: Source::Change, node: writer.0, peer: aim.first.map(|(node, _)| node) })
    }
}

impl Rhythm {
    /// Returns whether the write ends an unusual silence, or `None` if the files are seldom written.
    fn handle_write(&mut self, now: Duration) -> Option<bool> {
        let (silence, mean) = (now - self.last, (self.last - self.first) / self.count.max(1));
        self.last = now;
        self.count = self.count.saturating_add(1);
        let is_frequent = self.count > COUNT_MIN && mean < MEAN_MAX;
        is_frequent.then(|| silence >= SILENCE_MIN.max(mean * SILENCE_PER_MEAN))
    }
}

impl<E> Kernel<E> {
    /// Handles the start of a write by `node`.
    #[inline]
    pub(crate) fn file_write(&mut self, node: NodeId, class: FileClass) {
        let changes = &mut self.triggers.changes;
        if changes.watched.contains(&node)
            && let Some(fired) = changes.handle_write((node, class), self.now.since_start())
        {
            self.report(fired);
        }
    }
}

/// A file counts after this many writes, if they are frequent. A fault at a rare one, such as that of a vote, would
/// mostly prevent the change.
const COUNT_MIN: u32 = 4;
const MEAN_MAX: Duration = Duration::from_secs(1);
/// After this time without a write, the next one begins a round of replication.
const ROUND_GAP: Duration = Duration::from_millis(20);
/// A change after this time is not the effect of an earlier one.
const FOLLOW_TIME_MAX: Duration = Duration::from_millis(250);
const SILENCE_MIN: Duration = Duration::from_millis(100);
/// Clients with random pauses seldom cause a silence that is this many times their mean.
const SILENCE_PER_MEAN: u32 = 8;
/// Limits the memory for a program that gives its files random names.
const RHYTHMS_MAX: usize = 4096;

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::{Aim, Changes, Duration, FileClass, NodeId};

    #[test]
    fn the_segments_of_a_log_are_one_class() {
        let [one, next, other] =
            ["wal/00ff.log", "wal/0100.log", "snap/0100.log"].map(|it| FileClass::of(Path::new(it)));
        assert!(one == next && one != other);
    }

    /// Two servers write every 200 ms, are silent from 2 s to 5 s, and then go on. Both write a vote at 4.8 s.
    #[test]
    fn an_aim_selects_a_change_and_then_counts_its_writes() {
        let [log, vote] = [FileClass(0), FileClass(1)];
        for (is_second, writes, expected) in
            [(false, 0, (1, 5_000)), (true, 0, (0, 5_000)), (true, 2, (0, 5_400))]
        {
            let mut changes = Changes { aim: Some(Aim::new(is_second, writes)), ..Changes::default() };
            let mut hits = Vec::new();
            for millis in (0..=2_000).chain(4_800..9_000).filter(|millis| millis % 200 == 0) {
                for node in [NodeId(1), NodeId(0)] {
                    let class = if millis == 4_800 { vote } else { log };
                    let fired = changes.handle_write((node, class), Duration::from_millis(millis));
                    hits.extend(fired.map(|fired| ((fired.node.0, millis), fired.peer)));
                }
            }
            assert_eq!(hits, [(expected, Some(NodeId(1)))]);
            assert_eq!(changes.last_replication, Some((NodeId(1), Duration::from_millis(8_800))));
        }
    }
}
