//! The moments from which the threads of a test can have delays.

use samestep_test_support::{Missing, c, require};

use crate::project::Project;

#[test]
fn a_client_that_starts_before_the_faults_has_delays_at_system_calls() {
    let project = require!(Project::new(EARLY_COMPOSE));
    compile(&project, EARLY_CLIENT);
    project.expect("test --runs 64 --fail-fast --shrink 0", 1, "the child is late");
}

#[test]
fn a_race_is_found_wherever_the_start_up_ends() {
    let own = r#"load("test_a.py");"#;
    // Each case has the position of the branch point in the shrunk line. A start-up has none.
    for (name, body, point) in [
        ("in the start-up", format!("race(); libraries(0); {own} calm();"), None),
        ("in the only test", format!("{own} libraries(0); race();"), Some(1_001)),
        ("in the first test", format!("libraries(0); {own} race(); calm(); calm();"), Some(1_000)),
        ("before a test with imports", format!("{own} race(); libraries(0); calm();"), Some(1_000)),
        (
            "before a fixture",
            format!(r#"{own} libraries(0); race(); libraries(1); load("data.json");"#),
            Some(1_001),
        ),
        (
            "before a fixture with code",
            format!(r#"{own} race(); libraries(0); load("data.py");"#),
            Some(1_000),
        ),
        (
            "with a thread of the runner",
            format!("pool(); {own} libraries(0); {own} pooled_race();"),
            Some(2_000),
        ),
    ] {
        let project = require!(runner_with(&body));
        let text = project.expect("flaky --jobs 1 -- ./subject", 1, "the worker is late");
        assert_eq!(text.matches("thread ").count(), 1, "{name}: {text}");
        let line = project.read("sim-failures/1/regression.txt");
        let saved =
            line.split([':', ',', '~']).find_map(|entry| entry.strip_prefix("setup.2031.0=")?.parse().ok());
        assert_eq!(saved, point, "{name}: {line}");
        let replay = project.command("replay sim-failures/1").output().unwrap();
        let all = String::from_utf8([replay.stdout, replay.stderr].concat()).unwrap();
        assert!(
            all.contains("this failure has the saved cause") && !all.contains("differs"),
            "{name}: {all}"
        );
    }
}

#[test]
fn a_pass_counts_the_runs_from_the_start_of_the_command() {
    let project = require!(runner_with(r#"load("test_a.py"); libraries(0); calm();"#));
    let text = project.expect("flaky --runs 15 -- ./subject", 0, "5 runs began at the start of the command");
    let delayed =
        text.split(" of them with delays").next().and_then(|it| it.rsplit(' ').next()?.parse().ok());
    assert!(delayed > Some(2) && !text.contains("start-up of the command"), "{text}");
}

#[test]
fn no_change_of_the_code_hides_a_race_behind_the_branch_point() {
    let project = require!(runner_with(r#"load("test_a.py"); load("test_a.py"); libraries(0); race();"#));
    project.expect("flaky -- ./subject", 1, "the worker is late");
    for wrong_fix in [
        r#"load("test_a.py"); load("test_a.py"); race(); libraries(0); load("data.py");"#,
        r#"load("test_a.py"); race(); libraries(0); load("data.py"); calm();"#,
        r#"race(); load("test_a.py"); libraries(0); calm();"#,
        "libraries(0); race();",
    ] {
        compile(&project, &RUNNER.replace("BODY", &format!("micros *= 4; {wrong_fix}")));
        project.expect("replay sim-failures/1", 1, "the saved cause came back");
    }
    compile(&project, &RUNNER.replace("BODY", r#"load("test_a.py"); libraries(0); calm();"#));
    project.expect("replay sim-failures/1", 0, "did not come back in 64 similar runs");
}

#[test]
fn a_search_stops_using_a_point_that_its_runs_do_not_reach() {
    // Only the run without faults has this thread order, and the time that its work takes.
    let body = r#"struct timespec a, b; clock_gettime(CLOCK_MONOTONIC, &a);
        for (int i = 0; i < 1000; i++) getppid();
        clock_gettime(CLOCK_MONOTONIC, &b);
        if ((b.tv_nsec - a.tv_nsec + 1000000000) % 1000000000 > 10000) load("test_a.py");
        race();"#;
    let project = require!(runner_with(body));
    project.expect("flaky --runs 48 --shrink 0 -- ./subject", 1, "the worker is late");
}

#[test]
fn the_sweep_finds_a_late_worker_among_idle_threads_and_before_the_branch_point() {
    let own = r#"load("test_a.py"); libraries(0);"#;
    let idle =
        "for (int i = 0; i < 20; i++) { pthread_t it; pthread_create(&it, 0, (void *)pause, 0); } sleep(2);";
    let timed = "struct timespec a, b; clock_gettime(1, &a); usleep(1000); clock_gettime(1, &b);
        if ((b.tv_sec - a.tv_sec) * 1000000000 + b.tv_nsec - a.tv_nsec > 100000000) check();";
    for body in [
        format!("{own} {idle} micros = 990000; race();"),
        format!("pool(); {idle} {own} micros = 300000; pooled_race();"),
        format!("{own} pool(); usleep(100000); pooled_race();"),
        format!("{own} {timed}"),
        format!(
            r#"pipe(jobs); if (!fork()) return write(jobs[1], "", 1) + !!work("up") - 1;
            char ready; read(jobs[0], &ready, 1); usleep(300000); {own} micros = 0; check();"#
        ),
        format!(r#"if (!fork()) return !!work("up"); usleep(300000); {own} micros = 0; check();"#),
    ] {
        let project = require!(runner_with(&body));
        project.expect("flaky --runs 5 --shrink 0 -- ./subject", 1, "the worker is late");
    }
}

/// The test waits until its worker says that it is ready, and only then sleeps.
#[test]
fn the_sweep_finds_a_worker_that_is_late_after_any_notification() {
    let workers = [
        "pthread_create(&other, 0, notify, 0);",
        "if (!fork()) _exit(!!notify(0));",
        "pipe(jobs); pthread_create(&other, 0, notify, jobs); sleep(2); write(jobs[1], &byte, 1);",
    ];
    let pair = "socketpair(AF_UNIX, SOCK_STREAM, 0, ends)";
    let read = "read(ends[0], &byte, 1)";
    let listener = "ends[0] = socket(AF_UNIX, SOCK_STREAM, 0); bind(ends[0], NAME); listen(ends[0], 1)";
    let channels = [
        ("sem_init(ready, 1, 0)", "sem_post(ready)", "sem_wait(ready)"),
        ("pipe(ends)", "write(ends[1], &byte, 1)", read),
        ("pipe(ends)", "writev(ends[1], &part, 1)", read),
        (pair, "send(ends[1], &byte, 1, 0)", read),
        (pair, "sendmsg(ends[1], &(struct msghdr){.msg_iov = &part, .msg_iovlen = 1}, 0)", read),
        (pair, "shutdown(ends[1], SHUT_WR)", read),
        (listener, "connect(socket(AF_UNIX, SOCK_STREAM, 0), NAME)", "accept(ends[0], 0, 0)"),
        ("", "kill(test, SIGUSR1)", "sigwaitinfo(&signals, 0)"),
        ("", "tgkill(test, test, SIGUSR1)", "sigwaitinfo(&signals, 0)"),
    ];
    for start in workers {
        for (open, notify, wait) in channels {
            let project = require!(Project::new(""));
            let body = format!("{open}; {start} {wait};");
            compile(&project, &NOTIFIER.replace("NOTIFY", notify).replace("BODY", &body));
            println!("{start} {notify}");
            project.expect("flaky --runs 8 --shrink 0 -- ./subject", 1, "the worker is late");
        }
    }
}

#[test]
fn a_value_that_the_start_up_draws_varies_in_a_test_without_threads() {
    let body = r#"unsigned char byte; getentropy(&byte, 1); load("test_a.py"); return 0;"#;
    let project = require!(runner_with(body));
    project.expect("flaky --runs 64 -- ./subject", 0, "48 runs began at the start of the command");
}

/// A program that opens files of code as an interpreter does.
fn runner_with(body: &str) -> Result<Project, Missing> {
    let project = Project::new("")?;
    let libraries = (0..80).map(|number| format!("node_modules/{number}.js"));
    for name in libraries.chain(["test_a.py", "data.py", "data.json"].map(str::to_owned)) {
        project.write(&name, "");
    }
    compile(&project, &RUNNER.replace("BODY", body));
    Ok(project)
}

fn compile(project: &Project, source: &str) {
    let headers = ["fcntl", "pthread", "stdio", "stdlib", "sys/stat", "time", "unistd"];
    let headers = headers.map(|it| format!("#include <{it}.h>\n")).concat();
    c::compile(&project.path(""), "subject", &(headers + source), &["-g", "-w", "-pthread"]);
}

const EARLY_COMPOSE: &str = "
services:
  test: {command: /app/subject, volumes: ['.:/app:ro'], init: true}
x-samestep: {clients: [test], ready: setup_complete, duration: 3s, timeout: 5s, faults: {without: [clock, disk]}}
";

/// The two processes share no memory, so only a delay at a system call fails this test.
const EARLY_CLIENT: &str = r#"
int main(void) {
    char path[256];
    sprintf(path, "%s/sdk.jsonl", getenv("ANTITHESIS_OUTPUT_DIR"));
    dprintf(open(path, O_WRONLY | O_CREAT | O_APPEND, 0600), "{\"antithesis_setup\":{\"status\":\"complete\"}}\n");
    sleep(1);
    if (!fork()) return mkdir("/tmp/up", 0700);
    usleep(2000);
    if (access("/tmp/up", F_OK)) { puts("the child is late"); return 1; }
}
"#;

const RUNNER: &str = r#"
int micros = 5000, jobs[2];
void load(const char *name) { close(open(name, O_RDONLY)); }
void libraries(int part) {
    char name[32];
    for (int i = 0; i < 40; i++) { sprintf(name, "node_modules/%d.js", 40 * part + i); load(name); }
}
void *work(void *name) { mkdir(name, 0700); return 0; }
void check(void) { usleep(micros); if (access("up", F_OK)) { puts("the worker is late"); exit(1); } }
void calm(void) { pthread_t other; pthread_create(&other, 0, work, "calm"); pthread_join(other, 0); }
void race(void) { pthread_t other; pthread_create(&other, 0, work, "up"); check(); }
void *serve(void *unused) { char job; read(jobs[0], &job, 1); return work("up"); }
void pool(void) { pthread_t other; pipe(jobs); pthread_create(&other, 0, serve, 0); }
void pooled_race(void) { write(jobs[1], "", 1); check(); }
int main(void) { BODY }
"#;

const NOTIFIER: &str = r#"
#include <semaphore.h>
#include <signal.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#define NAME &(struct sockaddr){AF_UNIX, "\0test"}, sizeof(struct sockaddr)
#define tgkill(...) syscall(SYS_tgkill, __VA_ARGS__)
char byte; struct iovec part = {&byte, 1}; int ends[2], jobs[2], test; sem_t *ready; sigset_t signals;
void *notify(void *has_jobs) { if (has_jobs) read(jobs[0], &byte, 1); NOTIFY; mkdir("up", 0700); return 0; }
int main(void) {
    pthread_t other; test = getpid();
    ready = mmap(0, sizeof *ready, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    sigaddset(&signals, SIGUSR1); sigprocmask(SIG_BLOCK, &signals, 0);
    BODY
    usleep(600000);
    if (access("up", F_OK)) { puts("the worker is late"); return 1; }
}
"#;
