//! `samestep flaky`, and the stories of races and hangs that it shares with `samestep test`.

use samestep_test_support::{Missing, c, require};

use crate::export::installed;
use crate::project::Project;
use crate::readme;

/// A delay or a preemption can cause this failure. The host's Python, paths and environment decide which comes first for a seed.
#[test]
fn the_race_in_the_example_is_found() {
    require!(installed("python3"));
    let mut text = String::new();
    for seed in 1..=8 {
        let project = require!(Project::copy_of("../examples/flaky-mailer"));
        let command = readme::command("flaky").replace(" -- ", &format!(" --seed {seed} -- "));
        text = project.expect(&command, 1, "FAILED test_flush");
        if readme::missing_line("flaky", &text).is_none() {
            break;
        }
    }
    readme::assert_sample("flaky", &text);
}

#[test]
fn a_dump_of_goroutines_is_shown_without_the_library_of_go() {
    let project = require!(Project::new(""));
    project.write(
        "dump",
        "fatal error: all goroutines are asleep - deadlock!\n\
         goroutine 2 [select]:\nnet/http.serve()\n\t/go/src/net/http/server.go:9 +0x25\n\
         goroutine 3 [chan send]:\nshop.work()\n\t/app/pool.go:12 +0x25\n",
    );
    let text =
        project.expect("flaky -- sh -c 'cat dump; exit 2'", 3, "output, without the goroutines and frames");
    assert!(text.contains("/app/pool.go:12") && !text.contains("server.go"), "{text}");
}

#[test]
fn a_test_that_skips_itself_when_it_is_late_is_not_fixed() {
    let project = require!(Project::new(""));
    let test = |wait: &str, otherwise: &str| {
        let check = format!("if test -s /tmp/flag; then echo 'ok 1 flag'; else {otherwise}; fi");
        project.script("test", &format!("echo 1..1\n(echo ready >/tmp/flag) &\n{wait}\n{check}"));
    };
    test("sleep 0.01", "echo 'not ok 1 flag'; exit 1");
    project.expect("flaky -- ./test", 1, "FAILED");
    for otherwise in ["echo 'ok 1 flag # SKIP too slow'", "exit 0"] {
        test("sleep 0.01", otherwise);
        for options in ["", "--runs 0", "--logs"] {
            project.expect(&format!("replay sim-failures/1 {options}"), 3, "fewer tests");
        }
    }
    // The saved run is late for too short a time, so only similar runs skip the test.
    test("sleep 0.2", "echo 'ok 1 flag # SKIP too slow'");
    project.expect("replay sim-failures/1", 3, "some similar runs passed with fewer tests");
    test("wait", "exit 1");
    project.expect("replay sim-failures/1", 0, "PASSED");
}

#[test]
fn a_sleep_needs_its_delay_and_a_longer_sleep_is_no_fix() {
    let project = require!(project_with(&SLEEPER.replace("WAIT", "usleep(50000)")));
    project.expect("flaky --delay 40ms --runs 48 -- ./subject", 0, "with delays of up to 40 ms in all");
    let text =
        project.expect("flaky --report result.html -- ./subject", 1, "this failure needs a delay of 5");
    assert!(text.contains("subject.c:") && text.contains("the worker is late"), "{text}");
    let replayed = project.expect("replay sim-failures/1", 1, "this failure has the saved cause");
    let all =
        [text, replayed, project.read("sim-failures/1/report.txt"), project.read("result.html")].concat();
    for word in ["server", "service", "ompose", "x-samestep"] {
        assert!(!all.contains(word), "{word:?} in {all}");
    }
    project.expect("replay sim-failures/1 --strace", 1, "as it does unobserved");
    project.expect("replay sim-failures/1 --delay 40ms --runs 4", 3, "the saved run passes");

    compile(&project, &SLEEPER.replace("WAIT", "usleep(600000)"));
    project.expect("replay sim-failures/1", 1, "the saved cause came back");
    for wait in ["sleep(2)", "sleep(90)"] {
        compile(&project, &SLEEPER.replace("WAIT", wait));
        project.expect("replay sim-failures/1", 1, "the limit on delays grows from 1s to");
    }
    project.expect("replay sim-failures/1 --delay 1s", 0, "PASSED");
    compile(&project, &SLEEPER.replace("WAIT", "pthread_join(other, 0)"));
    let last_line = |options: &str, code| {
        let output = project.command(&format!("replay sim-failures/1 {options}")).output().unwrap();
        assert_eq!(output.status.code(), Some(code), "{options}");
        String::from_utf8(output.stdout)
            .unwrap()
            .lines()
            .last()
            .unwrap()
            .split(':')
            .next()
            .unwrap()
            .to_owned()
    };
    assert_eq!(last_line("--jobs 1", 0), "PASSED");
    assert_eq!(last_line("--runs 1", 3), "NOT CONFIRMED");
    assert_eq!(last_line("--runs 0", 0), "PASSED");
    project.expect("replay sim-failures/1 --strict", 2, "remove it");
    compile(&project, &SLEEPER.replace("WAIT", "usleep(50000)"));
    assert_eq!(last_line("", 1), "FAILED");

    let line = project.read("sim-failures/1/regression.txt");
    let in_clone = project.command("replay").arg(line.trim_end()).output().unwrap();
    assert!(String::from_utf8(in_clone.stderr).unwrap().contains("Run `samestep flaky -- COMMAND`"));
}

