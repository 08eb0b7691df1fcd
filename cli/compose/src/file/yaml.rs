//! Builds trees from the events of the YAML parser, and expands aliases and merge keys.

use std::collections::BTreeMap;

use granit_parser::{Event, Parser, ScalarStyle, ScanError, StrInput, Tag};

use super::context::{Context, DEPTH_MAX};
use super::error::{FileError, Location, Result, quote};
use super::node::{Map, NODE_BYTES, Node, Rule, Value};
use super::scalars::check_typography;

/// Returns the documents of `file` that are not empty. `origin` is the line that names the file.
pub(super) fn read(context: &Context, file: &Location, origin: &Location) -> Result<Vec<Node>> {
    let text = context.read(file, origin)?;
    let mut builder =
        Builder { context, file, text: &text, parser: Parser::new_from_str(&text), anchors: BTreeMap::new() };
    let mut documents = Vec::new();
    while let Some(document) = builder.node(0)? {
        if !document.is_null() {
            document.map()?;
            documents.push(document);
        }
    }
    Ok(documents)
}

struct Builder<'a> {
    context: &'a Context,
    file: &'a Location,
    text: &'a str,
    parser: Parser<'a, StrInput<'a>>,
    anchors: BTreeMap<usize, Node>,
}

impl<'a> Builder<'a> {
    /// Returns the next node, or `None` at the end of the collection or the file.
    fn node(&mut self, depth: usize) -> Result<Option<Node>> {
        let Some((event, at)) = self.event()? else { return Ok(None) };
        check_depth(depth, &at)?;
        self.context.charge(NODE_BYTES, &at)?;
        let (value, anchor, tag) = match event {
            Event::Alias { anchor_id, .. } => return self.alias(anchor_id, depth, &at).map(Some),
            Event::Scalar { value, style, anchor_id, tag, .. } => {
                let is_string = tag.as_ref().is_some_and(|tag| tag.is_yaml_core_schema_tag("str"));
                let is_plain = matches!(style, ScalarStyle::Plain { .. }) && !is_string;
                (scalar(value.into_owned(), is_plain, &at)?, anchor_id, tag)
            }
            Event::SequenceStart { anchor_id, tag, .. } => {
                let items = std::iter::from_fn(|| self.node(depth + 1).transpose());
                (Value::List(items.collect::<Result<_>>()?), anchor_id, tag)
            }
            Event::MappingStart { anchor_id, tag, .. } => (Value::Map(self.map(depth + 1)?), anchor_id, tag),
            _ => unreachable!("`event` returns only the start of a node"),
        };
        let node = Node { rule: rule(tag.as_deref(), &at)?, at, value, template: None };
        if anchor != 0 {
            self.context.charge(node.bytes(), &node.at)?;
            self.anchors.insert(anchor, node.clone());
        }
        Ok(Some(node))
    }

    fn event(&mut self) -> Result<Option<(Event<'a>, Location)>> {
        for next in self.parser.by_ref() {
            let (event, span) = next.map_err(|error| syntax_error(self.file, self.text, &error))?;
            match event {
                Event::StreamEnd { .. } | Event::SequenceEnd { .. } | Event::MappingEnd { .. } => break,
                Event::Alias { .. }
                | Event::Scalar { .. }
                | Event::SequenceStart { .. }
                | Event::MappingStart { .. } => {
                    return Ok(Some((event, self.file.with_line(span.start.line()))));
                }
                _ => {}
            }
        }
        Ok(None)
    }

    fn alias(&self, anchor: usize, depth: usize, at: &Location) -> Result<Node> {
        let node = self
            .anchors
            .get(&anchor)
            .ok_or_else(|| at.error("the alias is inside its own anchor; move it out"))?;
        self.context.charge(node.bytes(), at)?;
        check_depth(depth + node.height(), at)?;
        Ok(Node { at: at.clone(), ..node.clone() })
    }

    fn map(&mut self, depth: usize) -> Result<Map> {
        let mut map = Map::new();
        while let Some(key) = self.node(depth)? {
            let name = key.text().map_err(|_| key.expected("text as a key"))?;
            let value = self.node(depth)?.expect("the parser emits a value for each key");
            if let Some(first) = map.insert(name.to_owned(), Node { at: key.at.clone(), ..value }) {
                let advice = if name == "<<" { "write `<<: [*a, *b]`" } else { "remove one" };
                return Err(key.at.error(format!(
                    "the key {} is also in line {}; {advice}",
                    quote(name),
                    first.at.line
                )));
            }
        }
        let sources = match map.remove("<<") {
            Some(Node { value: Value::List(items), .. }) => items,
            source => Vec::from_iter(source),
        };
        for source in sources {
            self.context.charge(source.map()?.len() * NODE_BYTES, &source.at)?;
            if let Value::Map(defaults) = source.value {
                for (key, value) in defaults {
                    map.entry(key).or_insert(value);
                }
            }
        }
        Ok(map)
    }
}

fn syntax_error(file: &Location, text: &str, error: &ScanError) -> FileError {
    let line = error.marker().line().max(1);
    let cause = error.info();
    // For a tab after an unquoted value, the parser reports the line where the value starts.
    let reach = if cause.contains("a tab") { usize::MAX } else { 1 };
    let mut lines = text.lines().zip(1..).skip(line - 1).take(reach);
    let (line, advice) =
        match lines.find(|(text, _)| text.trim_start_matches(' ').starts_with(char::is_whitespace)) {
            Some((_, line)) => (line, "indent with plain spaces"),
            None => (line, "check the indentation and the quotes, here and in the line above"),
        };
    file.with_line(line).error(format!("invalid YAML: {cause}; {advice}"))
}

fn scalar(text: String, is_plain: bool, at: &Location) -> Result<Value> {
    if text.contains('\0') {
        return Err(at.error("the value has a NUL character, which no program can receive; remove it"));
    }
    if !is_plain {
        return Ok(Value::Text(text));
    }
    check_typography(&text, at)?;
    Ok(if matches!(text.as_str(), "" | "~" | "null" | "Null" | "NULL") {
        Value::Null
    } else {
        Value::Plain(text)
    })
}

fn rule(tag: Option<&Tag>, at: &Location) -> Result<Rule> {
    match tag.map(Tag::original).as_deref() {
        None | Some("!!str" | "!!int" | "!!float" | "!!bool" | "!!null" | "!!seq" | "!!map" | "!!merge") => {
            Ok(Rule::Merge)
        }
        Some("!override") => Ok(Rule::Override),
        Some("!reset") => Ok(Rule::Reset),
        Some(tag) => Err(at.error(format!(
            "unknown tag {}; use `!reset` or `!override`, or put the value in quotes",
            quote(tag)
        ))),
    }
}

fn check_depth(depth: usize, at: &Location) -> Result<()> {
    if depth > DEPTH_MAX {
        return Err(
            at.error(format!("values are nested beyond the limit of {DEPTH_MAX} levels; flatten them"))
        );
    }
    Ok(())
}
