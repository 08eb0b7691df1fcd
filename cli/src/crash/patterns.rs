//! Recognizes repetitions: files that differ only in a number or a random name, and calls in the same surroundings.

use std::collections::BTreeMap;
use std::path::Path;

use samestep_sim::crash::{Action, Step};

use super::baseline::Baseline;
use super::calls;

/// How long a file exists. The less lasting it is, the likelier its name is generated.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Life {
    Existing,
    New,
    Temporary,
}

/// The path without its numbers, hashes and random parts.
pub(super) fn of_path(baseline: &Baseline, path: &Path) -> String {
    let mut names: Vec<String> = path
        .ancestors()
        .take_while(|it| *it != baseline.subject().top())
        .map(|it| of_name(&it.file_name().unwrap_or_default().to_string_lossy(), life(baseline, it)))
        .collect();
    names.reverse();
    names.join("/")
}

/// The pattern of each step: numbers for the kinds and the files of the previous call, its own and the next.
pub(super) fn of_steps(baseline: &Baseline) -> Vec<[usize; 3]> {
    let steps = baseline.steps();
    let moves = steps.iter().filter(|step| calls::source(step).is_some());
    let targets: BTreeMap<u32, &Path> = moves.filter_map(|step| Some((step.file?, &*step.path))).collect();
    let mut numbers = BTreeMap::new();
    let number = |step: &Step| {
        // A temporary file is known by the file that it becomes.
        let name = |path| match step.file.and_then(|file| targets.get(&file)) {
            Some(target) if life(baseline, path) == Life::Temporary => of_path(baseline, target) + "~",
            _ => of_path(baseline, path),
        };
        let is_overwrite = matches!(step.action, Action::Write { is_overwrite: true, .. });
        let next = numbers.len();
        let names: Vec<String> = calls::paths(step).map(name).collect();
        *numbers.entry((calls::kind(step), is_overwrite, names)).or_insert(next)
    };
    let calls: Vec<usize> = [0].into_iter().chain(steps.iter().map(number)).chain([0]).collect();
    calls.windows(3).map(|it| [it[0], it[1], it[2]]).collect()
}

fn life(baseline: &Baseline, path: &Path) -> Life {
    if baseline.old.contains_key(path) {
        Life::Existing
    } else if baseline.new.contains_key(path) {
        Life::New
    } else {
        Life::Temporary
    }
}

fn of_name(name: &str, life: Life) -> String {
    let is_hash = |word: &str| {
        word.chars().all(|it| it.is_ascii_hexdigit()) && (word.len() == 2 || word.contains(char::is_numeric))
    };
    let is_random = |word: &str| {
        let has_mixed_case =
            word.contains(char::is_lowercase) && word.chars().skip(1).any(char::is_uppercase);
        let has_inner_digit = word.trim_end_matches(char::is_numeric).contains(char::is_numeric);
        word.len() >= RANDOM_LETTERS_MIN && (has_mixed_case || has_inner_digit || word.starts_with("tmp"))
    };
    let mask = |word: &str| {
        if life != Life::Existing && is_hash(word) || life == Life::Temporary && is_random(word) {
            return "#".to_owned();
        }
        let mut letters: Vec<char> = word.chars().map(|it| if it.is_numeric() { '#' } else { it }).collect();
        letters.dedup_by(|one, other| [*one, *other] == ['#'; 2]);
        letters.into_iter().collect()
    };
    name.split(['.', '-']).map(mask).collect::<Vec<_>>().join(".")
}

/// As in mkstemp(3).
const RANDOM_LETTERS_MIN: usize = 6;

#[cfg(test)]
mod tests {
    use super::{Life, of_name};

    #[test]
    fn only_generated_parts_of_names_are_ignored() {
        for (one, other, life, is_equal) in [
            ("000009.log", "12.log", Life::Existing, true),
            ("000009.log", "000009.ldb", Life::New, false),
            ("3fa9c1", "e07b2d", Life::New, true),
            ("sedZwmb54", "sedaQxbRt", Life::Temporary, true),
            ("tmpk_xwqpzd", "tmp0a1bcdef", Life::Temporary, true),
            ("UserData", "HostData", Life::New, false),
            ("db-journal", "db-backup", Life::Temporary, false),
            ("a", "b", Life::New, false),
        ] {
            assert_eq!(of_name(one, life) == of_name(other, life), is_equal, "{one} and {other}");
        }
    }
}
