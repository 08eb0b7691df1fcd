//! The results of the default rule for one file that has neither its old nor its new contents.

use std::fmt;

use samestep_sim::crash::FileState;
use serde::{Deserialize, Serialize};

#[derive(Clone, Serialize, Deserialize)]
pub(in crate::crash) enum Ruling {
    Bad(Effect),
    Repaired,
    Unchecked(Gap),
}

/// The behaviour of the next run on a bad file.
#[derive(Clone, Serialize, Deserialize)]
pub(in crate::crash) enum Effect {
    /// With the way in which it ends.
    Fails(String),
    /// It overwrites or removes this other file, which the command otherwise leaves alone.
    Overreaches(String),
    Discards,
    Keeps,
    Differs,
    Overwrites,
}

/// The order of effects, from the worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::crash) enum Harm {
    Failure,
    WrongContents,
    LostContents,
    /// The harm of a further state with a known cause, which has had no next run.
    Unknown,
}

/// The reason why the default rule cannot judge a file.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(in crate::crash) enum Gap {
    /// Its end is incomplete, and the next run does not fail on that.
    Append { is_read: bool },
    /// The next run makes it again, but needs none of its old contents.
    Rebuilt,
    /// It is outside of the directory, and the next run rebuilds it. In the directory for caches, that run may also ignore it.
    Cache,
    /// The next run overwrites it without reading it, but the command also saves another file.
    Overwritten,
    /// It is a store, and recovers to a version between two of its transactions.
    Commits,
    /// The next run accepts it, and it differs in each run.
    Varies,
    /// The command has replaced it after a failed write to another file, and has reported an error.
    SavedWithError,
    /// The command has replaced it after a failed write, and the calls show that this version is whole.
    LaterVersion,
    /// It is incomplete, and a file from which the command has made it is gone.
    SourceGone,
    /// It lacks an update after a failed write, and the command has exited with 0.
    Dropped,
    /// The next run fails with the whole file too, or has no verdict.
    Blocked,
}

/// The kinds of wrong contents, which a reader tends to treat differently.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(in crate::crash) enum Form {
    Missing,
    Empty,
    Zeros,
    /// Any other contents, such as a part of the new ones.
    Mixed,
}

impl Effect {
    pub(in crate::crash) const fn harm(&self) -> Harm {
        match self {
            Self::Fails(_) | Self::Overreaches(_) => Harm::Failure,
            Self::Discards | Self::Keeps | Self::Differs => Harm::WrongContents,
            Self::Overwrites => Harm::LostContents,
        }
    }
}

impl Gap {
    /// Whether the rule no longer holds for the file, so that the file cannot make a search pass.
    pub(in crate::crash) fn covers_file(self) -> bool {
        self != Self::LaterVersion
    }

    /// Whether such a file may have lost its data, so that no search can pass. The file had these `old` contents.
    pub(in crate::crash) const fn forbids_pass(self, old: Option<&FileState>) -> bool {
        match self {
            Self::Overwritten | Self::SourceGone | Self::Dropped | Self::Blocked => true,
            Self::Rebuilt | Self::Varies | Self::SavedWithError => {
                matches!(old, Some(FileState::File { len: 1.., .. }))
            }
            Self::Append { .. } | Self::Cache | Self::Commits | Self::LaterVersion => false,
        }
    }

    /// The text of a note about these `files`.
    pub(in crate::crash) fn describe(self, files: &str) -> String {
        match self {
            Self::Append { .. } => format!("the files to which the command only appends: {files}"),
            Self::Rebuilt => format!(
                "the files that a crash can destroy, and that the next run makes from nothing: {files}. \
                 That is harmless for a cache, but loses any other data in them"
            ),
            Self::Cache => {
                format!("the caches outside of this directory, which a crash may corrupt or lose: {files}")
            }
            Self::Overwritten => format!(
                "the files that a crash can destroy, and that the next run overwrites without reading them: {files}. \
                 That is harmless for a lock or a backup, but loses any other data in them"
            ),
            Self::SourceGone => format!(
                "the files that a crash can leave incomplete after the command has discarded a file that it has read: \
                 {files}. If they have its data, fsync them and their directory first"
            ),
            Self::Dropped => format!(
                "the files whose update the command drops on a full disk before it exits with 0: {files}. \
                 That is harmless for a cache, but any other command must report the error"
            ),
            Self::Blocked => format!(
                "the files that a crash can destroy, and that no next run could judge, because it fails for another reason: \
                 {files}. Use --check to test their contents"
            ),
            Self::Commits => format!(
                "the versions of {files} between the command's transactions. Use --check to test their contents"
            ),
            Self::Varies => format!(
                "the recovery of {files}, whose contents differ in each run. Use --check to test them"
            ),
            Self::SavedWithError => format!(
                "the files that the command replaces on a full disk before it exits with an error: {files}. \
                 Use --check to test their contents"
            ),
            Self::LaterVersion => format!(
                "the versions of {files} that the command saves only after a failed write. \
                 Use --check to test their contents"
            ),
        }
    }
}

impl Form {
    pub(in crate::crash) const fn of(state: FileState) -> Self {
        match state {
            FileState::Missing => Self::Missing,
            FileState::File { len: 0, .. } => Self::Empty,
            FileState::File { hash: 0, .. } => Self::Zeros,
            _ => Self::Mixed,
        }
    }
}

impl fmt::Display for Effect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the next run ")?;
        f.write_str(match self {
            Self::Fails(ending) => ending,
            Self::Overreaches(other) => return write!(f, "overwrites or removes {other}"),
            Self::Discards => "also discards the earlier contents of the file",
            Self::Keeps => "does not repair the file",
            Self::Differs => "exits with 0, but saves other contents than it does without a crash",
            Self::Overwrites => "overwrites the file without reading it, which recovers nothing",
        })
    }
}
