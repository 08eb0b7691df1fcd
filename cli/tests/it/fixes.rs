//! The search with which a replay checks a fix.

use std::fs;

use samestep_test_support::{Missing, c, require};

use crate::project::Project;

#[test]
fn a_fix_for_one_kind_of_fault_fails_and_changes_no_saved_file() {
    let project = require!(servers(&["db"]));
    project.expect("test --fail-fast", 1, "File exists");
    let saved = || {
        [REGRESSIONS, "sim-failures/1/regression.txt", "sim-failures/1/report.txt"].map(|it| project.read(it))
    };
    let before = saved();
    // Only the strategy `child-kill` leaves the lock now, and no similar run has that.
    project.script("db", "test ! -e /lock || mkdir /lock; sleep 1000 || mkdir /lock; sync; exit 1");
    let text = project.expect("replay sim-failures/1", 1, "the saved cause came back in a new search");
    assert!(text.contains("each fault is needed") && text.lines().count() <= 20, "{text}");
    project.expect("replay sim-failures/replay-1 --runs 0", 1, "this failure has the saved cause");
    for options in ["--runs 0", "--logs", "--strace db"] {
        project.expect(&format!("replay sim-failures/1 {options}"), 0, "passes");
    }
    project.expect("replay sim-failures/1 --runs 1", 1, "in a new search");
    assert_eq!(saved(), before);
}

#[test]
fn a_fix_that_a_default_search_rejects_late_fails() {
    let [project, judge] = [require!(servers(&["db"])), require!(servers(&["db"]))];
    project.expect("test --fail-fast", 1, "File exists");
    // Few runs start the server five times.
    let fix = "echo >>/starts; sync; test $(wc -l </starts) -lt 5; exec sleep infinity";
    project.script("db", fix);
    judge.script("db", fix);
    judge.expect("test --runs 16", 0, "PASSED");
    judge.expect("test --fail-fast --shrink 0", 1, "db exited with code 1");
    project.expect("replay sim-failures/1", 1, "in a new search");
}

#[test]
fn a_pass_says_what_it_tried() {
    let project = require!(servers(&["db"]));
    let text = project.expect("test --fail-fast --verbose", 1, "File exists");
    assert!(!text.contains("longest outage"), "{text}");
    project.script("db", IDLE);
    let replayed = project.expect("replay sim-failures/1 --runs 20", 0, "in 20 similar runs");
    for part in [
        "a search of 64 runs",
        "acted: crash, power_cut, restart, ",
        "For a longer search, run: samestep test -f ",
    ] {
        assert!(replayed.contains(part) && replayed.lines().count() <= 7, "{replayed}");
    }
    let searched = project.expect(
        "test --runs 8 --output other --report r.json --report r.md --report r.html",
        0,
        "PASSED",
    );
    let merged = project.expect("merge r.json", 0, "PASSED");
    for text in [replayed, searched, merged, project.read("r.md"), project.read("r.html")] {
        let seconds = text.split_once("The longest outage lasted ").and_then(|(_, it)| it.split_once(" s. "));
        // A long outage takes at least three eighths of `duration`.
        assert!((1.5..=4.0).contains(&seconds.expect(&text).0.parse::<f64>().unwrap()), "{text}");
    }
    project
        .write("compose.yaml", &project.read("compose.yaml").replace("duration", "faults: none, duration"));
    for (command, code) in [("replay sim-failures/1", 3), ("test --runs 2", 0)] {
        assert!(!project.expect(command, code, "does not confirm").contains("longest outage"));
    }
}

#[test]
fn another_cause_fails_the_replay_unless_it_is_known_or_of_the_same_search() {
    let project = require!(servers(&["a", "b"]));
    project.expect("test --runs 16 --shrink 12", 1, "cause 2 of 2");
    let line = project.read("sim-failures/1/regression.txt");
    let (fixed, open) = if line.contains("# error of a,") { ("a", "b") } else { ("b", "a") };
    project.script(fixed, IDLE);
    let named = format!("which the same search found, are no evidence: {open} exited");
    let in_file = project.read(REGRESSIONS).lines().find(|it| !it.starts_with('#')).unwrap().to_owned();
    let released = line.replace("\"beside\"", "\"unknown\"");
    assert_ne!(released, line);

    let open_line = project.read("sim-failures/2/regression.txt");
    fs::remove_file(project.path(REGRESSIONS)).unwrap();
    let bare = shlex::try_quote(open_line.split(" #").next().unwrap()).unwrap();
    project.expect(&format!("replay {bare}"), 1, &format!("{open} exited"));

    fs::create_dir_all(project.path("kept/shard-2")).unwrap();
    fs::rename(project.path("sim-failures"), project.path("kept/shard-1")).unwrap();
    let other = ["kept/shard-1/2", "kept/shard-2/1", "kept/elsewhere"];
    // Each case has the saved line, the directory of the other cause, and the exit code.
    for (saved, directory, code) in [(&line, 2, 3), (&released, 0, 3), (&released, 1, 3), (&released, 2, 1)] {
        project.write("kept/shard-1/1/regression.txt", saved);
        fs::rename(project.path(other[0]), project.path(other[directory])).unwrap();
        project.expect(
            "replay kept/shard-1/1 --runs 2",
            code,
            if code == 3 { &named } else { "a different cause" },
        );
        fs::rename(project.path(other[directory]), project.path(other[0])).unwrap();
    }
    project.expect(&format!("replay {} --runs 2", shlex::try_quote(&in_file).unwrap()), 3, &named);

    let released = shlex::try_quote(released.trim_end()).unwrap();
    let known = format!("known: [{open} exited], duration");
    project.write("compose.yaml", &project.read("compose.yaml").replace("duration", &known));
    project.expect(
        &format!("replay {released} --runs 2"),
        3,
        "which `x-samestep.known` accepts, are no evidence",
    );
}

