//! A doc comment names its subject.

use crate::tidy::Violation;
use crate::tidy::tree::Tree;
use crate::tidy::tree::source::{Source, Text, Token};

/// No doc comment may begin with "That of", "Those in" or the like, because rustdoc shows it without its surroundings.
pub(crate) fn check(tree: &Tree) -> Vec<Violation> {
    tree.sources().iter().flat_map(check_source).collect()
}

fn check_source(source: &Source) -> Vec<Violation> {
    let lines: Vec<(usize, &str)> = source.outer_attributes().filter_map(doc_line).collect();
    let is_first = |index: usize| index == 0 || lines[index - 1].0 + 1 != lines[index].0;
    let what = "the comment begins with a pronoun and a preposition: name the thing that it describes";
    (0..lines.len())
        .filter(|&index| is_first(index) && lacks_noun(lines[index].1))
        .map(|index| Violation::new(source.path(), lines[index].0, what))
        .collect()
}

/// The number and the text of a line, if the attribute is one of a doc comment.
fn doc_line(attribute: &[Token]) -> Option<(usize, &str)> {
    match attribute {
        [name, _, Token { text: Text::Literal(text), line_number }] if name.is_word("doc") => {
            Some((*line_number, text.trim_matches('"')))
        }
        _ => None,
    }
}

fn lacks_noun(line: &str) -> bool {
    let mut words = line.split_whitespace();
    matches!(words.next(), Some("That" | "Those"))
        && words.next().is_some_and(|it| PREPOSITIONS.contains(&it))
}

const PREPOSITIONS: [&str; 12] =
    ["after", "at", "before", "by", "for", "from", "in", "of", "on", "to", "with", "without"];
