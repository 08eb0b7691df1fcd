//! The default rule of `samestep crash`, its next run, and the gaps that a pass names.

use samestep_test_support::require;

use crate::crash::directory;
use crate::project::Project;

/// Saves `data` in place, and undoes that from a journal after a crash. `$1` stands for the sync of the journal.
const STORE: &str = r#"
[ -s data ] || [ -e journal ]
cat data >/dev/null
if grep -qs end journal; then grep -v end journal >data; sync data; fi
rm -f journal
commit() {
    { cat data; echo end; } >journal; $1 journal .
    line=$(cat data); [ -n "$line" ]; echo "$line$2" >data; sync data
    rm journal; sync .
}
"#;
/// Another file, which the command saves correctly.
pub(crate) const ATOMIC: &str = "echo new >next; sync next; mv next other; sync .";

pub(crate) fn project() -> Result<Project, samestep_test_support::Missing> {
    let project = directory()?;
    project.write("other", "old\n");
    project.write("log", "first\n");
    Ok(project)
}

#[track_caller]
pub(crate) fn search(project: &Project, command: &str, code: i32, text: &str) -> String {
    project.script("save", command);
    println!("{command}");
    project.expect("crash --report report.json ./save", code, text)
}

#[test]
fn only_a_real_recovery_excuses_a_state() {
    let project = require!(project());
    for (calls, code, text) in [
        ("commit sync +", 0, "the next run repairs them: data"),
        // `data` has the same contents in both cases. Only the journal differs.
        ("commit true +", 1, "remedy: the recovery needs another file"),
        ("commit sync +; commit sync -", 1, "data is empty"),
    ] {
        search(&project, &format!("{STORE}{calls}"), code, text);
    }
}

