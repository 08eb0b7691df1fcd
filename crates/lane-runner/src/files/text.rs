//! Reads and updates text files that people, editors and merges have changed.

use std::fs::{self, File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

/// Decodes UTF-8, or UTF-16 if a byte-order mark or zero bytes show it. All line breaks become `\n`.
pub(super) fn decode(bytes: &[u8]) -> Result<String, DecodeError> {
    let text = match bytes {
        [0xef, 0xbb, 0xbf, rest @ ..] => from_utf8(rest)?,
        [0xff, 0xfe, rest @ ..] => from_utf16(rest, u16::from_le_bytes)?,
        [0xfe, 0xff, rest @ ..] => from_utf16(rest, u16::from_be_bytes)?,
        // UTF-16 without a byte-order mark: every file of ours begins with an ASCII character.
        [first, 0, ..] if *first != 0 => from_utf16(bytes, u16::from_le_bytes)?,
        [0, second, ..] if *second != 0 => from_utf16(bytes, u16::from_be_bytes)?,
        _ => from_utf8(bytes)?,
    };
    let text = text.replace("\r\n", "\n").replace(['\r', '\u{85}', '\u{2028}', '\u{2029}'], "\n");
    match text.find('\0') {
        Some(at) => Err(DecodeError::Zero { line_number: line_number(&text[..at]) }),
        None => Ok(text),
    }
}

fn from_utf8(bytes: &[u8]) -> Result<String, DecodeError> {
    match str::from_utf8(bytes) {
        Ok(text) => Ok(text.to_owned()),
        Err(error) => {
            let before = String::from_utf8_lossy(&bytes[..error.valid_up_to()]);
            Err(DecodeError::Encoding { line_number: line_number(&before) })
        }
    }
}

fn from_utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, DecodeError> {
    let (pairs, rest) = bytes.as_chunks::<2>();
    let mut text = String::new();
    for character in char::decode_utf16(pairs.iter().map(|pair| unit(*pair))) {
        text.push(character.map_err(|_| DecodeError::Encoding { line_number: line_number(&text) })?);
    }
    if rest.is_empty() { Ok(text) } else { Err(DecodeError::Encoding { line_number: line_number(&text) }) }
}

fn line_number(before: &str) -> usize {
    1 + before.matches('\n').count()
}

/// A file is not text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum DecodeError {
    #[error("line {line_number} is not UTF-8: save the file in that encoding")]
    Encoding { line_number: usize },
    #[error("line {line_number} has a zero byte, so the file is corrupt: restore an earlier version")]
    Zero { line_number: usize },
}

/// A line without its comment and outer spaces, or `None` if nothing is left. No word of these files contains a `#`.
pub(super) fn content(line: &str) -> Option<&str> {
    let content = line.split('#').next().unwrap_or_default().trim_matches(is_blank);
    (!content.is_empty()).then_some(content)
}

/// The words of a line.
pub(super) fn words(content: &str) -> impl Iterator<Item = &str> {
    content.split(is_blank).filter(|word| !word.is_empty())
}

/// Whitespace, and invisible characters that copied text may contain.
fn is_blank(character: char) -> bool {
    character.is_whitespace() || matches!(character, '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}')
}

/// The start of `content`, for an error message.
pub(super) fn excerpt(content: &str) -> String {
    content.chars().take(EXCERPT_CHARACTERS).collect()
}

const EXCERPT_CHARACTERS: usize = 80;

/// A marker line of an unfinished merge.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Marker {
    /// Begins the lines of the first branch.
    Ours,
    /// Begins the lines of the common ancestor.
    Base,
    /// Begins the lines of the other branch.
    Theirs,
    /// Ends the conflict.
    End,
}

/// Parses a marker line: seven equal characters, then nothing or a space.
pub(super) fn marker(line: &str) -> Option<Marker> {
    let kinds = [('<', Marker::Ours), ('|', Marker::Base), ('=', Marker::Theirs), ('>', Marker::End)];
    kinds.into_iter().find_map(|(character, kind)| {
        let rest = line.strip_prefix(character.to_string().repeat(7).as_str())?;
        (rest.is_empty() || rest.starts_with(' ')).then_some(kind)
    })
}

/// Replaces the text of the file at `path` with the result of `change`, in one atomic step. Does nothing if the text
/// stays the same.
///
/// Updates by several processes run one after the other. A reader sees either the old file or the new one. `change`
/// gets `None` if there is no file. The file keeps its kind of line breaks.
pub(super) fn update<E>(path: &Path, change: impl FnOnce(Option<&[u8]>) -> Result<String, E>) -> Result<(), E>
where
    E: From<io::Error>,
{
    // A symbolic link stays a link.
    let path = fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    let dir = match path.parent() {
        Some(dir) if dir != Path::new("") => dir.to_owned(),
        _ => PathBuf::from("."),
    };
    // The lock is on the directory, because each update replaces the file. Some network drives have no locks; there,
    // reading the file as late as possible reduces the risk.
    let lock = File::open(&dir)?;
    let _ = lock.lock();
    let before = match fs::read(&path) {
        Ok(bytes) => Some(bytes),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => return Err(error.into()),
    };
    let mut after = change(before.as_deref())?;
    if before.as_ref().is_some_and(|before| before.windows(2).any(|pair| pair == b"\r\n")) {
        after = after.replace('\n', "\r\n");
    }
    if before.as_deref() == Some(after.as_bytes()) {
        return Ok(());
    }
    // A temporary file is private by default, but this one is for all users. The umask still applies.
    let permissions = match fs::metadata(&path) {
        Ok(metadata) => metadata.permissions(),
        Err(_) => Permissions::from_mode(0o666),
    };
    let mut file = tempfile::Builder::new().permissions(permissions).tempfile_in(&dir)?;
    file.write_all(after.as_bytes())?;
    file.as_file().sync_all()?;
    file.persist(&path).map_err(|error| error.error)?;
    Ok(())
}
