//! Decodes text files that editors have saved.

/// Decodes UTF-8, or UTF-16 with a byte-order mark. All line breaks become `\n`.
pub(super) fn decode(bytes: &[u8]) -> Result<String, DecodeError> {
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    let text = text.replace("\r\n", "\n").replace(['\r', '\u{85}', '\u{2028}', '\u{2029}'], "\n");
    let is_no_text =
        |character| character == '\0' || is_malformed && character == char::REPLACEMENT_CHARACTER;
    match text.find(is_no_text) {
        Some(at) => Err(DecodeError { line_number: 1 + text[..at].matches('\n').count() }),
        None => Ok(text),
    }
}

/// A file is not text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line_number} is not text: save the file as UTF-8, or restore an earlier version")]
pub(crate) struct DecodeError {
    line_number: usize,
}