#[test]
fn a_recovery_without_a_comparable_run_is_not_checked() {
    let (project, store) = (require!(project()), STORE.replace(r#"$2" >data"#, r#"$2" 1<>data"#));
    for (calls, code, text) in [
        ("commit sync +; commit sync -; commit sync +", 3, "between the command's transactions"),
        ("commit sync $(date +%s%N)", 3, "whose contents differ in each run"),
        // Synced versions in between are not enough without a recovery.
        (r#"for it in + -; do echo "$(cat data)$it" 1<>data; sync data; done"#, 1, "data is short"),
    ] {
        search(&project, &format!("{store}{calls}"), code, text);
    }
}

#[test]
fn a_run_that_survives_does_not_excuse_lost_data() {
    let project = require!(project());
    for (command, code, text) in [
        ("echo new >data", 1, "effect: the next run overwrites the file without reading it"),
        ("echo new >data; cat data", 1, "without reading it"),
        ("echo new >next; sync next; rm -f data; mv next data", 1, "kill: data is missing"),
        ("line=$(cat data); echo $line+ >data", 1, "saves other contents"),
        ("sed -i s/old/new/ data", 1, "effect: the next run does not repair the file"),
        (
            "grep -q . data || { echo 'error: no data' >&2; exit 4; }; echo new >data",
            1,
            "code 4: error: no data",
        ),
        ("grep -q . data || sleep infinity; echo new >data", 1, "effect: the next run does not end"),
        // Settings whose only key is set again, with the defaults for an empty or a missing file.
        ("cat data; echo new >data", 3, "makes from nothing: data"),
        (
            "[ ! -e data ] || grep -q . data; echo new >next; sync next; rm -f data; mv next data",
            3,
            "from nothing",
        ),
    ] {
        search(&project, command, code, text);
    }
}

#[test]
fn an_unrelated_file_turns_no_doubt_into_a_pass() {
    let project = require!(project());
    let saves_error =
        "echo 1 >output && result=ok || result='no space'; echo $result >next; sync next; mv next data";
    for (command, text) in [
        (
            "cat data; echo new >data",
            "after open(data, O_TRUNC), data is empty, and the next run does not show",
        ),
        ("echo new >data", "overwrites without reading them: data"),
        ("cat data; date +%s%N >data", "whose contents differ in each run"),
        (&format!("{saves_error}; [ \"$result\" = ok ]"), "the disk gets full in a write to output"),
    ] {
        let text = search(&project, &format!("{command}; {ATOMIC}"), 3, text);
        assert!(text.contains("--check './save; grep -q TEXT data'"), "{text}");
    }
    // A file without earlier contents has lost nothing.
    project.write("data", "");
    search(&project, &format!("cat data; printf a >data; echo b >>data; {ATOMIC}"), 0, "from nothing: data");
}

#[test]
fn a_restore_from_a_durable_copy_is_a_repair_without_a_read() {
    let project = require!(project());
    for (sync, code, text) in [("sync", 0, "the next run repairs them: data"), ("true", 1, "power cut: data")]
    {
        let command = format!(
            "if [ -e copy ]; then mv copy data; sync .; fi
            cp data next; {sync} next; mv next copy; sync .
            line=$(cat copy); echo $line+ >data; sync data; rm copy; sync ."
        );
        search(&project, &command, code, text);
    }
    // This run needs the rest of the file, which it does not read either.
    project.write("data", &"o".repeat(20_000));
    search(
        &project,
        "yes | dd of=data bs=4096 count=3 iflag=fullblock conv=notrunc,fsync",
        1,
        "recovers nothing",
    );
}

#[test]
fn a_file_that_grows_and_is_then_overwritten_gets_no_remedy_for_a_log() {
    let project = require!(project());
    // The append crosses the end of a block, so that each fault can tear it.
    project.write("data", &format!("{}\n", "o".repeat(4090)));
    let grow = r#"[ -z "$(tail -c 1 data)" ]; printf 0123456789 >>data; echo >>data; sync data"#;
    for faults in ["power_cut,full_disk", "kill,full_disk", "kill,power_cut"] {
        for check in ["", "--check 'tail -c 1 data | grep -qvz [0-9]'"] {
            for (ending, is_log) in [("", true), ("printf n 1<>data", false)] {
                project.script("save", &format!("{grow}; {ending}"));
                let text =
                    project.expect(&format!("crash --without {faults} {check} ./save"), 1, "cause 1 of 1");
                assert_eq!(text.contains("drop a broken end"), is_log, "{faults} {check} {ending}: {text}");
            }
        }
    }
}

#[test]
fn the_story_has_the_state_with_the_worst_effect() {
    let command =
        "if [ -e data ]; then grep -q . data; fi; line=$(cat data || :); rm -f data; echo $line+ >data";
    let text = search(&require!(project()), command, 1, "cause 1 of 1: kill: data is empty");
    assert!(text.contains("effect: the next run exits with code 1"), "{text}");
}

#[test]
fn a_file_is_not_blamed_for_a_failure_that_has_another_reason() {
    let project = require!(project());
    search(
        &project,
        "mkdir lock; echo new >data; rmdir lock",
        1,
        "effect: the next run overwrites the file without reading it",
    );
    // `other` is a cache that only the broken `data` keeps from being made again.
    let command = "grep -q . data; cat other || :; rm -f other; echo new >data; echo new >next; sync next; mv next other";
    search(&project, command, 1, "cause 1 of 1: kill: data is empty");
    // Each copy repairs the other, but not if both are lost.
    let command =
        "line=$(grep -h -m1 -x old data other | head -1); [ -n \"$line\" ] || grep -q new data other
        : >data; : >other; echo new >data; echo new >other";
    search(&project, command, 1, "is empty");
}

#[test]
fn a_torn_append_is_a_cause_only_if_the_next_run_suffers() {
    let project = require!(project());
    let append = "printf a >>log; echo b >>log";
    let is_whole = r#"[ "$(tail -c 1 log | od -An -c)" = '  \n' ]"#;
    for (command, code, text) in [
        (append.to_owned(), 3, "warning: a crash can leave an incomplete end in log"),
        (format!("{append}; {ATOMIC}"), 0, "not checked: the files to which the command only appends: log"),
        (format!("mkdir lock; cat log; {append}; rmdir lock"), 3, "incomplete end in log"),
        (format!("{is_whole}; {append}"), 1, "an append can be cut short"),
        (format!("{is_whole} || : >log; {append}"), 1, "discards the earlier contents"),
        (format!("{append} || {{ : >log; exit 1; }}; echo x >big || : >log"), 1, "full disk: log is empty"),
    ] {
        search(&project, &command, code, text);
    }
    // A long log costs no run for each line.
    search(&project, "for line in $(seq 200); do echo $line >>log; done", 3, "incomplete end");
}

#[test]
fn a_new_file_that_a_rename_or_a_link_publishes_is_missing_or_whole() {
    let project = require!(project());
    for (command, code, text) in [
        ("echo new >next; mv next pack", 1, "pack is empty"),
        ("echo new >next; ln next pack; rm next", 1, "pack is empty"),
        ("mkdir next; echo new >next/pack; mv next all", 1, "all/pack is empty"),
        ("echo new >next; sync next; mv next pack", 0, "these new files are missing or whole: pack"),
        ("cp data next; sync next; rm data; mv next pack", 3, "only some of the new and removed files"),
        ("echo new >pack", 3, "new or removed: pack"),
        // Only the beginning of a store is promised.
        ("echo head >next; sync next; mv next pack; echo more >>pack", 3, "new or removed: pack"),
    ] {
        search(&project, command, code, text);
    }
}

#[test]
fn a_leftover_that_misleads_the_next_run_is_no_pass() {
    let project = require!(project());
    let save = "sync next; mv next data; sync .";
    for (command, code, text) in [
        (
            format!("[ ! -e next ] || mv next data; sed s/old/new/ data >next; {save}"),
            3,
            "leaves data with other contents",
        ),
        (format!("sed s/old/new/ data >>next; {save}"), 3, "the next run leaves data with"),
        (
            format!("[ ! -e dirty ] || : >log; : >dirty; echo 1 >next; {save}; rm dirty"),
            3,
            "leaves log with other",
        ),
        (
            format!("mkdir lock; echo 1 >next; {save}; rmdir lock"),
            0,
            "leaves lock, and the next run exits with code 1",
        ),
        (format!("date +%s%N >next; {save}"), 0, "PASSED"),
        (
            "[ -n \"$(cat data)\" ] || rm log; echo new >data".to_owned(),
            1,
            "the next run overwrites or removes log",
        ),
        // After a failed write, neither a second try nor a date makes other contents whole.
        (format!("sed s/old/new/ data >next || echo '# nothing' >next; {save}"), 1, "full disk: data"),
        (
            format!("cat data >/dev/null; seq 2000 >next || :; date +%s%N >>next || :; {save}"),
            3,
            "if the disk gets full in a write to next",
        ),
    ] {
        search(&project, &command, code, text);
    }
}

#[test]
fn a_source_that_is_gone_before_its_copy_is_durable_is_no_pass() {
    let project = require!(project());
    project.write("second", "2\n");
    // `$S` syncs its arguments, or does nothing.
    for job in [
        "tr a-z A-Z <log >log.up; $S log.up .; rm log",
        "cp log log.1; $S log.1 .; : >log",
        "mv log log.1; tr a-z A-Z <log.1 >log.up; $S log.up .; rm log.1",
        "cat log >>data; $S data; rm log",
        "tr a-z A-Z <log >next; sync next; mv next log.up; rm log; cat second >copy; $S copy; rm second",
        "for it in log second; do sed s/^/-/ $it >$it.up; $S $it.up .; rm $it; done",
    ] {
        for (sync, code, text) in
            [("sync", 0, "PASSED"), ("true", 3, "a file that the command has read is gone")]
        {
            let job = job.replace("$S", sync);
            search(&project, &format!("[ ! -s log ] || {{ {job}; }}; {ATOMIC}"), code, text);
        }
    }
    for (job, code) in [
        // The data is only in memory for a moment.
        ("line=$(cat log); rm log; echo $line+ >log.up; sync log.up .", 3),
        // The copy is short on a full disk.
        ("cat log >log.up || :; sync log.up .; rm log", 3),
        ("echo 1 >report; sync report; rm log", 0),
        ("cat log; echo 1 >>data; sync data; rm log", 0),
    ] {
        search(&project, &format!("[ ! -s log ] || {{ {job}; }}; {ATOMIC}"), code, "");
    }
    // The next run makes the new file again, so it has nothing of the removed one.
    search(&project, &format!("cat log || :; echo 1 >report; rm -f log; {ATOMIC}"), 0, "PASSED");
}

#[test]
fn success_after_a_dropped_update_is_no_pass() {
    let project = require!(project());
    let save = "save() { if echo $1 >next; then sync next; mv next $2; sync .; else rm -f next; $FAIL; fi; }";
    for calls in ["save new data", "save 1 data; save 2 data", "save new pack; save new other"] {
        for (fail, code, text) in
            [("exit 1", 0, "PASSED"), ("true", 3, "although the command has reported success")]
        {
            search(&project, &format!("{}; {calls}", save.replace("$FAIL", fail)), code, text);
        }
    }
    for write in ["seq 2000 >export", "seq 2000 >>log"] {
        for (fail, code, text) in
            [("exit 1", 0, "PASSED"), ("true", 3, "although the command has reported success")]
        {
            search(&project, &format!("{ATOMIC}; {write} || {fail}"), code, text);
        }
    }
    // The journal has the update, so the failed checkpoint drops nothing.
    let store = "apply() { sort -u data journal >next && sync next && mv next data && rm journal && sync .; }
        [ ! -e journal ] || apply; echo new >entry; sync entry; mv entry journal; sync .; apply || :";
    search(&project, store, 0, "PASSED");
}

#[test]
fn a_saved_error_is_no_corruption() {
    let project = require!(project());
    let save =
        "echo 1 >output && result=ok || result='no space'; echo $result >next; sync next; mv next data";
    search(&project, &format!("{save}; [ \"$result\" = ok ]"), 3, "before it exits with an error: data");
    search(&project, save, 1, "full disk: data");
}

#[test]
fn the_replay_of_an_excused_state_says_why() {
    let project = require!(project());
    search(&project, "[ -z \"$READS\" ] || cat data >/dev/null; echo new >data", 1, "data is empty");
    let output = project.command("replay sim-failures/1").env("READS", "1").output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    assert!(output.status.code() == Some(3) && text.contains("data is empty\nnot checked: "), "{text}");
}

#[test]
fn a_pass_names_small_writes_and_the_sync_of_another_directory() {
    let project = require!(project());
    project.write("sub/data", "old\n");
    project.write("large", &"n".repeat(5000));
    for (source, ending, gaps) in [
        ("large", "sync sub", [false, false]),
        ("other", "sync sub", [true, false]),
        ("large", "sync .", [false, true]),
        ("large", "sync . sub", [false, false]),
        ("large", "sync sub/data .", [false, false]),
        ("large", "sync", [false, false]),
        ("large", "rm log; sync sub", [false, true]),
    ] {
        project
            .script("save", &format!("cp {source} sub/next; sync sub/next; mv sub/next sub/data; {ending}"));
        for check in ["", "--check 'grep -q . sub/data'"] {
            let text = project.expect(&format!("crash {check} ./save"), 0, "PASSED");
            let found = ["not tried: short and torn writes", "XFS and btrfs"].map(|it| text.contains(it));
            assert_eq!(found, gaps, "{source}, {ending}: {text}");
        }
    }
}

#[test]
fn a_copy_is_known_by_its_bytes() {
    let project = require!(project());
    let lines: Vec<String> = (1..=600).map(|number| format!("order {number}\n")).collect();
    project.write("data", &lines.concat());
    project.write("job", "7\n");
    let replace = |text: &str| format!("{text} >next; sync next; mv next data; sync .");
    // Each command has `SYNC` where a correct one syncs its copy.
    for command in [
        format!("cp data copy; SYNC copy .; {}", replace("echo header")),
        format!("cp data next; SYNC next; mv next other; SYNC .; {}", replace("echo header")),
        format!("cat data >>log; SYNC log; {}", replace("echo header")),
        format!("gzip -n <data >copy; SYNC copy .; {}", replace("echo header")),
        format!("head -n 200 data >copy; SYNC copy .; {}", replace("tail -n +201 data")),
        format!("{ATOMIC}; gzip -n <data >>log; SYNC log; rm data; sync ."),
    ] {
        for (sync, codes) in [("true", &[1, 3][..]), ("sync", &[0])] {
            // The next run of a rotation must not rotate the header too.
            project.script(
                "save",
                &format!("grep -qs 'order 1$' data || exit 0; {}", command.replace("SYNC", sync)),
            );
            let output = project.command("crash --without full_disk ./save").output().unwrap();
            let text = String::from_utf8(output.stdout).unwrap();
            assert!(codes.contains(&output.status.code().unwrap()), "{sync}, {command}: {text}");
        }
    }
    let edit = replace("sed 's/order 7$/done/' data");
    for command in [
        format!("{edit}; date >stamp"),
        format!("cp data backup; {edit}"),
        format!("{ATOMIC}; cat job || exit 0; rm job; echo 'imported job 7' >>log"),
    ] {
        search(&project, &command, 0, "PASSED");
    }
}

#[test]
fn a_file_behind_a_stale_lock_is_judged_without_that_lock() {
    let project = require!(project());
    for (command, code, text) in [
        (
            format!("mkdir lock; echo new >data; {ATOMIC}; rmdir lock"),
            3,
            "overwrites without reading them: data",
        ),
        ("mkdir lock; line=$(cat data); echo $line+ >data; rmdir lock".to_owned(), 1, "saves other contents"),
        // This lock is a version of a file that the command keeps.
        (
            "grep -q old other; echo busy >next; mv next other; echo new >data; echo old >next; mv next other".to_owned(),
            3,
            "no next run could judge",
        ),
    ] {
        project.script("save", &command);
        project.expect("crash --without power_cut --without full_disk ./save", code, text);
    }
}
