//! Tests must not pass without running, except through `samestep_test_support::skip`.
//!
//! The rule reads tokens, so it finds the usual forms of a silent skip and not every possible one.

use crate::tidy::Violation;
use crate::tidy::tree::Tree;
use crate::tidy::tree::source::{Source, Text, Token};

/// Test code must not print its own skip messages, read the variables of test-support, or bypass its assertions.
pub(crate) fn check(tree: &Tree) -> Vec<Violation> {
    let sources =
        tree.sources().iter().filter(|source| !source.path().starts_with("crates/test-support/src"));
    sources.flat_map(check_source).collect()
}

fn check_source(source: &Source) -> Vec<Violation> {
    let mut violations = Vec::new();
    let mut report = |token: &Token, problem: &str| {
        let what = format!("{problem}: use `skip`, `require!` or `size` of samestep-test-support");
        violations.push(Violation::new(source.path(), token.line_number, what));
    };
    let tokens = source.tokens();
    if !READERS.iter().any(|directory| source.path().starts_with(directory)) {
        for at in (0..tokens.len()).filter(|at| reads_variable(tokens, *at)) {
            report(&tokens[at], "this code reads a variable that selects the mode of the tests");
        }
    }
    let tokens = test_code(source);
    for at in (0..tokens.len()).filter(|at| prints_skip(&tokens[*at..])) {
        report(&tokens[at], "the test harness hides this message about a skip");
    }
    for body in test_bodies(tokens) {
        for (at, token) in body.iter().enumerate() {
            if returns_early(body, at) || starts_with(&body[at..], &["exit", "(", "0", ")"]) {
                report(token, "the test passes here without running to its end");
            } else if guards_all_assertions(body, at) {
                report(token, "the test checks nothing if this condition is false");
            }
        }
    }
    violations
}

/// The whole file if it is `tests.rs` or below `tests/`, and otherwise all from the first inline `mod tests`.
pub(super) fn test_code(source: &Source) -> &[Token] {
    let tokens = source.tokens();
    if source.path().with_extension("").iter().any(|part| part == "tests") {
        return tokens;
    }
    let is_start = |rest: &[Token]| starts_with(rest, &["mod", "tests", "{"]) || is_test_attribute(rest);
    (0..tokens.len()).map(|at| &tokens[at..]).find(|rest| is_start(rest)).unwrap_or_default()
}

/// The body of each `#[test]` function, with its braces. A property test has parameters and is left out, because a
/// condition in it selects among its cases.
fn test_bodies(tokens: &[Token]) -> impl Iterator<Item = &[Token]> {
    let tests = (0..tokens.len()).map(|at| &tokens[at..]).filter(|rest| is_test_attribute(rest));
    tests.filter_map(|rest| {
        let mut trees = trees(rest);
        trees.find(|tree| is(&tree[0], "(")).filter(|parameters| parameters.len() == 2)?;
        trees.find(|tree| is(&tree[0], "{"))
    })
}

fn is_test_attribute(tokens: &[Token]) -> bool {
    starts_with(tokens, &["#", "[", "test", "]"])
        || starts_with(tokens, &["#", "[", "tokio", ":", ":", "test"])
}

/// Whether the token names one of [`VARIABLES`], other than to set or remove it for a child process.
fn reads_variable(tokens: &[Token], at: usize) -> bool {
    if !VARIABLES.iter().any(|name| is(&tokens[at], name)) {
        return false;
    }
    let [.., before, opening] = &tokens[..at] else { return true };
    let is_pair = matches!(before.text, Text::Sign(_)) && starts_with(&tokens[at + 1..], &[","]);
    !(is(opening, "(") && (is_pair || is(before, "env") || is(before, "env_remove")))
}

fn prints_skip(tokens: &[Token]) -> bool {
    let says_skip =
        |token: &Token| matches!(&token.text, Text::Literal(text) if text.to_lowercase().contains("skip"));
    is_print(tokens) && first_tree(&tokens[2..]).iter().any(says_skip)
}

fn is_print(tokens: &[Token]) -> bool {
    PRINTS.iter().any(|name| starts_with(tokens, &[name, "!"]))
}

