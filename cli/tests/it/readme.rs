//! Compares the samples of two READMEs with real output. The tests of the examples call this for `flaky` and `test`.

use samestep_test_support::require;

use crate::project::Project;

#[test]
fn the_sample_of_crash_is_real() {
    let project = require!(Project::new(""));
    project.write("notes.txt", "old\n");
    assert_sample("crash", &project.expect(command("crash"), 1, ""));
}

#[test]
fn the_program_is_that_of_the_log() {
    let program = block(README, "rust");
    assert!(include_str!("../../../crates/wal/README.md").contains(program), "{program}");
}

/// The arguments with which the README runs a subcommand.
pub(crate) fn command(subcommand: &str) -> &'static str {
    block(section(subcommand), "console").lines().find_map(|line| line.strip_prefix("samestep ")).unwrap()
}

#[track_caller]
pub(crate) fn assert_sample(subcommand: &str, output: &str) {
    assert_eq!(missing_line(subcommand, output), None, "in:\n{output}");
}

/// The first line of a subcommand's sample that `output` does not have in its place. Numbers may differ, and `..` is any text.
pub(crate) fn missing_line(subcommand: &str, output: &str) -> Option<String> {
    let mut lines = output.lines().map(shape);
    let sample = block(section(subcommand), "text").lines().map(shape);
    sample.filter(|expected| expected != "..").find(|expected| {
        let has_parts = |line: &str| {
            expected.split("..").try_fold(line, |rest, part| Some(rest.split_once(part.trim())?.1)).is_some()
        };
        !lines.any(|line| has_parts(&line))
    })
}

/// A line without its indentation, in which each number is `N`, with or without a fraction.
fn shape(line: &str) -> String {
    let mut shape = String::new();
    for letter in line.trim().chars() {
        match letter {
            '0'..='9' if shape.ends_with('N') => {}
            '0'..='9' if shape.ends_with("N.") => shape.truncate(shape.len() - 1),
            '0'..='9' => shape.push('N'),
            _ => shape.push(letter),
        }
    }
    shape
}

fn section(subcommand: &str) -> &'static str {
    let heading = format!("### `samestep {subcommand}`");
    [README, README_OF_THE_COMMAND].iter().find_map(|page| page.split_once(&heading)).unwrap().1
}

/// The first code block of a language.
fn block<'a>(text: &'a str, language: &str) -> &'a str {
    text.split_once(&format!("```{language}\n")).unwrap().1.split_once("```").unwrap().0
}

const README: &str = include_str!("../../../README.md");
const README_OF_THE_COMMAND: &str = include_str!("../../README.md");
