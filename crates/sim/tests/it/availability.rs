//! Lasting faults, slow worlds and old disks, on small planted systems. The correct ones must raise no alarm.

use std::cell::Cell;
use std::error::Error;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use samestep_provider_traits::{
    File, OpenOptions, StorageProvider, TaskProvider, TcpListener, TcpStream, TimeProvider,
};
use samestep_sim::{Chaos, Check, CheckReport, FaultFamily, SimContext, Test, mark_progress};

type Fallible<T = ()> = Result<T, Box<dyn Error>>;

/// Models of availability. Server 0 is the primary, unless any server takes writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum System {
    Asynchronous,
    Sharded,
    NeedsAllReplicas,
    /// The primary waits for each replica that answers its pings.
    WaitsForLiveReplicas,
    /// The fix of that: it waits for a second at most.
    WaitsBriefly,
    /// It waits for such a replica until the faults of an ordinary run are over, as in a slow election.
    WaitsAtFirst,
    /// A read at a replica discards an answer of the primary that takes 250 ms.
    ImpatientReads,
    /// Any server takes writes, but not during a change. The primary confirms a change before the others know of its end.
    ConfirmsChangeEarly,
}

#[test]
fn systems_that_need_their_servers_pass_and_name_their_outages() {
    for system in [System::Asynchronous, System::Sharded, System::NeedsAllReplicas] {
        let report = search(RUNS, |test| define(test, system, 3, 0));
        let text = report.text();
        assert!(
            report.is_ok() && text.contains("the longest gaps are \"reads at a server\""),
            "{system:?}: {text}"
        );
        assert_eq!(text.contains("\"writes\" stops while"), system != System::Sharded, "{system:?}: {text}");
    }
}

#[test]
fn a_pass_says_why_progress_was_not_judged() {
    let report = search(2, |test| define(test, System::Asynchronous, 1, 0));
    assert_says(
        &report,
        "progress: not judged under lasting faults, because faults may hit fewer than two servers",
    );
    let report = search(2, |test| {
        define(test, System::Asynchronous, 3, 0);
        test.inject("plan", |_| async { Ok(()) });
    });
    assert_says(&report, "because the test's settings or plans of faults rule them out");
}

#[test]
fn a_primary_that_waits_for_a_hung_disk_fails_and_its_line_judges_the_fix() {
    let report = search(RUNS, |test| define(test, System::WaitsForLiveReplicas, 3, 0));
    assert_says(
        &report,
        "\"writes\" starves beside a server whose disk hangs, and works once that server is killed",
    );
    assert_says(&report, "and \"writes\" works again after");
    let (line, _) = report.replays().next().unwrap();
    let replay = |system| samestep_sim::replay(&line, move |test| define(test, system, 3, 0));
    assert!(std::panic::catch_unwind(|| replay(System::WaitsForLiveReplicas)).is_err());
    replay(System::WaitsBriefly);
}

#[test]
fn a_longer_run_ends_once_the_calls_have_resumed() {
    let longest_secs = Arc::new(AtomicU64::new(0));
    let report = search(RUNS, |test| {
        define(test, System::WaitsAtFirst, 3, 0);
        let longest_secs = Arc::clone(&longest_secs);
        test.client("stopwatch", move |node| {
            let longest_secs = Arc::clone(&longest_secs);
            async move {
                while node.chaos_time().is_some_and(|end| end > FAULT_TIME && node.time().now() < end) {
                    longest_secs.fetch_max(node.time().now().as_secs(), Ordering::Relaxed);
                    node.sleep(SECOND).await;
                }
                Ok(())
            }
        });
    });
    assert!(report.is_ok() && !report.text().contains("could not confirm"), "{}", report.text());
    let longest_secs = longest_secs.load(Ordering::Relaxed);
    assert!((FAULT_TIME.as_secs()..3 * FAULT_TIME.as_secs()).contains(&longest_secs), "{longest_secs} s");
}

#[test]
fn reads_that_starve_in_a_slow_world_fail() {
    let report = search(RUNS, |test| define(test, System::ImpatientReads, 3, 0));
    assert_says(&report, "starves with slow links, while other calls go on");
    assert_says(&report, "from here on, round trips between servers take 300ms");
    assert_says(&report, "although \"writes\" went on");
}

#[test]
fn an_outage_beside_a_dead_server_fails_only_with_the_declaration() {
    let report = search(RUNS, |test| define(test, System::NeedsAllReplicas, 3, 1));
    assert_says(
        &report,
        "\"writes\" starves beside a dead server, although the test declares that it survives one",
    );
}

