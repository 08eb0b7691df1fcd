//! Reads a whole log, even if another process appends to it, rotates it and prunes it meanwhile.
//!
//! There is no moment at which a log in use can be read as a whole. So each pass reports whether the log changed.
//! Apparent corruption is read again, and only problems that every pass has found are reported.

use std::io;

use indicatif::{ProgressBar, ProgressStyle};

use super::{Failed, Outcome};
use crate::blocking::read_only::{self, PASSES_MAX, Source};
use crate::op::{DiskError, FileName, Op};
use crate::options::TailModel;
use crate::verify::{Depth, Finding, Problem, SegmentImage, Severity, Summary, Verify};

/// The result of all passes over a log.
#[derive(Debug)]
pub(super) struct Survey {
    pub(super) summary: Summary,
    pub(super) findings: Vec<Finding>,
    /// A process had the log open before, during or after the passes.
    pub(super) is_in_use: bool,
    /// The number of passes.
    pub(super) passes: u32,
}

impl Survey {
    pub(super) fn outcome(&self) -> Outcome {
        let is_unreadable = |finding: &Finding| matches!(finding.problem, Problem::Unreadable(_));
        if self.findings.iter().any(is_unreadable) {
            Outcome::Disk
        } else if self.findings.iter().any(|finding| finding.severity() > Severity::Note) {
            Outcome::Findings
        } else {
            Outcome::Sound
        }
    }

    pub(super) fn count(&self, severity: Severity) -> usize {
        self.findings.iter().filter(|finding| finding.severity() == severity).count()
    }
}

/// The result of one pass.
#[derive(Debug)]
pub(super) struct Pass {
    pub(super) summary: Summary,
    pub(super) findings: Vec<Finding>,
    pub(super) activity: Activity,
}

/// A segment that a pass has read.
#[derive(Debug)]
pub(super) struct ReadSegment<'a> {
    pub(super) segment: SegmentImage,
    pub(super) summary: &'a Summary,
    /// The log was in use when the pass began.
    pub(super) is_in_use: bool,
}

/// Whether the log changed while it was read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Activity {
    /// No process had it open.
    Idle,
    /// It was in use from the start, and was read with that in mind.
    Expected,
    /// It was opened during the pass, which assumed that nothing changes. The findings are meaningless.
    Unexpected,
}

/// Suspected problems of a log in use, over several passes.
#[derive(Debug, Default)]
pub(super) struct PersistentFindings {
    /// The problems that every pass has found; `None` before the first pass.
    findings_in_all: Option<Vec<Finding>>,
}

impl PersistentFindings {
    /// Adds the findings of a pass. Keeps only those that earlier passes have found, too.
    pub(super) fn intersect(&mut self, findings: &[Finding]) {
        let is_suspicious = |finding: &&Finding| finding.severity() > Severity::Note;
        let found = findings.iter().filter(is_suspicious);
        self.findings_in_all = Some(match self.findings_in_all.take() {
            None => found.cloned().collect(),
            Some(mut findings_in_all) => {
                findings_in_all.retain(|old| findings.iter().any(|new| is_same(old, new)));
                findings_in_all
            }
        });
    }

    /// The problems that every pass has found.
    pub(super) fn findings_in_all(&self) -> &[Finding] {
        self.findings_in_all.as_deref().unwrap_or_default()
    }
}

fn is_same(a: &Finding, b: &Finding) -> bool {
    (a.file, a.offset) == (b.file, b.offset) && a.problem.to_string() == b.problem.to_string()
}

/// Reads the log in `source`, and calls `visit` with each segment. If the log has to be read again, this starts from
/// the first one.
pub(super) fn survey(
    source: &mut impl Source,
    depth: Depth,
    mut visit: impl FnMut(SegmentImage, &Summary) -> Result<(), Failed>,
) -> Result<Survey, Failed> {
    let mut persistent = PersistentFindings::default();
    let mut passes = 0;
    loop {
        let Pass { summary, mut findings, activity } =
            pass(source, depth, |_, seen| visit(seen.segment, seen.summary))?;
        passes += 1;
        let is_in_use = activity != Activity::Idle;
        if activity == Activity::Expected {
            persistent.intersect(&findings);
            findings.retain(|finding| {
                finding.severity() == Severity::Note
                    || persistent
                        .findings_in_all()
                        .iter()
                        .any(|findings_in_all| is_same(findings_in_all, finding))
            });
        }
        let survey = Survey { summary, findings, is_in_use, passes };
        let is_reported = match activity {
            Activity::Idle => true,
            Activity::Expected => survey.outcome() == Outcome::Sound || passes >= PASSES_MAX,
            Activity::Unexpected => passes >= PASSES_MAX,
        };
        match (is_reported, activity) {
            (true, Activity::Unexpected) => return Err(Failed::InUse),
            (true, _) => return Ok(survey),
            (false, _) => {}
        }
    }
}

/// Reads the log in `source` once.
pub(super) fn pass<S: Source>(
    source: &mut S,
    depth: Depth,
    mut visit: impl FnMut(&mut S, ReadSegment<'_>) -> Result<(), Failed>,
) -> Result<Pass, Failed> {
    let is_in_use = is_open(source)?;
    let bounds = read_only::bounds(source);
    let mut verify = Verify::new(depth, TailModel::Sector);
    if is_in_use {
        verify = verify.while_in_use();
    }
    let mut findings = Vec::new();
    let bar = progress_bar();
    while let Some(mut op) = verify.poll_op() {
        let outcome = match source.perform(&mut op) {
            // A file that this user may not read is not corrupt.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                return Err(DiskError::new(&op, error).into());
            }
            outcome => outcome,
        };
        verify.handle_completion(op, outcome)?;
        while let Some(finding) = verify.poll_finding() {
            findings.push(finding);
        }
        bar.set_length(verify.summary().bytes);
        if let Some(segment) = verify.take_segment() {
            bar.inc(segment.bytes.len() as u64);
            visit(source, ReadSegment { segment, summary: verify.summary(), is_in_use })?;
        }
    }
    bar.finish_and_clear();
    let activity = if is_in_use {
        Activity::Expected
    } else if is_open(source)? || read_only::bounds(source) != bounds {
        Activity::Unexpected
    } else {
        Activity::Idle
    };
    Ok(Pass { summary: verify.summary().clone(), findings, activity })
}

/// Whether a process has the log open now.
fn is_open(source: &mut impl Source) -> Result<bool, Failed> {
    let lock = Op::Open { file: FileName::Lock };
    source.is_in_use().map_err(|error| DiskError::new(&lock, error).into())
}

/// A progress bar. It is hidden if the output is not a terminal.
fn progress_bar() -> ProgressBar {
    let style = ProgressStyle::with_template("{bar:40} {bytes}/{total_bytes} {bytes_per_sec} {eta}");
    ProgressBar::new(0).with_style(style.expect("the template of the progress bar must be valid"))
}
