//! Signals, standard streams of child processes, and blocking work.

use std::fs::File;
use std::io::Read;
use std::process::{Command, Stdio};
use std::time::Duration;

use rustix::process::{Signal as RawSignal, getpid, kill_process};
use samestep_provider_traits::{Providers, TaskProvider, TimeProvider};
use samestep_test_support::HANG_TIMEOUT;
use samestep_uring_rt::Signal;

use crate::machine::{is_full, machines, until};

/// Each receiver gets each signal that it catches, and a cancelled `recv` loses none.
#[test]
fn signal_reaches_every_receiver() {
    for machine in machines() {
        machine.world(|world| async move {
            let process = world.process();
            let mut both = process.signals(&[Signal::USER1, Signal::USER2]).unwrap();
            let mut one = process.signals(&[Signal::USER2]).unwrap();
            world.time().timeout(Duration::from_millis(1), both.recv()).await.unwrap_err();
            kill_process(getpid(), RawSignal::USR2).unwrap();
            assert_eq!((both.recv().await, one.recv().await), (Signal::USER2, Signal::USER2));
            kill_process(getpid(), RawSignal::USR1).unwrap();
            assert_eq!(both.recv().await, Signal::USER1);
            world.time().timeout(Duration::from_millis(1), one.recv()).await.unwrap_err();
            for number in [0, libc_signal::KILL, libc_signal::SEGV, 1000] {
                process.signals(&[Signal::new(number)]).unwrap_err();
            }
        });
    }
}

#[test]
fn named_signals_have_the_numbers_of_the_system() {
    for (signal, raw) in [
        (Signal::INTERRUPT, RawSignal::INT),
        (Signal::TERMINATE, RawSignal::TERM),
        (Signal::HANGUP, RawSignal::HUP),
        (Signal::QUIT, RawSignal::QUIT),
        (Signal::WINDOW_CHANGE, RawSignal::WINCH),
    ] {
        assert_eq!(signal.number(), raw.as_raw());
    }
}

#[test]
fn ctrl_c_catches_an_interrupt_before_its_first_poll() {
    for machine in machines() {
        machine.world(|world| async move {
            world.time().timeout(Duration::from_millis(1), world.process().ctrl_c()).await.unwrap_err();
            let interrupted = world.process().ctrl_c();
            kill_process(getpid(), RawSignal::INT).unwrap();
            world.time().timeout(HANG_TIMEOUT, interrupted).await.unwrap().unwrap();
        });
    }
}

/// Two signals that are refused: the first cannot be caught, and a program cannot continue after the second.
mod libc_signal {
    pub(super) const KILL: i32 = 9;
    pub(super) const SEGV: i32 = 11;
}

/// A program may catch only the signals that its configuration lists, and that can be none.
#[test]
fn empty_signal_set_waits_without_spinning() {
    for machine in machines() {
        machine.world(|world| async move {
            let mut none = world.process().signals(&[]).unwrap();
            let (mut recv, mut polls) = (std::pin::pin!(none.recv()), 0);
            let counted = std::future::poll_fn(|cx| {
                polls += 1;
                recv.as_mut().poll(cx)
            });
            world.time().timeout(Duration::from_millis(50), counted).await.unwrap_err();
            assert!(polls < 10, "{machine:?} polled it {polls} times");
        });
    }
}

#[test]
fn child_is_piped_to_and_awaited() {
    for machine in machines() {
        machine.world(|world| async move {
            let mut command = Command::new("cat");
            command.stdin(Stdio::piped()).stdout(Stdio::piped());
            let mut child = world.process().spawn(&mut command).unwrap();
            let (stdin, stdout) = (child.stdin.take().unwrap(), child.stdout.take().unwrap());
            // More than a pipe holds, so that both ends have to wait for each other.
            let text = vec![b'x'; 200_000];
            let writing = async {
                stdin.write_all(text.clone()).await.0.unwrap();
                drop(stdin);
            };
            let reading = async {
                let mut all = Vec::new();
                loop {
                    let (count, bytes) = stdout.read(Vec::with_capacity(10_000)).await;
                    if count.unwrap() == 0 {
                        return all;
                    }
                    all.extend(bytes);
                }
            };
            let ((), read) = both(writing, reading).await;
            assert!(read == text, "{machine:?}");
            assert!(child.wait().await.unwrap().success());
        });
    }
}

