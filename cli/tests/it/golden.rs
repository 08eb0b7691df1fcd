//! JSON reports, directories of failures, and replay lines that releases have written.

use std::os::unix::fs::{MetadataExt, symlink};

use samestep_test_support::{Missing, c, require};
use serde_json::Value;

use crate::project::Project;

/// The Compose file has no default name, so only `project.json` leads to it.
#[test]
fn a_saved_failure_replays() {
    let project = require!(Project::copy_of("tests/golden"));
    for name in ["project.json", "report.json"] {
        project.write(&format!("sim-failures/1/{name}"), &project.read(name));
    }
    project.expect("replay sim-failures/1", 1, "code 7");
    project.expect("replay sim-failures/1", 1, OLDER);
}

#[test]
fn a_saved_fingerprint_matches_only_its_value() {
    let project = require!(Project::copy_of("tests/golden"));
    project.write("sim-failures/1/project.json", &project.read("project-variables.json"));
    project.write("sim-failures/1/report.json", &project.read("report.json"));
    for (value, differs) in [("night", false), ("day", true)] {
        let output =
            project.command("replay sim-failures/1").env("COMPOSE_PROFILES", value).output().unwrap();
        let text = String::from_utf8(output.stderr).unwrap();
        assert_eq!(text.contains("COMPOSE_PROFILES has another value"), differs, "{text}");
    }
}

#[test]
fn reports_keep_their_keys_and_types() {
    let project = require!(Project::copy_of("tests/golden"));
    project.expect("test -f stack.yaml --runs 1 --shrink 0 --report new.json", 1, "code 7");
    let read = |name| serde_json::from_str::<Value>(&project.read(name)).unwrap();
    for (golden, new) in [("search.json", "new.json"), ("report.json", "sim-failures/1/report.json")] {
        assert_shape(&read(golden), &read(new), golden);
    }
}

#[test]
fn released_shards_merge_and_their_failure_replays() {
    let project = require!(Project::copy_of("tests/golden/shards"));
    project.expect("merge 1.json", 3, "shard 2 of 2 is missing");
    project.expect("merge 1.json 2.json --report r.json", 1, "FAILED: 1 of 6 runs");
    let report: Value = serde_json::from_str(&project.read("r.json")).unwrap();
    assert_eq!(report["faults"]["db1"]["crash"], 4);
    let notes = report["notes"].to_string();
    let kept =
        ["db1 exited", "db2 exited", "SIZE=2", "SIZE=4", "SIZE=1", "SIZE=3"].map(|it| notes.contains(it));
    assert_eq!(kept, [true, true, true, true, false, false], "{notes}");
    project.expect(&format!("replay {}", report["causes"][0]["replay"]), 1, "the order is too large");
}

#[test]
fn a_saved_failure_of_flaky_and_lines_with_delays_keep_their_runs() {
    let project = require!(Project::copy_of("tests/golden/flaky"));
    c::compile(&project.path(""), "bare", BARE, &BARE_FLAGS);
    assert_failure_and_lines_repeat(&project, "the child is late");
}

#[test]
fn a_failure_with_a_manifest_survives_the_search_of_another_command_and_replays() {
    let project = require!(Project::copy_of("tests/golden/manifest"));
    c::compile(&project.path(""), "bare", BARE, &BARE_FLAGS);
    for name in [".written-files", "project.json", "regression.txt", "report.json"] {
        project.write(&format!("sim-failures/1/{name}"), &project.read(name));
    }
    project.expect("flaky --runs 1 -- true", 0, "PASSED");
    project.expect("replay sim-failures/1", 1, "the child is late");
}

#[test]
fn lines_with_a_late_operation_of_a_ring_keep_their_runs() {
    let project = require!(Project::copy_of("tests/golden/ring"));
    c::compile(&project.path(""), "bare", BARE, &[&BARE_FLAGS[..], &["-DRING"]].concat());
    for entry in project.read("lines.txt").lines() {
        project.expect(&format!("replay '{}'", line_of(entry)), 1, "the fsync has overtaken its write");
        assert_same_run(&project, entry);
    }
}

#[test]
fn a_saved_failure_and_lines_with_delays_of_an_early_client_keep_their_runs() {
    let project = require!(project_with("early-client", "early_client"));
    assert_failure_and_lines_repeat(&project, "the child is late");
}

#[test]
fn a_saved_failure_and_lines_with_a_branch_point_keep_their_runs() {
    let project = require!(project_with("branch-point", "interpreter"));
    project.write("test_a.py", "");
    assert_failure_and_lines_repeat(&project, "the child is late");
}

#[test]
fn a_saved_failure_and_lines_with_late_clock_reads_keep_their_runs() {
    let project = require!(project_with("clock-read", "clock_read"));
    assert_failure_and_lines_repeat(&project, "the clock has advanced");
}

