//! The remarks beside a verdict. Code selects them by their kind, and only printers read their text.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::failure::escaped;

/// One remark.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Note {
    /// Decides where the note is shown, and how shards add it up.
    pub kind: NoteKind,
    /// Equal for two notes about the same fact.
    pub key: String,
    /// One line, without the label of its kind.
    pub text: String,
}

/// The meaning of a [`Note`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NoteKind {
    /// The result of saved failures.
    SavedFailure,
    /// A fault or a setting that no run had.
    NotTried,
    /// A part of the result that no check has covered.
    NotChecked,
    /// The progress under lasting faults.
    Progress,
    /// A problem on which a user can act.
    Warning,
    /// A statistic, or any other fact that needs no action.
    #[serde(other)]
    Detail,
}

impl NoteKind {
    /// A note whose text is also its key.
    pub fn note(self, text: impl Into<String>) -> Note {
        let text = text.into();
        Note { kind: self, key: text.clone(), text }
    }

    /// A note whose text can differ between shards.
    pub fn keyed(self, key: &str, text: impl Into<String>) -> Note {
        Note { kind: self, key: key.to_owned(), text: text.into() }
    }
}

impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let label = match self.kind {
            NoteKind::NotTried => "not tried: ",
            NoteKind::NotChecked => "not checked: ",
            NoteKind::Progress => "progress: ",
            NoteKind::Warning => "warning: ",
            NoteKind::SavedFailure | NoteKind::Detail => "",
        };
        write!(f, "{label}{}", escaped(&self.text))
    }
}

/// One line per note.
pub(crate) fn lines(notes: impl IntoIterator<Item = Note>) -> String {
    notes.into_iter().map(|note| note.to_string() + "\n").collect()
}
