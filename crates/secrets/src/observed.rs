//! Finds the secrets that a run shows: in the arguments and the environment of a program, and in the files that it opens.
//!
//! Programs pass much data in these ways, so the length of an argument or a variable does not make it a secret.

use std::path::Path;

use crate::dotenv;
use crate::values::{Names, add_literal, add_value, is_marked, is_random, is_weakly_marked, names_of};

/// The secrets among the `arguments` of a program: `NAME=VALUE`, `--name=VALUE`, `--name VALUE`, and the password of a URL.
/// An argument can be a script, so its words count too.
pub fn in_arguments(arguments: &[String]) -> Names {
    let mut names = Names::new();
    let whole: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let words = |text| str::split_whitespace(text).map(|it| it.trim_matches(['"', '\'', ';'])).collect();
    let scripts = whole.iter().copied().filter(|it| it.contains(char::is_whitespace)).map(words);
    for words in [whole.clone()].into_iter().chain(scripts) {
        for (index, word) in words.iter().enumerate() {
            let option = words[..index].last().filter(|it| it.starts_with('-') && is_name(it));
            let (name, value) = match (word.split_once('='), option) {
                _ if let Some(credential) = credential_after(&words[..index], word) => credential,
                (_, Some(option)) if is_marked(option, word) && !word.starts_with('-') => (*option, *word),
                // The words of a script come later.
                (_, Some(_)) if word.contains(char::is_whitespace) => continue,
                (Some((name, value)), _) if is_name(name) => (name, value.trim_matches(['"', '\''])),
                _ => (UNNAMED, *word),
            };
            // The shell has yet to expand such a value.
            if !value.starts_with('$') {
                let name = name.trim_start_matches('-').replace(['-', '.'], "_").to_ascii_uppercase();
                add_literal(&mut names, if is_weak(&name, value) { UNNAMED } else { &name }, value);
            }
        }
    }
    names.retain(|value, _| !value.starts_with('$'));
    names
}

/// The name and the value of a credential in the syntax of HTTP or curl: `Authorization: Bearer VALUE`, `X-Api-Key: VALUE`,
/// or `--user NAME:VALUE`.
fn credential_after<'a>(before: &[&'a str], word: &'a str) -> Option<(&'a str, &'a str)> {
    match before {
        [.., header, _scheme] if header.eq_ignore_ascii_case("authorization:") => Some(("AUTH_TOKEN", word)),
        [.., "-u" | "--user"] => {
            // Docker and chown take a user and a group in this form.
            let (user, password) = word.split_once(':')?;
            (user != password && password.parse::<u32>().is_err()).then_some(("USER_PASSWORD", password))
        }
        [.., header] => Some((header.strip_suffix(':').filter(|it| it.contains('-') && is_name(it))?, word)),
        [] => None,
    }
}

/// The secrets among the entries `NAME=VALUE` of an `environment`.
pub(crate) fn in_environment(environment: &[String]) -> Names {
    let mut names = Names::new();
    for (name, value) in environment.iter().filter_map(|it| it.split_once('=')) {
        // The name of a temporary file is random too.
        if is_random(name, value) && !value.contains('/') {
            add_value(&mut names, name, value);
        } else if !is_weak(name, value) {
            add_literal(&mut names, name, value);
        }
    }
    names
}

/// The secrets of a file, if it is JSON, or if most of its lines assign variables. Source code does not.
pub(crate) fn in_file(path: &Path) -> Names {
    let Some(text) = dotenv::read(path) else { return Names::new() };
    if let Ok(json @ serde_json::Value::Object(_)) = serde_json::from_str(&text) {
        let mut names = Names::new();
        add_literal(&mut names, "FILE", &json.to_string());
        return names;
    }
    let lines = text.lines().map(str::trim).filter(|it| !it.is_empty() && !it.starts_with('#'));
    let assigns = |line: &&str| {
        line.trim_start_matches("export ").split_once('=').is_some_and(|(name, _)| is_name(name))
    };
    let mut variables = Vec::new();
    if dotenv::has_usual_name(path) || 2 * lines.clone().filter(assigns).count() >= lines.count() {
        dotenv::add(&text, &mut variables);
    }
    names_of(&variables)
}

fn is_weak(name: &str, value: &str) -> bool {
    is_weakly_marked(name) && !is_random(name, value)
}

fn is_name(text: &str) -> bool {
    text.contains(|it: char| it.is_ascii_alphabetic())
        && text.chars().all(|it| it.is_ascii_alphanumeric() || "_-.".contains(it))
}

/// The name of an argument that has none.
const UNNAMED: &str = "ARGUMENT";

#[cfg(test)]
mod tests {
    #[test]
    fn only_marked_arguments_and_passwords_are_secret() {
        for (arguments, expected) in [
            ("env|DB_PASSWORD=tulip rose|sh", "tulip as DB_PASSWORD, tulip rose as DB_PASSWORD"),
            ("mysql|--password=hunter2|shop", "hunter2 as PASSWORD"),
            ("tool|--api-key|hunter2|--db-pass|--verbose", "hunter2 as API_KEY"),
            ("psql|pg://app:hunter2@db", "hunter2 as ARGUMENT_PASSWORD"),
            ("sh|-c|cd x; TOKEN='hunter2' tool --token \"$TOKEN\"", "hunter2 as TOKEN"),
            ("sh|-c|TOKEN=hunter2 tool", "hunter2 as TOKEN"),
            ("curl|-H|Authorization: Bearer hunter2", "hunter2 as AUTH_TOKEN"),
            ("curl|-H|X-Api-Key: hunter2|-H|Content-Type: text/plain", "hunter2 as X_API_KEY"),
            ("curl|-u|bob:hunter2|--user|1000:1001", "hunter2 as USER_PASSWORD"),
            ("sort|--key|name|--key=size|key=order|a-rather-long-argument", ""),
            ("curl|http://db/get?key=order&limit=7", ""),
        ] {
            let arguments: Vec<String> = arguments.split('|').map(str::to_owned).collect();
            let names = super::in_arguments(&arguments);
            let found: Vec<String> = names.iter().map(|(value, name)| format!("{value} as {name}")).collect();
            assert_eq!(found.join(", "), expected, "{arguments:?}");
        }
    }

    #[test]
    fn a_file_counts_if_it_assigns_variables() {
        let directory = tempfile::tempdir().unwrap();
        for (name, text, is_secret) in [
            ("prod.env", "# staging\nexport TOKEN=hunter2\n", true),
            (".env", "TOKEN: hunter2\n", true),
            ("secrets.json", "{\n\"password\": \"hunter2\"\n}", true),
            (".env.example", "TOKEN=hunter2\n", false),
            ("env.ts", "interface Settings {\n  token: hunter2\n}\n", false),
        ] {
            let path = directory.path().join(name);
            std::fs::write(&path, text).unwrap();
            assert_eq!(super::in_file(&path).contains_key("hunter2"), is_secret, "{name}");
        }
    }
}
