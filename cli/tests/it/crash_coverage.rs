//! A pass of `samestep crash` must have covered the things on which the check depends.

use std::fs::{self, File};
use std::time::SystemTime;

use samestep_test_support::{c, require};
use serde_json::{Value, json};

use crate::crash::{directory, report};

#[test]
fn a_rare_step_comes_before_the_repetitions() {
    let project = require!(directory());
    project.script("save", "for it in $(seq 900); do echo $it >>log; [ $it != 617 ] || echo new >data; done");
    project.expect(
        "crash --fail-fast --report report.json --check 'grep -q . data' ./save",
        1,
        "data is empty",
    );
    assert!(report(&project)["runs"].as_u64().unwrap() < 15);
}

#[test]
fn a_modification_time_is_part_of_the_state() {
    let project = require!(directory());
    File::create(project.path("stamp")).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
    project.write("source", "new\n");
    let is_current = "[ source -nt stamp ] || cmp source data";
    let is_stamped = r#"[ "$SAMESTEP_EXIT_CODE" != 0 ] || [ stamp -nt source ]"#;
    for (ending, check, code) in [
        ("touch stamp; mv next data", is_current, 1),
        (": >stamp; mv next data", is_current, 1),
        // The journal keeps this order.
        ("mv next data; touch stamp", is_current, 0),
        ("mv next data; : >stamp", is_current, 0),
        ("touch stamp", is_stamped, 1),
        ("touch stamp; sync stamp", is_stamped, 0),
    ] {
        project.script("save", &format!("cp source next; sync next; {ending}"));
        project.expect(&format!("crash --check '{check}' ./save '{ending}'"), code, "");
    }
}

#[test]
fn each_page_of_a_long_write_can_be_lost_alone() {
    let project = require!(directory());
    project.write("data", &"o".repeat(24 * 4096));
    project.write("new", &"n".repeat(24 * 4096));
    project.script("save", "dd if=new of=data bs=1M conv=notrunc; echo written >/tmp/log; sync data");
    for page in [16, 22] {
        project
            .write("torn", &("n".repeat(page * 4096) + &"o".repeat(4096) + &"n".repeat((23 - page) * 4096)));
        let arguments = "crash --check '! cmp data torn' ./save";
        project.expect(arguments, 1, &format!("lost: data, from offset {}", page * 4096));
    }
}

#[test]
fn a_check_that_reads_a_written_file_outside_is_inconclusive() {
    let project = require!(directory());
    project.script("save", "echo new >>data; echo new >/tmp/outside");
    for (check, code, text) in [
        ("cat /tmp/outside", 3, "the check reads /tmp/outside"),
        ("test -s /tmp/outside", 3, "the check reads /tmp/outside"),
        ("echo own >/tmp/outside; cat /tmp/outside", 0, "on ext4"),
        ("echo line >>/tmp/outside", 0, "on ext4"),
    ] {
        project.expect(&format!("crash --check '{check}; grep -q old data' ./save"), code, text);
    }
}

