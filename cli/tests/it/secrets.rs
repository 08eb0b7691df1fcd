//! All commands mask the same values in all results.

use std::os::unix::fs::PermissionsExt;

use samestep_test_support::require;
use serde_json::Value;

use crate::project::Project;

/// Each command, with the text that shows its command line.
const COMMANDS: [(&str, &str); 3] = [
    ("test --runs 1 --shrink 0", ""),
    ("flaky --shrink 0", "-- sh late KEY_WORD"),
    ("crash", "--check 'sh check SLASH_WORD' -- sh save KEY_WORD"),
];
const FILES: [&str; 6] =
    ["r.json", "r.xml", "r.md", "r.html", "sim-failures/1/report.txt", "sim-failures/1/report.json"];
/// Each format escapes some character of the first. The third is short, and its name marks no secret.
const VARIABLES: [(&str, &str); 5] = [
    ("KEY", "tulip<'_\"&>harbour"),
    ("SLASH", "/mAdEuP7Qw3xZk9+Lr2"),
    ("SHORT", "elevenchars"),
    ("PGPASSWORD", "Tr0ub4dor"),
    ("URL", "pg://app:hunter2@db"),
];
const SECRET_PARTS: [&str; 5] = ["tulip", "harbour", "mAdEuP", "Tr0ub4dor", "hunter2"];

#[test]
fn each_command_masks_each_of_its_outputs() {
    for (command, ending) in COMMANDS {
        let project = require!(project());
        let ending = ending
            .replace("KEY_WORD", &shlex::try_quote(VARIABLES[0].1).unwrap())
            .replace("SLASH_WORD", VARIABLES[1].1);
        let search =
            format!("{command} -v --report r.json --report r.xml --report r.md --report r.html {ending}");
        let mut outputs = vec![("the search", run(&project, &search, 1))];
        outputs.extend(FILES.iter().map(|name| (*name, read_all(&project, name))));
        outputs.push(("the replay", run(&project, "replay sim-failures/1 --runs 0", 1)));
        for (name, text) in outputs {
            let text = text.replace('\\', "");
            let shown = [
                "${KEY}",
                "${SLASH}",
                "${PGPASSWORD}",
                "${URL_PASSWORD}",
                "elevenchars",
                "/usr/bin:/usr/lib",
            ];
            assert!(shown.iter().all(|it| text.contains(it)), "{command}, {name}: {text}");
            assert!(!SECRET_PARTS.iter().any(|it| text.contains(it)), "{command}, {name}: {text}");
        }
        let all = read_all(&project, "sim-failures");
        assert!(!SECRET_PARTS.iter().any(|it| all.contains(it)), "{command}: {all}");
        let mode = |name| project.path(name).metadata().unwrap().permissions().mode() & 0o777;
        assert_eq!(mode("sim-failures"), 0o700, "{command}");
        if command == "crash" {
            run(&project, "replay sim-failures/1 --export a/out", 0);
            assert_eq!(mode("a/out"), 0o700);
        }
        assert!(run(&project, "replay sim-failures/1 --logs", 1).contains(VARIABLES[0].1), "{command}");
    }
}

/// Each entry point, with the arguments that make it write all its files to `out`, and its exit code.
const ENTRY_POINTS: [(&str, i32); 7] = [
    ("test --runs 1 --shrink 0 --output out REPORTS --report out/r.md", 1),
    ("flaky --shrink 0 --output out REPORTS --report out/r.md -- sh late Tr0ub4dor", 1),
    (
        "crash --output out REPORTS --report out/r.md --check 'sh check from-9f86d081884c7d65' -- sh save Tr0ub4dor",
        1,
    ),
    (
        "check --native --iterations 2 --keep out/kept REPORTS --report out/r.txt -- sh -c 'sh fail; echo $TZ'",
        1,
    ),
    ("check --native --iterations 2 --keep out/kept REPORTS -- sh fail Tr0ub4dor", 1),
    ("check --native --iterations 4 --shard 1/2 --report out/1.json -- sh -c 'sh fail; true'", 0),
    ("check --native --iterations 4 --shard 2/2 --report out/2.json -- sh -c 'sh fail; true'", 0),
];

