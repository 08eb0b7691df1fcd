//! The cause of a failure: a key that is equal for two failures of the same bug. A search reports one run per cause,
//! and shrinking keeps the cause.

use crate::failure::Failure;
use crate::failure::words::unstructured;

/// The cause of `failure`. For a panic, this is its source location. For an error, it is the message without values.
pub(crate) fn cause_of(failure: &Failure) -> String {
    let detail = match failure {
        Failure::Panic(panic) => panic.location.clone().unwrap_or_else(|| without_values(&panic.message)),
        Failure::Error { message } | Failure::SetupPanic { message } => key_of_text(message),
        Failure::EscapedThread { site } => site.clone(),
        _ => return failure.kind().to_owned(),
    };
    format!("{} {detail}", failure.kind())
}

/// The part of an error message that is equal for two failures of the same bug.
pub fn key_of_text(message: &str) -> String {
    panic_location(message).map_or_else(|| without_values(message), str::to_owned)
}

/// The [key](key_of_text) of a text without its secrets. Files store the hashes of such keys, and a new token must not
/// change a cause.
pub(crate) fn masked_key(message: &str) -> String {
    key_of_text(&samestep_secrets::mask(message))
}

/// The location of the first panic that `message` quotes, such as from the standard error of a program.
pub(super) fn panic_location(message: &str) -> Option<&str> {
    let (_, rest) = message.split_once("panicked at ")?;
    let line = rest.lines().next()?;
    Some(line.split(": ").next()?.trim_end_matches(':'))
}

/// The first line of `message`, without the parts that differ from run to run: words with digits, and single words in
/// quotes or brackets.
fn without_values(message: &str) -> String {
    let line = unstructured(message.lines().next().unwrap_or_default());
    let mut words = Vec::new();
    let mut depth = 0_u32;
    let mut quote = None;
    let mut is_escaped = false;
    for phrase in line.split_inclusive(|it: char| !it.is_alphanumeric() && it != ' ') {
        let plain: Vec<&str> = phrase
            .split(|it: char| !it.is_alphanumeric())
            .filter(|word| !word.is_empty() && !word.contains(char::is_numeric))
            .collect();
        if plain.len() > 1 || (depth == 0 && quote.is_none()) {
            words.extend(plain);
        }
        let follows_backslash = std::mem::take(&mut is_escaped) && phrase.len() == 1;
        match phrase.chars().next_back() {
            _ if follows_backslash => {}
            last if last == quote => quote = None,
            Some('\\') => is_escaped = quote.is_some(),
            _ if quote.is_some() => {}
            Some('"') => quote = Some('"'),
            // An apostrophe follows a word. Python's bytes have a prefix.
            Some('\'') if matches!(phrase.rsplit(' ').next(), Some("'" | "b'")) => quote = Some('\''),
            Some('(' | '[' | '{') => depth += 1,
            Some(')' | ']' | '}') => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
    words.truncate(WORDS_MAX);
    words.join(" ")
}

/// The cause of every difference between two runs.
pub(crate) const DIVERGENCE: &str = "divergence";
const WORDS_MAX: usize = 32;

#[cfg(test)]
mod tests {
    use super::{Failure, cause_of};

    #[test]
    fn errors_differ_by_their_words_and_not_by_their_values() {
        let cases = [
            ("shop-0: key 7 is lost", "shop-2: key 0x1f is lost", true),
            (r#"got "a\"b", not [x, (y)]"#, r#"got "c", not []"#, true),
            ("key 7 is lost", "key 7 is doubled", false),
            ("can't find 'abc' or b'x'", "can't find 'xyz' or b'y'", true),
            ("can't: lost", "can't: doubled", false),
            ("Error: 'the key is lost'", "Error: 'connection refused'", false),
            (r#"Error: "the key is lost""#, r#"Error: "connection refused""#, false),
            (r#"Custom { id: abc, text: "is lost" }"#, r#"Custom { id: xyz, text: "is lost" }"#, true),
            (r#"a: {"id":"abc","msg":"lost"}"#, r#"a: {"id":"abc","msg":"refused"}"#, false),
            ("a: id=abc msg=lost", "a: id=xyz msg=lost", true),
            ("thread 'a' panicked at a.rs:1:5:\nx", "b: panicked at a.rs:1:5: y", true),
            ("panicked at a.rs:1:5:\nx", "panicked at a.rs:2:5:\nx", false),
        ];
        for (one, other, is_same) in cases {
            let [a, b] = [one, other].map(|text| cause_of(&Failure::Error { message: text.to_owned() }));
            assert_eq!(a == b, is_same, "{a:?} and {b:?}");
        }
    }
}
