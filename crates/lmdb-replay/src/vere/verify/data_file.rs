//! Checks one data file: its pages, its META and its events.

use std::error::Error;
use std::fmt::Write as _;
use std::io;
use std::path::Path;

use samestep_lmdb_log::structure::{self, DamagedPage};
use samestep_lmdb_log::{DataFile, Layout, OpenError, PageProblem, ReadError};

use crate::vere::finding::Problem;
use crate::vere::meta::{MetaRecord, TABLE};
use crate::vere::ranges::Ranges;
use crate::vere::survey::{DataError, DataSurvey};
use crate::vere::verify::collect::Position;
use crate::vere::verify::events::Events;
use crate::vere::verify::{Check, Depth};

/// The result of checking a data file's pages, before its events are read.
pub(super) struct Opened<'s> {
    /// `None` if META, or the first or last event, cannot be read.
    pub(super) data: Option<&'s DataSurvey>,
    /// Corrupt pages. The lost events are known only after all events were read.
    pub(super) pages: Vec<(Position, DamagedPage)>,
}

impl Check<'_> {
    /// Checks the pages and the meta pages of a file.
    pub(super) fn data<'s>(&mut self, path: &Path, survey: &'s Result<DataSurvey, DataError>) -> Opened<'s> {
        let mut pages = Vec::new();
        let file = match DataFile::open(path) {
            Ok(file) => file,
            Err(error) => {
                self.add(path, open_problem(&error));
                return Opened { data: None, pages };
            }
        };
        let missing_pages = (file.meta().last_page + 1).saturating_sub(file.page_count());
        if missing_pages > 0 {
            self.add(path, Problem::ShortButFree { missing_pages });
        }
        if let [Some(a), Some(b)] = file.metas() {
            // Transaction n writes meta page n modulo 2. Both pages have transaction 0 in a file without a commit.
            let is_fresh = (a.transaction, b.transaction) == (0, 0);
            if !is_fresh && (a.transaction.abs_diff(b.transaction) != 1 || a.transaction % 2 != 0) {
                let problem = Problem::MetaTransactions { first: a.transaction, second: b.transaction };
                self.add(path, problem);
            }
        }
        match structure::check(&file) {
            Ok(structure) => {
                pages = structure.damages.into_iter().map(|page| (self.findings.reserve(), page)).collect();
                if structure.more_damages > 0 {
                    self.add(path, Problem::MorePages { count: structure.more_damages });
                }
                if structure.leaked_pages > 0 {
                    self.add(path, Problem::Leaked { pages: structure.leaked_pages });
                }
            }
            Err(error) => self.add(path, Problem::Unreadable { why: chain(&error) }),
        }
        match survey {
            Err(DataError::Open(error)) => self.add(path, open_problem(error)),
            // Vere has no comparator of its own, so the order of META is corruption.
            Err(DataError::Read(ReadError::Damaged {
                page,
                problem: problem @ PageProblem::Order { .. },
                lost,
            })) if !lost.is_events && pages.iter().all(|(_, found)| found.page != *page) => {
                let table = Some(TABLE.to_owned());
                let found = DamagedPage { table, page: *page, problem: *problem, lost: *lost };
                pages.push((self.findings.reserve(), found));
            }
            Err(DataError::Read(ReadError::NoIntegerKeys)) => {
                self.add(path, Problem::NoIntegerKeys);
                pages.retain_mut(|(_, page)| forget_keys(page));
            }
            // Corrupt pages are reported later, when the lost events are known.
            Err(DataError::Read(ReadError::Damaged { page, .. })) => {
                // A corrupt page in the table of names hides the table of events.
                let hiding = |(_, found): &&mut (Position, DamagedPage)| found.page == *page;
                if let Some((_, found)) = pages.iter_mut().find(hiding) {
                    found.lost.is_events |= found.table.is_none();
                }
            }
            Err(DataError::Read(error)) => self.add(path, read_problem(error)),
            Ok(_) => {}
        }
        Opened { data: survey.as_ref().ok(), pages }
    }

    /// Checks the events of a file whose META, or first or last event, cannot be read.
    pub(super) fn unknown_events(
        &mut self,
        path: &Path,
        pages: Vec<(Position, DamagedPage)>,
        own: (u64, Option<u64>),
    ) {
        let mut read = None;
        if !pages.is_empty() && self.depth == Depth::Events {
            let meta = DataFile::open(path).ok().and_then(|file| MetaRecord::read(&file).ok());
            let life = self.boot_events(meta.as_ref());
            read = Some(self.walk(path, Events::new(None, life)));
        }
        self.pages(path, pages, own, read.as_ref());
    }

    /// Reports the corrupt pages of a file that should contain the events `own`. Of these, those that were not `read`
    /// are lost.
    pub(super) fn pages(
        &mut self,
        path: &Path,
        pages: Vec<(Position, DamagedPage)>,
        own: (u64, Option<u64>),
        read: Option<&Ranges>,
    ) {
        for (position, mut page) in pages {
            let problem = if page.lost.is_events && narrow(&mut page, own, read) {
                Problem::PageSpared(page)
            } else {
                Problem::Page(page)
            };
            self.findings.add_at(position, path, problem);
        }
    }

    pub(super) fn meta(&mut self, path: &Path, meta: &MetaRecord) {
        for issue in &meta.issues {
            self.add(path, Problem::Meta(*issue));
        }
        let Some(found) = meta.identity() else { return };
        let Some((expected, other)) = self.identity.clone() else { return };
        let pairs = [
            ("who", found.who.to_string(), expected.who.to_string()),
            ("fake", found.is_fake.to_string(), expected.is_fake.to_string()),
            ("life", found.life.to_string(), expected.life.to_string()),
        ];
        for (key, found, expected) in pairs {
            if found != expected {
                self.add(path, Problem::MetaDiffers { key, found, expected, other: other.clone() });
            }
        }
    }

    pub(super) fn life(&mut self, path: &Path, data: &DataSurvey) {
        let last = data.bounds.map_or(0, |(_, last)| last);
        if let Some(life) = data.meta.life
            && u64::from(life) > last
        {
            self.add(path, Problem::Life { life, last });
        }
    }

    /// Checks every event, or only their number, and then reports the corrupt pages.
    pub(super) fn events(
        &mut self,
        path: &Path,
        data: &DataSurvey,
        pages: Vec<(Position, DamagedPage)>,
        own: (u64, Option<u64>),
    ) {
        let mut read = None;
        if let Some((first, last)) = data.bounds {
            if self.depth == Depth::Events {
                let life = self.boot_events(Some(&data.meta));
                read = Some(self.walk(path, Events::new(Some(own.0), life)));
            } else if last.checked_sub(first).and_then(|count| count.checked_add(1)) != Some(data.entries) {
                self.add(path, Problem::Count { entries: data.entries, first, last });
            }
        }
        self.pages(path, pages, own, read.as_ref());
    }

    /// Number of events that boot the ship, from the file's own META or from another one. If there is none, no event is
    /// checked as a job.
    fn boot_events(&self, meta: Option<&MetaRecord>) -> u64 {
        let others = self.identity.as_ref().map(|(identity, _)| identity.life);
        meta.and_then(|meta| meta.life).or(others).map_or(u64::MAX, u64::from)
    }

    /// Reads all events of a file, and returns their numbers.
    fn walk(&mut self, path: &Path, mut events: Events) -> Ranges {
        let findings = &mut self.findings;
        let mut found = |problem| findings.add(path, problem);
        match DataFile::open(path) {
            Ok(file) => {
                events.walk(&file, &mut |number| (self.progress)(number, self.last), &mut found);
            }
            Err(error) => found(open_problem(&error)),
        }
        self.events += events.count();
        events.into_read()
    }
}

