//! Decides which values of variables are secret.
//!
//! A mask in a message costs little, so any long value gets one. A saved command loses only [certain](certain_values)
//! secrets, because its replay then needs their variables.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use percent_encoding::percent_decode_str;
use serde_json::Value;

/// The name of each value.
pub type Names = BTreeMap<String, String>;

/// The values that may be secret, among `variables` by name and value.
pub fn names_of(variables: &[(String, String)]) -> Names {
    let mut names = Names::new();
    for (name, value) in variables {
        if is_certain(name, value) || !OF_TOOLS.iter().any(|prefix| name.starts_with(prefix)) {
            add_value(&mut names, name, value);
        }
    }
    names
}

/// The part of [`names_of`] whose names mark them as secrets, that look random, or that have a password.
pub fn certain_values(variables: &[(String, String)]) -> Names {
    names_of(&variables.iter().filter(|(name, value)| is_certain(name, value)).cloned().collect::<Vec<_>>())
}

/// Adds a variable to `names`, and each password within its value as `NAME_PASSWORD`, `NAME_PASSWORD2` and so on.
pub fn add_value(names: &mut Names, name: &str, value: &str) {
    insert(names, name, value);
    add_passwords(names, name, value, is_marked);
}

/// As [`add_value`], for a value that a Compose file or a program spells out. Its length alone does not make it a secret.
pub fn add_literal(names: &mut Names, name: &str, value: &str) {
    if is_marked(name, value) && !PLACEHOLDERS.contains(&value) {
        insert(names, name, value);
    }
    add_passwords(names, name, value, |key, it| {
        is_marked(key, it) && (!is_weakly_marked(key) || is_random(key, it))
    });
}

/// Whether a key marks its value as a secret.
type Marks = fn(&str, &str) -> bool;

fn add_passwords(names: &mut Names, name: &str, value: &str, marks: Marks) {
    let mut passwords = passwords_in(value, marks, |it| !is_short(it));
    for field in fields_in(name, value, marks) {
        if field != value && !passwords.contains(&field) {
            passwords.push(field);
        }
    }
    for (number, password) in (1..).zip(passwords) {
        let suffix = if number == 1 { String::new() } else { format!("{number}") };
        insert(names, &format!("{name}_PASSWORD{suffix}"), &password);
    }
}

/// The secret parts of a structured value, which a program can print alone: the fields of JSON, the token of a URL, the
/// second half of `user:password`, and the long items of a list.
fn fields_in(name: &str, value: &str, marks: Marks) -> Vec<String> {
    let is_secret = marks(name, value);
    if let Ok(json @ (Value::Object(_) | Value::Array(_))) = serde_json::from_str(value) {
        let mut fields = Vec::new();
        let mut left = vec![("", &json)];
        while let Some((key, json)) = left.pop() {
            match json {
                Value::Object(all) => left.extend(all.iter().map(|(key, it)| (key.as_str(), it))),
                Value::Array(all) => left.extend(all.iter().map(|it| (key, it))),
                Value::String(text) if marks(key, text) || is_secret && !is_short(text) => {
                    fields.push(text.clone());
                }
                Value::String(text) => fields.extend(passwords_in(text, marks, |_| false)),
                other => {
                    fields.extend(Some(other.to_string()).filter(|it| other.is_number() && marks(key, it)));
                }
            }
        }
        return fields;
    }
    let fields: Vec<&str> = if value.contains("://") {
        let users = value.split("://").skip(1).filter_map(user_information);
        users.filter(|it| !it.contains(':') && !is_short(it)).collect()
    } else if is_secret && !value.contains('\n') {
        let items = value.split([':', ',', ';', '=', '|', ' ', '"', '\'']).filter(|it| !is_short(it));
        value.split_once(':').map(|(_, password)| password).into_iter().chain(items).collect()
    } else {
        Vec::new()
    };
    fields.into_iter().map(str::to_owned).collect()
}

/// In a value of several lines, the settings that `is_suspect` accepts count too.
fn passwords_in(value: &str, marks: Marks, is_suspect: fn(&str) -> bool) -> Vec<String> {
    let mut passwords = Vec::new();
    // The data source of a MySQL driver has no scheme.
    let sources = ["@tcp(", "@unix(", "@/"].iter().any(|it| value.contains(it)).then_some(value);
    for (user, password) in value.split("://").skip(1).chain(sources).filter_map(credentials) {
        let decoded = percent_decode_str(password).decode_utf8_lossy().into_owned();
        passwords.extend([decoded, password.to_owned()].into_iter().filter(|it| it != user));
    }
    let settings = value.split(['?', '&', ';', ' ', '\n']).filter_map(|it| it.split_once('='));
    passwords.extend(settings.filter(|(key, it)| marks(key, it)).map(|(_, it)| it.to_owned()));
    // Each line of a file can be a setting.
    let lines = value.lines().filter(|_| value.contains('\n')).filter_map(|line| line.split_once(['=', ':']));
    let lines = lines.map(|(key, it)| (key, it.trim().trim_matches(['"', '\'', ','])));
    passwords.extend(lines.filter(|(key, it)| marks(key, it) || is_suspect(it)).map(|(_, it)| it.to_owned()));
    passwords.dedup();
    passwords
}

