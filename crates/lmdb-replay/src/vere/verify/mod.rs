//! Checks a pier against every invariant that can be checked without running its kernel.

use std::fs;
use std::io;
use std::path::Path;

use samestep_lmdb_log::Layout;
use samestep_lmdb_log::lock::{self, LockState};

use crate::durable::OWN_TEMPORARY;
use crate::links;
use crate::vere::finding::{Finding, OLD_CHOP, OWN_CHOP, Problem, Severity};
use crate::vere::loss_record::{self, LossRecord};
use crate::vere::meta::Identity;
use crate::vere::pier::{DiskVersion, LOCK_FILE, Pier};
use crate::vere::start_points::{has_start, leads_to};
use crate::vere::survey::{EpochSurvey, Survey};
use crate::vere::verify::collect::Findings;
use crate::vere::verify::data_file::Opened;
use crate::vere::versions::{has_unknown_format, newer_disk_version, newer_lmdb_version, other_platform};

mod collect;
mod data_file;
mod events;

/// How much of a pier `verify` reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Depth {
    /// Reads every page, and the first and last event of each epoch.
    Pages,
    /// Reads every page and every event.
    Events,
}

/// The result of checking a pier.
#[derive(Debug)]
#[non_exhaustive]
pub struct Verified {
    /// An overview of the pier that was checked.
    pub survey: Survey,
    /// The findings, epoch by epoch. Many findings of one kind are merged into one [`Problem::Repeated`].
    pub findings: Vec<Finding>,
    /// Number of events that were read.
    pub events: u64,
}

impl Verified {
    /// Whether there is no finding above [`Severity::Note`].
    pub fn is_sound(&self) -> bool {
        self.findings.iter().all(|finding| finding.severity() == Severity::Note)
    }
}

/// Checks `pier`, and changes nothing.
///
/// A log or an epoch of a newer version gets one warning, and is not checked further.
///
/// With [`Depth::Events`], `progress` is called for each event, with its number and the number of the last event.
///
/// # Errors
///
/// An I/O error, if a directory or a text file cannot be read. All other problems are findings.
///
/// # Examples
///
/// ```
/// use samestep_lmdb_replay::lock::ProcessIds;
/// use samestep_lmdb_replay::vere::{Access, Depth, Pier, verify};
///
/// # use samestep_lmdb_replay::vere::maintain::{Appender, EpochFormat, PierSpec, create_pier};
/// # use samestep_lmdb_replay::vere::{DiskVersion, Identity, StoredEvent};
/// # use samestep_lmdb_replay::WriteOptions;
/// # let dir = tempfile::tempdir()?;
/// # let spec = PierSpec {
/// #     identity: Identity { who: 0, is_fake: true, life: 1 },
/// #     disk: DiskVersion::Epochs,
/// #     format: EpochFormat::Image,
/// #     runtime: "4.0".to_owned(),
/// #     write: WriteOptions::default().map_bytes(1 << 20),
/// # };
/// # let pier = create_pier(dir.path(), &spec)?;
/// # let boot = samestep_noun::Noun::from((1, 0, 0, 42)).jam();
/// # Appender::open(&pier, spec.write)?.append(&[StoredEvent { mug: 0, jam: &boot }])?;
/// # drop(pier);
/// let pier = Pier::open(dir.path(), Access::Read, ProcessIds::Honour)?;
/// let verified = verify(&pier, Depth::Events, |_, _| ())?;
/// assert!(verified.is_sound(), "{:?}", verified.findings);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub fn verify(pier: &Pier, depth: Depth, mut progress: impl FnMut(u64, u64)) -> io::Result<Verified> {
    let (survey, findings, events) = check(pier, depth, &mut progress)?;
    Ok(Verified { survey, findings: findings.by_cause(&pier.log_dir()), events })
}

/// Like [`verify`], but reports the findings of each file at its own path. Callers use it if only some files must be
/// sound.
pub(crate) fn verify_by_file(pier: &Pier, depth: Depth) -> io::Result<Verified> {
    let (survey, findings, events) = check(pier, depth, &mut |_, _| {})?;
    Ok(Verified { survey, findings: findings.by_file(), events })
}

