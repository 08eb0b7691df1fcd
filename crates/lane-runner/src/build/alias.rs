//! Cargo's aliases: `cargo xtask` is one, in `.cargo/config.toml`.

use std::fs;
use std::path::Path;

/// The alias that runs `binary` of `package` and takes further arguments, from the Cargo configuration in `here` or a
/// directory above.
pub(crate) fn find(here: &Path, package: &str, binary: &str) -> Option<String> {
    let files = here.ancestors().flat_map(|dir| FILES.map(|file| dir.join(file)));
    files.filter_map(|file| fs::read_to_string(file).ok()).find_map(|text| find_in(&text, package, binary))
}

/// Reads the usual forms only: a name, and a string or a list of strings.
fn find_in(text: &str, package: &str, binary: &str) -> Option<String> {
    let mut section = "";
    for line in text.lines().map(str::trim) {
        if line.starts_with('[') && line.ends_with(']') {
            section = line;
        }
        let Some((key, value)) = line.split_once('=') else { continue };
        let name = match section {
            "[alias]" => Some(key.trim()),
            "" => key.trim().strip_prefix("alias."),
            _ => None,
        };
        let words: Vec<&str> = value
            .split(|character: char| character.is_whitespace() || "[]\"',=".contains(character))
            .filter(|word| !word.is_empty())
            .collect();
        let names_it = |pair: &[&str]| matches!(pair[0], "-p" | "--package") && pair[1] == package;
        let names_other = |pair: &[&str]| matches!(pair[0], "--bin" | "--example") && pair[1] != binary;
        let runs_it = matches!(words.first(), Some(&("run" | "r")))
            && words.windows(2).any(names_it)
            && !words.windows(2).any(names_other);
        if let Some(name) = name
            && runs_it
            && words.last() == Some(&"--")
        {
            return Some(name.trim_matches(['"', '\'']).to_owned());
        }
    }
    None
}

const FILES: [&str; 2] = [".cargo/config.toml", ".cargo/config"];

#[cfg(test)]
mod tests {
    use super::find_in;

    #[test]
    fn an_alias_is_found_in_each_form() {
        for text in [
            "[alias]\nb = \"build\"\nxtask = \"run --quiet --release --package lanes --\"\n",
            "[build]\njobs = 1\n[alias]\nxtask = ['run', '-p', 'lanes', '--']",
            "alias.xtask = \"run --package=lanes --\"",
            "[alias]\nxtask = \"run --package lanes --bin check --\"",
        ] {
            assert_eq!(find_in(text, "lanes", "check").as_deref(), Some("xtask"), "{text}");
        }
        for text in [
            "[alias]\nxtask = \"run --package other --\"",
            "[alias]\nxtask = \"run --package lanes\"",
            "[alias]\nxtask = \"run --package lanes --bin other --\"",
            "[alias]\nxtask = \"test --package lanes --\"",
            "[env]\nxtask = \"run --package lanes --\"",
        ] {
            assert_eq!(find_in(text, "lanes", "check"), None, "{text}");
        }
    }
}
