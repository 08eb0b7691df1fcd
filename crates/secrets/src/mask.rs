//! Replaces the secret values of variables with their names. Programs print such values in their errors, and users commit
//! and upload the messages. Any long value counts as secret, and a short one if its name says so.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fmt;
use std::ops::Range;

use aho_corasick::{AhoCorasick, AhoCorasickKind};

use crate::values::{CHARS_MIN, Names, is_certain, is_short_secret, long_lines, masked_values, names_paths};
use crate::{decode, forms, wrapped};

/// The replacement of some values. [`mask`](crate::mask()) applies that of the process.
pub struct Mask {
    long: Vec<Secret>,
    /// Each has its value and its name.
    short: Vec<(String, String)>,
    /// Each has the digits of a value in base64, and its name.
    encoded: Vec<(String, String)>,
    /// Finds the start and the end of each long value, each short value, and then the end of each encoded one. A text
    /// without those needs no work.
    parts: AhoCorasick,
}

struct Secret {
    value: String,
    /// Such as `${TOKEN}`.
    name: String,
    /// The shortest beginning of the value that is masked if the rest is cut off.
    start: String,
}

/// A part of a text, and the name that replaces it.
type Match<'a> = (Range<usize>, &'a str);

impl Mask {
    /// The mask of those `names` that are secret.
    pub fn new(names: &Names) -> Self {
        let (mut long, mut short, mut encoded) = (Vec::new(), Vec::new(), Vec::new());
        for (value, name) in masked_values(names) {
            let mut whole = forms::base64(value);
            encoded.extend(whole.iter().map(|form| (form.clone(), format!("${{{name}}}"))));
            if is_short_secret(name, value) {
                whole.extend(forms::spaced(value));
            } else {
                // A message has single lines, and can quote them.
                let mut lines: BTreeSet<String> = long_lines(value).flat_map(forms::spaced).collect();
                lines.append(&mut whole);
                long.extend(
                    lines.iter().flat_map(|form| long_lines(form)).map(|form| Secret::new(form, name)),
                );
            }
            short.extend(whole.into_iter().map(|form| (form, format!("${{{name}}}"))));
        }
        let parts = long.iter().flat_map(|it| [&it.start, end_of(&it.value)]);
        let parts = parts.chain(short.iter().map(|(value, _)| value.as_str()));
        let ends = encoded.iter().map(|(form, _)| &form[form.len() - wrapped::END_DIGITS_MIN..]);
        let parts = AhoCorasick::builder()
            .kind(Some(AhoCorasickKind::NoncontiguousNFA))
            .build(parts.chain(ends))
            .expect("the secrets must have less than 2 GiB");
        Self { long, short, encoded, parts }
    }

    /// The text without the values.
    pub fn apply(&self, text: &str) -> String {
        if self.parts.patterns_len() == 0 {
            return text.to_owned();
        }
        let found = self.parts_in(text);
        let mut matches = self.matches(text, &found);
        let mut start = 0;
        for line in text.split_inclusive('\n') {
            for view in decode::views(line) {
                for (range, name) in self.matches(&view.text, &self.parts_in(&view.text)) {
                    let range = view.original(range);
                    matches.push((start + range.start..start + range.end, name));
                }
            }
            start += line.len();
        }
        // The longest match wins, because a URL can contain the value of another variable.
        matches.sort_by_key(|(range, _)| (range.start, Reverse(range.end)));
        let first_encoded = 2 * self.long.len() + self.short.len();
        let ended: Vec<_> =
            found.range(first_encoded..).map(|index| self.encoded[index - first_encoded].clone()).collect();
        let (mut result, mut end) = (String::new(), 0);
        for (range, name) in matches {
            if range.end > end {
                result.extend([&text[end..range.start.max(end)], name]);
                end = range.end;
            }
        }
        wrapped::replace(&(result + &text[end..]), &self.encoded, &ended)
    }

    /// The indices of the [parts](Self::parts) that `text` contains.
    fn parts_in(&self, text: &str) -> BTreeSet<usize> {
        self.parts.find_overlapping_iter(text).map(|it| it.pattern().as_usize()).collect()
    }

    fn matches(&self, text: &str, parts: &BTreeSet<usize>) -> Vec<Match<'_>> {
        let mut matches = Vec::new();
        let first_short = 2 * self.long.len();
        for index in parts.range(..first_short) {
            let secret = &self.long[index / 2];
            let ranges = if index % 2 == 0 { starts(text, secret) } else { cut_ends(text, &secret.value) };
            matches.extend(ranges.into_iter().map(|range| (range, secret.name.as_str())));
        }
        for index in parts.range(first_short..first_short + self.short.len()) {
            let (value, name) = &self.short[index - first_short];
            matches.extend(short_matches(text, value).map(|range| (range, name.as_str())));
        }
        matches
    }
}

