//! The runs that decide the order of threads: their finds, and the stories and replays of those.

use samestep_test_support::{Missing, c, require};

use crate::export::installed;
use crate::project::Project;

/// Each program needs a breakpoint that stays. Each row has the other side of its race.
#[test]
fn a_hold_and_a_shuffle_are_shrunk_and_replayed_and_name_both_sides() {
    for (source, spread, stalled, other) in [
        (ONE_WINDOW, false, " in load at ", " is in serve "),
        (LAST_ROUNDS, true, " in add at ", " is in main "),
    ] {
        let project = require!(project_with(source));
        // Either kind of run can be the first to find a race.
        let search = |seed| {
            let _absent_at_first = std::fs::remove_dir_all(project.path("sim-regressions"));
            let text =
                project.expect(&format!("flaky --seed {seed} -- ./subject"), 1, "each fault is needed");
            let line = project.read("sim-failures/1/regression.txt");
            (line.contains(ORDERS) && line.contains(SPREAD) == spread).then_some(text)
        };
        let text = (0..16).find_map(search).expect("this kind of run must find the race");
        assert!([stalled, "meanwhile, thread", other].iter().all(|it| text.contains(it)), "{text}");
        project.expect("replay sim-failures/1", 1, "this failure has the saved cause");
        if installed("gdb").is_ok() {
            // The steps pass the breakpoints of the run, and one of them lasts for a stall, in which the program can end.
            let function = stalled.split(' ').nth(2).unwrap();
            let commands =
                format!("-ex 'break {function}' -ex c -ex 'ignore 1 99' -ex 'stepi 40' -ex c -ex echo");
            project.expect(
                &format!("replay sim-failures/1 --gdb -- -nx -batch {commands}"),
                0,
                "as it does unobserved",
            );
        }
    }
}

#[test]
fn a_fault_or_a_signal_at_a_breakpoint_that_stays_changes_nothing() {
    let project = require!(project_with(FAULTS));
    project.expect("flaky --runs 24 --delay 16ms -- ./subject", 0, "PASSED");
}

#[test]
fn threads_that_take_turns_by_spinning_do_not_hang() {
    for threads in [2, 8] {
        let project = require!(project_with(&format!("#define THREADS {threads}\n{TURNS}")));
        project.expect("flaky --runs 2 --timeout 1s -- ./subject", 0, "PASSED");
    }
}

fn project_with(source: &str) -> Result<Project, Missing> {
    let project = Project::new("")?;
    let headers = ["pthread", "signal", "stdio", "stdlib", "sys/mman", "unistd"]
        .map(|it| format!("#include <{it}.h>\n"));
    c::compile(&project.path(""), "subject", &(headers.concat() + source), &["-g", "-w", "-pthread"]);
    Ok(project)
}

/// Entries of a replay line.
const ORDERS: &str = "2010.0=24";
const SPREAD: &str = "2020.0=";

const ONE_WINDOW: &str = r#"
volatile int is_loaded, size;
void *load(void *unused) { is_loaded = 1; size = 4096; }
void *serve(void *unused) { usleep(200); if (is_loaded && !size) { puts("the settings are incomplete"); exit(1); } }
int main(void) {
    pthread_t threads[13];
    for (int i = 0; i < 13; i++) pthread_create(&threads[i], 0, i < 12 ? load : serve, 0);
    for (int i = 0; i < 13; i++) pthread_join(threads[i], 0);
}
"#;

/// Only a stall in a late round fails.
const LAST_ROUNDS: &str = r#"
volatile int done, total;
void *add(void *unused) { for (int item = 1; item <= 12; item++) { done = item; total += 5; } }
int main(void) {
    pthread_t worker;
    pthread_create(&worker, 0, add, 0);
    usleep(400);
    if (done > 4 && total != 5 * done) { puts("the total lacks an item"); return 1; }
    pthread_join(worker, 0);
}
"#;

/// Each thread spins on a flag of its own, and passes the turn backwards.
const TURNS: &str = r"
volatile int has_turn[THREADS] = {1};
void *work(void *number) {
    for (int round = 0; round < 24 / THREADS; round++) {
        while (!has_turn[(long)number]);
        has_turn[(long)number] = 0;
        has_turn[((long)number + THREADS - 1) % THREADS] = 1;
    }
}
int main(void) {
    pthread_t threads[THREADS];
    for (long i = 0; i < THREADS; i++) pthread_create(&threads[i], 0, work, (void *)i);
    for (int i = 0; i < THREADS; i++) pthread_join(threads[i], 0);
}
";

/// The shared store faults once in each round, and its handler repairs the page.
const FAULTS: &str = r"
volatile int *page, faults;
pthread_mutex_t lock;
void repair(int signal) { faults++; mprotect((void *)page, 4096, PROT_READ | PROT_WRITE); }
void *store(void *unused) {
    for (int round = 0; round < 8; round++) {
        pthread_mutex_lock(&lock);
        *page = round;
        mprotect((void *)page, 4096, round % 2 ? PROT_READ | PROT_WRITE : PROT_READ);
        pthread_mutex_unlock(&lock);
    }
}
int main(void) {
    pthread_t other;
    page = mmap(0, 4096, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    signal(SIGSEGV, repair);
    pthread_create(&other, 0, store, 0);
    store(0);
    pthread_join(other, 0);
    return faults != 8;
}
";
