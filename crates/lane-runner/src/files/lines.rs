//! The syntax that the committed files share: comments, words, and the markers of a merge.

/// A line without its comment and outer spaces, or `None` if nothing is left. No word of these files contains a `#`.
pub(super) fn content(line: &str) -> Option<&str> {
    let content = line.split('#').next().unwrap_or_default().trim_matches(is_blank);
    (!content.is_empty()).then_some(content)
}

/// The words of a line.
pub(super) fn words(content: &str) -> impl Iterator<Item = &str> {
    content.split(is_blank).filter(|word| !word.is_empty())
}

/// Whitespace, and invisible characters that copied text may contain.
fn is_blank(character: char) -> bool {
    character.is_whitespace() || matches!(character, '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}')
}

/// The start of `content`, for an error message.
pub(super) fn excerpt(content: &str) -> String {
    content.chars().take(EXCERPT_CHARACTERS).collect()
}

const EXCERPT_CHARACTERS: usize = 80;

/// A marker line of an unfinished merge.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Marker {
    /// Begins the lines of the first branch.
    Ours,
    /// Begins the lines of the common ancestor.
    Base,
    /// Begins the lines of the other branch.
    Theirs,
    /// Ends the conflict.
    End,
}

/// Parses a marker line: seven equal characters, then nothing or a space.
pub(super) fn marker(line: &str) -> Option<Marker> {
    let kinds = [('<', Marker::Ours), ('|', Marker::Base), ('=', Marker::Theirs), ('>', Marker::End)];
    kinds.into_iter().find_map(|(character, kind)| {
        let rest = line.strip_prefix(character.to_string().repeat(7).as_str())?;
        (rest.is_empty() || rest.starts_with(' ')).then_some(kind)
    })
}
