//! Converts the part of EDN that Jepsen writes to JSON. Keywords and symbols become strings.

use serde_json::Value;

/// The events of a history: a sequence of maps, or one list of them.
pub(super) fn events(mut text: &str) -> Vec<Value> {
    let values = sequence(&mut text);
    assert!(text.is_empty(), "a bracket closes nothing");
    values
        .into_iter()
        .flat_map(|value| if let Value::Array(events) = value { events } else { vec![value] })
        .collect()
}

/// Consumes values up to and including a closing bracket, or to the end.
fn sequence(text: &mut &str) -> Vec<Value> {
    let mut values = Vec::new();
    while let Some(&first) = text.as_bytes().first() {
        match first {
            b'"' => {
                let mut strings = serde_json::Deserializer::from_str(text).into_iter();
                values.push(strings.next().unwrap().unwrap());
                *text = &text[strings.byte_offset()..];
            }
            b';' => *text = text.split_once('\n').map_or("", |(_, rest)| rest),
            _ if is_delimiter(first) => {
                *text = &text[1..];
                match first {
                    b'[' | b'(' => values.push(Value::Array(sequence(text))),
                    b'{' => values.push(object(&sequence(text))),
                    b']' | b')' | b'}' => break,
                    _ => {}
                }
            }
            _ if text.starts_with("#{") => {
                *text = &text[2..];
                values.push(Value::Array(sequence(text)));
            }
            _ => {
                let (word, rest) = text.split_at(text.bytes().position(is_delimiter).unwrap_or(text.len()));
                *text = rest;
                match word {
                    "nil" => values.push(Value::Null),
                    _ if word.starts_with('#') => {} // A tag of the next value.
                    _ => values.push(
                        word.parse::<i64>().map_or_else(|_| word.trim_start_matches(':').into(), Value::from),
                    ),
                }
            }
        }
    }
    values
}

fn is_delimiter(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t' | b'\r' | b'\n' | b',' | b'[' | b']' | b'(' | b')' | b'{' | b'}')
}

fn object(items: &[Value]) -> Value {
    let key = |key: &Value| key.as_str().map_or_else(|| key.to_string(), str::to_owned);
    items.chunks(2).map(|pair| (key(&pair[0]), pair[1].clone())).collect()
}
