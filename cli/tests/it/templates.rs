//! The rules of test templates. The commands check them with locks.

use samestep_test_support::require;

use crate::project::Project;

const ONE_SERVICE: &str = "
services:
  a: {command: sleep infinity, volumes: [./t:/opt/antithesis/test/v1/t]}
x-samestep:
  ready: healthy
";

#[test]
fn each_kind_of_command_runs_by_its_rules() {
    let project = require!(Project::new(
        "
services:
  a: &a {command: /app/main, volumes: [.:/app:ro, v:/v, ./a:/opt/antithesis/test/v1/t:ro]}
  b: {<<: *a, volumes: [.:/app:ro, v:/v, ./b:/opt/antithesis/test/v1/t:ro]}
volumes: {v: }
"
    ));
    project.script("main", r#"sleep 7; : >/v/setup
        echo '{"antithesis_setup": {"status": "complete"}}' >>$ANTITHESIS_OUTPUT_DIR/sdk.jsonl; exec sleep infinity"#);
    let after_first = "test -e /v/first/done; test ! -e /v/last";
    let last = "mkdir /v/last; flock -n /v/drivers flock -n /v/anytime sleep 1";
    let commands = [
        ("a/first_one", "test -e /v/setup; mkdir /v/first; sleep 3; : >/v/first/done".to_owned()),
        ("b/first_other", "test -e /v/setup; mkdir /v/first; : >/v/first/done".to_owned()),
        (
            "a/parallel_driver_p",
            format!(
                "{after_first}; test ! -e /v/single; : >/v/open-$$; flock -ns /v/drivers sleep 9; rm /v/open-$$"
            ),
        ),
        ("b/serial_driver_s", format!("{after_first}; test ! -e /v/single; flock -n /v/drivers sleep 2")),
        ("b/singleton_driver_s", format!("{after_first}; mkdir /v/single; flock -n /v/drivers sleep 20")),
        ("b/anytime_a", format!("{after_first}; flock -s /v/anytime sleep 9; test ! -e /v/last")),
        ("a/eventually_e", last.to_owned()),
        ("b/finally_f", format!("{last}; ! ls /v/open-*")),
        ("a/helper_h", "false".to_owned()),
    ];
    for (name, text) in commands {
        project.script(name, &text);
    }
    project.expect("test --runs 12 --strict --shrink 0", 0, "test commands (8)");
    project.expect("test --runs 1 --strict", 3, "ended in no run");
}

#[test]
fn parallel_drivers_overlap_and_their_failure_shrinks() {
    let project = require!(Project::new(ONE_SERVICE));
    project.script("t/parallel_driver_p", "mkdir /lock; rmdir /lock");
    project.expect("test --fail-fast --shrink 1h", 1, "t/parallel_driver_p in a exited with code 1: mkdir");
    let text = project.expect("replay sim-failures/1 --logs", 1, "");
    let text = &text[..text.find("\nseed ").unwrap()];
    assert!((2..=3).contains(&text.matches(" in a starts").count()), "{text}");
}

#[test]
fn power_cuts_spare_the_files_of_commands_by_default() {
    for (settings, code) in [("", 0), ("clients: []", 0), ("crash_templates: true", 1)] {
        let project = require!(Project::new(&format!("{ONE_SERVICE}  duration: 2s\n  {settings}")));
        project.script("t/singleton_driver_s", "echo kept >/state; mkdir /done; sync /done; sleep 1");
        // A crash can also kill the driver before its write.
        project.script("t/eventually_e", "test ! -e /done || grep kept /state");
        project.expect(
            "test --runs 6 --shrink 0",
            code,
            if code == 0 { "PASSED" } else { "t/eventually_e in a exited" },
        );
    }
}

#[test]
fn a_restart_of_its_service_neither_hides_nor_fails_the_last_command() {
    let cases = [
        ("sleep 3; mkdir /1 || mkdir /2 || exec sleep infinity; exit 1", "true", 0, "PASSED"),
        ("sleep 3; mkdir /1 || exec sleep infinity; exit 1", "sleep 9", 3, "no `finally_` command ran"),
        ("sleep 5", "true", 1, "t/finally_f in a: it was killed, because the program of a ended"),
    ];
    for (server, driver, code, text) in cases {
        let service = ONE_SERVICE.replace("sleep infinity", &format!("sh -c '{server}', restart: always"));
        let project = require!(Project::new(&format!(
            "{service}  faults: none\n  duration: 2s\n  clients: []\n  known: [a exited with code 1]"
        )));
        project.script("t/singleton_driver_s", driver);
        project.script("t/finally_f", "sleep 9");
        project.expect("test --runs 1 --shrink 0", code, text);
    }
}

#[test]
fn mistakes_in_a_template_are_named() {
    let cases = [
        ("paralel_driver_p", "true", 2, "is no test command"),
        ("first_f", "true", 2, "has no driver"),
        ("singleton_driver_s", "sleep infinity", 1, "t/singleton_driver_s in a has not ended"),
        ("singleton_driver_s", "kill -9 $$", 1, "was ended by signal 9"),
    ];
    for (name, text, code, message) in cases {
        let project = require!(Project::new(ONE_SERVICE));
        project.script(&format!("t/{name}"), text);
        project.expect("test --runs 1 --shrink 0", code, message);
    }
    let project = require!(Project::new(&ONE_SERVICE.replace("infinity", "1")));
    project.expect("test", 2, "is missing or empty");
    project.write("t/singleton_driver_s", "");
    project.expect("test", 2, "chmod +x");
    project.script("t/singleton_driver_s", "sleep 5");
    project.expect("test --runs 1 --shrink 0", 1, "end it with `sleep infinity`");
    project.write("t/singleton_driver_s", "#!/bin/sh\r\n");
    project.expect("test", 2, "CRLF");
}

#[test]
fn a_driver_that_always_hangs_is_no_pass() {
    let project = require!(Project::new(ONE_SERVICE));
    project.script("t/singleton_driver_s", "sleep infinity");
    project.script("t/eventually_e", "true");
    project.expect("test --runs 2", 3, "no driver has ended");
}