#[test]
fn a_server_can_vanish_at_its_reply_to_an_operator() {
    let report = search(300, |test| {
        define(test, System::ConfirmsChangeEarly, 3, 1);
        test.client("operator", |node| async move {
            node.sleep(4 * SECOND).await;
            let _may_fail = ask(&node, 0, [CHANGE, 0], SECOND).await;
            Ok(())
        });
    });
    assert_says(&report, "from here on, db-0 is dead and silent");
    assert_says(&report, "the control boots db-0 again");
}

#[test]
fn clients_that_end_before_the_control_get_a_warning_and_no_verdict() {
    let report = search(RUNS, |test| {
        let _servers = test.node("db", 3, |node| serve(node, System::WaitsForLiveReplicas));
        test.client("writer", |node| call_for(node, FAULT_TIME, |_| (0, WRITE)));
        test.chaos(chaos());
    });
    assert!(report.is_ok(), "{}", report.text());
    assert_says(&report, "Let the clients work for `SimContext::chaos_time`");
}

#[test]
fn an_old_disk_loses_a_confirmed_write_unless_its_server_refuses_it() {
    for (has_old_disks, refuses) in [(true, false), (true, true), (false, false)] {
        let report = search(RUNS, |test| {
            let _servers = test.node("db", 3, move |node| keep_counter(node, refuses));
            test.client("counter", count);
            let chaos = chaos().without(FaultFamily::Crash).without(FaultFamily::GracefulReboot);
            test.chaos(if has_old_disks { chaos.with_old_disks() } else { chaos });
        });
        assert_eq!(report.is_ok(), refuses || !has_old_disks, "{}", report.text());
        if !report.is_ok() {
            assert_says(&report, "a confirmed count is lost");
            assert_says(&report, "are replaced with that copy");
        }
    }
}

fn search(runs: usize, define: impl Fn(&mut Test) + Send + Sync) -> CheckReport {
    let check = Check::new().seeds(runs).check_every(0).shrink_runs_max(0).stop_at_first_failure();
    check.without_regressions().ignore_environment().allow_inconclusive().report(define)
}

#[track_caller]
fn assert_says(report: &CheckReport, text: &str) {
    assert!(report.text().contains(text), "{}", report.text());
}

fn chaos() -> Chaos {
    Chaos::datacenter().for_duration(FAULT_TIME)
}

fn define(test: &mut Test, system: System, count: usize, survives: usize) {
    let _servers = test.node("db", count..=count, move |node| serve(node, system)).survives(survives);
    let time = |node: &SimContext| node.chaos_time().unwrap();
    let is_symmetric = matches!(system, System::Sharded | System::ConfirmsChangeEarly);
    test.client("writer", move |node| {
        call_for(node.clone(), time(&node), move |turn| (if is_symmetric { turn % count } else { 0 }, WRITE))
    });
    test.clients("reader", count, move |node| {
        let server = node.number();
        call_for(node.clone(), time(&node), move |_| (server, READ))
    });
    test.chaos(chaos());
}

async fn call_for(node: SimContext, time: Duration, call: impl Fn(usize) -> (usize, u8)) -> Fallible {
    for turn in (0..).take_while(|_| node.time().now() < time) {
        match (ask(&node, call(turn).0, [call(turn).1, 0], 2 * SECOND).await, call(turn)) {
            (Ok(_), (_, WRITE)) => mark_progress("writes"),
            (Ok(_), (server, _)) => mark_progress(&format!("reads at db-{server}")),
            (Err(_), _) => {}
        }
        node.sleep(SECOND / 3).await;
    }
    Ok(())
}

async fn ask(node: &SimContext, server: usize, request: [u8; 2], limit: Duration) -> Fallible<u8> {
    let call = async {
        let stream = node.connect(&format!("db-{server}:80")).await?;
        stream.write_all(request.to_vec()).await.0?;
        let (result, reply) = stream.read_exact(vec![0].into_boxed_slice()).await;
        Ok(result.map(|()| reply[0])?)
    };
    node.time().timeout(limit, call).await?
}

/// Answers each request in a task of its own. An error closes the connection.
async fn accept(
    node: &SimContext,
    handle: impl AsyncFn([u8; 2]) -> Fallible<u8> + Clone + 'static,
) -> Fallible {
    let listener = node.listen(80).await?;
    loop {
        let (Ok((stream, _)), handle) = (listener.accept().await, handle.clone()) else { continue };
        drop(node.task().spawn("request", async move {
            let (result, request) = stream.read_exact(vec![0; 2].into_boxed_slice()).await;
            result?;
            let reply = handle([request[0], request[1]]).await?;
            Fallible::Ok(stream.write_all(vec![reply]).await.0?)
        }));
    }
}

async fn store(node: &SimContext, byte: u8) -> Fallible<u8> {
    let file = node.storage().open(Path::new("data"), OpenOptions::read_write().create()).await?;
    Ok(file.write_all_and_sync(vec![byte], 0).await.0.map(|()| byte)?)
}

