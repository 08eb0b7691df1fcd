//! Checkers that a Compose file names, and the history in a failure's directory.

use std::process::Command;

use samestep_test_support::{Capability, Missing, is_long, require, size};
use serde_json::{Value, json};

use crate::project::{Project, UNTIL_FOUND};

/// A client that runs `script`, in which `call PROCESS F ARGUMENT [RESULT]` records a confirmed call. `$MORE` has
/// further fields.
fn recording(settings: &str, script: &str) -> Result<Project, Missing> {
    const FUNCTIONS: &str = r#"
        event() {
            printf '{"process":%s,"type":"%s","f":"%s","value":%s%s}\n' "$@" "$MORE" >>$SAMESTEP_HISTORY
        }
        call() { event $1 invoke $2 $3; event $1 ok $2 ${4-$3}; }
        set -f
    "#;
    let project = Project::new(&format!(
        "services: {{a: {{command: /main, volumes: [./main:/main]}}}}\n\
         x-samestep: {{clients: [a], faults: none, duration: 1s, {settings}}}"
    ))?;
    project.script("main", &format!("{FUNCTIONS}{script}\nsleep 1"));
    Ok(project)
}

fn events(project: &Project, file: &str) -> Vec<Value> {
    let text = project.read(&format!("sim-failures/1/{file}"));
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

const TEST: &str = "test -v --runs 1 --jobs 1 --shrink 0";

#[test]
fn each_option_changes_the_verdict() {
    const APPEND: &str = r#"call 0 append '{"record":1}'; read='call 0 read {"from":0}';"#;
    const BOTH: &str = r#"$read '{"from":0,"records":[[0,1],[1,1]]}'"#;
    const ONE: &str = r#"$read '{"from":0,"records":[]}'; $read '{"from":0,"records":[[0,1]]}'"#;
    const TRANSFER: &str =
        r#"call 0 transfer '{"from":1,"to":2,"amount":1}'; call 0 read null '{"1":-1,"2":1}'"#;
    const LISTS: &str =
        r#"call 0 txn '[["append",1,1]]'; call 0 txn '[["r",1,[1]]]'; call 0 txn '[["r",1,[]]]'"#;
    for (name, option, script) in [
        ("set", "allow_stale_reads", "call 0 add 1; call 0 read null []; call 0 read null [1]"),
        ("log", "allow_duplicates", &format!("{APPEND}{BOTH}")),
        ("log", "allow_stale_reads", &format!("{APPEND}{ONE}")),
        ("bank=0", "allow_negative_balances", TRANSFER),
        ("snapshot", "allow_stale_reads", LISTS),
        ("serializable", "allow_stale_reads", LISTS),
        ("read-committed", "allow_stale_reads", LISTS),
        (
            "queue",
            "forbid_duplicates",
            "call 0 enqueue 1; call 0 dequeue null 1; call 0 ack 1; call 0 dequeue null 1",
        ),
    ] {
        let is_lenient = option.starts_with("allow");
        let with = |value| recording(&format!("checker: {{type: {name}, {option}: {value}}}"), script);
        require!(with(is_lenient)).expect(TEST, 0, &format!("(checker {name}"));
        require!(with(!is_lenient)).expect(TEST, 1, "consistency of the history");
    }
}

#[test]
fn each_part_has_its_checker_and_its_file() {
    const PARTS: &str = "checkers: {jobs: queue, ../ids: set}";
    const JOBS: &str = r#"MORE=',"part":"jobs"'; call 0 enqueue 1;"#;
    const DONE: &str = "call 0 dequeue null 1; call 0 ack 1";
    const IDS: &str = r#"MORE=',"part":"../ids"'; call 0 add 1;"#;
    let project = require!(recording(PARTS, &format!("{JOBS} {DONE}; {IDS} call 0 read null [1]")));
    project.expect(TEST, 0, "set for ../ids, queue for jobs");

    // The set lacks its final read too.
    let project = require!(recording(PARTS, &format!("{IDS} {JOBS} call 0 drain null []")));
    project.expect(TEST, 1, " x consistency of the history of jobs");
    assert_eq!(events(&project, "history-jobs.jsonl").len(), 4);
    assert!(project.read("sim-failures/1/.written-files").contains("history-.._ids_"));

    require!(recording(PARTS, &format!("{JOBS} {DONE}"))).expect(TEST, 1, r#"with "part": "../ids""#);
    let project = require!(recording(PARTS, &format!(r#"{JOBS} MORE=',"part":"job"'; call 0 ack 1"#)));
    project.expect(TEST, 1, r#"`part` is one of ["../ids", "jobs"]"#);
    assert_eq!(events(&project, "history.jsonl")[0]["part"], "job");
}

#[test]
fn a_known_violation_hides_no_other() {
    const LOST: &str = "consistency of the history: confirmed enqueues are lost";
    const INVENTED: &str = "consistency of the history: elements came out but were not enqueued";
    let script = "call 0 enqueue 1; call 0 drain null [2]";
    let knowing = |known: &[&str]| recording(&format!("checker: queue, known: {known:?}"), script);
    require!(knowing(&[])).expect(TEST, 1, &format!("- \"= {LOST}\""));
    require!(knowing(&[&format!("= {LOST}")])).expect(TEST, 1, &format!("- \"= {INVENTED}\""));
    require!(knowing(&[INVENTED])).expect(TEST, 1, &format!("- \"= {LOST}\""));
    require!(knowing(&[LOST, INVENTED])).expect(TEST, 0, "PASSED");
}

#[test]
fn a_single_checker_ignores_the_fields_of_other_checkers() {
    let script = r#"MORE=',"part":"a","session":"b"'; call 0 add 1; call 0 read null [1]"#;
    require!(recording("checker: set", script)).expect(TEST, 0, "the history (checker set)");
}

#[test]
fn a_session_ends_with_its_program_unless_it_is_named() {
    let script = "(call 0 write [1,1]; call 0 read [1,null] [1,1]); (call 0 read [1,null])";
    require!(recording("checker: sessions", script)).expect(TEST, 0, "PASSED");
    let project = require!(recording("checker: sessions", &format!(r#"MORE=',"session":7'; {script}"#)));
    project.expect(TEST, 1, "#2 client 7");
}

#[test]
fn any_failure_has_the_history_in_the_form_of_jepsen() {
    let script = "event 3 invoke add 1; event 3 info add 1; call 3 add 2; exit 9";
    let project = require!(recording("checker: set", script));
    project.expect(TEST, 1, "code 9");
    let fields = |event: &Value| json!([event["index"], event["process"], event["type"], event["value"]]);
    let expected = [
        json!([0, 3, "invoke", 1]),
        json!([1, 3, "info", 1]),
        json!([2, 0, "invoke", 2]),
        json!([3, 0, "ok", 2]),
    ];
    assert_eq!(events(&project, "history.jsonl").iter().map(fields).collect::<Vec<_>>(), expected);

    let project = require!(recording("checker: set", "call 0 add 1; call 0 pop 1"));
    project.expect(TEST, 1, "line 3: `f` is");
    assert_eq!(events(&project, "history.jsonl")[2]["f"], "pop");
}

#[test]
fn the_timeline_marks_the_calls_that_explain_a_violation() {
    let script = r#"MORE=',"part":"jobs"'; call 0 enqueue 1; call 0 drain null [1]
        MORE=',"part":"ids"'; call 0 add 7; call 0 add 8; call 0 read null [7]"#;
    let project = require!(recording("checkers: {jobs: queue, ids: set}", script));
    project.expect(TEST, 1, "8 is missing in read #2");
    let page = project.read("sim-failures/1/timeline.html");
    let (_, rest) = page.split_once(r#"id="data">"#).unwrap();
    let data: Value = serde_json::from_str(rest.split_once("</script>").unwrap().0).unwrap();
    let marked = data["marks"].as_array().unwrap().iter().filter_map(|mark| {
        let call = data["calls"].get(mark[0].to_string())?;
        let line = mark[4].as_str().unwrap().strip_prefix("history: ").unwrap();
        let event: Value = serde_json::from_str(line).unwrap();
        Some(json!([call, event["type"], event["value"]]))
    });
    let expected = [
        json!(["#1 of ids", "invoke", 8]),
        json!(["#1 of ids", "ok", 8]),
        json!(["#2 of ids", "invoke", null]),
        json!(["#2 of ids", "ok", [7]]),
    ];
    assert_eq!(marked.collect::<Vec<_>>(), expected);
}

#[test]
fn a_pass_of_leases_says_that_clients_are_not_paused() {
    const GAP: &str = "not tried: pauses of clients (a), so a lease without fencing can pass";
    let script = r#"MORE=',"part":"locks"'
        for grant in '{"lease":1,"token":1}' '{"lease":1,"token":2}'; do
            call 0 acquire '{"lease":1}' $grant; call 0 write $grant
        done"#;
    for settings in ["checker: leases", "checkers: {locks: leases}"] {
        require!(recording(settings, script)).expect(TEST, 0, GAP);
    }
    let project = require!(recording("checker: set", "call 0 add 1; call 0 read null [1]"));
    assert!(!project.expect(TEST, 0, "PASSED").contains(GAP));
}

/// The examples, if `probe` finds their server.
fn examples(probe: &str) -> Result<Project, Missing> {
    let script = format!("PATH=$PATH:$(echo /usr/lib/postgresql/*/bin | tr ' ' :); {probe} && python3 -V");
    if !Command::new("sh").args(["-c", &script]).output().unwrap().status.success() {
        return Err(Capability::Server.missing(format!("the example needs python3, and `{probe}` must work")));
    }
    Project::copy_of("../examples/compose-histories")
}

fn assert_found_and_fixed(project: &Project, file: &str, violation: &str) {
    project.expect(&format!("test {file} {UNTIL_FOUND}"), 1, violation);
    project.write(".env", "FIXED=1");
    project.expect(&format!("test {file} --runs {}", size(1, 32)), 0, "PASSED");
}

#[test]
fn the_lost_job_in_the_example_is_found_and_its_fix_passes() {
    assert_found_and_fixed(
        &require!(examples("redis-server -v")),
        "queue.yaml",
        "has no ack, and is missing",
    );
}

#[test]
fn the_broken_session_in_the_example_is_found_and_its_fix_passes() {
    let project = require!(examples("initdb -V && pg_basebackup -V"));
    if is_long() {
        assert_found_and_fixed(&project, "session.yaml", "reads miss a write of their own session");
    } else {
        // Each run creates two databases, so a search takes minutes.
        project.write(".env", "FIXED=1");
        project.expect("up session.yaml", 0, "PASSED");
    }
}

#[test]
fn the_outdated_write_in_the_example_is_found_and_its_fix_passes() {
    assert_found_and_fixed(&require!(examples("redis-server -v")), "lease.yaml", "with an outdated token");
}

#[test]
fn a_key_that_has_become_the_default_stops_a_search_but_no_replay() {
    let compose = "services: {c: {command: 'false'}}\nx-samestep: {clients: [c], checker: {type: snapshot}}";
    let project = require!(Project::new(compose));
    project.expect("test --runs 1 --shrink 0", 1, "c exited with code 1");
    project.write("compose.yaml", &compose.replace("snapshot", "snapshot, require_durability: true"));
    project.expect("replay sim-failures/1", 1, "remove it");
    project.expect("test --runs 1", 2, "remove it");
}
