//! Decides which values of variables are secret. Each map here has the name of each value.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use percent_encoding::percent_decode_str;

/// Adds a variable to `names`, and each password within its value as `NAME_PASSWORD`, `NAME_PASSWORD2` and so on.
pub fn add_value(names: &mut BTreeMap<String, String>, name: &str, value: &str) {
    insert(names, name, value);
    add_passwords(names, name, value);
}

/// As [`add_value`], for a value that a Compose file spells out. Its length alone does not make it a secret.
pub(crate) fn add_literal(names: &mut BTreeMap<String, String>, name: &str, value: &str) {
    if is_marked(name, value) && !PLACEHOLDERS.contains(&value) {
        insert(names, name, value);
    }
    add_passwords(names, name, value);
}

fn add_passwords(names: &mut BTreeMap<String, String>, name: &str, value: &str) {
    let mut passwords = Vec::new();
    // The data source of a MySQL driver has no scheme.
    let sources = ["@tcp(", "@unix(", "@/"].iter().any(|it| value.contains(it)).then_some(value);
    for (user, password) in value.split("://").skip(1).chain(sources).filter_map(credentials) {
        let decoded = percent_decode_str(password).decode_utf8_lossy().into_owned();
        passwords.extend([decoded, password.to_owned()].into_iter().filter(|it| it != user));
    }
    let settings = value.split(['?', '&', ';', ' ', '\n']).filter_map(|it| it.split_once('='));
    passwords.extend(settings.filter(|(key, it)| is_marked(key, it)).map(|(_, it)| it.to_owned()));
    // Each line of a file can be a setting.
    let lines = value.lines().filter(|_| value.contains('\n')).filter_map(|line| line.split_once(['=', ':']));
    let lines = lines.map(|(key, it)| (key, it.trim().trim_matches(['"', '\'', ','])));
    passwords
        .extend(lines.filter(|(key, it)| is_marked(key, it) || !is_short(it)).map(|(_, it)| it.to_owned()));
    passwords.dedup();
    for (number, password) in (1..).zip(passwords) {
        let suffix = if number == 1 { String::new() } else { format!("{number}") };
        insert(names, &format!("{name}_PASSWORD{suffix}"), &password);
    }
}

/// The values that a mask replaces, each with its name.
pub fn masked_values(names: &BTreeMap<String, String>) -> impl Iterator<Item = (&String, &String)> + Clone {
    // A text can be masked twice, which must not change the names in it.
    let all_names: BTreeSet<&String> = names.values().collect();
    names.iter().filter(move |(value, name)| {
        is_secret(name, value) && !names_paths(value) && !all_names.contains(value)
    })
}

/// Whether a value is secret, unless it [names paths](names_paths).
pub(crate) fn is_secret(name: &str, value: &str) -> bool {
    long_lines(value).next().is_some() || is_short_secret(name, value)
}

pub(super) fn is_short_secret(name: &str, value: &str) -> bool {
    let is_ordinary = ORDINARY.split(' ').any(|it| it.eq_ignore_ascii_case(value));
    is_short(value) && value.trim().chars().count() > 1 && !is_ordinary && is_marked(name, value)
}

/// Whether this variable has the name of a user, which messages need.
pub(crate) fn names_user(name: &str, value: &str) -> bool {
    let name = name.to_ascii_uppercase();
    is_short(value) && ["USER", "USERNAME", "LOGNAME"].iter().any(|end| name.ends_with(end))
}

/// The lines of a value that are long enough to be masked under any name.
pub(super) fn long_lines(value: &str) -> impl Iterator<Item = &str> {
    value.lines().filter(|line| !is_short(line))
}

/// Whether a value is an existing absolute path, or a list of such paths. A key in base64 can begin with a slash too.
pub(crate) fn names_paths(value: &str) -> bool {
    let mut paths = value.split(':').filter(|path| !path.is_empty());
    value.starts_with('/') && paths.all(|path| path.starts_with('/') && Path::new(path).exists())
}

/// A value keeps its first name, unless a later one decides whether it is secret.
fn insert(names: &mut BTreeMap<String, String>, name: &str, value: &str) {
    let rank = |name| (names_user(name, value), is_short_secret(name, value));
    if names.get(value).is_none_or(|old| rank(old) < rank(name)) {
        names.insert(value.to_owned(), name.to_owned());
    }
}

/// The user and the password of a URL without its scheme.
fn credentials(url: &str) -> Option<(&str, &str)> {
    url.split(['/', '?', ' ', ',']).next()?.rsplit_once('@')?.0.split_once(':')
}

/// Whether a word of `name` marks a secret. For a number, only the last word counts, as `KEY_COUNT` shows.
fn is_marked(name: &str, value: &str) -> bool {
    let name = name.to_ascii_uppercase();
    let mut words = name.split(|it: char| !it.is_ascii_alphabetic()).filter(|word| !word.is_empty());
    let is_mark = |word: &str| word == "PIN" || MARKS.split(' ').any(|mark| word.ends_with(mark));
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
pub(super) const CHARS_MIN: usize = 12;
const DIGITS_MIN: usize = 4;
/// The ends of the words that mark a secret.
const MARKS: &str =
    "PASS PASSWD PASSWORD PASSWORDS PASSPHRASE PW PWD SECRET SECRETS TOKEN KEY AUTH CREDENTIAL CREDENTIALS";
/// Switches, and the users that images bring along. A mask would hide nothing, and make messages unreadable.
const ORDINARY: &str = "true false yes no on off none null trust root admin guest postgres mysql redis test";
/// Made-up passwords that are also the words of error messages.
const PLACEHOLDERS: [&str; 3] = ["password", "secret", "example"];
