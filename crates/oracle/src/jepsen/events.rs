//! Splits the input into the texts of its events: lines, or the elements of one array.

use std::io::{self, BufRead};

use super::ReadError;

const BYTE_ORDER_MARK: &[u8] = b"\xEF\xBB\xBF";

#[derive(Clone, Copy)]
pub(super) struct Limits {
    pub(super) event_bytes: u64,
    pub(super) total_bytes: u64,
    pub(super) calls: u64,
}

/// Calls `handle` with the first line and the text of each event.
pub(super) fn for_each(
    mut input: impl BufRead,
    limits: Limits,
    mut handle: impl FnMut(u64, &[u8]) -> Result<(), ReadError>,
) -> Result<(), ReadError> {
    let mut splitter = Splitter::new(limits);
    loop {
        let bytes = match input.fill_buf() {
            Ok([]) => break,
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(source) => return Err(ReadError::Io { line: splitter.line, source }),
        };
        let mut length = 0;
        while length < bytes.len() {
            let (taken, is_complete) = splitter.push(&bytes[length..])?;
            length += taken;
            if is_complete {
                handle(splitter.event_line, &splitter.event)?;
                splitter.event.clear();
            }
        }
        input.consume(length);
    }
    if !splitter.event.is_empty() {
        handle(splitter.event_line, &splitter.event)?;
    }
    match splitter.state {
        State::Array { .. } | State::String { .. } => {
            Err(splitter.malformed("the array of events is truncated; end it with `]`"))
        }
        State::Start | State::Lines | State::End => Ok(()),
    }
}

#[derive(Clone, Copy)]
enum State {
    /// Before the first character, which selects between lines and an array.
    Start,
    Lines,
    /// In the array of events, and within `depth` further brackets.
    Array {
        depth: u64,
    },
    /// In a string within the array.
    String {
        depth: u64,
        is_escaped: bool,
    },
    /// After the array.
    End,
}

struct Splitter {
    limits: Limits,
    state: State,
    /// Number of bytes so far.
    offset: u64,
    line: u64,
    /// The current event, without leading white space.
    event: Vec<u8>,
    event_line: u64,
}

impl Splitter {
    fn new(limits: Limits) -> Self {
        Self { limits, state: State::Start, offset: 0, line: 1, event: Vec::new(), event_line: 1 }
    }

    /// Takes one byte, or the rest of an event's line. Returns their number, and whether they complete an event.
    fn push(&mut self, bytes: &[u8]) -> Result<(usize, bool), ReadError> {
        let first = bytes[0];
        let is_separator = self.advance(first)?;
        let is_kept = !(is_separator || self.event.is_empty() && first.is_ascii_whitespace());
        let length = if is_kept && matches!(self.state, State::Lines) { line_length(bytes) } else { 1 };
        self.offset += length as u64;
        if self.offset > self.limits.total_bytes {
            return Err(ReadError::TooLarge {
                line: self.line,
                limit: self.limits.total_bytes,
                unit: "bytes",
            });
        }
        if is_kept {
            if self.event.is_empty() {
                self.event_line = self.line;
            }
            let limit = self.limits.event_bytes;
            if (self.event.len() + length) as u64 > limit {
                return Err(ReadError::TooLarge { line: self.event_line, limit, unit: "bytes per event" });
            }
            self.event.extend_from_slice(&bytes[..length]);
        }
        self.line += u64::from(first == b'\n');
        Ok((length, is_separator && !self.event.is_empty()))
    }

    /// Updates the state. Returns whether `byte` separates events.
    fn advance(&mut self, byte: u8) -> Result<bool, ReadError> {
        let (state, is_separator) = match (self.state, byte) {
            (State::Lines, _) => (State::Lines, byte == b'\n'),
            (State::Start | State::End, _) if byte.is_ascii_whitespace() => (self.state, true),
            (State::Start, _) if (0..).zip(BYTE_ORDER_MARK).any(|mark| mark == (self.offset, &byte)) => {
                (State::Start, true)
            }
            (State::Start, b'[') => (State::Array { depth: 0 }, true),
            (State::Start, _) => (State::Lines, false),
            (State::Array { depth: 0 }, b',') => (self.state, true),
            (State::Array { depth: 0 }, b']') => (State::End, true),
            (State::Array { depth }, b'[' | b'{') => (State::Array { depth: depth + 1 }, false),
            (State::Array { depth: depth @ 1.. }, b']' | b'}') => (State::Array { depth: depth - 1 }, false),
            (State::Array { depth }, b'"') => (State::String { depth, is_escaped: false }, false),
            (State::Array { .. }, _) => (self.state, false),
            (State::String { depth, is_escaped: false }, b'"') => (State::Array { depth }, false),
            (State::String { depth, is_escaped }, _) => {
                (State::String { depth, is_escaped: !is_escaped && byte == b'\\' }, false)
            }
            (State::End, _) => return Err(self.malformed("text follows the array of events; remove it")),
        };
        self.state = state;
        Ok(is_separator)
    }

    fn malformed(&self, reason: &str) -> ReadError {
        ReadError::Malformed { line: self.line, reason: reason.to_owned() }
    }
}

/// Number of bytes before the first line feed, or else of all bytes. `skip_until` searches with `memchr`.
fn line_length(bytes: &[u8]) -> usize {
    let length = { bytes }.skip_until(b'\n').expect("a slice has no I/O errors");
    length - usize::from(bytes[..length].ends_with(b"\n"))
}