/// Two tasks wait to write to a full pipe, and the test frees space for one write. The other write must not block the
/// shard.
#[test]
fn a_full_pipe_with_two_writers_does_not_stop_the_shard() {
    for machine in machines() {
        machine.world(|world| async move {
            // The child reads nothing. If a write blocks the shard, the exit of the child ends it, and fails the test.
            let mut command = Command::new("sleep");
            command.arg(HANG_TIMEOUT.as_secs().to_string());
            let mut child = world.process().spawn(command.stdin(Stdio::piped())).unwrap();
            let stdin = child.stdin.take().unwrap();
            for _ in 0..2 {
                let stdin = stdin.clone();
                let write = async move { stdin.write_all(vec![7; 2 << 20]).await.0 };
                drop(world.task().spawn("writer", write));
            }
            let path = format!("/proc/{}/fd/0", child.id());
            let pipe = || File::options().read(true).write(true).open(&path).expect("the shard was blocked");
            for _ in 0..8 {
                until(&world, "the pipe is full", || is_full(pipe())).await;
                pipe().read_exact(&mut [0; 4096]).unwrap();
            }
            child.kill().unwrap();
            child.wait().await.unwrap();
        });
    }
}

#[test]
fn a_child_is_killed_and_one_that_is_dropped_leaves_no_zombie() {
    for machine in machines() {
        machine.world(|world| async move {
            let process = world.process();
            let mut child = process.spawn(Command::new("sleep").arg("1000")).unwrap();
            world.time().timeout(Duration::from_millis(1), child.wait()).await.unwrap_err();
            child.kill().unwrap();
            assert!(!child.wait().await.unwrap().success());

            let child = process.spawn(Command::new("sleep").arg("0.01")).unwrap();
            let entry = std::path::PathBuf::from(format!("/proc/{}", child.id()));
            drop(child);
            until(&world, "the child is reaped", || !entry.exists()).await;
        });
    }
}

#[test]
fn blocking_job_does_not_block_the_shard() {
    for machine in machines() {
        machine.world(|world| async move {
            let (send, receive) = std::sync::mpsc::channel();
            let job = world.task().run_blocking(move || receive.recv().unwrap());
            let notify = async { send.send(7).unwrap() };
            assert_eq!(both(job, notify).await.0.unwrap(), 7);
        });
    }
}

/// Runs two futures concurrently.
async fn both<A: Future, B: Future>(one: A, other: B) -> (A::Output, B::Output) {
    let (mut one, mut other) = (std::pin::pin!(one), std::pin::pin!(other));
    let (mut first, mut second) = (None, None);
    std::future::poll_fn(|cx| {
        if first.is_none()
            && let std::task::Poll::Ready(output) = one.as_mut().poll(cx)
        {
            first = Some(output);
        }
        if second.is_none()
            && let std::task::Poll::Ready(output) = other.as_mut().poll(cx)
        {
            second = Some(output);
        }
        if first.is_some() && second.is_some() {
            std::task::Poll::Ready(())
        } else {
            std::task::Poll::Pending
        }
    })
    .await;
    (first.expect("it is over"), second.expect("it is over"))
}

/// A pipe takes 64 KiB at once, so a write of one page per turn of the event loop would need 1,024 turns.
#[test]
fn a_long_write_to_a_child_takes_few_turns() {
    for machine in machines() {
        machine.with_runtime(async |world, runtime| {
            let mut command = Command::new("cat");
            let mut child =
                world.process().spawn(command.stdin(Stdio::piped()).stdout(Stdio::null())).unwrap();
            child.stdin.take().unwrap().write_all(vec![1; 4 << 20]).await.0.unwrap();
            assert!(child.wait().await.unwrap().success());
            assert!(runtime.stats().turns < 512, "{machine:?}: {} turns", runtime.stats().turns);
        });
    }
}
