//! The stories of `samestep flaky` for interpreters, and its causes that are neither delays nor preemptions.

use std::process::Command;

use samestep_test_support::{c, require};

use crate::export::installed;
use crate::flaky::project_with;
use crate::project::Project;

#[test]
fn python_names_its_lines() {
    require!(installed("python3"));
    let text = "import _thread, os, time\ndef work():\n    time.sleep(0.001); os.mkdir('up')\n\
        _thread.start_new_thread(work, ())\ntime.sleep(0.003)\nos.stat('up')";
    assert_lines(
        "python3 -S",
        "late.py",
        text,
        &[" (late.py:", "meanwhile, thread 7 is in <module> (late.py:5)"],
    );
}

/// `Thread.start` waits for a notification from the new thread, which holds the interpreter's lock until its work is done.
#[test]
fn a_new_thread_of_python_is_late_for_any_sleep_below_the_limit() {
    require!(installed("python3"));
    for work in ["done.append(1)", "done.append(open('/tmp/up', 'w'))"] {
        for seconds in [0.003, 0.02, 0.1, 0.3, 0.9] {
            let project = require!(Project::new(""));
            let start = format!("threading.Thread(target=lambda: {work}).start()");
            project.write(
                "late.py",
                &format!(
                    "import threading, time\ndone = []\n{start}\ntime.sleep({seconds})\nassert done, 'late'"
                ),
            );
            project.expect("flaky --runs 12 --shrink 0 -- python3 -S late.py", 1, "AssertionError: late");
        }
    }
}

#[test]
fn a_pooled_thread_of_python_is_late_after_it_sets_an_event() {
    require!(installed("python3"));
    for (idle, seed) in [0.0, 0.05, 2.0].into_iter().flat_map(|idle| (0..3).map(move |seed| (idle, seed))) {
        let project = require!(Project::new(""));
        let source = format!(
            "import concurrent.futures, threading, time
pool, started, done = concurrent.futures.ThreadPoolExecutor(1), threading.Event(), []
pool.submit(int).result(); time.sleep({idle})
pool.submit(lambda: (started.set(), done.append(1))); started.wait(); time.sleep(0.3)
assert done, 'late'"
        );
        project.write("late.py", &source);
        project.expect(
            &format!("flaky --seed {seed} --runs 12 --shrink 0 -- python3 -S late.py"),
            1,
            "AssertionError: late",
        );
    }
}

/// The child's main thread prints the line, and the other threads of its runtime are newer.
#[test]
fn a_child_of_node_is_late_after_its_first_line() {
    require!(installed("node"));
    let project = require!(Project::new(""));
    project.write("child.js", "console.log('ready'); require('fs').mkdirSync('/tmp/up');");
    project.write(
        "late.js",
        "const check = () => require('assert')(require('fs').existsSync('/tmp/up'), 'the child is late');
        const child = require('child_process').spawn(process.execPath, ['child.js']);
        child.stdout.once('data', () => setTimeout(check, 300));",
    );
    project.expect("flaky --runs 12 --shrink 0 -- node late.js", 1, "the child is late");
}

#[test]
fn an_idle_event_loop_names_its_next_callback() {
    require!(installed("node"));
    let text = "const fs = require('fs')\nfs.writeFile('up', '', () => {})\nsetTimeout(function check() {\n  fs.statSync('up')\n}, 3)";
    assert_lines("node", "late.js", text, &["(late.js:"]);
}

#[test]
fn ruby_names_its_lines_and_has_its_timer() {
    require!(installed("ruby"));
    let text =
        "def work\n  sleep 0.001; Dir.mkdir('up')\nend\nThread.new { work }\nsleep 0.003\nFile.stat('up')";
    assert_lines("ruby --disable-gems", "late.rb", text, &["meanwhile, thread 7 is in sleep (late.rb:5)"]);
}