/// Whether the token is a `return` that may end the test without a call of `skip`.
///
/// A closure or an async block may hold the body of the test, but may also compute a value or be a task. So a `return`
/// in it counts only if it has no value and an assertion follows.
fn returns_early(body: &[Token], at: usize) -> bool {
    let value = &body[at + 1..];
    let is_skip = || starts_with(value, &["skip", "("]) || starts_with(value, &["samestep_test_support"]);
    if !is(&body[at], "return") || is_skip() {
        return false;
    }
    let Some(end) = closure_end(body, at) else { return true };
    let has_no_value = [";", ",", "}"].iter().any(|sign| is(&value[0], sign))
        || starts_with(value, &["Ok", "(", "(", ")", ")"])
        || is_print(value);
    has_no_value && body[at..end].iter().any(is_assertion)
}

/// The end of the innermost closure, async block or nested function whose braces enclose the token.
fn closure_end(body: &[Token], at: usize) -> Option<usize> {
    let mut blocks = (1..at).rev().filter(|open| is(&body[*open], "{"));
    blocks.find_map(|open| {
        let end = open + first_tree(&body[open..]).len();
        // The tokens between the block and the previous statement or block.
        let head = body[..open].rsplit(|token| [";", "{", "}"].iter().any(|sign| is(token, sign))).next()?;
        let opens_parameters = |pair: &[Token]| {
            is(&pair[1], "|") && ["(", ",", "=", "move"].iter().any(|before| is(&pair[0], before))
        };
        let is_control_flow = head.first().is_some_and(|first| is(first, "if") || is(first, "for"))
            || head.last().is_some_and(|last| is(last, "else"));
        let is_closure = head.windows(2).any(opens_parameters)
            || head.iter().any(|token| is(token, "async") || is(token, "fn"));
        (end > at && is_closure && !is_control_flow).then_some(end)
    })
}

/// Whether the token is an `if` without `else` that contains all assertions of the test, or is the whole test.
fn guards_all_assertions(body: &[Token], at: usize) -> bool {
    if !is(&body[at], "if") {
        return false;
    }
    let mut end = at;
    for tree in trees(&body[at..]) {
        end += tree.len();
        let rest = &body[end..];
        // The `if` is the guard of a pattern.
        if starts_with(rest, &["=", ">"]) {
            return false;
        }
        // Braces before `=` belong to a pattern.
        if is(&tree[0], "{") && !starts_with(rest, &["="]) {
            let is_whole_test = at == 1 && rest.len() == 1;
            let has_all = tree.iter().any(is_assertion) && !body[..at].iter().chain(rest).any(is_assertion);
            return !starts_with(rest, &["else"]) && (is_whole_test || has_all);
        }
    }
    false
}

/// Whether the token names an assertion macro, or a function that asserts by the convention of this workspace.
fn is_assertion(token: &Token) -> bool {
    matches!(&token.text, Text::Word(word) if word.contains("assert") || word.starts_with("check"))
}

/// Splits `tokens` into single tokens and whole groups, up to the end of the enclosing group.
fn trees(mut tokens: &[Token]) -> impl Iterator<Item = &[Token]> {
    std::iter::from_fn(move || {
        let tree = first_tree(tokens);
        tokens = &tokens[tree.len()..];
        (!tree.is_empty()).then_some(tree)
    })
}

/// The first token, or the group that it opens. Empty at a closing bracket.
fn first_tree(tokens: &[Token]) -> &[Token] {
    let mut depth = 0;
    for (at, token) in tokens.iter().enumerate() {
        match token.text {
            Text::Sign('(' | '[' | '{') => depth += 1,
            Text::Sign(')' | ']' | '}') if depth == 0 => break,
            Text::Sign(')' | ']' | '}') => depth -= 1,
            _ => {}
        }
        if depth == 0 {
            return &tokens[..=at];
        }
    }
    &[]
}

fn starts_with(tokens: &[Token], texts: &[&str]) -> bool {
    tokens.len() >= texts.len() && tokens.iter().zip(texts).all(|(token, text)| is(token, text))
}

/// Whether the token is written as `text`.
fn is(token: &Token, text: &str) -> bool {
    match &token.text {
        Text::Word(found) | Text::Literal(found) => found == text,
        Text::Sign(sign) => text.len() == 1 && text.starts_with(*sign),
    }
}

const PRINTS: [&str; 6] = ["print", "println", "eprint", "eprintln", "write", "writeln"];
const VARIABLES: [&str; 3] = ["\"SAMESTEP_REQUIRE\"", "\"SAMESTEP_OPTIONAL\"", "\"SAMESTEP_LONG\""];
/// Commands that document these variables as their own options.
const READERS: [&str; 2] = ["crates/lane-runner/src", "xtask/src"];
