//! The bugs that need one thing to fail while the rest lives on.

use std::cell::Cell;
use std::error::Error;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use samestep_provider_traits::{NetworkProvider, TaskProvider, TcpListener, TcpStream, TimeProvider};
use samestep_sim::{Chaos, Check, CheckReport, FaultFamily, SimContext, SimTcpStream, Test};

/// One request, as its client has seen it.
struct Call {
    reply: Vec<u8>,
    time: Duration,
    ended_at: Duration,
}

fn search(families: &[FaultFamily], define: impl Fn(&mut Test) + Send + Sync) -> CheckReport {
    let others = FaultFamily::ALL.into_iter().filter(|family| !families.contains(family));
    let chaos = others.fold(Chaos::datacenter().for_duration(DURATION), Chaos::without);
    let check = Check::new().check_every(0).without_regressions().ignore_environment();
    check.shrink_runs_max(60).shrink_time_max(Duration::MAX).stop_at_first_failure().report(|test| {
        let _db = test.node("db", 1, serve);
        define(test);
        test.chaos(chaos.clone());
    })
}

/// Fails if any call `is_bad`.
fn search_calls(family: FaultFamily, is_bad: fn(&Call) -> bool) -> CheckReport {
    search(&[family], |test| {
        test.client("user", move |node| async move {
            let mut stream = None;
            while node.time().now() < DURATION {
                let call = call(&node, &mut stream).await;
                assert!(reply().starts_with(&call.reply), "no fault may change or skip a byte");
                assert!(!is_bad(&call), "a bad call");
            }
            Ok(())
        });
    })
}

async fn serve(node: SimContext) -> Result<(), Box<dyn Error>> {
    let listener = node.network().bind(([0, 0, 0, 0], 7).into()).await?;
    loop {
        let (stream, _) = listener.accept().await?;
        drop(node.task().spawn("connection", async move {
            while stream.read(Vec::with_capacity(1)).await.0? > 0 {
                stream.write_all(reply()).await.0?;
            }
            io::Result::Ok(())
        }));
    }
}

fn reply() -> Vec<u8> {
    (0..100).collect()
}

async fn call(node: &SimContext, kept: &mut Option<SimTcpStream>) -> Call {
    node.sleep(Duration::from_millis(300)).await;
    let (began_at, mut received) = (node.time().now(), Vec::new());
    let exchange = async {
        let db = node.peers().find(|peer| peer.name.starts_with("db"))?.ip;
        let stream = match kept.take() {
            Some(stream) => stream,
            None => node.network().connect((db, 7).into()).await.ok()?,
        };
        stream.write_all(vec![0]).await.0.ok()?;
        while received.len() < reply().len() {
            let (count, part) = stream.read(Vec::with_capacity(100)).await;
            count.ok().filter(|count| *count > 0)?;
            received.extend(part);
        }
        Some(stream)
    };
    *kept = exchange.await;
    Call { reply: received, time: node.time().now() - began_at, ended_at: node.time().now() }
}

#[test]
fn a_reset_can_cut_a_reply_in_half() {
    let is_half = |call: &Call| (1..100).contains(&call.reply.len());
    let report = search_calls(FaultFamily::RandomClose, is_half);
    let story = "of 100 bytes from db, and then their connection is reset";
    assert!(report.text().contains("a bad call") && report.text().contains(story), "{}", report.text());
    assert!(search_calls(FaultFamily::Clog, is_half).is_ok());
}

#[test]
fn a_reply_can_be_late_by_seconds_but_not_after_the_faults() {
    let report = search_calls(FaultFamily::Clog, |call| call.time > Duration::from_secs(5));
    assert!(report.text().contains("their connection stalls for"), "{}", report.text());
    let report = search_calls(FaultFamily::Clog, |call| call.ended_at > DURATION + Duration::from_secs(1));
    assert!(report.is_ok(), "{}", report.text());
}

#[test]
fn an_application_outlives_a_long_outage_of_its_database() {
    let report = search(&[FaultFamily::Crash], |test| {
        let longest = Rc::new(Cell::new(Duration::ZERO));
        let noted = Rc::clone(&longest);
        let _app = test.node("app", 1, move |node| {
            let longest = Rc::clone(&noted);
            async move {
                longest.set(Duration::ZERO);
                let (mut stream, mut answered_at) = (None, node.time().now());
                loop {
                    let call = call(&node, &mut stream).await;
                    if call.reply == reply() {
                        longest.set(longest.get().max(call.ended_at - answered_at));
                        answered_at = call.ended_at;
                    }
                }
            }
        });
        test.client("user", |node| async move {
            node.sleep(DURATION).await;
            Ok(())
        });
        test.at_end("the application is not stuck", move |_| longest.get() < DURATION / 3);
    });
    let (line, _) = report.replays().next().expect("the search must find the bug");
    assert!(line.contains("setup.2010.0=14"), "a run with one victim must find it: {line}");
}

const DURATION: Duration = Duration::from_secs(10);
