//! Hidden items may change in any release, so a published crate that uses them must pin their crate.
//!
//! The rule reads tokens, and knows no types. It finds paths to the hidden items of a crate's root. It finds a hidden
//! field or method only if its name has an underscore, because other types have members such as `owner` too.

use std::collections::BTreeSet;

use crate::tidy::Violation;
use crate::tidy::tree::source::{Source, Text, Token};
use crate::tidy::tree::{Edge, Package, Tree};

/// Each dependency whose hidden items are used must have a version of the form `=1.2.3`.
pub(crate) fn check(tree: &Tree) -> Vec<Violation> {
    let mut violations = Vec::new();
    for package in tree.packages().iter().filter(|package| package.is_published) {
        for edge in package.edges.iter().filter(|edge| !edge.is_dev && !edge.is_pinned) {
            let Some(name) = used_hidden_name(tree, package, edge) else { continue };
            let what =
                format!("the crate uses the hidden item `{name}`: pin the version of {} with `=`", edge.key);
            let manifest = &package.manifest;
            violations.push(Violation::new(manifest.path(), manifest.line_number(&edge.key, false), what));
        }
    }
    violations
}

fn used_hidden_name<'a>(tree: &'a Tree, package: &Package, edge: &Edge) -> Option<&'a str> {
    let sources_in = |dir| tree.sources().iter().filter(move |source| source.path().starts_with(&dir));
    let of_root: BTreeSet<_> = hidden_names(tree.source(&edge.to.join("src/lib.rs"))?).collect();
    let members: BTreeSet<_> =
        sources_in(edge.to.join("src")).flat_map(hidden_names).filter(|name| name.contains('_')).collect();
    let crate_name = edge.key.replace('-', "_");
    sources_in(package.dir.join("src")).flat_map(suffixes).find_map(|tokens| match tokens {
        [first, path @ ..] if first.is_word(&crate_name) => {
            words_before(path, ";(<=").find(|name| of_root.contains(name))
        }
        [first, member, ..] if first.text == Text::Sign('.') || first.is_word("fn") => {
            word(member).filter(|name| members.contains(name))
        }
        _ => None,
    })
}

/// The names that the items with `#[doc(hidden)]` declare or export.
fn hidden_names(source: &Source) -> impl Iterator<Item = &str> {
    let is_hidden = |tokens: &&[Token]| matches!(tokens, [doc, _, hidden, ..] if doc.is_word("doc") && hidden.is_word("hidden"));
    suffixes(source).filter(is_hidden).flat_map(|tokens| {
        // A hidden variant has neither word before the end of its enum.
        let mut block = tokens.iter().take_while(|token| token.text != Text::Sign('}'));
        let start = block.position(|token| token.is_word("pub") || token.is_word("fn"));
        let item = &tokens[start.unwrap_or(tokens.len())..];
        if item.get(1).is_some_and(|token| token.is_word("use")) {
            let ends_path = |pair: &&[Token]| matches!(pair[1].text, Text::Sign(',' | '}' | ';'));
            let pairs = item.windows(2).take_while(|pair| pair[0].text != Text::Sign(';'));
            pairs.filter(ends_path).filter_map(|pair| word(&pair[0])).collect()
        } else {
            Vec::from_iter(words_before(item, ";:({<=").last())
        }
    })
}

fn suffixes(source: &Source) -> impl Iterator<Item = &[Token]> {
    (0..source.tokens().len()).map(|start| &source.tokens()[start..])
}

/// The words before the first of `signs`.
fn words_before<'a>(tokens: &'a [Token], signs: &'a str) -> impl Iterator<Item = &'a str> {
    tokens
        .iter()
        .take_while(|token| !matches!(token.text, Text::Sign(sign) if signs.contains(sign)))
        .filter_map(word)
}

fn word(token: &Token) -> Option<&str> {
    if let Text::Word(word) = &token.text { Some(word) } else { None }
}
