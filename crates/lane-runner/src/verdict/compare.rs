//! Finds the first difference of two transcripts and shows it.

use std::fmt::{self, Write as _};
use std::ops::Range;

/// The first difference of `left` and `right`, or `None` if they are equal byte for byte.
pub(crate) fn first_difference(left: &str, right: &str) -> Option<Difference> {
    if left == right {
        return None;
    }
    let equal_bytes = left.bytes().zip(right.bytes()).take_while(|(left, right)| left == right).count();
    let before = &left.as_bytes()[..equal_bytes];
    let line_start = before.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1);
    let line_number = before.split(|byte| *byte == b'\n').count();
    Some(Difference { line_number, column_bytes: equal_bytes - line_start })
}

/// Position of the first difference.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Difference {
    /// The first line that differs, from 1.
    pub(crate) line_number: usize,
    /// Number of equal bytes at the start of that line.
    pub(crate) column_bytes: usize,
}

/// The first different line of a transcript, with the lines around it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Excerpt<'a> {
    text: &'a str,
    difference: Difference,
}

impl<'a> Excerpt<'a> {
    pub(crate) fn new(text: &'a str, difference: Difference) -> Self {
        Self { text, difference }
    }
}

impl fmt::Display for Excerpt<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let marked = self.difference.line_number;
        let first = marked.saturating_sub(CONTEXT_LINES).max(1);
        // `lines()` would drop a `\r` before the line break, which may be the difference.
        let lines = self.text.split_terminator('\n').enumerate().skip(first - 1).take(2 * CONTEXT_LINES + 1);
        let mut last = first - 1;
        for (at, line) in lines.take_while(|(at, _)| *at < marked + CONTEXT_LINES) {
            last = at + 1;
            let mark = if last == marked { '>' } else { ' ' };
            let column_bytes = if last == marked { self.difference.column_bytes } else { 0 };
            writeln!(f, "    {mark} {last:>5} | {}", Clipped { line, column_bytes })?;
        }
        if last < marked {
            writeln!(f, "    > {:>5} | (the transcript ends here)", last + 1)?;
        }
        Ok(())
    }
}

/// A line for a terminal: control characters are escaped, and long lines are shortened.
struct Clipped<'a> {
    line: &'a str,
    /// Index of a byte that must stay visible.
    column_bytes: usize,
}

impl fmt::Display for Clipped<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut written = 0;
        for Range { start, end } in visible_ranges(self.line, self.column_bytes, LINE_BYTES_MAX) {
            if start > written {
                write!(f, ".. [{} bytes] ..", start - written)?;
            }
            for character in self.line[start..end].chars() {
                if character.is_control() {
                    write!(f, "{}", character.escape_debug())?;
                } else {
                    f.write_char(character)?;
                }
            }
            written = end;
        }
        if written < self.line.len() {
            write!(f, ".. [{} bytes]", self.line.len() - written)?;
        }
        Ok(())
    }
}

/// The parts of `line` to show, in order: its beginning, which names the event, the key of the field at `column_bytes`, and
/// `window_bytes` around that column.
pub(crate) fn visible_ranges(line: &str, column_bytes: usize, window_bytes: usize) -> Vec<Range<usize>> {
    let start = if line.len() <= window_bytes { 0 } else { column_bytes.saturating_sub(window_bytes / 2) };
    let key = key_at(line, column_bytes).map(|key| key.start - 1..key.end + 1);
    let mut wanted: Vec<_> = [0..HEAD_BYTES, start..start + window_bytes].into_iter().chain(key).collect();
    wanted.sort_by_key(|range| range.start);
    let mut ranges: Vec<Range<usize>> = Vec::new();
    for Range { start, end } in wanted {
        let range = line.floor_char_boundary(start)..line.floor_char_boundary(end);
        match ranges.last_mut() {
            Some(last) if range.start <= last.end + GAP_BYTES_MIN => last.end = last.end.max(range.end),
            _ => ranges.push(range),
        }
    }
    ranges
}

/// The field of an event in which two long lines first differ. It is `None` if both lines are shown whole.
pub(crate) fn differing_field(texts: [&str; 2], difference: Difference) -> Option<&str> {
    let lines = texts.map(|text| text.split('\n').nth(difference.line_number - 1).unwrap_or_default());
    let [left, right] = lines.map(|line| key_at(line, difference.column_bytes).map(|key| &line[key]));
    left.filter(|_| left == right && lines.iter().any(|line| line.len() > LINE_BYTES_MAX))
}