/// The program prints the secret of each source in each encoding. A shell is the judge of base64.
#[test]
fn no_entry_point_writes_a_secret_of_any_source_to_any_file() {
    let project = require!(project());
    project.write(".env", "export SIGNING='from-9f86d081884c7d65'\nDSN=pg://app:dotEnv7pw@db\n");
    project.write(".env.test", "CARD_PASSWORD=t3stOnly\n");
    let secrets = ["Tr0ub4dor", "hunter2", "from-9f86d081884c7d65", "dotEnv7pw", "t3stOnly"];
    let print = format!(
        r"for it in {}; do for user in a ab abc; do printf ' %s' $(printf %s $user:$it | base64); done; printf ' %s' $it; done",
        secrets.join(" ")
    );
    project.write("fail", &format!("echo \"Error: no$({print})\" >&2; exit 1"));
    let printed = std::process::Command::new("sh").args(["-c", &print]).output().unwrap().stdout;
    let printed = String::from_utf8(printed).unwrap();
    // The ends of base64 also depend on the neighbours of a secret.
    let forms = printed.split_whitespace().filter(|it| !secrets.contains(it)).map(|it| &it[6..12]);
    let forms: Vec<&str> = forms.chain(secrets).collect();
    let merge = ("check merge out/1.json out/2.json REPORTS", 0);
    for (arguments, code) in ENTRY_POINTS.into_iter().chain([merge]) {
        let arguments =
            arguments.replace("REPORTS", "--report out/r.json --report out/r.xml --report out/r.html");
        let mut all = run(&project, &arguments, code) + &read_all(&project, "out");
        assert!(all.contains("${SIGNING}"), "{arguments}: {all}");
        if project.path("sim-regressions").exists() {
            all += &read_all(&project, "sim-regressions");
        }
        let leak = all.lines().find(|line| forms.iter().any(|it| line.contains(it)));
        assert_eq!(leak, None, "{arguments}");
        if !arguments.contains("--shard") {
            std::fs::remove_dir_all(project.path("out")).unwrap();
        }
    }
}

#[test]
fn a_merge_compares_the_true_transcripts_of_its_shards() {
    let project = require!(project());
    for (second, code, text) in [("tulip-harbour", 0, ""), ("other-harbour", 1, "a masked value differs")] {
        for (shard, token) in [(1, "tulip-harbour"), (2, second)] {
            let arguments = format!(
                "check --native --iterations 4 --shard {shard}/2 --report out/{shard}.json -- sh -c 'echo $TOKEN'"
            );
            assert!(project.command(&arguments).env("TOKEN", token).output().unwrap().status.success());
        }
        assert!(!read_all(&project, "out").contains("harbour"));
        project.expect("check merge out/1.json out/2.json", code, text);
    }
}

#[test]
fn a_harmless_variable_or_a_part_of_a_path_stays_in_a_saved_command() {
    let project = require!(project());
    project.write("tests/unit_pull_request", "[ $1 = integration-tests ] && echo new >state");
    let sha = "ffac537e6cbbf934b08745a378932722df287a53";
    let mut search = project.command(&format!("crash -- sh tests/unit_pull_request integration-tests {sha}"));
    search.envs([
        ("GITHUB_EVENT_NAME", "pull_request"),
        ("JOB", "integration-tests"),
        ("CACHE_KEY", "unit"),
        ("GITHUB_SHA", sha),
    ]);
    assert_eq!(search.output().unwrap().status.code(), Some(1));
    project.expect("replay sim-failures/1", 1, "FAILED");
}

