//! `samestep crash`.

use std::fs::File;
use std::os::unix::fs::symlink;
use std::process::{Command, Stdio};

use samestep_test_support::{Missing, c, require};
use serde_json::Value;

use crate::project::Project;

const IN_PLACE: &str = "rewritten in place";
const NO_FSYNC: &str = "then fsync it, and then rename it";
const REMOVED: &str = "removed before";
const SHORT: &str = "short or failed write";
const NO_DIRSYNC: &str = "directory is not synced";
const PASS: &str = "";

const AFTER_EXIT: &str = r#"--check '[ "$SAMESTEP_EXIT_CODE" != 0 ] || grep -q n data'"#;
const AFTER_OUTPUT: &str = "--check '[ ! -s $SAMESTEP_STDOUT ] || grep -q n data'";

/// The options, the steps of save.c, and the remedies after a kill, a power cut and a full disk.
const WAYS: &[(&str, &str, [&str; 3])] = &[
    ("", "truncate write", [IN_PLACE; 3]),
    ("", "truncate write fsync", [IN_PLACE; 3]),
    ("", "open write fsync", [IN_PLACE, IN_PLACE, PASS]),
    ("", "open store fsync", [PASS, IN_PLACE, PASS]),
    ("", "unlink truncate write fsync", [REMOVED; 3]),
    ("", "temporary write rename", [PASS, NO_FSYNC, PASS]),
    ("", "temporary write rename dirsync", [PASS, NO_FSYNC, PASS]),
    ("", "temporary write rename fsync", [PASS, NO_FSYNC, PASS]),
    ("", "temporary fsync write rename", [PASS, NO_FSYNC, PASS]),
    ("", "temporary rename write fsync", [NO_FSYNC; 3]),
    ("", "temporary write-some fsync rename", [PASS, PASS, SHORT]),
    ("", "temporary write-or-repeat fsync rename", [PASS, PASS, SHORT]),
    ("", "temporary resize write-unchecked fsync rename", [PASS, PASS, SHORT]),
    ("", "temporary skip write-unchecked fsync rename", [PASS, PASS, SHORT]),
    ("", "temporary resize allocate write-unchecked fsync rename", [PASS; 3]),
    ("", "temporary reserve write-unchecked fsync rename", [PASS; 3]),
    ("", "unnamed write link rename", [PASS, NO_FSYNC, PASS]),
    ("", "unnamed write fsync link rename", [PASS; 3]),
    ("", "temporary skip punch-unchecked fsync rename", [PASS; 3]),
    ("", "temporary resize store fsync rename", [PASS; 3]),
    ("", "temporary write write fsync rename temporary write fsync rename", [PASS; 3]),
    ("", "temporary write write rename temporary write fsync rename", [PASS, NO_FSYNC, PASS]),
    ("", "temporary rename write write fsync temporary write fsync rename", [NO_FSYNC; 3]),
    ("", "temporary write fsync unlink rename", [REMOVED, REMOVED, PASS]),
    ("", "temporary write fsync move-aside rename", [REMOVED, REMOVED, PASS]),
    ("", "temporary write fsync link-aside rename", [PASS; 3]),
    ("", "temporary write fsync rename", [PASS; 3]),
    ("", "temporary write fdatasync rename dirsync", [PASS; 3]),
    ("--without power_cut", "temporary write rename", [PASS; 3]),
    ("--without kill,full_disk", "truncate write", [PASS, IN_PLACE, PASS]),
    (AFTER_EXIT, "temporary write fsync rename", [PASS, NO_DIRSYNC, PASS]),
    (AFTER_EXIT, "temporary write fsync rename dirsync", [PASS; 3]),
    (AFTER_OUTPUT, "temporary write fsync rename confirm dirsync", [PASS, NO_DIRSYNC, PASS]),
    (AFTER_OUTPUT, "temporary write fsync rename dirsync confirm", [PASS; 3]),
    (AFTER_OUTPUT, "temporary write rename wait confirm", [PASS; 3]),
    (AFTER_OUTPUT, "open store confirm", [PASS, "data is not synced", PASS]),
];

pub(crate) fn directory() -> Result<Project, Missing> {
    let project = Project::new("")?;
    project.write("data", "old\n");
    Ok(project)
}

pub(crate) fn report(project: &Project) -> Value {
    serde_json::from_str(&project.read("report.json")).unwrap()
}

#[test]
fn each_way_to_save_a_file_has_its_verdicts() {
    let project = require!(directory());
    project.write("data", &"o".repeat(10_000));
    c::compile(&project.path(""), "save", include_str!("../save.c"), &[]);
    for (options, steps, remedies) in WAYS {
        let arguments = format!("crash --report report.json {options} -- ./save {steps}");
        let text = project.expect(&arguments, (*remedies != [PASS; 3]).into(), " points");
        let report = report(&project);
        for (fault, remedy) in ["kill", "power_cut", "full_disk"].into_iter().zip(remedies) {
            let causes =
                report["causes"].as_array().unwrap().iter().filter(|it| it["states"][fault].is_u64());
            let found: Vec<_> = causes
                .map(|it| it["files"][0] == "data" && it["remedy"].to_string().contains(remedy))
                .collect();
            assert_eq!(found, vec![true; (*remedy != PASS).into()], "{fault} in {arguments}:\n{text}");
        }
    }
    assert_eq!(project.read("data"), "o".repeat(10_000));
}

