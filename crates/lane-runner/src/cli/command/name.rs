//! The name of a command's lane. Lock files store these names, so they never change.

use std::ffi::OsStr;
use std::path::Path;

use xxhash_rust::xxh3::xxh3_64;

use crate::cli::command::args::Subject;
use crate::command::project::Project;

/// A lane name that is equal for equal commands, in any checkout: `command/tar-1a2b3c4d`.
pub(super) fn name_of(subject: Subject, project: &Project, input: Option<&[u8]>) -> String {
    let (group, word) = match &subject.test {
        Some(test) => ("test", test.to_ascii_lowercase()),
        None => (
            "command",
            subject
                .words
                .first()
                .and_then(|program| Path::new(program).file_name())
                .unwrap_or_default()
                .to_string_lossy()
                .to_ascii_lowercase(),
        ),
    };
    let parts = word
        .trim_start_matches(|first: char| !first.is_ascii_lowercase())
        .split(|other: char| !other.is_ascii_alphanumeric());
    let mut slug = parts.filter(|part| !part.is_empty()).collect::<Vec<_>>().join("-");
    slug.truncate(SLUG_BYTES_MAX);
    let slug = if slug.is_empty() { "run" } else { &slug };
    let start = project.start.strip_prefix(&project.root).unwrap_or(&project.start);
    let typed = Subject { stdin: None, project: None, ..subject }.render_with(hashed_form);
    let identity =
        [typed.as_bytes(), start.as_os_str().as_encoded_bytes(), input.unwrap_or_default()].join(&0);
    format!("{group}/{slug}-{:08x}", xxh3_64(&identity) >> 32)
}

/// The form of a word in the hash. It must not follow a library's way of quoting, which may change.
fn hashed_form(word: &OsStr) -> String {
    let is_plain = |character: char| character.is_ascii_alphanumeric() || "/._-+".contains(character);
    match word.to_str().filter(|text| !text.contains(char::is_control)) {
        Some(text) if !text.is_empty() && text.chars().all(is_plain) => text.to_owned(),
        Some(text) => format!("'{}'", text.replace('\'', r"'\''")),
        None => format!("$'{}'", word.as_encoded_bytes().escape_ascii()),
    }
}

const SLUG_BYTES_MAX: usize = 60;