pub(crate) fn is_certain(name: &str, value: &str) -> bool {
    is_marked(name, value)
        || !passwords_in(value, is_marked, |_| false).is_empty()
        || !fields_in(name, value, is_marked).is_empty()
        || is_random(name, value)
}

/// Whether only `KEY` or `AUTH` marks a value that consists of ordinary words. CI systems name their steps and projects in
/// such variables.
pub fn is_plain_word(name: &str, value: &str) -> bool {
    let is_plain = |it: char| it.is_ascii_lowercase() || "-_.:/".contains(it);
    is_weakly_marked(name) && value.chars().all(is_plain) && !is_random(name, value)
}

/// Whether the only marks in `name` are words that also have harmless meanings.
pub(crate) fn is_weakly_marked(name: &str) -> bool {
    let name = name.to_ascii_uppercase();
    let rest = name.replace("KEY", "_").replace("AUTH", "_");
    rest != name && !is_marked(&rest, "text") && !OF_KEYS.iter().any(|word| rest.contains(word))
}

/// Whether a value looks random, and its name does not explain that.
pub(crate) fn is_random(name: &str, value: &str) -> bool {
    let upper = name.to_ascii_uppercase();
    let is_public = upper.starts_with("SIM_")
        || upper.starts_with("CARGO_PKG_")
        || upper.split('_').any(|word| PUBLIC_IDS.contains(&word));
    let names_test = upper.starts_with("NEXTEST_") || upper.starts_with("PYTEST_CURRENT");
    !is_public
        && !names_test
        && !is_short(value)
        && value.split(|it: char| !it.is_ascii_alphanumeric()).any(looks_random)
}

/// Whether letters and digits have too few vowels for words, or change their kind too often for a name in camel case.
fn looks_random(token: &str) -> bool {
    let kind = |byte: &u8| (byte.is_ascii_digit(), byte.is_ascii_uppercase());
    let continues = |one: &u8, next: &u8| {
        kind(one) == kind(next) || one.is_ascii_uppercase() && next.is_ascii_lowercase()
    };
    let words = token.as_bytes().chunk_by(continues).count();
    let count = |is_counted: fn(&u8) -> bool| token.bytes().filter(is_counted).count();
    let (letters, vowels) = (count(u8::is_ascii_alphabetic), count(|it| b"aeiouyAEIOUY".contains(it)));
    match token.len() {
        ..8 => false,
        length if words >= 4 && words * 3 > length => true,
        8..CHARS_MIN => false,
        length if letters == 0 => length >= 16,
        length => {
            vowels * 4 < letters
                || count(u8::is_ascii_hexdigit) == length
                || length >= 16 && words >= 3 && letters + 2 <= length
        }
    }
}

/// The values that a mask replaces, each with its name.
pub fn masked_values(names: &Names) -> impl Iterator<Item = (&String, &String)> + Clone {
    // A text can be masked twice, which must not change the names in it.
    let all_names: BTreeSet<&String> = names.values().collect();
    names.iter().filter(move |(value, name)| {
        is_secret(name, value) && !names_paths(value) && !all_names.contains(value)
    })
}

/// Whether a value is secret, unless it [names paths](names_paths).
pub fn is_secret(name: &str, value: &str) -> bool {
    long_lines(value).next().is_some() || is_short_secret(name, value)
}

pub(crate) fn is_short_secret(name: &str, value: &str) -> bool {
    let is_ordinary = ORDINARY.split(' ').any(|it| it.eq_ignore_ascii_case(value));
    is_short(value) && value.trim().chars().count() > 1 && !is_ordinary && is_marked(name, value)
}

/// Whether this variable has the name of a user, which messages need.
pub fn names_user(name: &str, value: &str) -> bool {
    let name = name.to_ascii_uppercase();
    is_short(value) && ["USER", "USERNAME", "LOGNAME"].iter().any(|end| name.ends_with(end))
}

/// The lines of a value that are long enough to be masked under any name.
pub(crate) fn long_lines(value: &str) -> impl Iterator<Item = &str> {
    value.lines().filter(|line| !is_short(line))
}

/// Whether a value is an existing absolute path, or a list of such paths. A key in base64 can begin with a slash too.
pub fn names_paths(value: &str) -> bool {
    let mut paths = value.split(':').filter(|path| !path.is_empty());
    value.starts_with('/') && paths.all(|path| path.starts_with('/') && Path::new(path).exists())
}