#[test]
fn a_child_process_the_end_of_a_wait_and_a_read_of_the_clock_can_be_late() {
    for body in [
        r#"if (!fork()) return mkdir("up", 0700); usleep(20000); return access("up", F_OK);"#,
        "struct timeval a, b; gettimeofday(&a, 0); usleep(1000); gettimeofday(&b, 0); timersub(&b, &a, &a); return a.tv_usec > 21000;",
        "if (!fork()) return sleep(9); struct timeval a, b; gettimeofday(&a, 0); gettimeofday(&b, 0); timersub(&b, &a, &a); return a.tv_usec > 21000;",
    ] {
        let project = require!(project_with(&format!("int main(void) {{ {body} }}")));
        project.expect("flaky -- ./subject", 1, "this failure needs a delay of 2");
    }
}

#[test]
fn the_end_of_a_second_a_minute_or_a_day_between_two_of_many_reads_is_found() {
    let source = |field: &str, before: u32, second_read: &str| {
        format!(
            r#"#include <stdlib.h>
            #include <time.h>
            struct tm now(void) {{ struct timespec it; clock_gettime(CLOCK_REALTIME, &it); return *localtime(&it.tv_sec); }}
            int main(int count, char **arguments) {{
                setenv("TZ", arguments[1], 1);
                for (int read = 0; read < {before}; read++) now();
                struct tm first = now(), second = {second_read};
                for (int read = {before}; read < 98; read++) now();
                return first.{field} != second.{field};
            }}"#
        )
    };
    for (field, zone, runs, text) in [
        ("tm_sec", "UTC0", 16, "a second ends"),
        ("tm_min", "UTC0", 16, "a minute ends"),
        ("tm_mday", "UTC0", 16, "a day ends at 00:00:00 UTC"),
        ("tm_mday", "IST-5:30", 24, "a day ends at 18:30:00 UTC"),
    ] {
        let project = require!(project_with(&source(field, 71, "now()")));
        let output = project.expect(&format!("flaky --runs {runs} -- ./subject {zone}"), 1, text);
        assert!(
            output.contains("between two reads of the clock") && output.contains("subject.c:"),
            "{output}"
        );
        project.expect("replay sim-failures/1", 1, "this failure has the saved cause");
        // This change only moves the reads.
        compile(&project, &source(field, 13, "now()"));
        project.expect("replay sim-failures/1", 1, "the saved cause came back");
        compile(&project, &source(field, 71, "first"));
        project.expect("replay sim-failures/1", 0, "PASSED");
    }
}

#[test]
fn a_leap_of_a_probe_fails_no_test() {
    let body =
        "time_t start = time(0); for (int read = 0; read < 100; read++) time(0); return time(0) - start > 3;";
    let project = require!(project_with(&format!("#include <time.h>\nint main(void) {{ {body} }}")));
    project.expect("flaky --runs 32 -- ./subject", 0, "PASSED");
}

#[test]
fn a_runner_that_fails_before_any_test_is_quoted() {
    let project = require!(Project::new(""));
    project.script("test", "echo 'Error: cannot find ./missing'; echo ' Test Files  1 failed (1)'; echo '      Tests  no tests'; exit 1");
    project.expect("flaky -- ./test", 3, "ends with:\n  Error: cannot find ./missing");
}