impl fmt::Debug for Mask {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Mask").finish_non_exhaustive()
    }
}

impl Secret {
    fn new(value: &str, name: &str) -> Self {
        // A message can end with the directory of a missing file, which is no cut value.
        let ends = value.match_indices(['/', ':']).map(|(end, _)| end).filter(|end| *end > 0);
        let path_bytes =
            ends.take(PATH_PARTS_MAX).filter(|end| names_paths(&value[..*end])).last().unwrap_or(0);
        // A start with a digit or an inner capital is no word, so less of it suffices.
        let is_word =
            !value.chars().take(ODD_START_CHARS).skip(1).any(|it| it.is_numeric() || it.is_uppercase());
        let is_odd = !is_word && is_certain(name, value) && !value.contains("://");
        let chars =
            if is_odd { ODD_START_CHARS } else { CHARS_MIN }.max(value[..path_bytes].chars().count() + 2);
        Self {
            value: value.to_owned(),
            name: format!("${{{name}}}"),
            start: value.chars().take(chars).collect(),
        }
    }
}

/// Finds a long value, and its beginning where a test runner or a report has cut off the rest.
fn starts(text: &str, Secret { value, start, .. }: &Secret) -> Vec<Range<usize>> {
    let range = |(at, _)| at..at + common_bytes(text[at..].chars(), value.chars());
    let is_cut = |Range { end, .. }: &Range<usize>| {
        // The value may have a dot where the mark begins.
        let rest = &text[end - usize::from(text[..*end].ends_with('.'))..];
        *end == text.len()
            || ["\n", "..", " ..", "…", " (`", "["]
                .iter()
                .any(|mark| rest.starts_with(mark) || text[*end..].starts_with(mark))
    };
    let whole = text.match_indices(value).map(range);
    whole.chain(text.match_indices(start).map(range).filter(is_cut)).collect()
}

/// Finds the end of `value` where its beginning was cut off.
fn cut_ends(text: &str, value: &str) -> Vec<Range<usize>> {
    let ends = text.match_indices(end_of(value)).map(|(at, end)| at + end.len());
    let ranges = ends.map(|end| end - common_bytes(text[..end].chars().rev(), value.chars().rev())..end);
    let marks = ["..", ".. ", "…", " chars]"];
    ranges.filter(|range| marks.iter().any(|mark| text[..range.start].ends_with(mark))).collect()
}

/// The shortest end of a long value that is masked if the rest is cut off.
fn end_of(value: &str) -> &str {
    &value[value.char_indices().nth_back(CHARS_MIN - 1).map_or(0, |(at, _)| at)..]
}

/// Finds a short `value`. A number or a very short word can be a part of another one, so it counts only as a whole word.
fn short_matches(text: &str, value: &str) -> impl Iterator<Item = Range<usize>> {
    let needs_whole_word = value.chars().count() < WORD_CHARS_MIN || value.chars().all(char::is_numeric);
    text.match_indices(value).map(|(at, value)| at..at + value.len()).filter(move |range| {
        let (before, after) = (&text[..range.start], &text[range.end..]);
        let is_part = before.ends_with(char::is_alphanumeric) || after.starts_with(char::is_alphanumeric);
        // A text can be masked twice, which must not change the names in it.
        let is_in_name =
            before.trim_end_matches(|it: char| it.is_alphanumeric() || it == '_').ends_with("${");
        !(needs_whole_word && is_part || is_in_name)
    })
}

fn common_bytes(one: impl Iterator<Item = char>, other: impl Iterator<Item = char>) -> usize {
    one.zip(other).take_while(|(one, other)| one == other).map(|(letter, _)| letter.len_utf8()).sum()
}

const ODD_START_CHARS: usize = 6;
const WORD_CHARS_MIN: usize = 6;
const PATH_PARTS_MAX: usize = 32;

