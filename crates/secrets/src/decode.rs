//! Undoes the escapes in a text, so that a search for a plain value finds it however a program has escaped it.

use std::ops::Range;

use percent_encoding::percent_decode;

/// A text after some decoders.
pub(crate) struct View {
    pub(crate) text: String,
    /// The offset in the original of each byte of `text`, and of its end.
    offsets: Vec<usize>,
}

/// If the text begins with an escape, returns its length and the bytes that it stands for.
type Decoder = fn(&str) -> Option<(usize, Vec<u8>)>;

/// The distinct results of up to [`DEPTH_MAX`] decoders in a row. Each view applies its decoders one by one, because a
/// secret can itself contain text that looks like an escape of another format.
pub(crate) fn views(line: &str) -> Vec<View> {
    if !DECODERS.iter().any(|(first, _)| line.contains(*first)) {
        return Vec::new();
    }
    let mut views = vec![View { text: line.to_owned(), offsets: (0..=line.len()).collect() }];
    let mut level = 0..1;
    for _ in 0..DEPTH_MAX {
        for (index, decoder) in level.clone().flat_map(|index| DECODERS.map(|it| (index, it))) {
            let decoded = views[index].decoded(decoder);
            views.extend(decoded.filter(|new| views.iter().all(|it| it.text != new.text)));
        }
        level = level.end..views.len();
    }
    views.split_off(1)
}

impl View {
    /// The part of the original from which this part was decoded.
    pub(crate) fn original(&self, range: Range<usize>) -> Range<usize> {
        self.offsets[range.start]..self.offsets[range.end]
    }

    /// `None` if the text contains no escape of this decoder.
    fn decoded(&self, (first, decode): (char, Decoder)) -> Option<Self> {
        let (mut bytes, mut offsets, mut end) = (Vec::new(), Vec::new(), 0);
        for (at, _) in self.text.match_indices(first) {
            let Some((length, plain)) = decode(&self.text[at..]).filter(|_| at >= end) else { continue };
            bytes.extend_from_slice(&self.text.as_bytes()[end..at]);
            offsets.extend_from_slice(&self.offsets[end..at]);
            offsets.extend(plain.iter().map(|_| self.offsets[at]));
            bytes.extend(plain);
            end = at + length;
        }
        if end == 0 {
            return None;
        }
        bytes.extend_from_slice(&self.text.as_bytes()[end..]);
        offsets.extend_from_slice(&self.offsets[end..]);
        Some(Self::of_bytes(&bytes, &offsets))
    }

    /// A byte that is no UTF-8 is a character of Latin-1, as in Python's `\xe4`.
    fn of_bytes(bytes: &[u8], mut offsets: &[usize]) -> Self {
        let mut view = Self { text: String::new(), offsets: Vec::new() };
        for chunk in bytes.utf8_chunks() {
            let (valid, rest) = offsets.split_at(chunk.valid().len());
            view.text.push_str(chunk.valid());
            view.offsets.extend_from_slice(valid);
            for (byte, offset) in chunk.invalid().iter().zip(rest) {
                view.text.push(char::from(*byte));
                view.offsets.resize(view.text.len(), *offset);
            }
            offsets = &rest[chunk.invalid().len()..];
        }
        view.offsets.extend_from_slice(offsets);
        assert_eq!(view.offsets.len(), view.text.len() + 1, "each byte must have its offset");
        view
    }
}

fn percent(text: &str) -> Option<(usize, Vec<u8>)> {
    let plain: Vec<u8> = percent_decode(text.as_bytes().get(..3)?).collect();
    (plain.len() == 1).then_some((3, plain))
}

/// The escapes of JSON, and of the string literals of C, Python, Rust and their relatives.
fn backslash(text: &str) -> Option<(usize, Vec<u8>)> {
    let number = |digits: Range<usize>, radix| u32::from_str_radix(text.get(digits)?, radix).ok();
    let byte = |digits, radix| Some((4, vec![u8::try_from(number(digits, radix)?).ok()?]));
    let pair = || {
        let units = [number(2..6, 16)?, number(8..12, 16)?].map(|it| u16::try_from(it).unwrap_or(0));
        Some((12, String::from_utf16(&units).ok()?.into_bytes()))
    };
    let letter = text[1..].chars().next()?;
    let numeric = match letter {
        'x' => byte(2..4, 16),
        '0'..='3' => byte(1..4, 8),
        'u' if text[2..].starts_with('{') => {
            closing(text, b'}').and_then(|end| character(end + 1, number(3..end, 16)?))
        }
        'u' => number(2..6, 16).and_then(|code| character(6, code)).or_else(pair),
        'U' => number(2..10, 16).and_then(|code| character(10, code)),
        _ => None,
    };
    let plain = match letter {
        'n' => '\n',
        'r' => '\r',
        't' => '\t',
        other => other,
    };
    numeric.or_else(|| character(1 + letter.len_utf8(), plain.into()))
}

/// The character references of XML.
fn entity(text: &str) -> Option<(usize, Vec<u8>)> {
    let end = closing(text, b';')?;
    let code = match &text[1..end] {
        "amp" => '&'.into(),
        "lt" => '<'.into(),
        "gt" => '>'.into(),
        "quot" => '"'.into(),
        "apos" => '\''.into(),
        name => match name.strip_prefix('#')?.split_once(['x', 'X']) {
            Some((_, digits)) => u32::from_str_radix(digits, 16).ok()?,
            None => name[1..].parse().ok()?,
        },
    };
    character(end + 1, code)
}

/// An apostrophe within the single quotes of a shell or of SQL.
fn apostrophe(text: &str) -> Option<(usize, Vec<u8>)> {
    let escape = [r"'\''", r#"'"'"'"#, "''"].into_iter().find(|it| text.starts_with(it))?;
    character(escape.len(), '\''.into())
}

fn closing(text: &str, end: u8) -> Option<usize> {
    text.bytes().take(ESCAPE_BYTES_MAX).position(|it| it == end)
}

fn character(length: usize, code: u32) -> Option<(usize, Vec<u8>)> {
    Some((length, char::from_u32(code)?.to_string().into_bytes()))
}

/// Each has the first character of its escapes.
const DECODERS: [(char, Decoder); 4] = [('%', percent), ('\\', backslash), ('&', entity), ('\'', apostrophe)];
/// A URL in a string of JSON in a report of XML needs this many.
const DEPTH_MAX: usize = 3;
const ESCAPE_BYTES_MAX: usize = 12;