#[test]
fn a_refused_change_of_a_file_is_named_after_a_pass() {
    let body = r#"setxattr(".", "user.a", "b", 1, 0); mkdir("new", 0700); return 0;"#;
    let project = require!(project_with(&format!("#include <sys/xattr.h>\nint main(void) {{ {body} }}")));
    for search in ["flaky --runs 2 -- ./subject", "crash --check 'ls .' -- ./subject", "test --runs 1"] {
        project.expect(
            search,
            0,
            "not tried: the changes of files by these calls, which the simulator refuses: setxattr",
        );
    }
}

#[test]
fn a_failure_that_needs_three_slow_attempts_is_shrunk_to_three_delays() {
    let project = require!(project_with(ATTEMPTS));
    let text = project.expect("flaky --seed 2 -- ./subject", 1, "this failure needs a delay of 2");
    assert_eq!(text.matches(" stalls for ").count(), 3, "{text}");
}

#[test]
fn both_commands_find_a_race_without_a_system_call_in_their_first_runs() {
    let project = require!(project_with(&RACE.replace("WINDOW", "")));
    project.expect("flaky --runs 24 -- ./subject", 1, " in sell at ");
    project.expect("test --runs 24 --fail-fast", 1, " in sell at ");
}

#[test]
fn a_race_of_thread_orders_names_its_preemption() {
    let project = require!(project_with(&RACE.replace("WINDOW", r#"write(1, "sale\n", 5);"#)));
    let text = project.expect("flaky --delay 0 -- ./subject", 1, "this failure needs no delay");
    assert!(text.contains("is preempted in sell at ") && text.matches("is preempted").count() <= 2, "{text}");
}

#[test]
fn a_sleep_is_no_fix_of_a_race_that_needs_no_delay() {
    let source = "int ends[2], is_done;
        void *work(void *unused) { char byte; read(ends[0], &byte, 1); is_done = 1; }
        int main(void) {
            pthread_t other;
            pipe(ends);
            pthread_create(&other, 0, work, 0);
            for (int i = 0; i < 20; i++) usleep(100), close(dup(0));
            write(ends[1], \"\", 1);
            WAIT;
            return !is_done;
        }";
    let project = require!(project_with(&source.replace("WAIT", "sched_yield()")));
    project.expect("flaky --delay 0 -- ./subject", 1, "this failure needs no delay");
    compile(&project, &source.replace("WAIT", "usleep(200000)"));
    project.expect("replay sim-failures/1 --delay 1s", 1, "the saved cause came back");
}

#[test]
fn a_hang_has_the_stacks_of_its_threads() {
    let project = require!(project_with(HANG));
    for (arguments, code) in
        [("test --runs 1 --fail-fast --shrink 0", 1), ("flaky --timeout 5s -- ./subject", 3)]
    {
        let text = project.expect(arguments, code, "has not ended");
        assert!(
            ["waits for lock 1", " take at ", " main at ", " tick at "].iter().all(|it| text.contains(it)),
            "{text}"
        );
    }
}

#[test]
fn a_test_that_always_fails_or_never_runs_is_inconclusive() {
    let project = require!(Project::new(""));
    let text = project.expect(
        "flaky -- sh -c 'echo no database; exit 1'",
        3,
        "17 x test exited with code 1: no database",
    );
    assert!(!text.contains("flaky") && !project.path("sim-regressions").exists(), "{text}");
    project.expect("flaky -- echo '1 skipped in 0.01s'", 3, "no test ran");
    project.expect("flaky -- sh -c 'echo no tests ran in 0.01s; exit 4'", 3, "no test ran");
    project.expect("flaky --runs 8 -- true", 0, "not tried: delays, because");
    project.expect("flaky -- no-such-program", 2, "cannot find the program");
    project.expect("flaky -- cargo nextest run", 2, "would simulate cargo itself");
    std::fs::copy("/bin/sh", project.path("go")).unwrap();
    project.expect("flaky -- sh -c './go -c :'", 2, "would simulate go itself");
}

#[test]
fn a_pass_shows_the_tests_that_ran() {
    let project = require!(Project::new(""));
    let text = project.expect(
        "flaky --runs 2 --report r.json -- echo '2 passed, 1 skipped in 0.01s'",
        0,
        "2 tests passed, 1 skipped",
    );
    assert!(text.contains("warning: 1 test was skipped"), "{text}");
    project.expect("merge r.json", 0, "2 tests passed, 1 skipped");
    project.expect(
        "flaky --runs 2 -- echo 0 runs, 0 assertions",
        0,
        "output ends with `0 runs, 0 assertions`",
    );
}

#[test]
fn a_test_that_passes_only_in_a_retry_has_failed() {
    let project = require!(Project::new(""));
    let script = |retry| format!("mkdir up & sleep 0.05; test -d up || {retry}; echo 1 passed$rerun in 1s");
    project.script("main", &script("rerun=', 1 rerun'"));
    project.expect("flaky --shrink 0 -- ./main", 1, "a test failed, and passed only in a retry");
    project.expect("replay sim-failures/1 --runs 0", 1, "passed only in a retry");
    project.script("main", &script("printf 'FAILED t.py::a - late\\n1 failed in 1s\\n'"));
    project.expect(
        "flaky --shrink 0 -- ./main",
        1,
        "FAILED t.py::a - late, although the command exited with 0",
    );
}

#[test]
fn the_replay_runs_the_binary_that_failed() {
    let project = require!(Project::new(""));
    project.write("Cargo.toml", "[package]\nname = \"late\"\nedition = \"2021\"\n[workspace]\n");
    project.write("src/lib.rs", RUST_TEST);
    project.write("src/main.rs", "fn main() {}\n#[test]\nfn one() {}\n#[test]\nfn two() {}");
    let command = "cargo test --message-format short --target-dir target";
    project.expect(&format!("flaky --runs 40 --shrink 0 -- {command}"), 1, "FAILED is_done");
    let record = project.read("sim-failures/1/project.json");
    assert!(record.contains(r#""late/lib/late""#), "{record}");
    // Release 0.1.2 numbered the binaries by their hashes.
    for id in ["late/lib/late", "late#1", "late#2"] {
        project.write("sim-failures/1/project.json", &record.replace("late/lib/late", id));
        project.expect("replay sim-failures/1 --runs 0", 1, "FAILED is_done");
    }
    std::fs::remove_dir_all(project.path("sim-regressions")).unwrap();
    let former = format!(
        "sim-regressions/flaky/late-{:08x}.txt",
        crc32fast::hash(format!("{command} late#2").as_bytes())
    );
    project.write(&former, &project.read("sim-failures/1/regression.txt"));
    project.expect(&format!("flaky --runs 1 --shrink 0 -- {command}"), 1, "FAILED is_done");
}

#[test]
fn go_keeps_the_flags_of_its_user_and_must_run_a_test() {
    require!(installed("go"));
    let project = require!(Project::new(""));
    project.write("go.mod", "module late\n");
    project
        .write("late.go", "package late\nvar version string\nfunc IsSet() bool { return version != \"\" }");
    let test = "package late\nimport \"testing\"\nfunc TestSet(t *testing.T) { if !IsSet() { t.Fail() } }\n";
    project.write("late_test.go", test);
    let mut command = project.command("flaky --runs 1 -- go test -vet=off -coverprofile=c.out");
    let output = command.env("GOFLAGS", "-ldflags=-X=late.version=1").output().unwrap();
    assert!(output.status.success(), "{output:?}");
    project.write("late_test.go", &format!("{test}func TestMain(m *testing.M) {{}}"));
    project.expect("flaky --runs 1 -- go test -vet=off", 3, "exited before its first test");
}

#[test]
fn cargo_builds_on_the_host_for_the_search_and_again_for_the_replay() {
    let project = require!(Project::new(""));
    project.write("Cargo.toml", "[package]\nname = \"late\"\nedition = \"2021\"\n[workspace]\n");
    project.write("src/lib.rs", "");
    project.write("tests/worker.rs", RUST_TEST);
    project.write("tests/zone.rs", "");
    project.expect("flaky -- cargo test --target-dir target misspelt", 3, "no test ran");
    let text = project.expect("flaky -- cargo test --target-dir target", 1, "FAILED is_done");
    assert!(text.contains("before these test binaries: zone\n"), "{text}");
    project.expect("replay sim-failures/1", 1, "this failure has the saved cause");
    project.write("tests/worker.rs", &RUST_TEST.replacen("#[test]", "#[cfg(any())]", 1));
    project.expect("replay sim-failures/1", 3, "only 1 of the search's 2 tests ran");
}

#[test]
fn a_test_of_go_is_built_on_the_host_and_skipping_it_is_no_fix() {
    require!(installed("go"));
    let project = require!(Project::new(""));
    project.write("go.mod", "module late\n");
    project.write("late_test.go", GO_TEST);
    project.expect("flaky -- go test -vet=off -run Misspelt", 3, "no test ran");
    project.expect("flaky --shrink 0 -- go test -vet=off", 1, "FAILED TestDone");
    project.expect("replay sim-failures/1", 1, "this failure has the saved cause");
    project.write("late_test.go", &GO_TEST.replace("done :=", "t.Skip(); done :="));
    project.expect("replay sim-failures/1", 3, "no test ran");
}

#[test]
fn a_loop_of_go_around_select_lets_goroutines_and_the_clock_go_on() {
    require!(installed("go"));
    let project = require!(Project::new(""));
    project.write("go.mod", "module late\n");
    project.write("late_test.go", POLLING_GO_TEST);
    project.expect("flaky --runs 1 -- go test -vet=off", 0, "PASSED");
}

pub(crate) fn project_with(source: &str) -> Result<Project, Missing> {
    let project = Project::new(COMPOSE)?;
    compile(&project, source);
    Ok(project)
}

fn compile(project: &Project, source: &str) {
    let headers =
        ["pthread", "stdio", "sys/stat", "sys/time", "unistd"].map(|it| format!("#include <{it}.h>\n"));
    c::compile(&project.path(""), "subject", &(headers.concat() + source), &["-g", "-w", "-pthread"]);
}

const COMPOSE: &str = "
services:
  test: {command: /app/subject, volumes: ['.:/app:ro'], init: true}
x-samestep: {clients: [test], duration: 3s, timeout: 5s, faults: {without: [clock, disk]}}
";

const SLEEPER: &str = r#"
void *work(void *unused) { mkdir("up", 0700); return unused; }
int main(void) {
    pthread_t other;
    pthread_create(&other, 0, work, 0);
    WAIT;
    if (access("up", F_OK)) { puts("the worker is late"); return 1; }
}
"#;

const ATTEMPTS: &str = r#"
int is_slow(void) {
    struct timeval a, b;
    gettimeofday(&a, 0);
    for (int i = 0; i < 20; i++) usleep(100);
    gettimeofday(&b, 0);
    timersub(&b, &a, &a);
    return a.tv_sec || a.tv_usec > 10000;
}
int main(void) { if (is_slow() && is_slow() && is_slow()) { puts("each attempt is slow"); return 1; } }
"#;

const RACE: &str = r#"
volatile int sold;
void *sell(void *unused) { int count = sold; WINDOW sold = count + 1; return unused; }
int main(void) {
    pthread_t other;
    pthread_create(&other, 0, sell, 0);
    sell(0);
    pthread_join(other, 0);
    if (sold != 2) { puts("a sale is lost"); return 1; }
}
"#;

const HANG: &str = "
pthread_mutex_t lock;
void take(void) { pthread_mutex_lock(&lock); }
void *tick(void *unused) { for (;;) sleep(1); return unused; }
int main(void) { pthread_t other; pthread_create(&other, 0, tick, 0); take(); take(); }
";

const RUST_TEST: &str = "
#[test]
fn is_done() {
    let worker = std::thread::spawn(|| ());
    std::thread::sleep(std::time::Duration::from_millis(1));
    assert!(worker.is_finished());
}
#[test]
fn other() {}
";

const GO_TEST: &str = r#"
package late
import ("os"; "testing"; "time")
func TestDone(t *testing.T) {
    done := make(chan error, 1)
    go func() { done <- os.Mkdir("up", 0700) }()
    time.Sleep(time.Millisecond)
    if len(done) == 0 { t.Fatal("the worker is late") }
}
"#;

const POLLING_GO_TEST: &str = r#"
package late
import ("runtime"; "testing"; "time")
func TestPoll(t *testing.T) {
    for _, threads := range []int{2, 1} {
        runtime.GOMAXPROCS(threads)
        jobs, quit := make(chan int), make(chan int)
        go func() { time.Sleep(time.Millisecond); jobs <- 1 }()
        for rounds, isDone := 0, false; !isDone; rounds++ {
            select {
            case <-jobs: isDone = true
            case quit <- rounds: t.Fatal("nobody receives this")
            default:
            }
        }
    }
}
"#;