/// Reduces the events that are lost with a page to the file's `own` events that were not `read`. Returns `true` if none
/// is left.
fn narrow(page: &mut DamagedPage, own: (u64, Option<u64>), read: Option<&Ranges>) -> bool {
    let lost = &mut page.lost;
    lost.first = lost.first.max(Some(own.0));
    lost.last = match (lost.last, own.1) {
        (Some(here), Some(end)) => Some(here.min(end)),
        (here, end) => here.or(end),
    };
    let (Some(first), Some(read)) = (lost.first, read) else { return false };
    let missing = read.missing(first, lost.last.unwrap_or(u64::MAX));
    if missing.is_empty() {
        return true;
    }
    lost.first = missing.first();
    lost.last = lost.last.and(missing.last());
    false
}

/// Removes the conclusions from the keys of a table of events without integer keys. Returns whether the page is still
/// corrupt.
fn forget_keys(page: &mut DamagedPage) -> bool {
    if page.table.as_deref() != Some(Layout::VERE.events_table) {
        return true;
    }
    page.lost.first = None;
    page.lost.last = None;
    !matches!(page.problem, PageProblem::Order { .. })
}

fn open_problem(error: &OpenError) -> Problem {
    match error {
        OpenError::Io(source) if source.kind() == io::ErrorKind::NotFound => {
            Problem::Unopenable { why: "there is no data file".to_owned(), is_truncated: false }
        }
        OpenError::Io(_) => Problem::Unreadable { why: chain(error) },
        _ => Problem::Unopenable {
            why: chain(error),
            is_truncated: matches!(error, OpenError::Truncated { .. }),
        },
    }
}

pub(super) fn read_problem(error: &ReadError) -> Problem {
    let why = chain(error);
    match error {
        ReadError::Io { .. } | ReadError::Changed => Problem::Unreadable { why },
        _ => Problem::Unopenable { why, is_truncated: false },
    }
}

/// An error with its causes.
fn chain(error: &dyn Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        // Writing to a string cannot fail.
        let _grown = write!(text, ": {error}");
        cause = error.source();
    }
    text
}
