//! Finds the message in a record of a structured log.

use std::borrow::Cow;

use serde_json::{Map, Value};

/// Replaces a record of a structured log, in JSON or logfmt, with its message, its error and its other phrases. Other
/// text stays.
pub(crate) fn unstructured(line: &str) -> Cow<'_, str> {
    let record = json_record(line).or_else(|| logfmt_record(line));
    let message = record.and_then(|(prefix, fields)| {
        let field = |keys: &[&str]| keys.iter().find_map(|key| text_of(fields.get(*key)?));
        let named: Vec<&str> = [field(&MESSAGE_KEYS), field(&ERROR_KEYS)].into_iter().flatten().collect();
        let is_phrase = |text: &&str| {
            let words =
                text.split(' ').filter(|word| word.len() > 1 && word.chars().all(char::is_alphabetic));
            words.count() > 1 && !text.contains('\n') && !named.contains(text)
        };
        let phrases = fields.values().filter_map(Value::as_str).filter(is_phrase);
        let parts: Vec<&str> = named.iter().copied().chain(phrases).collect();
        (!named.is_empty()).then(|| format!("{prefix}{}", parts.join(": ")))
    });
    message.map_or(line.into(), Into::into)
}

/// The text before the record, and its fields.
fn json_record(line: &str) -> Option<(&str, Map<String, Value>)> {
    let (prefix, rest) = line.split_at(line.find('{')?);
    let mut fields: Map<String, Value> = serde_json::Deserializer::from_str(rest).into_iter().next()?.ok()?;
    // Rust's tracing nests the message.
    if let Some(Value::Object(inner)) = fields.remove("fields") {
        fields.extend(inner);
    }
    Some((prefix, fields))
}

fn logfmt_record(line: &str) -> Option<(&str, Map<String, Value>)> {
    let start = line[..line.find('=')?].rfind(' ').map_or(0, |space| space + 1);
    let (prefix, mut rest) = line.split_at(start);
    let mut fields = Map::new();
    while !rest.is_empty() {
        let (key, after) = rest.split_once('=').filter(|(key, _)| !key.contains(' '))?;
        let mut quoted = serde_json::Deserializer::from_str(after).into_iter::<String>();
        let (value, end) = if after.starts_with('"') {
            (quoted.next()?.ok()?, quoted.byte_offset())
        } else {
            let end = after.find(' ').unwrap_or(after.len());
            (after[..end].to_owned(), end)
        };
        fields.insert(key.to_owned(), value.into());
        rest = after[end..].trim_start();
    }
    Some((prefix, fields))
}

/// An error can be an object with a message of its own.
fn text_of(value: &Value) -> Option<&str> {
    value.as_str().or_else(|| value.get("message")?.as_str())
}

const MESSAGE_KEYS: [&str; 7] = ["msg", "message", "Message", "MESSAGE", "event", "@m", "@mt"];
const ERROR_KEYS: [&str; 3] = ["error", "err", "error.message"];

#[cfg(test)]
mod tests {
    use super::unstructured;

    #[test]
    fn a_structured_record_becomes_its_message_and_its_error() {
        let cases = [
            (r#"{"level":"fatal","id":"abc","msg":"lost"}"#, "lost"),
            (r#"a: {"fields":{"message":"no \"x\""}}"#, r#"a: no "x""#),
            (r#"{"msg":"failed","err":{"type":"E","message":"lost"}}"#, "failed: lost"),
            (r#"time=x level=ERROR msg="is lost" id=abc error=refused"#, "is lost: refused"),
            ("a: level=error msg=lost", "a: lost"),
            (r#"{"event":"failed","id":"abc","reason":"it is lost"}"#, "failed: it is lost"),
        ];
        for (line, expected) in cases {
            assert_eq!(unstructured(line), expected);
        }
        for other in [r#"got {"key":"abc"}"#, "x=1 is wrong, msg=a", "count=3", "{", r#"msg="open"#] {
            assert_eq!(unstructured(other), other);
        }
    }
}