#[test]
fn the_story_of_a_store_names_the_lost_and_the_kept_write() {
    let project = require!(directory());
    project.write("data", &"o".repeat(3 * 4096));
    project.script(
        "commit",
        "printf B | dd of=data conv=notrunc seek=16; printf H | dd of=data conv=notrunc,fsync",
    );
    let arguments = "crash --check 'grep -q B data || ! grep -q H data' ./commit";
    let text = project.expect(arguments, 1, "Sync between writes");
    assert!(
        text.contains("lost: data, from offset 8192 to") && text.contains("kept: data, from offset 0 to"),
        "{text}"
    );
}

#[test]
fn a_long_write_is_torn_between_its_few_changes() {
    let project = require!(directory());
    let block = |letter: &str| "o".repeat(20 * 4096) + &letter.repeat(2 * 4096) + &"o".repeat(42 * 4096);
    project.write("data", &block("o"));
    project.write("new", &block("n"));
    project.expect("crash dd if=new of=data bs=1M conv=notrunc,fsync", 1, "kill: data has neither");
    // Only a power cut keeps the second change without the first.
    project.write("torn", &block("n").replacen('n', "o", 4096));
    project.expect(
        "crash --check '! cmp data torn' dd if=new of=data bs=1M conv=notrunc,fsync",
        1,
        "lost: data",
    );
}

#[test]
fn partial_syncs_and_writes_have_the_recorded_results_of_ext4() {
    let project = require!(directory());
    let program = c::compile(&project.path(""), "calls", include_str!("../ext4/calls.c"), &[]);
    assert!(Command::new(program).arg("setup").current_dir(project.path("")).status().unwrap().success());
    for line in include_str!("../ext4/ext4.txt").lines().filter(|line| !line.starts_with('#')) {
        let (call, recorded) = line.split_once(' ').unwrap();
        let check = match call {
            "long_write" => "! grep -vx -e 40000 -e -1 $SAMESTEP_STDOUT",
            _ => r#"[ -z "$SAMESTEP_EXIT_CODE" ] || ! ./calls show | grep -v nn"#,
        };
        // The short write has three states, because space comes back at two moments.
        let extent = if call == "long_write" { "FAILED: 3 of" } else { "FAILED: 1 of" };
        let text =
            project.expect(&format!("crash --check '{check}' ./calls {call}"), (recorded != "nn").into(), "");
        assert!(
            recorded == "nn" || text.contains(extent) && text.contains(&format!("code 1: {recorded}\n")),
            "{line}: {text}"
        );
    }
}

