//! The encodings in which programs and reports print a value.

use std::collections::BTreeSet;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD_NO_PAD, URL_SAFE_NO_PAD};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

/// A line as programs print it: unchanged, in JSON with and without other characters than ASCII, with the escapes of Python
/// and Rust, in a URL, in XML, after the word splitting of a shell, and in its single quotes.
pub(crate) fn escaped(line: &str) -> BTreeSet<String> {
    let quoted = serde_json::Value::from(line).to_string();
    let json = &quoted[1..quoted.len() - 1];
    let escape = |unit: u16| match u8::try_from(unit) {
        Ok(byte) if byte.is_ascii() => char::from(byte).to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    let of_python = line.replace('\\', r"\\").replace('\t', r"\t");
    let of_xml = line.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;");
    BTreeSet::from([
        of_xml.replace('\'', "&#39;"),
        of_xml.replace('\'', "&apos;"),
        of_xml,
        line.to_owned(),
        json.to_owned(),
        json.encode_utf16().map(escape).collect(),
        of_python.replace('\'', r"\'"),
        of_python,
        line.as_bytes().escape_ascii().to_string(),
        utf8_percent_encode(line, RESERVED).to_string(),
        line.split_whitespace().collect::<Vec<_>>().join(" "),
        line.replace('\'', r"'\''"),
    ])
}

/// The digits of base64 that depend on `value` alone, for each of its three alignments within a longer text.
pub(crate) fn base64(value: &str) -> BTreeSet<String> {
    let mut forms = BTreeSet::new();
    for offset in (0..3).filter(|_| value.len() >= BASE64_BYTES_MIN) {
        let bytes = [&[0; 2][..offset], value.as_bytes()].concat();
        for digits in [STANDARD_NO_PAD.encode(&bytes), URL_SAFE_NO_PAD.encode(&bytes)] {
            forms.insert(digits[(offset * 8).div_ceil(6)..bytes.len() * 8 / 6].to_owned());
        }
    }
    forms
}

/// The digits of a shorter value would appear by chance.
const BASE64_BYTES_MIN: usize = 5;
/// The characters that a part of a URL must encode.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
