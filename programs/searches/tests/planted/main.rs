//! Systems with one bug each, of a kind that ordinary tests miss. With the default faults, a campaign of at most 1,000
//! seeds must find the bug. This must succeed for 19 of 20 master seeds, or for the one of a usual run. The failure
//! must be shrunk to at most ten choices, and the printed line must reproduce it.

mod backoff;
mod counter;
mod fan_out;
mod lease;
mod queue;
mod registry;
mod store;
mod worker;

use std::error::Error;
use std::future::Future;
use std::io;
use std::panic::catch_unwind;
use std::time::Duration;

use samestep_provider_traits::{TaskProvider, TcpListener, TcpStream, TimeProvider};
use samestep_sim::{Check, SimContext, Test};
use samestep_test_support::{is_long, size};

pub(crate) type Outcome = Result<(), Box<dyn Error>>;
/// A message of two numbers: a request or an answer.
pub(crate) type Words = [u64; 2];

/// Runs a campaign against `define`, which must find the bug. The long mode runs 20, of which 19 must find it.
pub(crate) fn is_found(kinds: &[&str], define: impl Fn(&mut Test) + Send + Sync + Copy) {
    let (mut found, mut seeds, mut shrunk) = (0, Vec::new(), Vec::new());
    let campaigns = size(1, 20);
    for master_seed in 0..campaigns {
        let check = Check::new().seeds(1_000).master_seed(master_seed).stop_at_first_failure();
        // Without a time limit, the shrunk run does not depend on the machine.
        let check = check.shrink_time_max(Duration::MAX);
        let check = if is_long() { check } else { check.shrink_runs_max(800) };
        let report = check.without_regressions().ignore_environment().report(define);
        let Some((line, choices)) = report.replays().next() else { continue };
        found += 1;
        seeds.push(report.runs());
        let kind = report.failures().next().unwrap().kind();
        assert!(kinds.contains(&kind), "master seed {master_seed}: {}", report.text());
        let choices = choices.unwrap_or_else(|| panic!("not reproduced: {}", report.text()));
        assert!(choices <= 10, "master seed {master_seed}: {choices} choices: {}", report.text());
        shrunk.push(choices);
        let repeated = catch_unwind(std::panic::AssertUnwindSafe(|| samestep_sim::replay(&line, define)));
        assert!(repeated.is_err(), "master seed {master_seed}: {line} passes");
    }
    println!(
        "found by {found} of {campaigns} campaigns, after these many seeds: {seeds:?}; choices left: {shrunk:?}"
    );
    assert!(found >= campaigns - campaigns / 20, "found by {found} of {campaigns} campaigns");
}

/// Like [`is_found`]. The feature `intercept` removes the cause of the bug, so then no seed may fail.
pub(crate) fn is_found_unless_intercepted(kinds: &[&str], define: impl Fn(&mut Test) + Send + Sync + Copy) {
    if cfg!(all(feature = "intercept", target_os = "linux")) {
        is_sound(define);
    } else {
        is_found(kinds, define);
    }
}

/// Runs the system with its bug corrected. No seed may fail.
pub(crate) fn is_sound(define: impl Fn(&mut Test) + Send + Sync) {
    let report = Check::new().seeds(size(32, 200)).without_regressions().ignore_environment().report(define);
    assert!(report.is_ok(), "{}", report.text());
}

/// Answers each request on each connection with `answer`.
pub(crate) async fn serve<F, R>(context: SimContext, answer: F) -> Outcome
where
    F: Fn(Words) -> R + Clone + 'static,
    R: Future<Output = io::Result<Words>>,
{
    let listener = context.listen(80).await?;
    loop {
        let Ok((stream, _)) = listener.accept().await else { continue };
        let answer = answer.clone();
        context.task().spawn("connection", async move {
            loop {
                let request = receive(&stream).await?;
                send(&stream, answer(request).await?).await?;
            }
            #[expect(unreachable_code, reason = "it names the error's type")]
            io::Result::Ok(())
        });
    }
}

pub(crate) async fn send(stream: &impl TcpStream, words: Words) -> io::Result<()> {
    let mut bytes = words[0].to_le_bytes().to_vec();
    bytes.extend(words[1].to_le_bytes());
    stream.write_all(bytes).await.0
}

pub(crate) async fn receive(stream: &impl TcpStream) -> io::Result<Words> {
    let (outcome, bytes) = stream.read_exact(vec![0; 16]).await;
    outcome?;
    let word = |at: usize| u64::from_le_bytes(bytes[at..at + 8].try_into().expect("eight bytes"));
    Ok([word(0), word(8)])
}

/// Sends one request over a new connection.
pub(crate) async fn ask(context: &SimContext, target: &str, words: Words) -> io::Result<Words> {
    let asked = context.time().timeout(Duration::from_secs(2), async {
        let stream = context.connect(target).await?;
        send(&stream, words).await?;
        receive(&stream).await
    });
    asked.await?
}

/// Repeats a request until it is answered.
pub(crate) async fn ask_until_answered(context: &SimContext, target: &str, words: Words) -> Words {
    loop {
        match ask(context, target, words).await {
            Ok(answer) => return answer,
            Err(_) => context.sleep(Duration::from_millis(100)).await,
        }
    }
}