#[test]
fn a_test_that_shows_nothing_does_not_pass() {
    let project = require!(directory());
    for (arguments, code, text) in [
        ("sh -c 'echo broken >&2; exit 4'", 2, "exits with code 4 without any fault"),
        ("sleep infinity", 2, "does not end"),
        ("--check 'grep old data' sed -i s/old/new/ data", 2, "the check exits with code 1 after the run"),
        ("--without kill,power_cut,full_disk true", 2, "leaves no fault"),
        ("--share /no/such/path true", 2, "cannot share"),
        ("cat data", 3, "changes nothing"),
        ("cp data /tmp/copy", 3, "in temporary directories: /tmp/copy"),
        ("mv data other", 3, "--check"),
        ("chmod 600 data", 3, "nothing was compared"),
        ("--check true sed -i s/old/new/ data", 3, "the check looks at nothing"),
        ("--time 1ns sed -i s/old/new/ data", 3, "raise --time"),
    ] {
        project.write("report.json", r#"{"verdict": "passed"}"#);
        project.expect(&format!("crash --report report.json {arguments}"), code, text);
        assert_eq!(report(&project)["verdict"], "inconclusive", "{arguments}");
    }
    assert!(!project.path("sim-failures").exists());
    File::create(project.path("sparse")).unwrap().set_len(101 << 30).unwrap();
    project.expect("crash true", 2, "100 GiB: run the command in a smaller directory");
}

#[test]
fn a_process_that_outlives_the_command_needs_a_check() {
    let project = require!(directory());
    let save = "echo new >tmp; sync tmp; mv tmp data";
    project.script("save", &format!("(sleep 1; echo newer >data) &\n{save}"));
    project.expect("crash ./save", 3, "no fault could reach the later work of");
    project.expect("crash --check 'grep -q . data' ./save", 0, "not checked: the later work of \"sleep\"");
    project.script("save", &format!("sleep 1 &\n{save}; wait"));
    assert!(!project.expect("crash ./save", 0, "PASSED").contains("later work"));
}

#[test]
fn a_failure_is_replayed_exported_and_traced() {
    let project = require!(directory());
    project.write("sub/a\x1b<\nb", "old\n");
    symlink("sub/a\x1b<\nb", project.path("link")).unwrap();
    project.script("save", "echo begun; ls >link");
    project.expect(
        "crash --report report.xml --report r.md --report r.html ./save a<b",
        1,
        r"kill: sub/a\u{1b}<\nb is empty",
    );
    for page in ["r.md", "r.html"].map(|name| project.read(name)) {
        assert!(page.contains(" states") && !page.contains(" runs"), "{page}");
    }
    let page = project.read("r.html");
    assert!(page.contains("a&lt;b") && page.contains("their old or their new contents"), "{page}");
    assert_eq!(page.matches("kill: sub/").count(), 1, "{page}");
    let xml = project.read("report.xml");
    assert_eq!(
        roxmltree::Document::parse(&xml)
            .unwrap()
            .descendants()
            .filter(|it| it.has_tag_name("failure"))
            .count(),
        1
    );
    project.expect("replay sim-failures/1 --export out", 0, "out/files");
    assert_eq!(
        ["out/files/link", "out/files/data", "out/stdout"].map(|it| project.read(it)),
        ["", "old\n", "begun\n"]
    );
    let calls = project.expect("replay sim-failures/1 --strace", 1, r#""link""#);
    assert!(!calls.contains("getdents"), "the trace must end at the kill:\n{calls}");
    // The failure of another command would stay.
    std::fs::remove_dir_all(project.path("sim-failures")).unwrap();
    project.expect("crash --without kill,power_cut ./save", 1, "full disk");
    project.expect("replay sim-failures/1 --strace", 1, "No space left");
    project.expect("crash --without kill,full_disk ./save", 1, "power cut");
    let replayed = project.command("replay sim-failures/1").output().unwrap();
    assert_eq!(
        (replayed.stdout, replayed.stderr),
        ((project.read("sim-failures/1/report.txt") + "FAILED: the replayed crash\n").into(), Vec::new())
    );
    project.script("save", "ls >new; sync new; mv new link");
    project.expect("replay sim-failures/1", 3, "other calls than in the search");
}

#[test]
fn the_command_has_the_tools_the_variables_and_the_input_of_its_user() {
    let (project, other) = (require!(directory()), require!(directory()));
    project.script(
        "node_modules/.bin/tool",
        r#"read word; [ "$word" = old ]; cat "$OTHER" >data; echo new >"$OTHER""#,
    );
    let run = |options: &str| {
        let mut command = project.command(&format!("crash {options} tool"));
        command
            .env_remove("HOME")
            .env("OTHER", other.path("data"))
            .stdin(File::open(other.path("data")).unwrap());
        let output = command.output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        (output.status.code(), text.contains("standard input as plain text"))
    };
    assert_eq!(
        [run(""), run(&format!("--share '{}'", other.path("").display()))],
        [(Some(2), false), (Some(1), true)]
    );
    assert_eq!(other.read("data"), "old\n");
    let replayed =
        project.command("replay sim-failures/1").env("OTHER", other.path("data")).output().unwrap();
    assert_eq!(replayed.status.code(), Some(1));

    let mut child = project
        .command("crash sed -i s/o/n/ data")
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    let _never_closed = child.stdin.take();
    assert_eq!(child.wait().unwrap().code(), Some(1));
}

#[test]
fn an_error_path_that_removes_another_file_is_found() {
    let project = require!(directory());
    project.write("backup", "old\n");
    project.script("save", "echo new >next || { rm backup; exit 1; }; sync next; mv next data");
    project.expect("crash ./save", 1, "full disk: backup is missing");
}

#[test]
fn the_check_sees_that_the_owner_of_a_lock_is_dead() {
    require!(directory()).expect(
        "crash --check '! kill -0 $(cat lock)' sh -c 'echo $$ >lock; rm lock'",
        0,
        "PASSED",
    );
}

/// The many full disks are branches of one run.
#[test]
fn the_result_is_equal_with_any_jobs_and_a_generous_time() {
    let script =
        "for n in $(seq 20); do echo $n >log$n || { [ $n != 13 ] || : >data; exit 1; }; done; mv log1 data";
    for check in ["", "--check 'grep -q . data'"] {
        let project = require!(directory());
        project.script("save", script);
        let texts = ["--jobs 1", "--jobs 3", "--time 1h"]
            .map(|it| project.expect(&format!("crash {it} {check} ./save"), 1, "in a write to log13"));
        assert!(texts.iter().all(|text| *text == texts[0] && text.contains("full disk: data")), "{texts:#?}");
        assert_eq!(["sim-failures/1", "sim-failures/3"].map(|it| project.path(it).exists()), [true, false]);
    }
}
