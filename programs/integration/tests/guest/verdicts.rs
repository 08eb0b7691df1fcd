//! A broken program never passes in silence.

use std::fs::File;
use std::future::pending;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::FileExt;
use std::sync::Mutex;
use std::time::Duration;
use std::{process, thread};

use rustix::net::sockopt;
use samestep_guest::Program;
use samestep_sim::{Chaos, CheckReport, assert_always};
use samestep_test_support::require;

use crate::{customer, cut_power, search, shop, sleep_secs, support};

const SECOND: Duration = Duration::from_secs(1);

#[track_caller]
pub(crate) fn assert_report(report: &CheckReport, is_ok: bool, parts: &[&str]) {
    let text = report.text();
    assert!(report.is_ok() == is_ok && parts.iter().all(|part| text.contains(part)), "{text}");
}

/// Runs a program on a node that restarts it after an error.
fn restarted(program: fn() -> Program) -> CheckReport {
    search(1).report(|test| {
        let shop =
            test.node("shop", 1, move |node| async move { Ok(program().run(node.providers()).await?) });
        let _shop = shop.restarts(Duration::from_secs(20));
        customer(test, || sleep_secs(2));
    })
}

#[test]
fn a_restart_does_not_hide_a_refused_call() {
    require!(support());
    let report = restarted(|| Program::new(|| rustix::process::pivot_root("/", "/")));
    assert_report(&report, false, &["pivot_root", "verdicts.rs:"]);
}

#[test]
fn a_failed_check_fails_the_run() {
    require!(support());
    let report = restarted(|| Program::new(|| assert_always!(false, "stock", "{} left", -1)));
    assert_report(&report, false, &["stock: -1 left"]);
}

#[test]
fn the_work_of_a_panic_is_the_same_in_a_run_that_records_stacks() {
    fn main() {
        // A preemption has a stack.
        let allocate = || (0..200).for_each(|number| drop(std::hint::black_box(Box::new(number))));
        let other = thread::spawn(allocate);
        allocate();
        other.join().unwrap();
        std::panic::catch_unwind(|| panic!("no pears")).unwrap_err();
        let work = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
        thread::sleep(Duration::from_secs(1) + Duration::try_from(work).unwrap());
        process::exit(3);
    }
    require!(support());
    let report = search(16).check_every(1).shrink_runs_max(0).report(|test| {
        customer(test, main);
        test.chaos(Chaos::swarm());
    });
    assert_report(&report, false, &["code 3", "is preempted"]);
    assert!(!report.text().contains("differ"), "{}", report.text());
}

fn lose_a_thread() {
    thread::spawn(|| panic!("no pears"));
    sleep_secs(60);
}

#[test]
fn a_hidden_panic_or_crash_fails_unless_its_cause_is_known() {
    fn catch_and_exit() {
        std::panic::catch_unwind(|| panic!("no pears")).unwrap_err();
    }
    require!(support());
    let cases: [(fn() -> Program, &str); 6] = [
        (|| Program::new(lose_a_thread), "no pears"),
        (|| Program::new(|| -> () { panic!("no pears") }), "no pears"),
        (|| Program::new(catch_and_exit), "no pears"),
        (|| Program::new(|| -> () { process::abort() }), "signal 6"),
        (|| Program::executable("/bin/sh").args(["-c", "sh -c 'kill -SEGV $$'; sleep 60"]), "signal 11"),
        (|| Program::executable("/bin/sh").args(["-c", "sh -c 'kill -ABRT $$'; sleep 60"]), "signal 6"),
    ];
    for (program, text) in cases {
        let report = |known: Option<&str>, restarts_on_panic, has_fault| {
            search(1).report(|test| {
                // Only the first boot fails, so the server is in no crash loop.
                let shop = test.node("shop", 1, move |node| async move {
                    node.sleep(20 * SECOND).await;
                    if node.boot() == 0 {
                        Ok(program().run(node.providers()).await?)
                    } else {
                        pending().await
                    }
                });
                let _shop =
                    if restarts_on_panic { shop.restarts_on_panic(SECOND) } else { shop.restarts(SECOND) };
                let _other = test.node("other", 1, |_| pending());
                if has_fault {
                    test.inject("plan", |faults| async move {
                        faults.kill_process("other");
                        Ok(())
                    });
                }
                known.inspect(|entry| test.known(entry));
                customer(test, || sleep_secs(22));
            })
        };
        for (restarts_on_panic, has_fault) in [(false, false), (false, true), (true, false)] {
            let failed = report(Some("another cause"), restarts_on_panic, has_fault);
            assert_report(&failed, false, &[text, "`test.known("]);
            let entry = failed.text().split("`test.known(").nth(1).unwrap().split(")`").next().unwrap();
            let entry = entry[1..entry.len() - 1].replace("\\\"", "\"").replace("\\'", "'");
            assert_report(&report(Some(&entry), restarts_on_panic, has_fault), true, &["known: 1 x shop"]);
        }
        assert_report(&report(None, true, true), true, &[text, "warning:"]);
    }
}

#[test]
fn a_known_panic_hides_no_false_assertion() {
    require!(support());
    let report = search(1).report(|test| {
        shop(test, |_| {
            Program::new(|| {
                thread::spawn(|| panic!("no pears")).join().unwrap_err();
                thread::spawn(|| assert_eq!(std::hint::black_box(1), 2, "the stock is wrong"));
                sleep_secs(60);
            })
        });
        test.known("no pears");
        customer(test, || sleep_secs(2));
    });
    assert_report(&report, false, &["the stock is wrong"]);
}