/// The key of the field that has a value at `column_bytes`, in a line of the form `name|key=value|key=value`.
fn key_at(line: &str, column_bytes: usize) -> Option<Range<usize>> {
    let before = &line[..line.floor_char_boundary(column_bytes)];
    let start = before.rfind('|')? + 1;
    let length = before[start..].find('=').filter(|length| *length <= HEAD_BYTES)?;
    Some(start..start + length)
}

const CONTEXT_LINES: usize = 3;
const LINE_BYTES_MAX: usize = 160;
const HEAD_BYTES: usize = 60;
/// A shorter gap is shown, because its mark would be longer.
const GAP_BYTES_MIN: usize = 16;

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};

    use super::{Excerpt, differing_field, first_difference};

    #[track_caller]
    fn check(left: &str, right: &str, expected: &Expect) {
        let shown = match first_difference(left, right) {
            None => "equal".to_owned(),
            Some(difference) => {
                let (left, right) = (Excerpt::new(left, difference), Excerpt::new(right, difference));
                format!("line {}\n{left}  --\n{right}", difference.line_number)
            }
        };
        expected.assert_eq(&shown);
    }

    #[test]
    fn equal_transcripts_have_no_difference() {
        check("a\nb\n", "a\nb\n", &expect!["equal"]);
        check("", "", &expect!["equal"]);
    }

    #[test]
    fn three_lines_of_context_on_both_sides() {
        check(
            "1\n2\n3\n4\n5\n6\n7\n8\n9\n",
            "1\n2\n3\n4\nfive\n6\n7\n8\n9\n",
            &expect![[r#"
            line 5
                      2 | 2
                      3 | 3
                      4 | 4
                >     5 | 5
                      6 | 6
                      7 | 7
                      8 | 8
              --
                      2 | 2
                      3 | 3
                      4 | 4
                >     5 | five
                      6 | 6
                      7 | 7
                      8 | 8
        "#]],
        );
    }

    #[test]
    fn prefix_differs_from_the_longer_transcript() {
        check(
            "1\n",
            "1\n2\n",
            &expect![[r#"
            line 2
                      1 | 1
                >     2 | (the transcript ends here)
              --
                      1 | 1
                >     2 | 2
        "#]],
        );
        check(
            "",
            "1\n",
            &expect![[r#"
            line 1
                >     1 | (the transcript ends here)
              --
                >     1 | 1
        "#]],
        );
    }

    /// A carriage return is shown like any other byte.
    #[test]
    fn a_carriage_return_differs() {
        check(
            "a\r\n",
            "a\n",
            &expect![[r#"
            line 1
                >     1 | a\r
              --
                >     1 | a
        "#]],
        );
    }

    #[test]
    fn long_lines_are_clipped_around_the_difference() {
        let long = |byte: &str| format!("{}{byte}{}\n", "x".repeat(1000), "y".repeat(1000));
        let (left, right) = (long("1"), long("\u{e9}"));
        let difference = first_difference(&left, &right).expect("they differ");
        for (text, digit) in [(&left, "1y"), (&right, "\u{e9}y")] {
            let shown = Excerpt::new(text, difference).to_string();
            assert!(shown.contains(digit), "{shown}");
            assert!(shown.len() < 320, "{shown}");
        }
    }

    #[test]
    fn a_long_line_keeps_its_event_and_the_key_of_the_field() {
        let long = |byte: &str| {
            format!(
                "explain|step=17|query={}|plan={}{byte}|end=1
",
                "q".repeat(500),
                "p".repeat(900)
            )
        };
        let (left, right) = (long("1"), long("2"));
        let difference = first_difference(&left, &right).expect("they differ");
        let expected = format!(
            "    >     1 | explain|step=17|query={}.. [462 bytes] ..|plan=.. [820 bytes] ..{}1|end=1
",
            "q".repeat(38),
            "p".repeat(80)
        );
        assert_eq!(Excerpt::new(&left, difference).to_string(), expected);
        assert_eq!(differing_field([&left, &right], difference), Some("plan"));
    }

    /// Two characters may share their first bytes. Lines are still cut between characters.
    #[test]
    fn characters_are_not_cut() {
        let long = |end: &str| format!("{}{end}\n", "\u{e9}".repeat(300));
        let (left, right) = (long("\u{e8}"), long("\u{ea}"));
        let difference = first_difference(&left, &right).expect("they differ");
        assert!(Excerpt::new(&left, difference).to_string().contains('\u{e8}'));
    }
}
