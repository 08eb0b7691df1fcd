//! Several programs on one node, and commands that a test starts there.

use std::cell::RefCell;
use std::fs::File;
use std::os::unix::process::ExitStatusExt;
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use samestep_guest::{Container, Program, RunError};
use samestep_memory_providers::{MemoryProviders, MemoryWorld};
use samestep_provider_traits::{Providers, TaskProvider, TimeProvider};
use samestep_test_support::{child, require};

use crate::executables::shell;
use crate::node::{itself, support};

/// Starts each program in its own task, at its second. Returns the lines and the results, each after its second.
fn together(seed: u64, programs: impl IntoIterator<Item = (u64, Program)>) -> Vec<String> {
    let events = Rc::new(RefCell::new(Vec::new()));
    MemoryWorld::new(seed).block_on(|providers| {
        let start = |(index, (second, program)): (usize, (u64, Program))| {
            let (events, clock) = (Rc::clone(&events), providers.time().clone());
            let note = move |text: &str| {
                events.borrow_mut().push(format!("{}s {index}: {text}", clock.now().as_secs()));
            };
            let (sleep, run) =
                (secs(&providers, second), program.on_line(note.clone()).run(providers.clone()));
            providers.task().spawn("program", async move {
                sleep.await;
                note(&run.await.map_or_else(|error| error.to_string(), |()| "ok".to_owned()));
            })
        };
        let tasks: Vec<_> = programs.into_iter().enumerate().map(start).collect();
        async move {
            for task in tasks {
                task.await.unwrap();
            }
        }
    });
    events.take()
}

fn secs(providers: &MemoryProviders, count: u64) -> impl Future<Output = ()> + use<> {
    providers.time().sleep(Duration::from_secs(count))
}

#[test]
fn all_kinds_of_programs_share_their_locks() {
    fn hold() {
        let file = File::create("lock").unwrap();
        println!("{}", if file.try_lock().is_ok() { "free" } else { "taken" });
        file.lock().unwrap();
        thread::sleep(Duration::from_secs(5));
    }
    const HOLD: &str = "exec 3>lock; flock -n 3 && echo free || echo taken; flock 3; sleep 5";
    require!(support());
    let kinds: [fn() -> Program; 3] =
        [|| Program::new(hold), || shell(HOLD), || shell(HOLD).host_name("other")];
    for (first, second) in kinds.iter().flat_map(|first| kinds.map(|second| (first, second))) {
        let events = together(1, [(0, first()), (1, second())]);
        assert_eq!(
            events,
            ["0s 0: free", "1s 1: taken", "5s 0: ok", "10s 1: ok"],
            "{:?}",
            (first(), second())
        );
    }
}

#[test]
fn functions_share_locks_on_ranges() {
    fn lock() {
        let file = File::create("lock").unwrap();
        let result = rustix::fs::fcntl_lock(&file, rustix::fs::FlockOperation::NonBlockingLockExclusive);
        println!("{}", result.is_ok());
        thread::sleep(Duration::from_secs(2));
    }
    require!(support());
    let mut events = together(1, [0, 1, 4].map(|second| (second, Program::new(lock))));
    events.retain(|event| !event.ends_with("ok"));
    assert_eq!(events, ["0s 0: true", "1s 1: false", "4s 2: true"]);
}

#[test]
fn executables_share_processes_fifos_and_memory() {
    require!(support());
    let server = shell("mkfifo pipe; echo $$ >/dev/shm/pid; sleep 9 & cat pipe; wait");
    let client = shell(
        "echo hello >pipe; sleep 1; cat /proc/$(cat /dev/shm/pid)/comm; kill -USR1 $(cat /dev/shm/pid); sleep 1",
    );
    let events = together(1, [(0, server), (1, client)]);
    assert!(events[1].ends_with("sh"), "{events:?}");
    assert_eq!(
        [&events[..1], &events[2..]].concat(),
        ["1s 0: hello", "2s 0: signal 10 ended the program, after it wrote: hello", "3s 1: ok"]
    );
}

