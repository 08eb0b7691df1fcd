//! The body of a request that publishes several events.
//!
//! `serde_json` decodes only the strings. Its `Value` would take up to 100 times the memory of a hostile body.

use std::borrow::Cow;

use axum::body::Bytes;
use axum::http::StatusCode;
use base64::prelude::{BASE64_STANDARD, Engine};

use super::Failure;
use crate::handle::EVENTS_MAX;

/// The largest body, if the payloads may have `payload_bytes_max` together.
pub(super) fn body_bytes_max(payload_bytes_max: usize) -> usize {
    2 * payload_bytes_max + SYNTAX_BYTES_MAX
}

/// Returns the payloads of a JSON array such as `[{"text":"a"},{"base64":"/w=="}]`.
pub(super) fn parse(body: &[u8]) -> Result<impl Iterator<Item = Bytes> + use<>, Failure> {
    let mut parser = Parser { body, offset: 0 };
    // The payloads share one allocation, because another thread frees them, which is slow.
    let (mut payloads, mut ranges) = (Vec::with_capacity(body.len()), Vec::new());
    parser.expect(b'[', "`[`")?;
    loop {
        let start = payloads.len();
        parser.event(&mut payloads)?;
        if ranges.len() == EVENTS_MAX {
            let problem = format!("the batch exceeds the limit of {EVENTS_MAX} events");
            return Err(Failure(StatusCode::PAYLOAD_TOO_LARGE, problem));
        }
        ranges.push(start..payloads.len());
        if !parser.accept(b',') {
            break;
        }
    }
    parser.expect(b']', "`,` or `]`")?;
    if !parser.rest().is_empty() {
        return Err(malformed(parser.offset, "the end"));
    }
    let payloads = Bytes::from(payloads);
    Ok(ranges.into_iter().map(move |range| payloads.slice(range)))
}

struct Parser<'a> {
    body: &'a [u8],
    offset: usize,
}

impl<'a> Parser<'a> {
    /// Takes an event, and appends its payload to `out`.
    fn event(&mut self, out: &mut Vec<u8>) -> Result<(), Failure> {
        self.expect(b'{', "an event")?;
        let (start, field) = self.string()?;
        if field != "text" && field != "base64" {
            return Err(malformed(start, "the field `text` or `base64`"));
        }
        self.expect(b':', "`:`")?;
        let (start, value) = self.string()?;
        self.expect(b'}', "`}` after the event's only field")?;
        if field == "text" {
            out.extend_from_slice(value.as_bytes());
            return Ok(());
        }
        BASE64_STANDARD
            .decode_vec(value.as_bytes(), out)
            .map_err(|_| malformed(start, "standard base64 with padding"))
    }

    /// Takes a string, and returns it after its offset.
    fn string(&mut self) -> Result<(usize, Cow<'a, str>), Failure> {
        let (rest, start) = (self.rest(), self.offset);
        // Only a string with escapes needs a copy.
        let mut plain = serde_json::Deserializer::from_slice(rest).into_iter::<&str>();
        if let Some(Ok(string)) = plain.next() {
            self.offset += plain.byte_offset();
            return Ok((start, string.into()));
        }
        let mut escaped = serde_json::Deserializer::from_slice(rest).into_iter::<String>();
        let string = escaped.next().and_then(Result::ok).ok_or_else(|| malformed(start, "a valid string"))?;
        self.offset += escaped.byte_offset();
        Ok((start, string.into()))
    }

    fn expect(&mut self, byte: u8, expected: &str) -> Result<(), Failure> {
        if self.accept(byte) { Ok(()) } else { Err(malformed(self.offset, expected)) }
    }

    /// Takes `byte` if it is next.
    fn accept(&mut self, byte: u8) -> bool {
        let is_next = self.rest().first() == Some(&byte);
        self.offset += usize::from(is_next);
        is_next
    }

    /// Skips whitespace, and returns the bytes after it.
    fn rest(&mut self) -> &'a [u8] {
        while let Some(b' ' | b'\t' | b'\n' | b'\r') = self.body.get(self.offset) {
            self.offset += 1;
        }
        &self.body[self.offset..]
    }
}

fn malformed(offset: usize, expected: &str) -> Failure {
    let example = r#"[{"text":"order 1"},{"base64":"/w=="}]"#;
    let problem = format!("the batch lacks {expected} at offset {offset}: send JSON such as {example}");
    Failure(StatusCode::BAD_REQUEST, problem)
}

/// Room for brackets, field names and indentation: 64 bytes for each event.
const SYNTAX_BYTES_MAX: usize = 64 * EVENTS_MAX;
