//! The forms of a value that no [decoder](crate::decode) can undo.

use std::collections::BTreeSet;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD_NO_PAD, URL_SAFE_NO_PAD};

/// A line unchanged, after the word splitting of a shell, and with the spaces of a form's field.
pub(crate) fn spaced(line: &str) -> [String; 3] {
    [line.to_owned(), line.split_whitespace().collect::<Vec<_>>().join(" "), line.replace(' ', "+")]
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
