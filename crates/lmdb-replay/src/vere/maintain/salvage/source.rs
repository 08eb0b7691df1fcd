//! A data file that may be corrupt in any way, and its events.

use std::fs::File;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use samestep_lmdb_log::page_scan::{self, Found};
use samestep_lmdb_log::{DataFile, Events, Layout, Limits, MetaChoice, OpenError, ReadError};
use samestep_noun::{CueError, Noun};

use crate::vere::event::{StoredEvent, zero_pages};
use crate::vere::meta::MetaRecord;
use crate::vere::ranges::Ranges;
use crate::vere::survey::events_of;

/// A data file and its events.
pub(super) struct Source {
    pub(super) path: PathBuf,
    /// The event before the first one that the file should have, according to its name.
    pub(super) number: u64,
    /// Why the file cannot be opened normally, if it cannot.
    pub(super) problem: Option<String>,
    /// Events in its tree with a valid noun.
    pub(super) good: Ranges,
    /// Events in its tree with a corrupt value.
    pub(super) corrupt: Ranges,
    /// Whether the whole tree was read without corruption.
    pub(super) is_whole: bool,
    /// Whether the file cannot have had newer events than those that were read.
    pub(super) has_certain_end: bool,
    /// The last event of the file, according to the number of events in its table.
    pub(super) claimed_last: Option<u64>,
    reader: Option<Arc<File>>,
    file: Option<DataFile>,
    page_bytes: usize,
}

impl Source {
    /// Opens the file, even if it is corrupt, and reads all its events.
    pub(super) fn open(path: &Path, number: u64) -> Self {
        let mut source = Self {
            path: path.to_owned(),
            number,
            problem: None,
            good: Ranges::default(),
            corrupt: Ranges::default(),
            is_whole: false,
            has_certain_end: false,
            claimed_last: None,
            reader: None,
            file: None,
            page_bytes: PAGE_BYTES_USUAL,
        };
        let reader = match File::open(path) {
            Ok(reader) => Arc::new(reader),
            Err(error) => {
                source.problem = Some(error.to_string());
                return source;
            }
        };
        let file = match DataFile::with_reader(Arc::clone(&reader), MetaChoice::Newest) {
            Ok(file) => {
                source.has_certain_end = true;
                Some(file)
            }
            Err(error) => {
                // In a truncated file both meta pages are sound, and the newer one has the number of events.
                source.has_certain_end = matches!(error, OpenError::Truncated { .. });
                source.problem = Some(error.to_string());
                DataFile::with_reader(Arc::clone(&reader), MetaChoice::Surviving).ok()
            }
        };
        let file = file.map(|file| file.with_limits(Limits::default().value_bytes_max(u64::MAX)));
        source.page_bytes = match &file {
            Some(file) => file.page_bytes(),
            None => page_scan::page_bytes(&*reader).ok().flatten().unwrap_or(PAGE_BYTES_USUAL),
        };
        (source.reader, source.file) = (Some(reader), file);
        source.take_inventory();
        source
    }

    fn take_inventory(&mut self) {
        let Some(file) = &self.file else { return };
        let Ok(table) = file.table(Layout::VERE.events_table.as_bytes()) else {
            self.has_certain_end = false;
            return;
        };
        self.is_whole = true;
        let Some(table) = table else { return };
        let mut events = match events_of(file, table) {
            Ok(events) => events,
            // The tree is not in the order of the events. A scan of its pages finds them, and the count is still right.
            Err(ReadError::NoIntegerKeys) => {
                self.is_whole = false;
                self.claimed_last = Some(self.number.saturating_add(table.record.entries));
                return;
            }
            Err(_) => {
                (self.is_whole, self.has_certain_end) = (false, false);
                return;
            }
        };
        loop {
            match events.next_event() {
                Ok(Some(event)) if is_plausible(event.value, self.page_bytes) => {
                    self.good.insert(event.number);
                }
                Ok(Some(event)) => self.corrupt.insert(event.number),
                Ok(None) => break,
                Err(error) => {
                    self.is_whole = false;
                    if !events.skip_damage(&error) {
                        break;
                    }
                }
            }
        }
        // If no event was missing before the corruption, the number of events gives the last one.
        let first = [self.good.first(), self.corrupt.first()].into_iter().flatten().min();
        let first = if self.is_whole { first } else { Some(self.number.saturating_add(1)) };
        self.claimed_last = first.map(|first| first.saturating_add(table.record.entries).saturating_sub(1));
    }

    /// The last event in the tree, good or corrupt.
    pub(super) fn last(&self) -> Option<u64> {
        self.good.last().max(self.corrupt.last())
    }

    pub(super) fn has_events(&self) -> bool {
        self.last().is_some()
    }

    pub(super) fn meta(&self) -> Option<MetaRecord> {
        MetaRecord::read(self.file.as_ref()?).ok()
    }

    /// Searches for events on pages outside any tree.
    pub(super) fn scan(&self, wanted: &[RangeInclusive<u64>]) -> Result<Option<Found>, ReadError> {
        let Some(reader) = &self.reader else { return Ok(None) };
        let is_plausible = |value: &[u8]| is_plausible(value, self.page_bytes);
        page_scan::scan(&**reader, self.page_bytes, wanted, is_plausible).map(Some)
    }

    /// The value of an event that [`Self::scan`] found.
    pub(super) fn found_value(&self, found: &Found, number: u64) -> Option<Vec<u8>> {
        found.value(&**self.reader.as_ref()?, number)
    }

    /// The events in the tree from number `from` on, without those that are lost.
    pub(super) fn stream(&self, from: u64) -> Option<Stream> {
        let file = self.file.as_ref()?;
        let table = file.table(Layout::VERE.events_table.as_bytes()).ok()??;
        let mut events = events_of(file, table).ok()?;
        events.seek(from);
        let mut stream = Stream { events, head: None };
        stream.advance();
        Some(stream)
    }
}

/// The readable events of one source, oldest first.
pub(super) struct Stream {
    events: Events,
    /// The next event.
    pub(super) head: Option<(u64, Vec<u8>)>,
}

impl Stream {
    pub(super) fn advance(&mut self) {
        self.head = loop {
            match self.events.next_event() {
                Ok(event) => break event.map(|event| (event.number, event.value.to_vec())),
                Err(error) => {
                    if !self.events.skip_damage(&error) {
                        break None;
                    }
                }
            }
        };
    }
}

/// Whether a value can be that of an event: a mug and a valid jam, without a lost page. A noun that is too large to
/// decode here counts as valid.
fn is_plausible(value: &[u8], page_bytes: usize) -> bool {
    let is_noun = |jam| match Noun::cue(jam) {
        Ok(_) | Err(CueError::MemoryLimit { .. }) => true,
        Err(_) => false,
    };
    StoredEvent::decode(value).is_ok_and(|event| event.jam.last() != Some(&0) && is_noun(event.jam))
        && zero_pages(value, page_bytes) == 0
}

/// The page size if no page has it.
const PAGE_BYTES_USUAL: usize = 4096;