async fn serve(node: SimContext, system: System) -> Fallible {
    let (server, is_changing) = (node.clone(), Rc::new(Cell::new(false)));
    let replicas = 1..node.servers().count();
    if node.number() == 0 && node.boot() > 0 && system == System::ConfirmsChangeEarly {
        replicas.clone().for_each(|replica| tell(&node, replica, END));
    }
    let handle = async move |[kind, _]: [u8; 2]| {
        let node = &server;
        match kind {
            READ if system == System::ImpatientReads && node.number() > 0 => {
                return ask(node, 0, [PING, 0], SECOND / 4).await;
            }
            READ | PING => return Ok(0),
            BEGIN | END => is_changing.set(kind == BEGIN),
            WRITE if is_changing.get() => return Err("a change is in progress".into()),
            CHANGE => {
                for replica in replicas.clone() {
                    ask(node, replica, [BEGIN, 0], SECOND).await?;
                }
                store(node, 0).await?;
                replicas.clone().for_each(|replica| tell(node, replica, END));
                return Ok(0);
            }
            _ => {}
        }
        store(node, 0).await?;
        for replica in replicas.clone().filter(|_| kind == WRITE) {
            let append = async || ask(node, replica, [APPEND, 0], SECOND / 4 * 3).await;
            match system {
                System::Sharded | System::ConfirmsChangeEarly => {}
                System::Asynchronous | System::ImpatientReads => tell(node, replica, APPEND),
                System::NeedsAllReplicas => drop(append().await?),
                System::WaitsBriefly => drop(append().await),
                System::WaitsForLiveReplicas | System::WaitsAtFirst => {
                    while append().await.is_err()
                        && (system != System::WaitsAtFirst || node.time().now() < FAULT_TIME)
                        && ask(node, replica, [PING, 0], SECOND / 4 * 3).await.is_ok()
                    {
                        node.sleep(5 * SECOND).await;
                    }
                }
            }
        }
        Ok(0)
    };
    accept(&node, handle).await
}

/// Sends a request, and does not wait for its answer.
fn tell(node: &SimContext, server: usize, kind: u8) {
    let caller = node.clone();
    drop(node.task().spawn("tell", async move { ask(&caller, server, [kind, 0], SECOND).await }));
}

/// Keeps the highest count that it was sent. A file that `refuses` copies has its own creation time.
async fn keep_counter(node: SimContext, refuses: bool) -> Fallible {
    let file = node.storage().open(Path::new("data"), OpenOptions::read_write().create()).await?;
    let created = node.storage().metadata(Path::new("data")).await?.created.unwrap();
    let mut bytes = [&[0][..], &created.duration_since(UNIX_EPOCH)?.as_nanos().to_le_bytes()].concat();
    if node.boot() == 0 {
        file.write_all_and_sync(bytes.clone(), 0).await.0?;
    } else {
        let (result, stored) = file.read_exact_at(bytes.clone().into_boxed_slice(), 0).await;
        result?;
        if refuses && stored[1..] != bytes[1..] {
            return Err("the file is a copy".into());
        }
        bytes = stored.into();
    }
    let (server, highest) = (node.clone(), Rc::new(Cell::new(bytes[0])));
    accept(&node, async move |[_, count]: [u8; 2]| {
        highest.set(highest.get().max(count));
        store(&server, highest.get()).await
    })
    .await
}

/// Reads from a majority, and then writes the next count to one.
async fn count(node: SimContext) -> Fallible {
    let majority = async |count| {
        let call = |server| {
            let caller = node.clone();
            node.task()
                .spawn("call", async move { ask(&caller, server, [WRITE, count], SECOND / 8).await.ok() })
        };
        let mut replies = Vec::new();
        for call in [0, 1, 2].map(call) {
            replies.extend(call.await.ok().flatten());
        }
        replies.iter().max().copied().filter(|_| replies.len() > 1)
    };
    let mut confirmed = 0;
    while node.time().now() < FAULT_TIME {
        node.sleep(SECOND / 4).await;
        match majority(0).await {
            Some(count) if count < confirmed => return Err("a confirmed count is lost".into()),
            Some(_) if majority(confirmed + 1).await.is_some() => confirmed += 1,
            _ => {}
        }
    }
    Ok(())
}

/// The first 32 runs have no lasting faults.
const RUNS: usize = 56;
const SECOND: Duration = Duration::from_secs(1);
const FAULT_TIME: Duration = Duration::from_secs(12);
const READ: u8 = 0;
const WRITE: u8 = 1;
const APPEND: u8 = 2;
const PING: u8 = 3;
const CHANGE: u8 = 4;
const BEGIN: u8 = 5;
const END: u8 = 6;
