//! A YAML tree with locations, and typed access to its values.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use super::error::{FileError, Location, Result, quote, suggest};
use super::scalars::parse_duration;

#[derive(Clone, Debug)]
pub(super) struct Node {
    /// A value in a mapping has the location of its key.
    pub(super) at: Location,
    pub(super) value: Value,
    pub(super) rule: Rule,
    /// The text before its interpolation, if it had a `$`.
    pub(super) template: Option<Rc<str>>,
}

#[derive(Clone, Debug)]
pub(super) enum Value {
    Null,
    /// An unquoted scalar, which YAML may read as a number or a boolean.
    Plain(String),
    Text(String),
    List(Vec<Node>),
    Map(Map),
}

pub(super) type Map = BTreeMap<String, Node>;

/// The effect of a node on the one that it overrides. The tags `!override` and `!reset` set it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rule {
    Merge,
    Override,
    Reset,
}

impl Node {
    pub(super) fn new(at: &Location, value: Value) -> Self {
        Self { at: at.clone(), value, rule: Rule::Merge, template: None }
    }

    pub(super) fn is_null(&self) -> bool {
        matches!(self.value, Value::Null)
    }

    pub(super) fn is_map(&self) -> bool {
        matches!(self.value, Value::Map(_))
    }

    /// Returns whether the value is null, empty or false.
    pub(super) fn is_off(&self) -> bool {
        match &self.value {
            Value::Null => true,
            Value::Plain(text) | Value::Text(text) => text.is_empty() || self.boolean() == Ok(false),
            Value::List(items) => items.is_empty(),
            Value::Map(map) => map.is_empty(),
        }
    }

    /// Returns the value of `key`, which may be null.
    pub(super) fn entry(&self, key: &str) -> Option<&Node> {
        if let Value::Map(map) = &self.value { map.get(key) } else { None }
    }

    /// Returns the value of `key`, unless it is null.
    pub(super) fn get(&self, key: &str) -> Option<&Node> {
        self.entry(key).filter(|node| !node.is_null())
    }

    pub(super) fn require(&self, key: &str) -> Result<&Node> {
        self.get(key).ok_or_else(|| self.at.error(format!("the key `{key}` is missing; add it")))
    }

    pub(super) fn optional<'a, T>(
        &'a self,
        key: &str,
        read: impl FnOnce(&'a Node) -> Result<T>,
    ) -> Result<Option<T>> {
        self.get(key).map(read).transpose()
    }

    /// Returns the text of `key`, unless it is empty.
    pub(super) fn text_of(&self, key: &str) -> Result<Option<&str>> {
        Ok(self.optional(key, Self::text)?.filter(|text| !text.is_empty()))
    }

    pub(super) fn boolean_of(&self, key: &str, default: bool) -> Result<bool> {
        self.get(key).map_or(Ok(default), Self::boolean)
    }

    pub(super) fn list_of(&self, key: &str) -> Result<&[Node]> {
        self.get(key).map_or(Ok(&[]), Self::list)
    }

    pub(super) fn entries_of<'a>(
        &'a self,
        key: &str,
    ) -> Result<impl Iterator<Item = (&'a String, &'a Node)> + use<'a>> {
        Ok(self.optional(key, Self::map)?.into_iter().flatten())
    }

    /// Looks up `name`, which the line `at` uses, in a top-level `section` such as `volumes`.
    pub(super) fn declared(&self, section: &str, name: &str, at: &Location) -> Result<&Node> {
        if let Some(node) = self.get(section).and_then(|section| section.entry(name)) {
            return Ok(node);
        }
        let advice =
            suggest(name, self.entries_of(section)?.map(|(name, _)| name.as_str()), "declare it there");
        Err(at.error(format!("{} is not in the top-level `{section}`; {advice}", quote(name))))
    }

    pub(super) fn text(&self) -> Result<&str> {
        match &self.value {
            Value::Plain(text) | Value::Text(text) => Ok(text),
            Value::Map(_) => {
                Err(self.at.error("expected text, found a mapping; put text with `: ` in quotes"))
            }
            _ => Err(self.expected("text")),
        }
    }

    /// The text as the file has it. Reports show this one, because a variable may hold a secret.
    pub(super) fn written(&self) -> Result<&str> {
        self.template.as_deref().map_or_else(|| self.text(), Ok)
    }

    pub(super) fn list(&self) -> Result<&[Node]> {
        if let Value::List(items) = &self.value {
            Ok(items)
        } else {
            Err(self.expected("a list such as `[a, b]`"))
        }
    }

    pub(super) fn map(&self) -> Result<&Map> {
        if let Value::Map(map) = &self.value {
            Ok(map)
        } else {
            Err(self.expected("a mapping of `key: value`"))
        }
    }

    pub(super) fn boolean(&self) -> Result<bool> {
        match self.text().unwrap_or_default().to_ascii_lowercase().as_str() {
            "true" | "yes" | "y" | "on" => Ok(true),
            "false" | "no" | "n" | "off" => Ok(false),
            _ => Err(self.expected("`true` or `false`")),
        }
    }

    pub(super) fn count(&self, max: u32) -> Result<u32> {
        let count = self.text().ok().and_then(|text| text.parse().ok()).filter(|count| *count <= max);
        count.ok_or_else(|| self.expected(&format!("a whole number from 0 to {max}")))
    }

    pub(super) fn duration(&self) -> Result<Duration> {
        let duration = self.text().ok().and_then(parse_duration);
        duration.ok_or_else(|| self.expected("a duration such as `500ms` or `1m30s`, of at most a year"))
    }

    pub(super) fn choice<T: Copy>(&self, choices: &[(&str, T)]) -> Result<T> {
        let text = self.text().unwrap_or_default();
        choices.iter().find(|(name, _)| *name == text).map(|(_, value)| *value).ok_or_else(|| {
            let names: Vec<_> = choices.iter().map(|(name, _)| quote(name)).collect();
            self.expected(&names.join(" or "))
        })
    }

    pub(super) fn expected(&self, expected: &str) -> FileError {
        let found = match &self.value {
            Value::Null => "no value".to_owned(),
            Value::Plain(text) | Value::Text(text) => quote(text),
            Value::List(_) => "a list".to_owned(),
            Value::Map(_) => "a mapping".to_owned(),
        };
        self.at.error(format!("expected {expected}, found {found}"))
    }

    /// Returns the charge for a copy of the tree.
    pub(super) fn bytes(&self) -> usize {
        let content = match &self.value {
            Value::Null => 0,
            Value::Plain(text) | Value::Text(text) => text.len(),
            Value::List(items) => items.iter().map(Self::bytes).sum(),
            Value::Map(map) => map.iter().map(|(key, node)| NODE_BYTES + key.len() + node.bytes()).sum(),
        };
        NODE_BYTES + content
    }

    pub(super) fn height(&self) -> usize {
        let below = match &self.value {
            Value::List(items) => items.iter().map(Self::height).max(),
            Value::Map(map) => map.values().map(Self::height).max(),
            _ => None,
        };
        below.map_or(0, |height| height + 1)
    }
}

/// The charge for a key or a value, without its text.
pub(super) const NODE_BYTES: usize = 64;