fn check(
    pier: &Pier,
    depth: Depth,
    progress: &mut dyn FnMut(u64, u64),
) -> io::Result<(Survey, Findings, u64)> {
    let survey = Survey::of(pier)?;
    let last = survey.last().unwrap_or(0);
    let identity = most_common_identity(pier, &survey);
    // A newer version may keep its events and states elsewhere, so the rules of the known ones do not apply.
    let has_newer_epoch = survey.epochs.iter().any(|epoch| has_unknown_format(&epoch.path));
    let mut check = Check {
        findings: Findings::default(),
        events: 0,
        depth,
        last,
        progress,
        identity,
        has_start: has_newer_epoch || has_start(pier.root(), &survey),
    };
    if check.unknown_format(&pier.log_dir()) {
        return Ok((survey, check.findings, 0));
    }
    check.names(pier, &survey)?;
    if !has_newer_epoch || pier.log_dir().join(Layout::VERE.data_file).exists() {
        check.top(pier, &survey);
    }
    match survey.disk {
        DiskVersion::Epochs => {
            check.epochs(pier, &survey);
            if !survey.epochs.last().is_some_and(|newest| has_unknown_format(&newest.path)) {
                check.live_snapshot(pier, &survey);
            }
        }
        DiskVersion::Migrating => check.add(&pier.log_dir(), Problem::Migrating),
        DiskVersion::Flat => {
            if survey.epochs.iter().any(|epoch| epoch.data.as_ref().is_ok_and(|data| data.bounds.is_some())) {
                check.add(&pier.log_dir(), Problem::FlatAndEpochs);
            }
        }
    }
    if !check.has_start {
        check.add(&pier.log_dir(), Problem::NoStart { first: survey.first().unwrap_or(1) });
    }
    let Check { findings, events, .. } = check;
    Ok((survey, findings, events))
}

struct Check<'p> {
    findings: Findings,
    events: u64,
    depth: Depth,
    last: u64,
    progress: &'p mut dyn FnMut(u64, u64),
    /// The identity that most METAs have, and the path of a file with it.
    identity: Option<(Identity, String)>,
    /// Whether there is a state from which the log can be replayed.
    has_start: bool,
}