#[test]
fn a_program_ends_with_its_own_children_only() {
    require!(support());
    for seed in 0..8 {
        let short = shell("flock lock sleep 99 & sleep 2; exit 3");
        let events = together(
            seed,
            [(0, short), (1, shell("flock lock sleep 2")), (1, Program::executable("/etc/services"))],
        );
        assert!(events[0].starts_with("1s 2: ") && events[0].contains("Permission denied"), "{events:?}");
        assert_eq!(events[1..], ["2s 0: the program exited with code 3", "4s 1: ok"]);
    }
}

#[test]
fn a_later_executable_is_preempted_at_its_atomic_operations() {
    static COUNT: AtomicU64 = AtomicU64::new(0);
    child::enter(|| {
        let add = || COUNT.store(COUNT.load(Ordering::SeqCst) + 1, Ordering::SeqCst);
        thread::scope(|scope| _ = [scope.spawn(add), scope.spawn(add)]);
        println!("count {}", COUNT.load(Ordering::SeqCst));
    });
    require!(support());
    let mut events = (0..200).flat_map(|seed| together(seed, [(0, shell("sleep 2")), (1, itself())]));
    assert!(events.any(|event| event.ends_with("count 1")));
}

#[test]
fn a_stopped_or_dropped_program_leaves_the_other_running() {
    require!(support());
    MemoryWorld::new(1).block_on(|providers| async move {
        let run = |program: Program| program.run(providers.clone());
        let dropped = providers.time().timeout(Duration::from_secs(2), run(shell("flock a sleep 99")));
        let dropped = providers.task().spawn("dropped", dropped);
        let deaf = shell("trap '' TERM; flock b sleep 99")
            .stop_when(secs(&providers, 2))
            .grace(Duration::from_secs(1));
        let deaf = providers.task().spawn("deaf", run(deaf));
        secs(&providers, 1).await;
        run(shell("! flock -n a true && flock a flock b true")).await.unwrap();
        assert_eq!(providers.time().now().as_secs(), 3);
        assert!(
            dropped.await.unwrap().is_err() && matches!(deaf.await.unwrap(), Err(RunError::Killed { .. }))
        );
    });
}

#[test]
fn a_command_inherits_from_the_program_and_ends_with_it() {
    require!(support());
    MemoryWorld::new(1).block_on(|providers| async move {
        let container = Container::new();
        let server = shell("mkfifo pipe; read line <pipe").current_dir("/srv").env("A", "1").env("B", "2");
        let (delay, run) = (secs(&providers, 1), server.container(&container).run(providers.clone()));
        let server = providers.task().spawn("server", async move {
            delay.await;
            run.await
        });
        let output = container.exec(shell("pwd; echo $A $B; id -u >&2; exit 4").env("B", "3")).await.unwrap();
        assert_eq!(
            (output.status.code(), &output.stdout[..], &output.stderr[..]),
            (Some(4), &b"/srv\n1 3\n"[..], &b"1000\n"[..])
        );

        container.exec(shell("(sleep 1; touch late; chown 70 late) &").user("root", 0)).await.unwrap();
        assert_eq!(container.exec(shell("sleep 2; stat -c %u late")).await.unwrap().stdout, b"70\n");
        let host = tempfile::tempdir().unwrap();
        for name in ["first", "other"] {
            std::fs::write(host.path().join(name), name).unwrap();
        }
        let copy = |name| container.exec(shell("true").copy(host.path().join(name), "input"));
        assert!(copy("first").await.is_ok() && copy("first").await.is_ok());
        assert!(matches!(copy("other").await, Err(RunError::Setup { .. })));
        assert!(container.exec(Program::new(|| ())).await.is_err());
        assert!(matches!(
            container.exec(Program::executable("/no/such")).await,
            Err(RunError::Executable { .. })
        ));

        let last = container.exec(shell("echo bye | tee pipe; sleep 9")).await.unwrap();
        assert_eq!(last.status.signal(), Some(9));
        server.await.unwrap().unwrap();
    });
}