/// A search confirms a hang of every run in 16 more runs, so the slower runtimes hang only early in a second.
#[test]
fn a_hang_has_the_lines_of_each_runtime() {
    let ruby = "def take\n  sleep 99 if Time.now.usec < 200000\nend\nThread.new { take }.join";
    for (command, file, source, code, lines) in [
        (
            "python3 -S hang.py",
            "hang.py",
            PYTHON_DEADLOCK,
            3,
            &["take (hang.py:4)", "<module> (hang.py:7)"][..],
        ),
        ("python3 hang.py", "hang.py", ASYNCIO_HANG, 1, &["take (hang.py:3)", "<module> (hang.py:4)"]),
        ("ruby --disable-gems hang.rb", "hang.rb", ruby, 1, &["sleep (hang.rb:2)", "join (hang.rb:4)"]),
        ("node hang.js", "hang.js", NODE_HANG, 1, &["take (hang.js:2)"]),
        ("java Hang", "Hang.java", JAVA_HANG, 1, &["Hang.main (Hang.java:3)"]),
    ] {
        require!(installed(command.split(' ').next().unwrap()));
        let project = require!(Project::new(""));
        project.write(file, source);
        if command.starts_with("java") {
            require!(installed("javac"));
            assert!(Command::new("javac").arg(project.path(file)).status().unwrap().success());
        }
        let text =
            project.expect(&format!("flaky --timeout 5s --shrink 0 -- {command}"), code, "threads of test:");
        assert!(lines.iter().all(|line| text.contains(&format!(" in {line}"))), "{text}");
        let report = project.read("sim-failures/1/report.txt");
        assert!(report.contains("stacks at the hang:"), "{report}");
    }
}

#[test]
fn a_line_is_that_of_the_source_or_absent() {
    require!(installed("python3"));
    require!(installed("node"));
    let project = require!(Project::new(""));
    let hang = |command: &str| {
        project.expect(&format!("flaky --timeout 5s --shrink 0 -- {command}"), 1, "threads of test:")
    };
    project.write("café/hang.py", ASYNCIO_HANG);
    project.write("café/hang.mjs", NODE_HANG);
    assert!(hang("python3 café/hang.py").contains("take (café/hang.py:3)"));
    assert!(hang("node café/hang.mjs").contains("take (café/hang.mjs:2)"));
    // A known loader has no lines at all. That of any other loader must begin a token of the source.
    project.write("hang.js", NODE_HANG);
    for (loader, prefix) in [("tsx", ""), ("other", "\\n")] {
        let source = format!("'{prefix}' + require('fs').readFileSync('hang.js')");
        let run = format!("require('vm').runInThisContext({source}, require('path').resolve('hang.js'))");
        project.write(&format!("node_modules/{loader}/index.js"), &run);
        assert!(hang(&format!("node node_modules/{loader}/index.js")).contains("take (hang.js)"));
    }
}

#[test]
fn a_runtime_without_an_answer_is_named() {
    let source = "void Py_FatalError(const char *text) {} int main(void) { pause(); }";
    let project = require!(project_with(source));
    c::compile(&project.path(""), "subject", source, &["-w", "-rdynamic", "-include", "unistd.h"]);
    project.expect("flaky --timeout 1s -- ./subject", 3, "the language runtime has reported no stack");
}

#[test]
fn a_frame_is_masked_like_any_other_text() {
    require!(installed("python3"));
    let project = require!(Project::new(""));
    project.write("hang.py", &PYTHON_DEADLOCK.replace("take", "hunter2hunter2"));
    let mut command = project.command("flaky --timeout 5s -- python3 -S hang.py");
    let output =
        String::from_utf8(command.env("SHOP_PASSWORD", "hunter2hunter2").output().unwrap().stdout).unwrap();
    for text in [output, project.read("sim-failures/1/report.txt")] {
        assert!(text.contains("(hang.py:4)") && !text.contains("hunter2"), "{text}");
    }
}

