//! Replaces the secret values of a project's variables with their names. Programs print such values in their errors, and
//! users commit and upload the messages. Any long value counts as secret, and a short one if its name says so.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use samestep_sim::command::Mask;

use super::secret_values::{CHARS_MIN, is_short_secret, long_lines, masked_values, names_paths};

struct Secret {
    value: String,
    /// Such as `${TOKEN}`.
    name: String,
    /// The shortest beginning of the value that is masked if the rest is cut off.
    start: String,
}

/// `names` has the name of each value.
pub fn mask_of(names: &BTreeMap<String, String>) -> Mask {
    let mut secrets = Vec::new();
    let names = masked_values(names);
    let mut short: Vec<(String, String)> = (names
        .clone()
        .filter(|(value, name)| is_short_secret(name, value)))
    .flat_map(|(value, name)| forms(value).into_iter().map(move |form| (form, format!("${{{name}}}"))))
    .collect();
    short.sort_by_key(|(value, _)| Reverse(value.len()));
    // A message has single lines, and can quote them.
    for (line, name) in names.flat_map(|(value, name)| long_lines(value).map(move |line| (line, name))) {
        secrets
            .extend(forms(line).iter().flat_map(|form| long_lines(form)).map(|form| Secret::new(form, name)));
    }
    // A URL can contain the value of another variable.
    secrets.sort_by_key(|it| Reverse(it.value.len()));
    Mask(Some(Arc::new(move |text| {
        let whole = secrets.iter().fold(text.to_owned(), |text, it| text.replace(&it.value, &it.name));
        let long = secrets
            .iter()
            .fold(whole, |text, it| replace_ends(&replace_starts(&text, it), &it.value, &it.name));
        short.iter().fold(long, |text, (value, name)| replace_short(&text, value, name))
    })))
}

/// A line as programs print it: unchanged, in JSON with and without other characters than ASCII, in Python's `repr`, in a
/// URL, in XML, and after the word splitting of a shell.
fn forms(line: &str) -> BTreeSet<String> {
    let quoted = serde_json::Value::from(line).to_string();
    let json = &quoted[1..quoted.len() - 1];
    let escape = |unit: u16| match u8::try_from(unit) {
        Ok(byte) if byte.is_ascii() => char::from(byte).to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    let of_python = line.replace('\\', r"\\").replace('\t', r"\t");
    let of_xml = line.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;");
    BTreeSet::from([
        of_xml,
        line.to_owned(),
        json.to_owned(),
        json.encode_utf16().map(escape).collect(),
        of_python.replace('\'', r"\'"),
        of_python,
        utf8_percent_encode(line, RESERVED).to_string(),
        line.split_whitespace().collect::<Vec<_>>().join(" "),
    ])
}

impl Secret {
    fn new(value: &str, name: &str) -> Self {
        // A message can end with the directory of a missing file, which is no cut value.
        let ends = value.match_indices(['/', ':']).map(|(end, _)| end).filter(|end| *end > 0);
        let path_bytes =
            ends.take(PATH_PARTS_MAX).filter(|end| names_paths(&value[..*end])).last().unwrap_or(0);
        let chars = CHARS_MIN.max(value[..path_bytes].chars().count() + 2);
        Self {
            value: value.to_owned(),
            name: format!("${{{name}}}"),
            start: value.chars().take(chars).collect(),
        }
    }
}

/// Replaces the beginning of `value` where a test runner or a report has cut off the rest.
fn replace_starts(mut text: &str, Secret { value, name, start }: &Secret) -> String {
    let mut result = String::new();
    while let Some(at) = text.find(start) {
        let end = at + common_bytes(text[at..].chars(), value.chars());
        // The value may have a dot where the mark begins.
        let rest = &text[end - usize::from(text[..end].ends_with('.'))..];
        let is_cut = end == text.len()
            || ["\n", "..", " ..", "…", " (`", "["]
                .iter()
                .any(|mark| rest.starts_with(mark) || text[end..].starts_with(mark));
        result.extend([&text[..at], if is_cut { name.as_str() } else { &text[at..end] }]);
        text = &text[end..];
    }
    result + text
}

/// Replaces the end of `value` where its beginning was cut off.
fn replace_ends(text: &str, value: &str, name: &str) -> String {
    let end = &value[value.char_indices().nth_back(CHARS_MIN - 1).map_or(0, |(at, _)| at)..];
    let mut result = String::new();
    for part in text.split_inclusive(end) {
        let before = &part[..part.len() - common_bytes(part.chars().rev(), value.chars().rev())];
        let is_cut =
            part.ends_with(end) && ["..", ".. ", "…", " chars]"].iter().any(|mark| before.ends_with(mark));
        result.extend(if is_cut { [before, name] } else { [part, ""] });
    }
    result
}

/// Replaces a short `value`. A number or a very short word can be a part of another one, so it counts only as a whole word.
fn replace_short(text: &str, value: &str, name: &str) -> String {
    let needs_whole_word = value.chars().count() < WORD_CHARS_MIN || value.chars().all(char::is_numeric);
    let (mut result, mut end) = (String::new(), 0);
    for (at, _) in text.match_indices(value) {
        let (before, after) = (&text[..at], &text[at + value.len()..]);
        let is_part = before.ends_with(char::is_alphanumeric) || after.starts_with(char::is_alphanumeric);
        // A text can be masked twice, which must not change the names in it.
        let is_in_name =
            before.trim_end_matches(|it: char| it.is_alphanumeric() || it == '_').ends_with("${");
        if !(needs_whole_word && is_part || is_in_name) {
            result.extend([&text[end..at], name]);
            end = at + value.len();
        }
    }
    result + &text[end..]
}

fn common_bytes(one: impl Iterator<Item = char>, other: impl Iterator<Item = char>) -> usize {
    one.zip(other).take_while(|(one, other)| one == other).map(|(letter, _)| letter.len_utf8()).sum()
}

const WORD_CHARS_MIN: usize = 6;
/// The characters that a part of a URL must encode.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
const PATH_PARTS_MAX: usize = 32;

#[cfg(test)]
mod tests {
    #[test]
    fn a_long_value_is_replaced_also_if_it_is_cut_or_quoted() {
        let values = [
            ("pg://app:tulip-harbour@db/shop", "URL"),
            ("tulip-harbour", "KEY"),
            ("élevenchars", "SHORT"),
            ("one\ntwelve\"chärs", "PEM"),
            (r#"it's  a \ "phrase""#, "PHRASE"),
        ];
        let mask = super::mask_of(&values.map(|(value, name)| (value.to_owned(), name.to_owned())).into());
        for (text, expected) in [
            (
                "no pg://app:tulip-harbour@db/shop, tulip-harbour, élevenchars",
                "no ${URL}, ${KEY}, élevenchars",
            ),
            ("no pg://app:tulip-h", "no ${URL}"),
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
            let mask = super::mask_of(&names);
            assert_eq!([mask.apply(text), mask.apply(expected)], [expected; 2], "{variables:?}");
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
            let mask = super::mask_of(&[(value.clone(), "NAME".to_owned())].into());
            assert_eq!(mask.apply(&value), if is_masked { "${NAME}" } else { &value });
            assert_eq!(mask.apply(&path), path);
        }
    }
}