#[test]
fn runs_from_a_snapshot_are_evidence_only_if_the_failure_had_several_starts() {
    let project = require!(servers(&["db"]));
    project.expect("test --fail-fast", 1, "File exists");
    project.script("db", IDLE);
    let saved = project.read(REGRESSIONS);
    let (before, rate) = saved.split_once(r#""similar":{"failed":"#).unwrap();
    let reused = |failed: u8| {
        project.write(REGRESSIONS, &format!(r#"{before}"similar":{{"failed":{failed}{}"#, &rate[1..]));
        project.expect("test --runs 64 --report r.json", 0, "did not come back");
        let report: serde_json::Value = serde_json::from_str(&project.read("r.json")).unwrap();
        report["saved_results"][0]["runs"].as_u64().unwrap()
    };
    let [one_start, several] = [0, 1].map(reused);
    assert!(one_start < several, "{one_start}, {several}");
}

/// Each server leaves a lock that breaks its next start.
#[test]
fn a_fix_whose_last_upload_can_fail_is_rejected() {
    let service = |role| {
        format!(
            "{{command: /app/subject {role}, volumes: ['.:/app:ro', /data], init: true, stop_grace_period: 60s}}"
        )
    };
    let project = require!(Project::new(&format!(
        "services: {{store: {}, collector: {}, c: {{command: sleep 4}}}}
x-samestep: {{clients: [c], duration: 4s, faults: {{spare: [store], without: [crash, partition, pause]}}}}",
        service("store"),
        service("collector")
    )));
    let build =
        |stop: &str| c::compile(&project.path(""), "subject", &COLLECTOR.replace("STOP", stop), &["-w"]);
    build("return 0");
    project.expect("test --fail-fast", 1, "the buffer is lost");
    build("if (!upload()) return 0");
    project.expect("replay sim-failures/1", 1, "and then their connection is reset");
    build("while (!upload()) sleep(1)");
    project.expect("replay sim-failures/1", 0, "did not come back");
}

/// The file `buffer` shows that the collector has ended without a last upload.
const COLLECTOR: &str = r#"
#include <fcntl.h>
#include <netdb.h>
#include <signal.h>
#include <stdio.h>
#include <unistd.h>
int upload(void) {
    struct addrinfo *store, hints = {.ai_family = AF_INET, .ai_socktype = SOCK_STREAM};
    char reply[4];
    int link = socket(AF_INET, SOCK_STREAM, 0);
    int is_done = !getaddrinfo("store", "80", &hints, &store) && !connect(link, store->ai_addr, store->ai_addrlen)
        && write(link, "data", 4) == 4 && recv(link, reply, 4, MSG_WAITALL) == 4;
    close(link);
    return is_done;
}
int main(int count, char **words) {
    sigset_t stop = {1 << (SIGTERM - 1)};
    signal(SIGPIPE, SIG_IGN);
    if (words[1][0] == 's') {
        struct sockaddr_in address = {AF_INET, htons(80)};
        int listener = socket(AF_INET, SOCK_STREAM, 0);
        bind(listener, (void *)&address, sizeof address), listen(listener, 8);
        for (char data[4];;) {
            int link = accept(listener, 0, 0);
            if (recv(link, data, 4, MSG_WAITALL) == 4) write(link, data, 4);
            close(link);
        }
    }
    sigprocmask(SIG_BLOCK, &stop, 0);
    if (open("/data/buffer", O_CREAT | O_EXCL, 0600) < 0) return puts("the buffer is lost"), 1;
    upload();
    sigwait(&stop, &count);
    STOP;
    return unlink("/data/buffer");
}
"#;

fn servers(names: &[&str]) -> Result<Project, Missing> {
    let service = |name: &&str| format!("{name}: {{command: /main, volumes: [./{name}:/main], init: true}}");
    let project = Project::new(&format!(
        "services: {{c: {{command: sleep 4}}, {}}}\nx-samestep: {{clients: [c], duration: 4s, date: 2031-07-24}}",
        names.iter().map(service).collect::<Vec<_>>().join(", ")
    ))?;
    for name in names {
        project.script(name, "mkdir /lock; sync; exec sleep infinity");
    }
    Ok(project)
}

const REGRESSIONS: &str = "sim-regressions/compose.txt";
const IDLE: &str = "exec sleep infinity";