#[test]
fn a_saved_command_gets_its_secrets_from_the_replay() {
    let project = require!(project());
    project.write("login", r#"read -r line; [ "$1 $line" = "-phunter2 is Tr0ub4dor" ] && echo new >state"#);
    project.write("input", "is Tr0ub4dor\n");
    let mut search = project.command("crash -- sh login -phunter2");
    search.envs(VARIABLES).stdin(std::fs::File::open(project.path("input")).unwrap());
    assert_eq!(search.output().unwrap().status.code(), Some(1));
    let all = read_all(&project, "sim-failures");
    assert!(!SECRET_PARTS.iter().any(|it| all.contains(it)), "{all}");
    run(&project, "replay sim-failures/1", 1);
    project.expect("replay sim-failures/1", 2, "set PGPASSWORD, URL_PASSWORD as in the search");
}

#[test]
fn the_secrets_that_only_a_run_shows_are_masked() {
    for (command, ending) in [("flaky --shrink 0", "-- sh late"), ("crash", "--check 'sh check' -- sh save")]
    {
        let project = require!(project());
        project.write("backend/prod.env", "SIGNING=from-a-nested-file\n");
        project.write("print", "echo Error: no $SIGNING $DB_PASSWORD $2 ${3#*//} >&2");
        let arguments = "--token 0pt1onValue pg://app:inAnUrl@db";
        project.write(
            "fail",
            &format!("set -a; . backend/prod.env; DB_PASSWORD=onlyHere sh print {arguments}; exit 1"),
        );
        let text = run(&project, &format!("{command} --report r.xml {ending}"), 1);
        assert!(text.contains("no ${SIGNING} ${DB_PASSWORD} ${TOKEN} app:${ARGUMENT_PASSWORD}@db"), "{text}");
        let all = text + &read_all(&project, "sim-failures") + &project.read("r.xml");
        assert!(
            !["nested-file", "onlyHere", "0pt1onValue", "inAnUrl"].iter().any(|it| all.contains(it)),
            "{all}"
        );
    }
}

#[test]
fn a_password_that_only_the_command_line_has_is_in_no_file() {
    let project = require!(project());
    project.write("fail", "echo Error: no $DB_PASSWORD >&2; exit 1");
    let text = run(&project, "flaky --shrink 0 -- env DB_PASSWORD=onlyHere sh late", 1);
    assert!(!(text + &read_all(&project, "sim-failures")).contains("onlyHere"));
    project.expect("replay sim-failures/1", 1, "a placeholder for each secret that is not set: DB_PASSWORD");
}

#[test]
fn a_history_is_masked_and_stays_valid() {
    let compose = "
services:
  c: {command: sh /record, volumes: ['./record:/record'], environment: [PGPASSWORD]}
x-samestep: {clients: [c], faults: none, checker: set}";
    let project = require!(Project::new(compose));
    let line = r#"{\"process\":0,\"type\":\"$it\",\"f\":\"add\",\"value\":\"$PGPASSWORD\"}"#;
    project.write("record", &format!("for it in invoke ok; do echo \"{line}\" >>$SAMESTEP_HISTORY; done"));
    run(&project, "test --runs 1 --shrink 0", 1);
    let history = project.read("sim-failures/1/history.jsonl");
    let first: Value = serde_json::from_str(history.lines().next().unwrap()).unwrap();
    assert_eq!(first["value"], "${PGPASSWORD}");
    assert!(!read_all(&project, "sim-failures").contains("Tr0ub4dor"));
}

#[test]
fn the_reports_of_a_check_are_masked() {
    let project = require!(project());
    project.write("print", r#"echo "$KEY $PGPASSWORD $TZ""#);
    let reports = ["r.json", "r.xml", "r.html", "r.txt"];
    let options = reports.map(|name| format!("--report {name}")).join(" ");
    run(&project, &format!("check --native --iterations 2 {options} -- sh print"), 1);
    for text in reports.map(|name| project.read(name)) {
        assert!(
            text.contains("${KEY} ${PGPASSWORD}") && !SECRET_PARTS.iter().any(|it| text.contains(it)),
            "{text}"
        );
    }
}

#[test]
fn an_error_before_the_search_is_masked() {
    let project = require!(project());
    let text = run(&project, "crash -- sh fail", 2);
    assert!(text.contains("${KEY}") && !text.contains("harbour"), "{text}");
}

#[test]
fn the_file_of_a_secret_is_masked() {
    let compose = "
services:
  c: {command: sh -c 'cat /run/secrets/db-key; exit 1', secrets: [db-key]}
secrets: {db-key: {file: key}}
x-samestep: {clients: [c], faults: none}";
    let project = require!(Project::new(compose));
    project.write("key", "tulip-harbour\n");
    let text = run(&project, "test --runs 1 --shrink 0", 1) + &read_all(&project, "sim-regressions");
    assert!(text.contains("code 1: ${SECRET_DB_KEY}") && !text.contains("harbour"), "{text}");
}

#[test]
fn a_proposed_entry_matches_with_and_without_its_escapes() {
    let project = require!(project());
    let text = run(&project, "test -v --runs 1 --shrink 0 --report r.json", 1);
    let report: Value = serde_json::from_str(&project.read("r.json")).unwrap();
    let entries = [
        text[text.find("  known:").unwrap()..].to_owned(),
        format!("  known: [{}]", report["causes"][0]["known_entry"]),
    ];
    for entry in entries {
        assert!(entry.contains("${KEY}"), "{entry}");
        project.write("compose.yaml", &format!("{COMPOSE}{entry}"));
        let text = run(&project, "test --runs 1", 0);
        assert!(!text.contains("is not set"), "{text}");
    }
}

fn project() -> Result<Project, samestep_test_support::Missing> {
    let project = Project::new(COMPOSE)?;
    project.write("key.env", &format!("KEY={}", VARIABLES[0].1));
    project.write("fail", r#"it=${URL%@*}; echo "Error: no $KEY or $SLASH or $SHORT in $PATHS, $PGPASSWORD ${it##*:}" >&2; exit 1"#);
    project.write("late", "mkdir up & sleep 0.05; test -d up || . ./fail");
    project.write("check", "test -s state || . ./fail");
    project.write("save", "echo new >state");
    project.write("state", "old");
    Ok(project)
}

/// Returns standard error and standard output.
fn run(project: &Project, arguments: &str, code: i32) -> String {
    let mut command = project.command(arguments);
    command.envs(VARIABLES).env("PATHS", "/usr/bin:/usr/lib");
    // The Compose file has this one only from its `env_file`.
    if arguments.starts_with("test") {
        command.env_remove("KEY");
    }
    let output = command.output().unwrap();
    let text = String::from_utf8([output.stderr, output.stdout].concat()).unwrap();
    assert_eq!(output.status.code(), Some(code), "{arguments}: {text}");
    text
}

/// A file, or all files below a directory.
fn read_all(project: &Project, name: &str) -> String {
    let Ok(entries) = project.path(name).read_dir() else { return project.read(name) };
    entries.map(|it| read_all(project, it.unwrap().path().to_str().unwrap())).collect()
}

const COMPOSE: &str = "
services:
  b: {command: sleep 1}
  c:
    command: sh /fail
    volumes: ['./fail:/fail']
    env_file: key.env
    environment: {SLASH: $SLASH, SHORT: $SHORT, PATHS: $PATHS, PGPASSWORD: $PGPASSWORD, URL: $URL}
x-samestep:
  clients: [b, c]
  faults: none
";

#[test]
fn a_password_that_the_compose_file_spells_out_is_masked() {
    let project = require!(Project::new(
        "services:
  c:
    command: sh -c 'echo no $$A_PASSWORD $$B_TOKEN $$URL $$PLAIN >&2; exit 1'
    environment: {A_PASSWORD: lit3ral, B_TOKEN: '${UNSET:-dfl7pw}', URL: 'pg://app:liturl5@db', PLAIN: an-ordinary-setting}
x-samestep: {clients: [c], faults: none}"
    ));
    let masked = "no ${A_PASSWORD} ${B_TOKEN} pg://app:${URL_PASSWORD}@db an-ordinary-setting";
    project.expect("test --runs 1 --shrink 0", 1, masked);
    assert!(project.read("sim-failures/1/report.txt").contains(masked));
}