#[test]
fn a_saved_failure_and_lines_of_the_strategy_orders_keep_their_runs() {
    let project = require!(Project::copy_of("tests/golden/orders"));
    assert_failure_and_lines_repeat(&project, "the total lacks an item");
}

#[test]
fn a_saved_failure_and_a_line_with_the_end_of_a_ring_keep_their_runs() {
    let project = require!(project_with("ring-end", "ring_end"));
    assert_failure_and_lines_repeat(&project, "the file is locked");
}

#[test]
fn an_older_line_has_its_note_under_each_subcommand_and_alone_confirms_no_fix() {
    for (directory, case, search) in [
        ("machine", "early_client", "test --runs 1 --shrink 0"),
        ("branch-point", "interpreter", "flaky --runs 1 --shrink 0 -- ./bare"),
    ] {
        let project = require!(project_with(directory, case));
        project.write("test_a.py", "");
        let entry = project.read("regression.txt");
        write_failure(&project, &entry);
        project.expect("replay sim-failures/1", 1, OLDER);
        compile_case(&project, "bare", &[&format!("-DCASE={case}"), "-DWAITS"]);
        project.expect(
            "replay sim-failures/1 --runs 0",
            3,
            "NOT CONFIRMED: the replayed run passes, but its line",
        );
        project.write("sim-regressions/compose.txt", &entry);
        project.write("sim-regressions/flaky/bare-e0ed9d03.txt", &entry);
        compile_case(&project, "bare", &[&format!("-DCASE={case}")]);
        project.expect(search, 1, OLDER);
    }
}

#[test]
fn regression_files_keep_their_runs_and_their_needs() {
    for (case, cause, need) in [
        ("order", "the child is early", "the order of threads"),
        ("speed", "the machine is slow", "the speed of the machine"),
        ("fraction", "the second is in its eighth tenth", "the fraction of the second"),
        ("random_byte", "the byte is a multiple of 4", "random numbers"),
        ("exact_timers", "the timer is exact", "timers that end on time"),
    ] {
        // A line of `flaky` needs the directory of a failure. This one has the same command.
        let project = require!(project_with("clock-read", case));
        let file = std::fs::read_to_string(format!("tests/golden/needs/{case}.txt")).unwrap();
        assert_repeats_as_failure(&project, file.lines().last().unwrap(), cause);
        project.write("sim-regressions/flaky/bare-e0ed9d03.txt", &file);
        let text = project.expect("flaky --runs 1 --shrink 0 -- ./bare", 1, "(from the regression file)");
        // Only the same run has the saved needs.
        assert!(text.contains(&format!("depends on {need}")) || !is_root(&project), "{text}");
    }
}

#[test]
fn a_saved_count_of_tests_omits_empty_files() {
    let project = require!(project_with("branch-point", "empty_file"));
    write_failure(&project, &project.read("regression.txt"));
    project.expect("replay sim-failures/1 --runs 0", 3, "only 1 of the search's 2 tests ran");
}

#[test]
fn a_saved_failure_and_a_regression_file_keep_their_binary_of_cargo() {
    let project = require!(Project::copy_of("tests/golden/cargo"));
    symlink("/bin/sh", project.path("cargo")).unwrap();
    std::fs::create_dir_all(project.path("target/debug/deps")).unwrap();
    compile_case(&project, "target/debug/deps/late-ffff", &["-DCASE=libtest"]);
    compile_case(&project, "target/debug/deps/late-0000", &["-DCASE=libtest", "-DFIXED"]);
    assert_repeats_as_failure(&project, &project.read("regression.txt"), "the child is late");
    project.write("sim-regressions/flaky/late-bdf3a7a2.txt", &project.read("late-bdf3a7a2.txt"));
    project.expect("flaky --runs 1 --shrink 0 -- ./cargo test --tests", 1, "(from the regression file)");
}

#[test]
fn a_saved_line_keeps_the_other_causes_of_its_search() {
    let project = require!(project_with("causes", "service"));
    let file = project.read("compose.txt");
    let entries: Vec<&str> = file.lines().skip(1).collect();
    for (entry, cause) in [(entries[0], "the invoice is wrong"), (entries[1], "the order is lost")] {
        project.expect(&format!("replay '{entry}'"), 1, cause);
        assert_same_run(&project, entry);
    }
    compile_case(&project, "bare", &["-DCASE=service", "-DFIXED"]);
    project.expect(&format!("replay '{}' --runs 4", entries[1]), 3, "which the same search found");
}

#[test]
fn a_report_of_flaky_keeps_its_tests_branched_runs_and_strategies() {
    let project = require!(project_with("branch-point", "interpreter"));
    project.write("test_a.py", "");
    project.expect("merge search.json", 0, "1 run began at the start of the command");
    project.expect("merge search.json", 0, "2 tests passed, 1 skipped");
    project.expect("flaky --jobs 1 --runs 8 --delay 1ms --report new.json -- ./bare", 0, "PASSED");
    let [golden, new] = ["search.json", "new.json"].map(|name| json_of(&project, name));
    assert_shape(&golden, &new, "search.json");
    assert_eq!(new["tests"], golden["tests"]);
    assert!(new["strategies"].as_array().unwrap().iter().any(|it| it["name"] == "orders"), "{new}");
}

