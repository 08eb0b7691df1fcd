//! Replaces `$NAME` and `${NAME}`, with their defaults and alternatives, in one pass.

use super::context::{Context, DEPTH_MAX};
use super::error::{FileError, Location, Result, quote};
use super::node::{Node, Value};

pub(super) type Lookup<'a> = &'a dyn Fn(&str) -> Option<&'a str>;

/// Expands all values of a tree, but not its keys.
pub(super) fn expand_tree(context: &Context, node: &mut Node) -> Result<()> {
    match &mut node.value {
        Value::Plain(text) | Value::Text(text) if text.contains('$') => {
            node.template = Some(text.as_str().into());
            node.value = match expand(context, text, &node.at, &|name| context.variable_at(name, &node.at)) {
                Ok(text) => Value::Text(text),
                Err(error) => context.report_unexpanded(error).map(|()| Value::Text(String::new()))?,
            };
            Ok(())
        }
        Value::List(items) => items.iter_mut().try_for_each(|item| expand_tree(context, item)),
        Value::Map(map) => map.values_mut().try_for_each(|item| expand_tree(context, item)),
        _ => Ok(()),
    }
}

pub(super) fn expand<'a>(
    context: &'a Context,
    text: &'a str,
    at: &'a Location,
    lookup: Lookup<'a>,
) -> Result<String> {
    let mut expander = Expander { context, at, lookup, rest: text, output: String::new() };
    expander.text(0, true)?;
    Ok(expander.output)
}

struct Expander<'a> {
    context: &'a Context,
    at: &'a Location,
    lookup: Lookup<'a>,
    rest: &'a str,
    output: String,
}

impl<'a> Expander<'a> {
    /// Expands up to the end, or up to the brace that closes the enclosing variable. Unused text is only parsed.
    fn text(&mut self, depth: usize, is_used: bool) -> Result<()> {
        if depth > DEPTH_MAX {
            return Err(self.at.error(format!(
                "variables are nested beyond the limit of {DEPTH_MAX} levels; flatten them"
            )));
        }
        let mut open_braces = 0_usize;
        while let Some(c) = self.rest.chars().next() {
            self.rest = &self.rest[c.len_utf8()..];
            match c {
                '$' if self.eat('$') => {}
                '$' if self.rest.starts_with(|c| c == '{' || starts_name(c)) => {
                    self.variable(depth, is_used)?;
                    continue;
                }
                '{' => open_braces += 1,
                // The last brace closes the variable even if the default has an unmatched one.
                '}' if depth > 0 && (open_braces == 0 || !self.rest.contains('}')) => return Ok(()),
                '}' => open_braces = open_braces.saturating_sub(1),
                _ => {}
            }
            if is_used {
                self.output.push(c);
            }
        }
        if depth > 0 { Err(self.malformed()) } else { Ok(()) }
    }

    fn variable(&mut self, depth: usize, is_used: bool) -> Result<()> {
        let is_braced = self.eat('{');
        let name = self.name()?;
        let mut value = (self.lookup)(name);
        if is_braced && !self.eat('}') {
            if self.eat(':') {
                value = value.filter(|value| !value.is_empty());
            }
            let is_missing = is_used && value.is_none();
            if self.eat('+') {
                return self.text(depth + 1, is_used && value.is_some());
            } else if self.eat('-') {
                self.text(depth + 1, is_missing)?;
            } else if self.eat('?') {
                let start = self.output.len();
                self.text(depth + 1, is_missing)?;
                if is_missing {
                    return Err(self.missing(name, &self.output[start..]));
                }
            } else {
                return Err(self.malformed());
            }
        } else if is_used && value.is_none() {
            let message = format!(
                "the variable {} is not set, so it is empty; set it, or write `$$` for `$`",
                quote(name)
            );
            self.context.warn(self.at, message);
        }
        if let Some(value) = value.filter(|_| is_used) {
            self.context.charge(value.len(), self.at)?;
            self.output.push_str(value);
        }
        Ok(())
    }

    fn name(&mut self) -> Result<&'a str> {
        if !self.rest.starts_with(starts_name) {
            return Err(self.malformed());
        }
        let end = self.rest.find(|c: char| !starts_name(c) && !c.is_ascii_digit()).unwrap_or(self.rest.len());
        let (name, rest) = self.rest.split_at(end);
        self.rest = rest;
        Ok(name)
    }

    fn eat(&mut self, c: char) -> bool {
        let Some(rest) = self.rest.strip_prefix(c) else { return false };
        self.rest = rest;
        true
    }

    fn missing(&self, name: &str, reason: &str) -> FileError {
        let reason = if reason.is_empty() { String::new() } else { format!(": {}", quote(reason)) };
        self.at.error(format!(
            "the variable {} needs a value{reason}; set it in the environment or in `.env`",
            quote(name)
        ))
    }

    fn malformed(&self) -> FileError {
        self.at.error("malformed variable; write `${NAME}` or `${NAME:-default}`, or `$$` for `$`")
    }
}

fn starts_name(c: char) -> bool {
    c.is_ascii_alphabetic() || c == '_'
}