#[test]
fn a_failure_without_delays_names_what_it_depends_on() {
    for (body, need) in [
        ("struct timeval now; gettimeofday(&now, 0); return now.tv_usec / 100000 == 7;", FRACTION),
        ("struct timespec now; clock_gettime(CLOCK_MONOTONIC, &now); return now.tv_nsec > 5e8;", FRACTION),
        (
            "unsigned char byte; getentropy(&byte, 1); return byte % 4 == 1;",
            "random numbers, such as a hash seed",
        ),
        (
            "pthread_t other; pthread_create(&other, 0, (void *)mkdir, \"up\"); write(1, \"\", 0); return !access(\"up\", F_OK);",
            "the order of threads",
        ),
        (
            "struct timeval a, b; gettimeofday(&a, 0); usleep(5000); gettimeofday(&b, 0); timersub(&b, &a, &a); return a.tv_usec < 5500;",
            "timers that end on time, and not a millisecond or two late",
        ),
    ] {
        let project = require!(project_with(&format!("int main(void) {{ {body} }}")));
        project.expect(
            "flaky --delay 0 -- ./subject",
            1,
            &format!("needs no delay, but depends on {need}\n"),
        );
        project.expect("replay sim-failures/1", 1, "this failure has the saved cause");
    }
}

#[test]
fn a_tick_replaces_a_delay_that_only_reaches_the_next_second() {
    let body = "struct timeval a, b; gettimeofday(&a, 0); gettimeofday(&b, 0); return a.tv_sec != b.tv_sec;";
    let project = require!(project_with(&format!("int main(void) {{ {body} }}")));
    project.expect("flaky -- ./subject", 1, "needs no delay, but depends on the end of a second");
}

#[test]
fn any_read_of_a_clock_can_be_late_within_the_limit() {
    for (skipped, read) in [
        (0, "clock_gettime(CLOCK_MONOTONIC, it)"),
        (40, "clock_gettime(CLOCK_REALTIME, it)"),
        (0, "syscall(228, CLOCK_MONOTONIC, it)"),
    ] {
        let project = require!(project_with(&format!(
            "long now(void) {{ struct timespec it[1]; {read}; return it->tv_sec * 1000 + it->tv_nsec / 1000000; }}
            int main(void) {{ for (int i = 0; i < {skipped}; i++) now(); long end = now() + 20; return now() > end; }}"
        )));
        project.expect("flaky --delay 19ms --runs 24 -- ./subject", 0, "with delays of up to 1");
        project.expect("flaky -- ./subject", 1, "before it reads the clock in now at ");
        project.expect("replay sim-failures/1", 1, "this failure has the saved cause");
    }
}

#[test]
fn a_refused_connection_is_named_with_the_way_to_start_its_server() {
    require!(installed("bash"));
    let project = require!(Project::new(""));
    project.write("test.sh", ": </dev/tcp/127.0.0.1/6379");
    let text = project.expect("flaky -- bash test.sh", 3, "connections to port 6379 were refused");
    assert!(text.contains(r#"sh -c 'SERVER >/dev/null & sleep 2; "$@"' sh bash test.sh"#), "{text}");
}

/// The search and its replay must have the `lines`, and the question must leave the run as it is.
fn assert_lines(command: &str, file: &str, source: &str, lines: &[&str]) {
    let project = require!(Project::new(""));
    project.write(file, source);
    let found = project.expect(&format!("flaky --shrink 16 -- {command} {file}"), 1, "FAILED");
    assert!(project.read("sim-failures/1/report.txt").contains("  stacks at "), "{found}");
    let replayed = project.expect("replay sim-failures/1", 1, "this failure has the saved cause");
    for text in [found, replayed] {
        assert!(lines.iter().all(|line| text.contains(line)), "{text}");
        assert!(!text.contains("differ") && !text.contains("timer_create"), "{text}");
    }
}

const FRACTION: &str = "the fraction of the second at which the test starts";

const PYTHON_DEADLOCK: &str = "import _thread
lock = _thread.allocate_lock()
def take():
    lock.acquire()
lock.acquire()
_thread.start_new_thread(take, ())
lock.acquire()";

const ASYNCIO_HANG: &str = "import asyncio, time
async def take():
    await asyncio.sleep(99 if time.time() % 1 < 0.2 else 0)
asyncio.run(take())";

const NODE_HANG: &str = "function take() {
  if (Date.now() % 1000 < 200) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 99000)
}
take()";

const JAVA_HANG: &str = "class Hang {
  public static void main(String[] arguments) throws Exception {
    if (System.currentTimeMillis() % 1000 < 300) Thread.sleep(99000);
  }
}";
