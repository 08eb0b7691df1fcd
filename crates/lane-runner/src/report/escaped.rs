//! Escapes text for HTML and XML.

use std::fmt::{self, Write as _};

/// Text for an element, or for an attribute in double quotes.
///
/// Control characters are written as escapes. A page would not show them, XML 1.0 cannot contain most of them, and a
/// carriage return may be the difference that matters. A line feed becomes a character reference, which attributes
/// keep.
pub(super) struct Escaped<'a>(pub(super) &'a str);

impl fmt::Display for Escaped<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for character in self.0.chars() {
            match character {
                '&' => f.write_str("&amp;")?,
                '<' => f.write_str("&lt;")?,
                '>' => f.write_str("&gt;")?,
                '"' => f.write_str("&quot;")?,
                '\n' => f.write_str("&#10;")?,
                '\u{fffe}' | '\u{ffff}' => write!(f, "{}", character.escape_unicode())?,
                other if other.is_control() => write!(f, "{}", other.escape_debug())?,
                other => f.write_char(other)?,
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::Escaped;

    #[test]
    fn markup_and_invisible_characters_are_escaped() {
        expect![[r"a&lt;b c=&quot;d&quot;&gt; &amp;amp;&#10;\r\t\0\u{1b}\u{ffff}\u{7f} é'"]]
            .assert_eq(&Escaped("a<b c=\"d\"> &amp;\n\r\t\0\u{1b}\u{ffff}\u{7f} é'").to_string());
    }
}
