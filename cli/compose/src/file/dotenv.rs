//! Reads `.env`, and a service's variables from `env_file` and `environment`.

use std::collections::{BTreeMap, BTreeSet};

use super::context::Context;
use super::error::{Location, Result, quote};
use super::node::{NODE_BYTES, Node, Value};
use super::scalars::{canonical, check_typography};
use super::{interpolation, keys};

type Variables = BTreeMap<String, String>;
type Environment = BTreeMap<String, Option<String>>;

/// Later files override earlier ones.
pub(super) fn read_defaults(context: &Context, files: &[Location]) -> Result<Variables> {
    let mut reader = Reader { context, explicit: &Environment::new(), variables: Variables::new() };
    for file in files {
        reader.read(file, file, false)?;
    }
    Ok(reader.variables)
}

pub(super) fn environment(context: &Context, service: &Node) -> Result<Environment> {
    let mut explicit = Environment::new();
    for (name, node) in service.entries_of("environment")? {
        explicit.insert(name.clone(), explicit_value(context, name, node)?);
    }
    let mut reader = Reader { context, explicit: &explicit, variables: Variables::new() };
    let mut seen = BTreeSet::new();
    for item in service.list_of("env_file")? {
        let name = keys::ENV_FILE.short_or_long(context, item, "path")?;
        let path = context.path(name.text()?, &name.at)?;
        let is_raw = item.optional("format", |format| format.choice(&[("raw", ())]))?.is_some();
        let is_needed = item.boolean_of("required", true)? || !matches!(path.try_exists(), Ok(false));
        if is_needed && seen.insert(path.clone()) {
            reader.read(&name.at.in_file(&path, &name.at.base), &name.at, is_raw)?;
        }
    }
    let mut environment: Environment =
        reader.variables.into_iter().map(|(name, value)| (name, Some(value))).collect();
    environment.extend(explicit);
    Ok(environment)
}

fn explicit_value(context: &Context, name: &str, node: &Node) -> Result<Option<String>> {
    if name.is_empty() || name.contains('=') || name.trim() != name {
        return Err(node.at.error(format!(
            "{} is not the name of a variable; write `NAME: value` or `- NAME=value`",
            quote(name)
        )));
    }
    if node.is_null() {
        let value = context.variable_at(name, &node.at);
        context.charge(value.map_or(0, str::len), &node.at)?;
        return Ok(value.map(str::to_owned));
    }
    if let Value::Plain(text) = &node.value
        && let Some(value) = canonical(text).filter(|value| value != text)
    {
        context.warn(
            &node.at,
            format!("Compose reads {} as `{value}`; put it in quotes to keep it", quote(text)),
        );
        return Ok(Some(value));
    }
    Ok(Some(node.text()?.to_owned()))
}

struct Reader<'a> {
    context: &'a Context,
    /// The service's `environment`, which its files may refer to.
    explicit: &'a Environment,
    variables: Variables,
}

impl Reader<'_> {
    fn read(&mut self, file: &Location, origin: &Location, is_raw: bool) -> Result<()> {
        let text = self.context.read(file, origin)?;
        let mut lines = text.lines().zip(1..);
        while let Some((line, number)) = lines.next() {
            if is_blank(line) {
                continue;
            }
            let at = file.with_line(number);
            self.context.charge(NODE_BYTES, &at)?;
            let (name, value) = split(line, &at)?;
            let value = match value {
                Some(value) if is_raw => value.to_owned(),
                Some(value) => self.value(value.trim_start(), lines.by_ref().map(|(line, _)| line), &at)?,
                None => {
                    let Some(value) = self.lookup(name, &at) else { continue };
                    self.context.charge(value.len(), &at)?;
                    value.to_owned()
                }
            };
            self.context.note_outside_value(name, &value);
            self.variables.insert(name.to_owned(), value);
        }
        Ok(())
    }

    fn value<'t>(
        &self,
        text: &'t str,
        lines: impl Iterator<Item = &'t str>,
        at: &Location,
    ) -> Result<String> {
        let template = if let Some(rest) = text.strip_prefix('\'') {
            return unquote('\'', std::iter::once(rest).chain(lines), at);
        } else if let Some(rest) = text.strip_prefix('"') {
            unquote('"', std::iter::once(rest).chain(lines), at)?
        } else {
            let value = text.split_once(" #").map_or(text, |(value, _)| value).trim_end();
            check_typography(value, at)?;
            if value.starts_with("# ") || value.contains("\t#") {
                return Err(
                    at.error("Compose would read this comment as part of the value; put the value in quotes")
                );
            }
            value.to_owned()
        };
        interpolation::expand(self.context, &template, at, &|name| self.lookup(name, at))
    }

    fn lookup<'a>(&'a self, name: &str, at: &'a Location) -> Option<&'a str> {
        let outer = self.context.variable_at(name, at).or_else(|| self.explicit.get(name)?.as_deref());
        outer.or_else(|| self.variables.get(name).map(String::as_str))
    }
}

fn split<'t>(line: &'t str, at: &Location) -> Result<(&'t str, Option<&'t str>)> {
    let (name, value) = line.split_once(['=', ':']).map_or((line, None), |(name, value)| (name, Some(value)));
    let name = match name.trim().split_once(char::is_whitespace) {
        Some(("export", name)) => name.trim(),
        _ => name.trim(),
    };
    // The line may hold a secret, so the message does not repeat it.
    if let Some(c) = name.chars().find(|&c| !c.is_alphanumeric() && !"_.-[]".contains(c)) {
        return Err(at.error(format!("the name of a variable cannot contain `{c}`; write `NAME=value`")));
    }
    if name.is_empty() {
        return Err(at.error("the variable has no name; write `NAME=value`"));
    }
    Ok((name, value))
}

/// Reads up to the closing `mark`. The result of double quotes still needs interpolation.
fn unquote<'t>(mark: char, lines: impl Iterator<Item = &'t str>, at: &Location) -> Result<String> {
    let mut value = String::new();
    for line in lines {
        let mut chars = line.chars();
        while let Some(c) = chars.next() {
            if c == mark && is_blank(chars.as_str()) {
                return Ok(value);
            } else if c == mark {
                return Err(at.error(format!(
                    "text follows the closing quote; write `\\{mark}` for a quote in the value"
                )));
            } else if c != '\\' {
                value.push(c);
                continue;
            }
            match (mark, chars.next()) {
                (_, Some(c)) if c == mark => value.push(c),
                ('"', Some('$')) => value.push_str("$$"),
                ('"', Some('0')) => {
                    return Err(at.error("octal escapes are not supported; write the character itself"));
                }
                (_, next) => match ESCAPES.iter().find(|(letter, _)| mark == '"' && Some(*letter) == next) {
                    Some((_, meaning)) => value.push(*meaning),
                    None => value.extend(std::iter::once('\\').chain(next)),
                },
            }
        }
        value.push('\n');
    }
    Err(at.error(format!("the quote is never closed; add `{mark}`")))
}

fn is_blank(line: &str) -> bool {
    matches!(line.trim_start().chars().next(), None | Some('#'))
}

const ESCAPES: [(char, char); 8] = [
    ('n', '\n'),
    ('r', '\r'),
    ('t', '\t'),
    ('\\', '\\'),
    ('a', '\x07'),
    ('b', '\x08'),
    ('f', '\x0c'),
    ('v', '\x0b'),
];
