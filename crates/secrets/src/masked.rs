//! Text that may be written to a file. Each writer of a report takes this type, and no `String`.

use serde::Serialize;
use serde_json::Value;

use crate::mask::Mask;
use crate::process::current;

/// A text without the secrets of this process. Each constructor keeps one format valid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Masked(String);

impl Masked {
    /// Plain text.
    pub fn text(text: &str) -> Self {
        Self(current().apply(text))
    }

    /// Plain text in which `kept` stays as it is. That is a replay line, or the command that has it.
    pub fn around(text: &str, kept: &str) -> Self {
        Self(text.split(kept).map(crate::mask).collect::<Vec<_>>().join(kept))
    }

    /// Indented JSON with a final line feed. The strings and lists of strings at the keys in `kept` stay as they are, because a merge or a
    /// replay needs them. No program's output may be among those.
    pub fn json(report: &impl Serialize, kept: &[&str]) -> Self {
        let mut value = serde_json::to_value(report).expect(STRING_KEYS);
        if mask_strings(&current(), &mut value, kept) {
            return Self(format!("{value:#}\n"));
        }
        // A `Value` sorts its keys, so the report itself reads better.
        Self(serde_json::to_string_pretty(report).expect(STRING_KEYS) + "\n")
    }

    /// JSON in one line, which may be the contents of a `script` element. `kept` is as in [`Self::json`].
    pub fn compact_json(mut value: Value, kept: &[&str]) -> Self {
        mask_strings(&current(), &mut value, kept);
        // Each sequence that could end that element begins with `<`.
        Self(value.to_string().replace('<', "\\u003c"))
    }

    /// Lines of JSON. A line without a secret keeps its bytes.
    pub fn json_lines(text: &str) -> Self {
        let mask = current();
        let mask_line = |line: &str| {
            let Ok(mut value) = serde_json::from_str(line) else { return mask.apply(line) };
            if mask_strings(&mask, &mut value, &[]) { format!("{value}\n") } else { line.to_owned() }
        };
        Self(text.split_inclusive('\n').map(mask_line).collect())
    }

    /// XML or HTML. The names of its elements and attributes stay, and so does its style.
    pub fn markup(text: &str) -> Self {
        let mask = current();
        let mut parts = text.split('<');
        let mut result = mask.apply(parts.next().unwrap_or_default());
        for part in parts {
            let (tag, contents) = part.split_at(part.find('>').map_or(0, |end| end + 1));
            result.push('<');
            for (index, piece) in tag.split_inclusive('"').enumerate() {
                match piece.strip_suffix('"').filter(|_| index % 2 == 1) {
                    Some(value) => result.extend([&mask.apply(value), "\""]),
                    None => result.push_str(piece),
                }
            }
            result += &if tag == "style>" { contents.to_owned() } else { mask.apply(contents) };
        }
        Self(result)
    }

    /// A text of our own source, which has no secrets.
    pub fn literal(text: &'static str) -> Self {
        Self(text.to_owned())
    }

    /// A record from which a replay must get the same run, and whose own type has left out the secrets: a regression
    /// file, which has no text of a program, or the saved command of a failure.
    pub const fn record(text: String) -> Self {
        Self(text)
    }

    /// The text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl From<Masked> for String {
    fn from(masked: Masked) -> Self {
        masked.0
    }
}

impl FromIterator<Self> for Masked {
    fn from_iter<I: IntoIterator<Item = Self>>(parts: I) -> Self {
        Self(parts.into_iter().map(String::from).collect())
    }
}

/// Returns whether anything has changed. The keys of an object are ours, or the names of services.
fn mask_strings(mask: &Mask, value: &mut Value, kept: &[&str]) -> bool {
    let inner: Vec<&mut Value> = match value {
        Value::String(text) => {
            let masked = mask.apply(text);
            return std::mem::replace(text, masked) != *text;
        }
        Value::Array(items) => items.iter_mut().collect(),
        Value::Object(fields) => {
            // A service can have the name of a kept key, and its output is a list of objects.
            let has_objects = |it: &Value| it.is_object() || it[0].is_object();
            let others =
                fields.iter_mut().filter(|(key, it)| !kept.contains(&key.as_str()) || has_objects(it));
            others.map(|(_, it)| it).collect()
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => return false,
    };
    inner.into_iter().fold(false, |has_changed, it| mask_strings(mask, it, kept) | has_changed)
}

const STRING_KEYS: &str = "all keys of a report must be strings";

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::Masked;

    #[test]
    fn each_format_stays_valid() {
        crate::declare(&crate::names_of(&[("SORT_KEY".to_owned(), "name".to_owned())]));
        for (masked, expected) in [
            (Masked::around("name: run name, name", "run name"), "${SORT_KEY}: run name, ${SORT_KEY}"),
            (Masked::markup(r#"<a name="name">name</a>"#), r#"<a name="${SORT_KEY}">${SORT_KEY}</a>"#),
            (Masked::markup("<style>.name{}</style>"), "<style>.name{}</style>"),
            (
                Masked::compact_json(json!({ "name": ["name<"], "own": "name" }), &["own"]),
                r#"{"name":["${SORT_KEY}\u003c"],"own":"name"}"#,
            ),
            (Masked::json_lines("[1, 2]\n{\"name\": \"name\"}\n"), "[1, 2]\n{\"name\":\"${SORT_KEY}\"}\n"),
        ] {
            assert_eq!(masked.as_str(), expected);
        }
    }
}