/// A value keeps its first name, unless a later one decides whether it is secret.
fn insert(names: &mut Names, name: &str, value: &str) {
    let rank = |name| (names_user(name, value), is_short_secret(name, value));
    if names.get(value).is_none_or(|old| rank(old) < rank(name)) {
        names.insert(value.to_owned(), name.to_owned());
    }
}

/// The user and the password of a URL without its scheme.
fn credentials(url: &str) -> Option<(&str, &str)> {
    user_information(url)?.split_once(':')
}

fn user_information(url: &str) -> Option<&str> {
    Some(url.split(['/', '?', ' ', ',']).next()?.rsplit_once('@')?.0)
}

/// Whether a word of `name` marks a secret. For a number, only the last word counts, as `KEY_COUNT` shows.
pub(crate) fn is_marked(name: &str, value: &str) -> bool {
    let name = name.to_ascii_uppercase();
    let mut words = name.split(|it: char| !it.is_ascii_alphabetic()).filter(|word| !word.is_empty());
    let is_mark =
        |word: &str| ["PIN", "PAT"].contains(&word) || MARKS.split(' ').any(|mark| word.ends_with(mark));
    if value.chars().all(char::is_numeric) {
        value.len() >= DIGITS_MIN && words.next_back().is_some_and(is_mark)
    } else {
        words.any(is_mark)
    }
}

fn is_short(value: &str) -> bool {
    value.chars().nth(CHARS_MIN - 1).is_none()
}

/// Most shorter values are also ordinary words of a message.
pub(crate) const CHARS_MIN: usize = 12;
/// Cargo, CI systems and Samestep set these variables to the names of packages, tests, branches and jobs, which reports need.
const OF_TOOLS: [&str; 9] =
    ["CARGO_", "NEXTEST_", "RUST_", "RUSTUP_", "SAMESTEP_", "SIM_", "CI_", "GITHUB_", "RUNNER_"];
/// The words in the names of values that look random, and that everybody may know.
const PUBLIC_IDS: [&str; 6] = ["SHA", "COMMIT", "REVISION", "REF", "BRANCH", "RUN"];
const DIGITS_MIN: usize = 4;
/// The ends of the words that mark a secret.
const MARKS: &str = "PASS PASSCODE PASSWD PASSWORD PASSWORDS PASSPHRASE PSW PSWD PW PWD SECRET SECRETS TOKEN KEY AUTH \
                     CREDENTIAL CREDENTIALS CREDS";
/// The words that make a key a credential.
const OF_KEYS: [&str; 8] = ["API", "ACCESS", "BASIC", "CRYPT", "LICENSE", "MASTER", "PRIVATE", "SIGN"];
/// Switches, and the users that images bring along. A mask would hide nothing, and make messages unreadable.
const ORDINARY: &str = "true false yes no on off none null trust root admin guest postgres mysql redis test";
/// Made-up passwords that are also the words of error messages.
const PLACEHOLDERS: [&str; 3] = ["password", "secret", "example"];

#[cfg(test)]
mod tests {
    #[test]
    fn only_a_marked_or_random_value_or_one_with_a_password_is_certain() {
        // Each row has a variable, whether messages mask it, and whether it is certain.
        for (name, value, is_masked, is_certain) in [
            ("GITHUB_EVENT_NAME", "pull_request", false, false),
            ("GITHUB_SHA", "ffac537e6cbbf934b08745a378932722df287a53", false, false),
            ("GITHUB_REF_NAME", "dependabot/npm_and_yarn/h2o2x1y9-1.2.3", false, false),
            ("CI_COMMIT_MESSAGE", "fix: test_pull_request\n\nIt was flaky", false, false),
            ("CARGO_PKG_NAME", "samestep-secrets", false, false),
            ("SAMESTEP_COMMAND", "cargo xtask determinism", false, false),
            ("SIM_REPLAY", "7@9f86d081884c7d65", false, false),
            ("JOB_NAME", "integration-tests", true, false),
            ("SUITE", "TestPullRequestHandler2", true, false),
            ("TARGET", "x86_64-unknown-linux-gnu", true, false),
            ("BUILD_NUMBER", "202701051934", true, false),
            ("GITHUB_TOKEN", "tulip-harbour", true, true),
            ("GITHUB_PAT", "tulip", true, true),
            ("CI_REPOSITORY_URL", "https://ci:tulip@git/shop", true, true),
            ("CI_DEPLOY", "madeUpTok3nAbCdEf123", true, true),
            ("HOOK", "https://chat/hooks/9f86d081884c7d65", true, true),
            ("SESSION", "3f2504e0-4f89-11d3-9a0c-aabbccddeeff", true, true),
            ("SEED", "JBSWYDDPEHPKRPXP", true, true),
        ] {
            let variables = [(name.to_owned(), value.to_owned())];
            let has = |names| super::masked_values(&names).any(|(it, _)| it == value);
            let found = [super::names_of(&variables), super::certain_values(&variables)].map(has);
            assert_eq!(found, [is_masked, is_certain], "{name}");
        }
    }
}
