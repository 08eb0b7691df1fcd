//! The flags of `go test` that need a change for the simulated machine.

use std::process::Command;

use crate::subject::Subject;

/// Flags that keep the symbols for gdb. They override those in `GOFLAGS`, so they repeat those.
pub(super) fn linker_flags(go: &str, subject: &Subject) -> Vec<String> {
    // `go env -w` can have set the variable. The build reports any error of the tool.
    let mut command = Command::new(go);
    command.args(["env", "GOFLAGS"]).current_dir(&subject.directory).env("PATH", &subject.searched);
    with_symbols(&String::from_utf8_lossy(&command.output().map_or_default(|it| it.stdout)))
}

/// Whether this flag of a test binary names a path for its results. Such a path can be in a directory that Go has removed.
pub(super) fn names_output(word: &str) -> bool {
    let name = word.strip_prefix("-test.").and_then(|it| it.split_once('=')).map_or("", |(name, _)| name);
    name.ends_with("profile") || ["trace", "outputdir", "gocoverdir", "testlogfile"].contains(&name)
}

fn with_symbols(mut variable: &str) -> Vec<String> {
    // Each flag can have a pattern of packages, and the last that matches applies.
    let mut flags = vec![format!("-ldflags={SYMBOLS}")];
    loop {
        variable = variable.trim_start();
        // Go reads quotes only around a whole word.
        let (word, rest) = match variable.chars().next() {
            None => return flags,
            Some(quote @ ('"' | '\'')) => variable[1..].split_once(quote),
            Some(_) => variable.split_once(char::is_whitespace),
        }
        .unwrap_or((variable, ""));
        let value = word.trim_start_matches('-').strip_prefix("ldflags=");
        flags.extend(value.map(|value| format!("-ldflags={value} {SYMBOLS}")));
        variable = rest;
    }
}

const SYMBOLS: &str = "-s=false -w=false";

#[cfg(test)]
mod tests {
    #[test]
    fn the_linker_flags_of_the_user_are_kept() {
        for (variable, kept) in [
            ("-mod=mod\n", &[][..]),
            ("-ldflags=-X=a.b=1 -mod=mod\n", &["-X=a.b=1"]),
            ("'-ldflags=-X a.b=1 -s' --ldflags=all=-X='a.b=2'", &["-X a.b=1 -s", "all=-X='a.b=2'"]),
        ] {
            let expected: Vec<_> = kept.iter().map(|it| format!("-ldflags={it} -s=false -w=false")).collect();
            assert_eq!(super::with_symbols(variable)[1..], expected);
        }
    }
}