impl Check<'_> {
    fn add(&mut self, path: &Path, problem: Problem) {
        self.findings.add(path, problem);
    }

    /// Adds a finding if the data file in `dir` has a newer disk or LMDB version, or the format of another kind of host.
    /// Returns whether it has.
    fn unknown_format(&mut self, dir: &Path) -> bool {
        let lmdb = newer_lmdb_version(dir).map(|found| Problem::NewerLmdbVersion { found });
        let disk = || newer_disk_version(dir).map(|found| Problem::NewerDiskVersion { found });
        let platform = || other_platform(dir).map(|platform| Problem::OtherPlatform { platform });
        let Some(problem) = lmdb.or_else(disk).or_else(platform) else { return false };
        self.add(&dir.join(Layout::VERE.data_file), problem);
        true
    }

    /// Checks names: duplicate epochs, files instead of directories, leftovers, the lock file.
    fn names(&mut self, pier: &Pier, survey: &Survey) -> io::Result<()> {
        let log_dir = pier.log_dir();
        let mut entries: Vec<_> = fs::read_dir(&log_dir)?.collect::<io::Result<_>>()?;
        entries.sort_by_key(fs::DirEntry::file_name);
        for entry in entries {
            let (path, name) = (entry.path(), entry.file_name());
            let name = name.to_string_lossy();
            let is_epoch = Layout::VERE.parse_epoch_name(&name).is_some();
            match name.as_ref() {
                _ if is_epoch && !path.is_dir() => self.add(&path, Problem::EpochIsFile),
                "tmp" => self.add(&path, Problem::Leftover { what: "a migration to epochs" }),
                "chop" => self.add(&path, Problem::Leftover { what: OLD_CHOP }),
                name if name.starts_with(OWN_TEMPORARY) && name.contains("chop-") => {
                    self.add(&path, Problem::Leftover { what: OWN_CHOP });
                }
                name if name.starts_with(OWN_TEMPORARY) => {
                    self.add(&path, Problem::Leftover { what: "an interrupted samestep-lmdb command" });
                }
                _ => {}
            }
        }
        if let Some(record) = LossRecord::read(&log_dir)? {
            let path = log_dir.join(loss_record::FILE);
            if let Some(lost) = record.lost() {
                self.add(&path, Problem::SalvageLoss { lost });
            }
            if let Some(last) = record.end_unknown {
                self.add(&path, Problem::SalvageEnd { last });
            }
        }
        for pair in survey.epochs.windows(2) {
            if pair[0].number == pair[1].number {
                let (number, other) = (pair[0].number, pair[0].name.clone());
                self.add(&pair[1].path, Problem::SameEpoch { number, other });
            }
        }
        for epoch in &survey.epochs {
            for name in ["epoc.txt.tmp", "vere.txt.tmp"] {
                let path = epoch.path.join(name);
                if path.exists() {
                    self.add(&path, Problem::Leftover { what: "an interrupted write of a text file" });
                }
            }
        }
        if let Some(why) = survey.snapshot.defect.clone() {
            self.add(&pier.snapshot_dir(), Problem::SnapshotUnusable { why });
        }
        if survey.snapshot.has_patch() {
            self.add(&pier.snapshot_dir(), Problem::SnapshotPatch);
        }
        let lock = pier.root().join(LOCK_FILE);
        let stale = match pier.stale_lock() {
            Some(stale) => Some(stale.to_string()),
            None => match lock::probe(&lock)? {
                LockState::Stale(stale) => Some(stale.to_string()),
                _ => None,
            },
        };
        if let Some(why) = stale {
            self.add(&lock, Problem::StaleLock { why });
        }
        Ok(())
    }

    /// Checks the data file beside the epochs, or the flat log.
    fn top(&mut self, pier: &Pier, survey: &Survey) {
        let path = pier.log_dir().join(Layout::VERE.data_file);
        let Opened { data, mut pages } = self.data(&path, &survey.top);
        if survey.disk == DiskVersion::Epochs {
            // Usually the file beside the epochs has no events. So a corrupt page in its table of names probably hides
            // only META.
            for (_, page) in &mut pages {
                page.lost.is_events &= page.table.is_some();
            }
        }
        let Some(data) = data else { return self.unknown_events(&path, pages, (1, None)) };
        self.meta(&path, &data.meta);
        if survey.disk == DiskVersion::Epochs {
            self.pages(&path, pages, (1, None), None);
            if data.bounds.is_some() {
                self.add(&path, Problem::FlatAndEpochs);
            }
            return;
        }
        let first = data.bounds.map_or(1, |(first, _)| first);
        // A chop by Vere 2.x keeps only the last event, and moves the others to a directory `chop`.
        if first > 1 && !pier.has_old_chop() {
            self.add(&path, Problem::FirstEvent { expected: 1, found: first });
        }
        self.events(&path, data, pages, (first, None));
        self.life(&path, data);
    }

    fn epochs(&mut self, pier: &Pier, survey: &Survey) {
        if survey.epochs.is_empty() {
            self.add(&pier.log_dir(), Problem::NoEpoch);
        }
        let mut before: Option<&EpochSurvey> = None;
        for (at, epoch) in survey.epochs.iter().enumerate() {
            if has_unknown_format(&epoch.path) {
                if !self.unknown_format(&epoch.path) {
                    let text = epoch.epoc.text().unwrap_or_default().to_owned();
                    self.add(&epoch.path, Problem::EpocUnknown { text });
                }
                before = None;
                continue;
            }
            // An empty directory may be a mount point, so only its data file is reported, with that advice.
            let is_empty = fs::read_dir(&epoch.path).is_ok_and(|mut entries| entries.next().is_none());
            if !is_empty {
                self.texts(epoch);
            }
            let end = before.filter(|before| before.number != epoch.number).and_then(end_of);
            let first = epoch.data.as_ref().ok().and_then(|data| data.bounds).map(|(first, _)| first);
            // The events may follow those of the previous epoch even if the directory has a wrong name.
            let is_misnamed = end.is_some_and(|end| end != epoch.number && end.checked_add(1) == first);
            match (end, first) {
                (_, Some(first)) if is_misnamed => self.add(&epoch.path, Problem::EpochName { first }),
                // No event is missing, although the name suggests a gap. `FirstEvent` reports the overlap.
                (Some(end), Some(first))
                    if first <= end && end < epoch.number && end_of(epoch) >= Some(epoch.number) => {}
                (Some(end), _) if end != epoch.number => {
                    self.add(&epoch.path, Problem::EpochStart { expected: end, found: epoch.number });
                }
                _ => {}
            }
            let number = end.filter(|_| is_misnamed).unwrap_or(epoch.number);
            if !is_empty {
                self.start(pier, survey, epoch, number);
            }
            before = Some(epoch);
            let path = epoch.path.join(Layout::VERE.data_file);
            // The events that this epoch should have, according to its name and that of the next epoch.
            let next = survey.epochs[at + 1..].iter().map(|next| next.number);
            let own = (epoch.number.saturating_add(1), next.filter(|next| *next > epoch.number).min());
            if matches!(links::follow(&path), Ok(None)) {
                self.add(&path, Problem::NoDataFile { first: own.0, last: own.1 });
                continue;
            }
            let Opened { data, pages } = self.data(&path, &epoch.data);
            let Some(data) = data else {
                self.unknown_events(&path, pages, own);
                continue;
            };
            self.meta(&path, &data.meta);
            match data.bounds {
                None if at + 1 < survey.epochs.len() => self.add(&epoch.path, Problem::EmptyEpoch),
                Some((found, _))
                    if Some(found) != epoch.number.checked_add(1)
                        && !is_misnamed
                        && !(epoch.number == 0 && pier.has_old_chop())
                        && end.is_none_or(|end| end.saturating_add(1) < found || found <= epoch.number) =>
                {
                    let expected = epoch.number.saturating_add(1);
                    self.add(&path, Problem::FirstEvent { expected, found });
                }
                _ => {}
            }
            let first = first.unwrap_or(0);
            self.events(&path, data, pages, (first, own.1));
            if epoch.number == 0 {
                self.life(&path, data);
            }
        }
    }

    /// Checks the snapshot that an epoch starts from. Its event must be `number`.
    fn start(&mut self, pier: &Pier, survey: &Survey, epoch: &EpochSurvey, number: u64) {
        if number == 0 {
            return;
        }
        match epoch.snapshot.event {
            _ if !epoch.snapshot.is_whole() => {
                if let Some(why) = epoch.snapshot.defect.clone() {
                    self.add(&epoch.path, Problem::SnapshotUnusable { why });
                } else if leads_to(pier.root(), survey, number) {
                    self.add(&epoch.path, Problem::SnapshotMissing);
                } else if self.has_start {
                    self.add(&epoch.path, Problem::StartMissing);
                }
            }
            Some(found) if found != number => {
                self.add(&epoch.path, Problem::SnapshotElsewhere { found, expected: number });
            }
            _ => {}
        }
    }

    /// Checks that the live snapshot's event is between the start of the newest epoch and the end of the log.
    fn live_snapshot(&mut self, pier: &Pier, survey: &Survey) {
        let (Some(event), Some(newest)) = (survey.snapshot.event, survey.epochs.last()) else { return };
        // An old runtime may have appended to the log beside the epochs.
        let beside = survey.top.as_ref().ok().and_then(|data| data.bounds).map_or(0, |(_, last)| last);
        let Some(last) = end_of(newest).map(|last| last.max(beside)) else { return };
        if event > last {
            self.add(&pier.snapshot_dir(), Problem::SnapshotAhead { event, last });
        } else if event < newest.number {
            self.add(&pier.snapshot_dir(), Problem::SnapshotBehind { event, epoch: newest.number });
        }
    }

    fn texts(&mut self, epoch: &EpochSurvey) {
        use crate::vere::text::TextFile;
        match &epoch.epoc {
            TextFile::Missing => self.add(&epoch.path, Problem::EpocMissing),
            TextFile::Text(text) if text.is_empty() => self.add(&epoch.path, Problem::EpocEmpty),
            TextFile::Text(_) if epoch.version().is_some() => {}
            TextFile::Text(text) => self.add(&epoch.path, Problem::EpocUnknown { text: text.clone() }),
            TextFile::Garbage => self.add(&epoch.path, Problem::EpocUnknown { text: "no text".to_owned() }),
        }
        if epoch.vere == TextFile::Missing {
            self.add(&epoch.path, Problem::VereMissing);
        }
    }
}

/// The identity that most METAs have, and the path of the first file with it.
fn most_common_identity(pier: &Pier, survey: &Survey) -> Option<(Identity, String)> {
    let top = pier.log_dir();
    let epochs = survey.epochs.iter().map(|epoch| (epoch.path.as_path(), &epoch.data));
    let found: Vec<(Identity, &Path)> = [(top.as_path(), &survey.top)]
        .into_iter()
        .chain(epochs)
        .filter_map(|(path, data)| Some((data.as_ref().ok()?.meta.identity()?, path)))
        .collect();
    let votes = |identity: &Identity| found.iter().filter(|(other, _)| other == identity).count();
    // If several have the same number of votes, the first one wins. `max_by_key` returns the last one.
    let (identity, path) = found.iter().rev().max_by_key(|(identity, _)| votes(identity))?;
    Some((*identity, path.join(Layout::VERE.data_file).display().to_string()))
}

/// The last event of an epoch, or its number if it is empty. `None` if that is unknown.
fn end_of(epoch: &EpochSurvey) -> Option<u64> {
    let data = epoch.data.as_ref().ok()?;
    Some(data.bounds.map_or(epoch.number, |(_, last)| last))
}
