//! Checks the events of one data file.

use samestep_noun::{CueError, Noun, Skimmer};

use crate::vere::event::{StoredEvent, zero_pages};
use crate::vere::finding::Problem;
use crate::vere::job::{Job, JobError};
use crate::vere::ranges::Ranges;
use crate::vere::survey::events_of;
use crate::vere::verify::data_file::read_problem;
use samestep_lmdb_log::DataFile;
use samestep_lmdb_log::Layout;
use samestep_lmdb_log::ReadError;

/// The state of a check of events.
pub(super) struct Events {
    /// The next expected number, if it is known.
    expected: Option<u64>,
    /// Number of events that boot the ship. Later events are jobs.
    life: u64,
    count: u64,
    /// The events that were read, sound or not.
    read: Ranges,
    /// The date of the last job, and its number.
    now: Option<(u128, u64)>,
    /// The last event with a mug.
    mugged: Option<u64>,
    skimmer: Skimmer,
}

impl Events {
    pub(super) fn new(first: Option<u64>, life: u64) -> Self {
        Self {
            expected: first,
            life,
            count: 0,
            read: Ranges::default(),
            now: None,
            mugged: None,
            skimmer: Skimmer::default(),
        }
    }

    pub(super) fn count(&self) -> u64 {
        self.count
    }

    pub(super) fn into_read(self) -> Ranges {
        self.read
    }

    /// Reads all events, and skips corrupt pages. Calls `progress` for every event and `found` for every problem.
    pub(super) fn walk(
        &mut self,
        file: &DataFile,
        progress: &mut dyn FnMut(u64),
        found: &mut dyn FnMut(Problem),
    ) {
        let table = file.table(Layout::VERE.events_table.as_bytes());
        let mut events = match table.and_then(|table| table.map(|table| events_of(file, table)).transpose()) {
            Ok(Some(events)) => events,
            // The check of the pages has already reported the corrupt page, or the form of the keys.
            Ok(None) | Err(ReadError::Damaged { .. } | ReadError::NoIntegerKeys) => return,
            Err(error) => return found(read_problem(&error)),
        };
        loop {
            let error = match events.next_event() {
                Ok(Some(event)) => {
                    self.event(event.number, event.value, file.page_bytes(), found);
                    progress(event.number);
                    continue;
                }
                Ok(None) => return,
                Err(error) => error,
            };
            match &error {
                // Already reported too. Continue after the corruption.
                ReadError::Damaged { lost, .. } => {
                    self.expected = lost.last.and_then(|last| last.checked_add(1)).max(self.expected);
                }
                ReadError::TooLong { .. } => {
                    if let Some(number) = self.expected {
                        found(Problem::TooLarge { number });
                        self.read.insert(number);
                    }
                    self.expected = self.expected.and_then(|number| number.checked_add(1));
                }
                error => return found(read_problem(error)),
            }
            if !events.skip_damage(&error) {
                return;
            }
        }
    }

    fn event(&mut self, number: u64, value: &[u8], page_bytes: usize, found: &mut dyn FnMut(Problem)) {
        if let Some(first) = self.expected.filter(|expected| number > *expected) {
            found(Problem::Gap { first, last: number - 1 });
        }
        self.expected = Some(number.saturating_add(1));
        self.count += 1;
        self.read.insert(number);
        let problem = match StoredEvent::decode(value) {
            Ok(event) => {
                if let Some(problem) = self.mug(number, event.mug) {
                    found(problem);
                }
                // If a page was lost, the noun is corrupt too. That is not a separate finding.
                match zero_pages(value, page_bytes) {
                    0 => self.noun(number, event.jam),
                    pages => Some(Problem::ZeroPages { number, pages }),
                }
            }
            Err(problem) => Some(Problem::Event { number, problem }),
        };
        if let Some(problem) = problem {
            found(problem);
        }
    }

    /// Events of the boot sequence can be any nouns. Later ones are jobs with a date.
    fn noun(&mut self, number: u64, jam: &[u8]) -> Option<Problem> {
        let now = if number <= self.life {
            Noun::cue(jam).map(|_| None).map_err(JobError::from)
        } else if let Some(now) = self.skimmer.first_of_tuple(jam, JOB_ITEMS) {
            Ok(Some(now))
        } else {
            Job::cue(jam).map(|job| Some(job.now))
        };
        match now {
            Ok(None) => None,
            Ok(Some(now)) => {
                let before = self.now.filter(|(last, _)| now < *last).map(|(_, before)| before);
                self.now = Some((now, number));
                before.map(|before| Problem::Date { number, before })
            }
            // Memory ran out here. The event may be sound.
            Err(JobError::Cue(CueError::MemoryLimit { .. })) => Some(Problem::TooLarge { number }),
            Err(error) => Some(Problem::Job { number, why: error.to_string() }),
        }
    }

    /// Boot events have no mug. After the first event with a mug, every event has one.
    fn mug(&mut self, number: u64, mug: u32) -> Option<Problem> {
        match (mug, self.mugged) {
            (0, Some(before)) if number > self.life => Some(Problem::MugZero { number, before }),
            (0, _) => None,
            _ => {
                self.mugged = Some(number);
                None
            }
        }
    }
}

/// A job is `[now wire tag data]`.
const JOB_ITEMS: usize = 4;
