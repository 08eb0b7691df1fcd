//! `samestep crash` passes no lost data: in a new file, in appended records, or below `HOME`.

use samestep_test_support::require;
use tempfile::TempDir;

use crate::crash_rule::{ATOMIC, project, search};
use crate::project::Project;

/// Advances the cursor durably.
const ADVANCE: &str = "echo $((done + 2)) >next; sync next; mv next cursor; sync .";

#[test]
fn an_output_must_be_durable_before_its_cursor() {
    let project = require!(project());
    project.write("orders", "a\nb\nc\nd\ne\nf\ng\n");
    project.write("cursor", "0\n");
    let export = "tail -n +$((done + 1)) orders | head -n 2";
    for (steps, is_lost) in [
        ("EXPORT >batch-$done; ADVANCE", true),
        ("mkdir -p out; EXPORT | tr a-z A-Z >out/$done; ADVANCE", true),
        ("ADVANCE; EXPORT >batch-$done; sync batch-$done .", true),
        ("EXPORT >>log; ADVANCE", true),
        ("EXPORT >>all; ADVANCE", true),
        ("EXPORT >>all; ADVANCE; echo end >>all", true),
        ("ADVANCE; EXPORT >>all; sync all .", true),
        ("EXPORT >batch-$done; sync batch-$done .; ADVANCE", false),
        ("EXPORT >>log; sync log; ADVANCE", false),
        // Each run writes this report again, and these logs have no records.
        ("echo $done $(date +%s%N) >report; ADVANCE", false),
        ("echo begun >>log; ADVANCE", false),
        ("ADVANCE; echo done $done >>new.log", false),
        ("echo begun >>log; ADVANCE; echo done $done >>log", false),
    ] {
        let command =
            format!("done=$(cat cursor); {}", steps.replace("EXPORT", export).replace("ADVANCE", ADVANCE));
        let (code, text) = if is_lost { (3, "the next run does not restore it") } else { (0, "PASSED") };
        search(&project, &command, code, text);
    }
}

#[test]
fn a_file_below_home_meets_the_same_faults() {
    let (project, home) = (require!(project()), home());
    let read = "old=$(grep . ~/.config/tool)";
    let safely =
        "echo $old b >~/.config/next; sync ~/.config/next; mv ~/.config/next ~/.config/tool; sync ~/.config";
    for (command, code, text) in [
        (format!("{read}; {ATOMIC}; echo $old b >~/.config/tool"), 1, ".config/tool is empty"),
        (format!("{read}; echo $old b >~/.config/tool"), 1, ".config/tool is empty"),
        (format!("{read}; {safely}"), 0, ".config/tool"),
        (format!("{ATOMIC}; echo new >/tmp/scratch"), 0, "the files in temporary directories: /tmp/scratch"),
    ] {
        run_at(&home, &project, &command, "crash ./save", code, text);
    }
    let rewrite = format!("{read}; echo $old b >~/.config/tool");
    run_at(&home, &project, &rewrite, "crash --check 'grep -q . ~/.config/tool' ./save", 1, "tool is empty");
    run_at(&home, &project, &rewrite, "replay sim-failures/1", 1, "tool is empty");
    let exported = "replay sim-failures/1 --export out";
    run_at(&home, &project, &rewrite, exported, 0, "out/outside");
    let below_root = home.path().canonicalize().unwrap().join(".config/tool");
    assert_eq!(project.read(&format!("out/outside{}", below_root.display())), "");
    assert_eq!(std::fs::read_to_string(below_root).unwrap(), "a\n");
}

#[test]
fn a_cache_passes_unless_the_next_run_trusts_it() {
    let (project, home) = (require!(project()), home());
    for (cache, code) in [
        ("echo fresh >~/.cache/index", 0),
        ("echo fresh >~/.cache/$(date +%s%N).log || true", 0),
        ("grep -q fresh ~/.cache/index || echo fresh >~/.cache/index", 0),
        ("grep -q fresh ~/.config/tool || echo fresh >~/.config/tool", 0),
        ("echo fresh >~/.config/tool", 3),
        ("echo fresh >~/.config/cached-token", 3),
        // Each run has a log of its own, which it ends after its work.
        ("exec 3>~/.config/$(date +%s%N); trap 'echo done >&3 || true' EXIT", 0),
        ("echo result >~/.config/$(date +%s%N)", 3),
        ("grep -q . ~/.cache/index; echo fresh >~/.cache/index", 1),
    ] {
        run_at(&home, &project, &format!("{cache}; {ATOMIC}"), "crash ./save", code, "");
    }
}

fn home() -> TempDir {
    let home = TempDir::new().unwrap();
    for name in [".config/tool", ".config/cached-token", ".cache/index"] {
        std::fs::create_dir_all(home.path().join(name).parent().unwrap()).unwrap();
        std::fs::write(home.path().join(name), "a\n").unwrap();
    }
    home
}

#[track_caller]
fn run_at(home: &TempDir, project: &Project, script: &str, arguments: &str, code: i32, text: &str) {
    project.script("save", script);
    let output =
        project.command(arguments).env("HOME", home.path()).env_remove("XDG_CACHE_HOME").output().unwrap();
    let all = String::from_utf8([output.stderr, output.stdout].concat()).unwrap();
    assert!(output.status.code() == Some(code) && all.contains(text), "{script}: {}\n{all}", output.status);
}