#[test]
fn a_panic_of_main_fails_whether_or_not_the_program_exits_with_it() {
    fn panic_in_scope() {
        thread::scope(|scope| {
            scope.spawn(|| sleep_secs(1));
            panic!("no pears");
        });
    }
    fn catch_and_serve() {
        std::panic::catch_unwind(|| panic!("no pears")).unwrap_err();
        sleep_secs(60);
    }
    require!(support());
    let report = |program: fn(u32) -> Program| {
        search(1).report(|test| {
            shop(test, program);
            customer(test, || sleep_secs(2));
        })
    };
    let failed = report(|_| Program::new(panic_in_scope));
    assert_report(&failed, false, &["no pears"]);
    assert!(!failed.text().contains("warning:"), "{}", failed.text());
    assert_report(&report(|_| Program::new(catch_and_serve)), false, &["test.known(", "no pears"]);
}

#[test]
fn on_ext4_only_fsync_of_an_overwrite_commits_earlier_entries() {
    fn overwrite(sync: fn(&File) -> io::Result<()>) -> io::Result<()> {
        let mut log = File::create("log")?;
        log.write_all(b"old").and_then(|()| log.sync_all())?;
        File::create("marker")?;
        log.write_all_at(b"new", 0).and_then(|()| sync(&log))
    }
    fn after_first_boot(boot: u32, first: fn() -> io::Result<()>) -> Program {
        if boot == 0 { Program::new(first) } else { Program::new(|| File::open("marker").map(drop)) }
    }
    require!(support());
    let report = |program: fn(u32) -> Program| {
        search(16).stop_at_first_failure().report(|test| {
            shop(test, program);
            customer(test, || sleep_secs(4));
            cut_power(test);
            test.ext4_disks();
        })
    };
    assert_report(&report(|boot| after_first_boot(boot, || overwrite(File::sync_all))), true, &[]);
    assert_report(&report(|boot| after_first_boot(boot, || overwrite(File::sync_data))), false, &["marker"]);
}

fn never_answer(address: &str) {
    let _open: Vec<_> = TcpListener::bind(address).unwrap().incoming().collect();
}

fn connect() -> TcpStream {
    loop {
        sleep_secs(1);
        if let Ok(stream) = TcpStream::connect("shop:80") {
            return stream;
        }
    }
}

fn read_without_a_limit() {
    let _end = connect().read(&mut [0]);
}

fn read_with_keep_alive() -> io::Result<()> {
    let mut stream = connect();
    sockopt::set_socket_keepalive(&stream, true)?;
    sockopt::set_tcp_keepidle(&stream, Duration::from_secs(5))?;
    sockopt::set_tcp_keepintvl(&stream, Duration::from_secs(1))?;
    let _end = stream.read(&mut [0]);
    Ok(())
}

#[test]
fn a_read_that_would_hang_on_linux_hangs() {
    require!(support());
    let report = |reader: fn() -> Program| {
        search(8).report(|test| {
            shop(test, |_| Program::new(|| never_answer("0.0.0.0:80")));
            test.client("customer", move |node| async move { Ok(reader().run(node.providers()).await?) });
            cut_power(test);
        })
    };
    assert_report(&report(|| Program::new(read_without_a_limit)), false, &["waits in"]);
    assert_report(&report(|| Program::new(read_with_keep_alive)), true, &[]);
}

#[test]
fn a_port_on_loopback_is_named_until_it_is_published() {
    require!(support());
    let report = |program: fn(u32) -> Program| {
        search(1).report(|test| {
            shop(test, program);
            customer(test, || drop(connect()));
            test.liveness_limit(Duration::from_secs(10));
        })
    };
    let hidden = report(|_| Program::new(|| never_answer("127.0.0.1:80")));
    assert_report(&hidden, false, &["shop:80 refused", "shop listens on 127.0.0.1 only"]);
    assert_report(&report(|_| Program::new(|| never_answer("127.0.0.1:80")).publish(80)), true, &[]);
    assert_report(&report(|_| Program::new(|| never_answer("[::]:80"))), true, &[]);
}

#[test]
fn a_restart_hides_no_panic_crash_or_deadlock() {
    fn lock_twice() {
        let lock = Mutex::new(());
        let _guards = (lock.lock(), lock.lock());
    }
    require!(support());
    assert_report(
        &restarted(|| Program::new::<()>(|| panic!("no pears"))),
        false,
        &["no pears", "verdicts.rs:"],
    );
    assert_report(&restarted(|| Program::new::<()>(|| process::abort())), false, &["signal 6"]);
    assert_report(&restarted(|| Program::new(lock_twice)), false, &["lock_twice"]);
}

#[test]
fn a_server_that_never_answers_is_named() {
    fn ask_again_and_again() {
        loop {
            let mut stream = connect();
            stream.set_read_timeout(Some(Duration::from_secs(1))).unwrap();
            stream.read(&mut [0]).unwrap_err();
        }
    }
    require!(support());
    let report = search(1).report(|test| {
        shop(test, |_| Program::new(|| never_answer("0.0.0.0:80")));
        customer(test, ask_again_and_again);
        test.liveness_limit(Duration::from_secs(10));
    });
    assert_report(&report, false, &[":80 had not answered"]);
}

#[test]
fn buggify_fires_in_a_function_and_its_knob_keeps_its_value() {
    require!(support());
    let program = || {
        let knob = || samestep_sim::buggify_knob!(100_u32, 5..7);
        assert!((5..7).contains(&knob()) && knob() == knob());
        assert!(!samestep_sim::buggify_with_prob!(0.0));
        assert!(!samestep_sim::buggify!("short batch"), "it has fired");
    };
    let report = search(1).report(|test| {
        test.client("client", move |node| samestep_guest::run(node.providers(), program as fn()));
        test.chaos(Chaos::none().buggify(1.0, 1.0));
    });
    assert_report(&report, false, &["it has fired", "buggify \"short batch\" at"]);
}