#[test]
fn reports_keep_their_outage_wordings_and_kind_of_reason() {
    let project = require!(project_with("evidence", "service"));
    for (name, arguments, code, text) in [
        ("pass.json", "--runs 4", 0, "The longest outage lasted 2.1 s"),
        ("inconclusive.json", "-f idle.yaml --runs 2", 3, "nothing was checked"),
    ] {
        project.expect(&format!("merge {name}"), code, text);
        project.expect(&format!("test --jobs 1 {arguments} --report new.json"), code, "");
        let [golden, new] = [name, "new.json"].map(|it| json_of(&project, it));
        assert_shape(&golden, &new, name);
        assert_eq!(new["reason_kind"], golden["reason_kind"]);
    }
}

/// Copies a directory of golden files, and compiles a case of `bare-cases.c` to `bare`.
fn project_with(directory: &str, case: &str) -> Result<Project, Missing> {
    let project = Project::copy_of(&format!("tests/golden/{directory}"))?;
    compile_case(&project, "bare", &[&format!("-DCASE={case}")]);
    Ok(project)
}

fn compile_case(project: &Project, name: &str, macros: &[&str]) {
    c::compile(&project.path(""), name, BARE_CASES, &[&BARE_FLAGS[..], macros].concat());
}

fn json_of(project: &Project, name: &str) -> Value {
    serde_json::from_str(&project.read(name)).unwrap()
}

#[track_caller]
fn assert_failure_and_lines_repeat(project: &Project, cause: &str) {
    for entry in project.read("regression.txt").lines().chain(project.read("lines.txt").lines()) {
        assert_repeats_as_failure(project, entry, cause);
    }
}

#[track_caller]
fn assert_repeats_as_failure(project: &Project, entry: &str, cause: &str) {
    write_failure(project, entry);
    let text = project.expect("replay sim-failures/1", 1, OLDER);
    assert!(text.contains(cause), "{text}");
    if is_root(project) || json_of(project, "project.json")["flaky"].is_null() {
        assert_same_run(project, entry);
    }
}

/// `flaky` runs its command as the current user, and root has recorded the lines. The run of any other user has further events
/// at its start, and its hash depends on the path of the project.
fn is_root(project: &Project) -> bool {
    project.path("").metadata().unwrap().uid() == 0
}

/// Writes the project's saved failure to `sim-failures/1`, with `entry` in place of its own line.
fn write_failure(project: &Project, entry: &str) {
    let (saved, report) = (project.read("regression.txt"), project.read("report.json"));
    project.write("sim-failures/1/project.json", &project.read("project.json"));
    project.write("sim-failures/1/regression.txt", entry);
    project.write("sim-failures/1/report.json", &report.replace(line_of(&saved), line_of(entry)));
}

/// The replay line in a line of a regression file.
fn line_of(entry: &str) -> &str {
    entry.split(' ').next().unwrap()
}

/// Compares the hash of the last replay with that in a line of a regression file.
#[track_caller]
fn assert_same_run(project: &Project, entry: &str) {
    let hash_of = |entry: &str| {
        let facts: Value = serde_json::from_str(entry.rsplit(" # ").next().unwrap()).unwrap();
        facts["hash"].as_str().unwrap().to_owned()
    };
    assert_eq!(hash_of(&project.read("sim-failures/replay-1/regression.txt")), hash_of(entry), "{entry}");
    std::fs::remove_dir_all(project.path("sim-failures/replay-1")).unwrap();
}

/// `new` may have further keys, and other values.
fn assert_shape(golden: &Value, new: &Value, path: &str) {
    match (golden, new) {
        (Value::Object(golden), Value::Object(new)) => {
            for (key, value) in golden {
                let path = format!("{path}/{key}");
                assert_shape(value, new.get(key).unwrap_or_else(|| panic!("{path} is gone")), &path);
            }
        }
        (Value::Array(golden), Value::Array(new)) => {
            if let Some((golden, new)) = golden.first().zip(new.first()) {
                assert_shape(golden, new, path);
            }
        }
        (Value::Null, _) => {}
        _ => assert_eq!(std::mem::discriminant(golden), std::mem::discriminant(new), "{path} is {new}"),
    }
}

const OLDER: &str = "this line is from an older release";
const BARE: &str = include_str!("../bare.c");
const BARE_CASES: &str = include_str!("../bare-cases.c");
const BARE_FLAGS: [&str; 3] = ["-static", "-nostdlib", "-fno-stack-protector"];
