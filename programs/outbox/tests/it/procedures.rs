//! The procedures of the page on operations, as printed. Only the loopback address differs, so that the ports are free.

use std::fmt::Write;
use std::path::Path;
use std::process::Command;
use std::{env, fs};

use samestep_test_support::{Capability, Missing, require};

use crate::server::own_ip;

#[derive(Default)]
struct Step {
    command: String,
    output: Vec<String>,
}

/// The commands of the `console` blocks, and of the comments that begin with `test:`.
fn steps(page: &str) -> Vec<Step> {
    let (mut steps, mut is_console) = (Vec::<Step>::new(), false);
    for line in page.lines() {
        let hidden = line.strip_prefix("<!-- test: ").and_then(|rest| rest.strip_suffix(" -->"));
        if line.starts_with("```") {
            is_console = line == "```console";
        } else if let Some(command) = hidden.or(line.strip_prefix("$ ").filter(|_| is_console)) {
            steps.push(Step { command: command.into(), ..Step::default() });
        } else if is_console {
            let step = steps.last_mut().unwrap();
            if step.command.ends_with('\\') {
                write!(step.command, "\n{line}").unwrap();
            } else {
                step.output.push(line.into());
            }
        }
    }
    steps
}

/// The widths of columns do not count.
fn matches(pattern: &str, line: &str) -> bool {
    let [pattern, line] = [pattern, line].map(|text| text.split_whitespace().collect::<Vec<_>>().join(" "));
    match pattern.split_once("...") {
        Some((start, end)) => line.strip_prefix(start).is_some_and(|rest| rest.ends_with(end)),
        None => pattern == line,
    }
}

fn find_tools() -> Result<(), Missing> {
    let probe = Command::new("bash")
        .args(["-c", "curl --version && openssl req -help 2>&1 | grep -e -noenc"])
        .output();
    let is_found = probe.is_ok_and(|probe| probe.status.success());
    is_found
        .then_some(())
        .ok_or_else(|| Capability::ShellTools.missing("bash, curl or openssl 3 is not installed"))
}

#[test]
fn each_procedure_runs_as_printed() {
    require!(find_tools());
    let page = include_str!("../../../../docs/outbox-operations.md");
    let steps = steps(&page.replace("127.0.0.1", &own_ip().to_string()));
    assert!(steps.len() > 40, "the page has only {} commands", steps.len());
    let mut script = "exec 2>&1\ntrap 'kill -9 $(jobs -pr) 2> /dev/null' EXIT\n".to_owned();
    for Step { command, output } in &steps {
        let expected = u8::from(output.first().is_some_and(|line| line.starts_with("error:")));
        writeln!(script, "{command}\ntest $? = {expected} || exit; echo '{END}'").unwrap();
    }
    let directory = tempfile::tempdir().unwrap();
    let programs = Path::new(env!("CARGO_BIN_EXE_samestep-outbox")).parent().unwrap();
    let path = format!("{}:{}", programs.display(), env::var("PATH").unwrap());
    let mut bash = Command::new("bash");
    bash.args(["-c", &script]).current_dir(&directory).env("PATH", path).env("no_proxy", "*");
    let text = String::from_utf8(bash.output().unwrap().stdout).unwrap();

    let logs = fs::read_dir(&directory).unwrap().map(|entry| entry.unwrap().path());
    let logs: String = logs
        .filter(|path| path.extension().is_some_and(|extension| extension == "log"))
        .flat_map(|path| [format!("{}\n", path.display()), fs::read_to_string(path).unwrap()])
        .collect();
    let outputs: Vec<_> = text.split(END).collect();
    for (index, Step { command, output }) in steps.iter().enumerate() {
        // A slow machine adds lines of progress, and retries of curl.
        let is_result = |line: &&str| {
            !line.is_empty() && !["waiting:", "curl:", "Warning:"].iter().any(|start| line.starts_with(start))
        };
        let lines: Vec<_> = outputs[index].lines().filter(is_result).collect();
        let is_equal = lines.len() == output.len()
            && output.iter().zip(&lines).all(|(pattern, line)| matches(pattern, line));
        assert!(is_equal && index + 1 < outputs.len(), "{logs}\n$ {command}\n{}", outputs[index]);
    }
}

const END: &str = "=== end of the step";