#[cfg(test)]
mod tests {
    #[test]
    fn a_long_value_is_replaced_also_if_it_is_cut_or_quoted() {
        let values = [
            ("pg://app:tulip-harbour@db/shop", "URL"),
            ("tulip-harbour", "KEY"),
            ("élevenchars", "SHORT"),
            ("Zx9kQ2mV7pLw", "PW"),
            ("one\ntwelve\"chärs", "PEM"),
            (r#"it's  a \ "phrase""#, "PHRASE"),
        ];
        let mask = super::Mask::new(&values.map(|(value, name)| (value.to_owned(), name.to_owned())).into());
        for (text, expected) in [
            (
                "no pg://app:tulip-harbour@db/shop, tulip-harbour, élevenchars",
                "no ${URL}, ${KEY}, élevenchars",
            ),
            ("no pg://app:tulip-h", "no ${URL}"),
            ("`Zx9kQ2mV7pL..`, Zx9kQ2", "`${PW}..`, ${PW}"),
            ("'pg://app:tulip...harbour@db/shop'", "'${URL}...${URL}'"),
            ("pg://app:tulle@db is another one", "pg://app:tulle@db is another one"),
            (r#"{"key":"twelve\"chärs"}"#, r#"{"key":"${PEM}"}"#),
            (r#"{"key":"twelve\"ch\u00e4rs"}"#, r#"{"key":"${PEM}"}"#),
            (r#"'it\'s  a \\ "phrase"', it's a \ "phrase""#, "'${PHRASE}', ${PHRASE}"),
            ("'pg://app:tulip[9 chars]harbour@db/shop'", "'${URL}[9 chars]${URL}'"),
        ] {
            assert_eq!(mask.apply(text), expected);
        }
    }

    #[test]
    fn a_short_value_is_replaced_if_its_name_or_its_url_makes_it_a_secret() {
        type Variables<'a> = &'a [(&'a str, &'a str)];
        let cases: [(Variables<'_>, &str, &str); 18] = [
            (&[("PGPASSWORD", "Tr0ub4dor")], "-pTr0ub4dor", "-p${PGPASSWORD}"),
            (&[("A", "hunter2"), ("db_pass2", "hunter2")], "hunter2", "${db_pass2}"),
            (&[("MYSQL_PWD", "a\"b@c1")], r#"a\"b@c1 a%22b%40c1"#, "${MYSQL_PWD} ${MYSQL_PWD}"),
            (&[("SECRET_KEY_BASE", "tea")], "tea, steam", "${SECRET_KEY_BASE}, steam"),
            (&[("CARD_PIN", "4711")], "4711 of 47110", "${CARD_PIN} of 47110"),
            (&[("DB_PASSWORD", "PASSWORD")], "no PASSWORD", "no ${DB_PASSWORD}"),
            (
                &[("URL", "pg://app:s3%40t@db/shop")],
                "app, s3@t, s3%40t",
                "app, ${URL_PASSWORD}, ${URL_PASSWORD2}",
            ),
            (&[("URL", "redis://:hunter2@db")], "AUTH hunter2", "AUTH ${URL_PASSWORD}"),
            (&[("DSN", "host=db password=hunter2")], "db hunter2", "db ${DSN_PASSWORD}"),
            (&[("URL", "https://db/a?limit=many&token=ab12")], "many ab12", "many ${URL_PASSWORD}"),
            (&[("DSN", "app:g0pass@tcp(db:3306)/shop")], "app g0pass", "app ${DSN_PASSWORD}"),
            (&[("FILE", "[client]\nuser = app\npassword = \"ini77\"")], "app ini77", "app ${FILE_PASSWORD}"),
            // These are no secrets.
            (&[("URL", "pg://shop:shop@db/a")], "shop", "shop"),
            (&[("PGPASSWORD", "shop"), ("PGUSER", "shop")], "shop", "shop"),
            (&[("PGPASSWORD", "postgres"), ("ALLOW_EMPTY_PASSWORD", "yes")], "postgres yes", "postgres yes"),
            (
                &[("KEY_COUNT", "1000"), ("MAX_TOKENS", "4096"), ("USE_KEY", "1")],
                "1000 4096 1",
                "1000 4096 1",
            ),
            (&[("KEYSPACE", "orders"), ("GIT_AUTHOR_NAME", "ann")], "orders ann", "orders ann"),
            (&[("PASSWORD", ""), ("TOKEN", " ")], "a b", "a b"),
        ];
        for (variables, text, expected) in cases {
            let mut names = std::collections::BTreeMap::new();
            for (name, value) in variables {
                crate::add_value(&mut names, name, value);
            }
            let mask = super::Mask::new(&names);
            assert_eq!([mask.apply(text), mask.apply(expected)], [expected; 2], "{variables:?}");
        }
    }

    /// Each encoder escapes a random subset of the characters, so no list of spellings could pass.
    #[test]
    fn a_value_is_replaced_under_any_two_layers_of_escapes() {
        let bytes = |it: char, form: fn(u8) -> String| it.to_string().bytes().map(form).collect::<String>();
        let escape = |format: u64, it: char| match format {
            0 => bytes(it, |byte| format!("%{byte:02X}")),
            1 => bytes(it, |byte| format!("\\x{byte:02x}")),
            2 => it
                .encode_utf16(&mut [0; 2])
                .iter()
                .flat_map(|unit| ["\\u".to_owned(), format!("{unit:04x}")])
                .collect(),
            3 => it.escape_unicode().to_string(),
            4 => format!("&#{};", u32::from(it)),
            _ => format!("&#x{:x};", u32::from(it)),
        };
        let mut state = 1_u64;
        let mut draw = |bound: u64| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (state >> 33) % bound
        };
        let alphabet: Vec<char> = "ab4Zux@!%&;#\\\"'<+/ä€😀".chars().collect();
        for _ in 0..300 {
            let letters = (0..7 + draw(14)).map(|_| alphabet[usize::try_from(draw(21)).unwrap()]);
            let value: String = letters.collect();
            let mut text = value.clone();
            for format in [draw(6), draw(6)] {
                let special = ['%', '\\', '\\', '\\', '&', '&'][usize::try_from(format).unwrap()];
                let encode =
                    |it| if it == special || draw(3) == 0 { escape(format, it) } else { it.to_string() };
                text = text.chars().map(encode).collect();
            }
            let mask = super::Mask::new(&[(value.clone(), "PW".to_owned())].into());
            assert_eq!(mask.apply(&format!("no {text} here")), "no ${PW} here", "{value}");
        }
    }

    #[test]
    fn the_fields_of_a_structured_secret_are_replaced() {
        for (name, value, text, expected) in [
            ("DB", r#"{"user":"app","login":{"password":"a\"b7"}}"#, "app a\"b7", "app ${DB_PASSWORD}"),
            ("DB_SECRET", r#"["app","tulip-harbour"]"#, "app tulip-harbour", "app ${DB_SECRET_PASSWORD}"),
            ("BASIC_AUTH", "app:hunter2", "app hunter2", "app ${BASIC_AUTH_PASSWORD}"),
            ("TOKEN", "Bearer tulip-harbour", "Bearer: tulip-harbour", "Bearer: ${TOKEN_PASSWORD}"),
            ("REMOTE", "https://tulip-harbour@git/a", "git tulip-harbour", "git ${REMOTE_PASSWORD}"),
            ("REMOTE", "ssh://git@host/a", "git", "git"),
            ("DB_PSW", "it's a b", "it%27s+a+b 'it'\\''s a b'", "${DB_PSW} '${DB_PSW}'"),
        ] {
            let mask = super::Mask::new(&crate::names_of(&[(name.to_owned(), value.to_owned())]));
            assert_eq!(mask.apply(text), expected, "{value}");
        }
    }

    #[test]
    fn a_value_is_replaced_in_base64_at_each_alignment() {
        use base64::Engine as _;
        use base64::engine::general_purpose::{STANDARD, URL_SAFE};

        for password in ["hunter2", "tulip?>~harbour"] {
            let mask = super::Mask::new(&[(password.to_owned(), "PW".to_owned())].into());
            for (user, end) in [("", ""), ("a:", "\n"), ("app:", ""), ("ab:", ":x")] {
                for engine in [STANDARD, URL_SAFE] {
                    let masked = mask.apply(&engine.encode(format!("{user}{password}{end}")));
                    let rest = masked.replace("${PW}", "").replace('=', "");
                    assert!(rest.len() <= (user.len() + end.len()) * 8 / 6 + 3, "{masked}");
                }
            }
        }
    }

    #[test]
    fn no_seven_digits_of_a_value_remain_in_lines_of_base64() {
        use base64::Engine as _;

        for password in ["hunter2", "Zx9kQ2mV7pLw", &"pg://app:tulip-harbour@db/shop?".repeat(6)] {
            let mask = super::Mask::new(&[(password.to_owned(), "PW".to_owned())].into());
            for (before, width) in (0..80).flat_map(|before| [(before, 64), (before, 76)]) {
                let digits = base64::engine::general_purpose::STANDARD.encode("~".repeat(before) + password);
                // A log masks each line by itself.
                let lines =
                    digits.as_bytes().chunks(width).map(|line| mask.apply(str::from_utf8(line).unwrap()));
                let masked: String = lines.collect();
                let own = (before * 8).div_ceil(6)..(before + password.len()) * 8 / 6;
                assert!(!(own.start..own.end - 6).any(|at| masked.contains(&digits[at..at + 7])), "{masked}");
            }
        }
    }

    #[test]
    fn only_existing_paths_are_exempt() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().display().to_string();
        for (value, is_masked) in [
            (path.clone(), false),
            (format!("{path}:/:"), false),
            (format!("{path}/missing"), true),
            (format!("{path}:tulip"), true),
            ("/mAdEuP7Qw3xZk9Lr2Vb+Tn5Yc8".to_owned(), true),
        ] {
            let mask = super::Mask::new(&[(value.clone(), "NAME".to_owned())].into());
            assert_eq!(mask.apply(&value), if is_masked { "${NAME}" } else { &value });
            assert_eq!(mask.apply(&path), path);
        }
    }
}
