//! The output of a program as lines.

use std::mem::take;

use crate::linux::wire::Stream;

/// Splits bytes into lines. Each stream has its own unfinished line.
#[derive(Debug, Default)]
pub(crate) struct Lines {
    unfinished: [Vec<u8>; 2],
}

impl Lines {
    /// The lines that `bytes` complete, without line endings.
    pub(crate) fn push(&mut self, stream: Stream, bytes: &[u8]) -> Vec<String> {
        let line = &mut self.unfinished[stream as usize];
        let mut lines = Vec::new();
        for part in bytes.split_inclusive(|byte| *byte == b'\n') {
            line.extend_from_slice(part);
            if line.ends_with(b"\n") || line.len() >= LINE_BYTES_MAX {
                lines.push(String::from_utf8_lossy(line.strip_suffix(b"\n").unwrap_or(line)).into_owned());
                line.clear();
            }
        }
        lines
    }

    /// The unfinished lines.
    pub(crate) fn finish(&mut self) -> Vec<(Stream, String)> {
        let streams = [Stream::Stdout, Stream::Stderr];
        let lines = streams.map(|stream| (stream, take(&mut self.unfinished[stream as usize])));
        let lines = lines.into_iter().filter(|(_, line)| !line.is_empty());
        lines.map(|(stream, line)| (stream, String::from_utf8_lossy(&line).into_owned())).collect()
    }
}

/// A line without the codes that colour a terminal: reports are files, too. Others stay as they are.
pub(crate) fn without_colours(line: &str) -> String {
    let mut parts = line.split("\u{1b}[");
    let mut plain = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let code = part.find(|letter: char| !letter.is_ascii_digit() && letter != ';');
        if let Some(end) = code.filter(|end| part[*end..].starts_with('m')) {
            plain.push_str(&part[end + 1..]);
        } else {
            plain.push_str("\u{1b}[");
            plain.push_str(part);
        }
    }
    plain
}

/// A longer line is cut.
const LINE_BYTES_MAX: usize = 64 * 1024;

#[cfg(test)]
mod tests {
    use super::{LINE_BYTES_MAX, Lines, without_colours};
    use crate::linux::wire::Stream;

    #[test]
    fn streams_do_not_mix_their_lines() {
        let mut lines = Lines::default();
        assert!(lines.push(Stream::Stdout, b"on").is_empty());
        assert_eq!(lines.push(Stream::Stderr, b"bad\n\nwor"), ["bad", ""]);
        assert_eq!(lines.push(Stream::Stdout, b"e\ntwo\nthr"), ["one", "two"]);
        assert_eq!(lines.finish(), [(Stream::Stdout, "thr".to_owned()), (Stream::Stderr, "wor".to_owned())]);
        assert!(lines.finish().is_empty());
    }

    #[test]
    fn only_colour_codes_are_stripped() {
        let traced = "\u{1b}[2m0.5s\u{1b}[0m \u{1b}[1;32m INFO\u{1b}[0m sold [1m] of 2m";
        assert_eq!(without_colours(traced), "0.5s  INFO sold [1m] of 2m");
        for other in ["\u{1b}[2Jcleared", "\u{1b}[", "\u{1b}[31", "\u{1b}[\u{fc}m"] {
            assert_eq!(without_colours(other), other);
        }
    }

    #[test]
    fn an_unterminated_line_is_cut() {
        let mut lines = Lines::default();
        let half = vec![b'x'; LINE_BYTES_MAX / 2];
        let lengths =
            [0; 3].map(|_| lines.push(Stream::Stdout, &half).iter().map(String::len).sum::<usize>());
        assert_eq!(lengths, [0, LINE_BYTES_MAX, 0]);
    }
}