#[test]
fn output_that_may_have_been_buffered_is_named() {
    let project = require!(directory());
    for (command, is_named) in [("echo new >>data; echo saved", true), ("echo begun; echo new >>data", false)]
    {
        project.script("save", &format!(r#"[ "$PYTHONUNBUFFERED" = 1 ]; {command}"#));
        let mut search = project.command("crash --check 'cat data $SAMESTEP_STDOUT' ./save");
        let output = search.env_remove("PYTHONUNBUFFERED").output().unwrap();
        let text = String::from_utf8(output.stdout).unwrap();
        assert_eq!(
            (output.status.code(), text.contains("earlier confirmations")),
            (Some(0), is_named),
            "{text}"
        );
    }
}

#[test]
fn space_comes_back_after_the_first_error() {
    let project = require!(directory());
    project.write("log", "");
    project.script("save", "put() { printf %6000s $1 >>log; }; put a || put a; sync log");
    let arguments = r#"crash --check '[ "$SAMESTEP_EXIT_CODE" != 0 ] || [ $(wc -c <log) = 6000 ]' ./save"#;
    project.expect(arguments, 1, "space comes back");
    project.expect("replay sim-failures/1", 1, "space comes back");
    // If only the second update succeeds, the file is whole too.
    let save = "code=0; for it in o d; do tr $it x <data >next && sync next && mv next data || code=1; done";
    project.script("save", &format!("{save}; exit $code"));
    project.expect("crash ./save", 0, "the versions of data");
    project.script("save", save);
    project.expect("crash ./save", 3, "the command has reported success");
}

#[test]
fn a_version_that_is_made_from_an_incomplete_file_is_not_whole() {
    let project = require!(directory());
    for command in [
        "cp data copy || :; { cat copy; echo x; } >next; sync next; mv next data",
        "cat data >next || :; sync next; mv next data; { cat data; echo x; } >next; sync next; mv next data",
    ] {
        project.script("save", command);
        project.expect("crash ./save", 1, "short or failed write");
    }
    // The ignored error of `log` leaves the verdict open.
    project.script("save", "echo begun >log || sleep 1; date +%s >next; sync next; mv next data");
    project.expect("crash ./save", 3, "the versions of data");
}

#[test]
fn an_empty_file_is_no_version() {
    let project = require!(directory());
    project.script("save", ": >next; mv next data; echo new >next; sync next; mv next data");
    project.expect("crash ./save", 1, "kill: data is empty");
}

#[test]
fn a_crash_affects_each_hard_link_in_the_directory() {
    let (project, outside) = (require!(directory()), require!(directory()));
    fs::hard_link(project.path("data"), project.path("twin")).unwrap();
    fs::hard_link(project.path("data"), outside.path("link")).unwrap();
    for (command, code, text) in [
        ("echo new >data", 1, "twin is empty"),
        ("mv data moved; echo new >moved", 1, "twin is empty"),
        ("echo new >next; mv next data; echo more >>data", 0, "the hard links of these files outside"),
    ] {
        project.script("save", command);
        project.expect("crash --check 'ls; grep -q . twin' ./save", code, text);
    }
}

#[test]
fn the_output_directory_hides_only_failures() {
    let project = require!(directory());
    project.write("out/own", "old\n");
    project.script("save", r#"[ "$(ls out)" = own ]; echo new >out/own"#);
    for arguments in ["crash --output out ./save", "replay out/1", "crash --output out ./save"] {
        project.expect(arguments, 1, "out/own is empty");
    }
}

/// A test cannot mount a file system, so it adds the mount point to a saved failure.
#[test]
fn a_move_across_a_mount_point_is_a_copy() {
    let project = require!(directory());
    project.write("other/next", "new\n");
    project.expect("crash sh -c 'mv other/next data; rm data; echo newer >data'", 1, "data is missing");
    let mut record: Value = serde_json::from_str(&project.read("sim-failures/1/project.json")).unwrap();
    record["crash"]["mounts"] = json!([project.path("other").canonicalize().unwrap()]);
    project.write("sim-failures/1/project.json", &record.to_string());
    project.expect("replay sim-failures/1 --strace", 1, "cross-device");
}

#[test]
fn the_stores_to_a_mapped_file_that_appends_keep_their_offsets() {
    let project = require!(directory());
    let source = r#"
        #include <fcntl.h>
        #include <sys/mman.h>
        int main(void) {
            char *bytes = mmap(0, 4, PROT_WRITE, MAP_SHARED, open("data", O_RDWR | O_APPEND), 0);
            bytes[1] = 'd';
            return msync(bytes, 4, MS_SYNC);
        }"#;
    c::compile(&project.path(""), "save", source, &[]);
    project.write("data", "old\n");
    project.expect("crash --check 'case $(cat data) in old | odd) ;; *) exit 1 ;; esac' ./save", 0, "PASSED");
}
