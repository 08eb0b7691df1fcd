//! The times, the hard links and the holes of files on a node of `samestep flaky` and `samestep crash`.

use std::fs::{self, File};
use std::process::Command;
use std::time::{Duration, SystemTime};

use samestep_test_support::require;

use crate::crash::directory;

#[test]
fn own_files_have_their_exact_times() {
    let project = require!(directory());
    fs::create_dir(project.path("source")).unwrap();
    let time = SystemTime::UNIX_EPOCH + Duration::new(1_000_000_000, 123_456_789);
    File::create(project.path("source/main")).unwrap().set_modified(time).unwrap();
    let show = "stat -c '%.9Y %.9Z %.9W' source/main; stat -c %.9W source";
    let native = Command::new("sh").args(["-c", show]).current_dir(project.path("")).output().unwrap();
    let compare = format!("[ \"$({show})\" = '{}' ]", String::from_utf8(native.stdout).unwrap().trim());
    // An open for writing copies the file and its directory to the node's disk, and changes neither.
    project.script("compare", &format!("{compare} && : >>source/main && {compare}"));
    project.expect("flaky --runs 1 --shrink 0 -- ./compare", 0, "PASSED");
    project.script("save", ": >>source/main; echo new >data");
    project.expect("crash --check 'cat data; ./compare' ./save", 0, "");
}

#[test]
fn own_files_keep_their_hard_links() {
    let status = "stat -c '%n %h %s %a' data one/twin two/twin; [ one/twin -ef two/twin ] && echo same";
    for change in [
        "echo more >>data",
        "exec 3<two/twin; echo new >one/twin; cat <&3",
        "chmod 600 two/twin",
        "rm data; echo more >>two/twin",
        "mv one moved; echo more >>data; mv moved one",
        "ln data third; cp data next; mv next one/twin",
    ] {
        let project = require!(directory());
        for directory in ["one", "two"] {
            fs::create_dir(project.path(directory)).unwrap();
            fs::hard_link(project.path("data"), project.path(directory).join("twin")).unwrap();
        }
        project.script(
            "show",
            &format!("set +e; exec 2>&1; {status}; {change}; {status}; cat one/twin two/twin"),
        );
        project.script("compare", "./show | diff - expected");
        // Linux shows the expected lines in a copy that keeps the links.
        let copy = "mkdir copy && cp -a data one two show copy && (cd copy && ./show) >expected; rm -r copy";
        assert!(
            Command::new("sh").args(["-c", copy]).current_dir(project.path("")).status().unwrap().success()
        );
        project.expect("flaky --runs 1 --shrink 0 -- ./compare", 0, "PASSED");
    }
}

#[test]
fn a_saved_failure_keeps_its_run_when_all_times_change() {
    // A test that always fails is inconclusive, and its run is saved too.
    for (search, code) in
        [("flaky --runs 1 --shrink 0 -- ./fail", 3), ("crash --fail-fast --check 'grep -q . data' ./save", 1)]
    {
        let project = require!(directory());
        project.script("fail", "[ data -nt fail ] || :; echo new >>data; exit 7");
        project.script("save", "[ data -nt save ] || :; echo new >data");
        project.expect(search, code, "");
        let replay = || {
            let output = project.command("replay sim-failures/1").output().unwrap();
            let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
            assert!(output.status.code() == Some(1) && !text.contains("differ"), "{text}");
        };
        replay();
        // A clone has new files with the same bytes.
        for name in ["data", "fail", "save"] {
            fs::copy(project.path(name), project.path("next")).unwrap();
            fs::rename(project.path("next"), project.path(name)).unwrap();
        }
        replay();
    }
}

#[test]
fn a_hole_takes_no_blocks() {
    let project = require!(directory());
    project.script(
        "sparse",
        "set -ex; blocks() { [ $(stat -c %b $1) = $2 ]; }
truncate -s 1T large; blocks large 0
yes | dd of=large bs=4096 seek=1000 count=3 iflag=fullblock conv=notrunc; blocks large 24
cp large copy; blocks copy 24; cmp -i 4096000 -n 20000 large copy
truncate -s 4100096 copy; blocks copy 8",
    );
    project.expect("flaky --runs 1 --shrink 0 -- ./sparse", 0, "PASSED");
}
