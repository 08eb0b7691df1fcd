//! Serves thousands of idle connections and some busy ones on one thread, by our runtime or another one. It uses
//! default settings and the limits of the current user. All clients are other processes.

use std::fs;

use clap::Args;
use rustix::process::{Resource, getrlimit};
use samestep_bench_harness::{Sample, Stopwatch};
use samestep_uring_rt::Runtime;

use crate::net::{Client, SETTLE};
#[cfg(feature = "peers")]
use crate::peers::{Compio, Glommio, Monoio, Setup, Tokio, TokioUring};
use crate::peers::{ECHO_BYTES, Ours, Peer};
use crate::rows::Subject;
use crate::{Result, system};

/// Numbers of clients and requests.
#[derive(Args, Clone, Copy, Debug)]
pub(crate) struct Options {
    /// Number of connections that wait while the busy ones are served
    #[arg(long, default_value_t = 10_000)]
    idle: u64,
    /// Number of busy connections. Each sends its next request after the last answer
    #[arg(long, default_value_t = 64)]
    busy: u64,
    /// Number of requests of all busy connections together, 64 bytes each
    #[arg(long, default_value_t = 500_000)]
    requests: u64,
    /// The runtime that serves them: ours, or a peer's name
    #[arg(long, default_value = "ours", value_parser = crate::subject_named)]
    peer: Subject,
}

/// Serves the connections. Prints the memory per idle connection, and the throughput and latency of the busy ones.
pub(crate) fn run(options: Options) -> Result<()> {
    let Options { idle, busy, requests, peer } = options;
    if idle < 2 || busy == 0 || requests < busy {
        return Err(
            "at least 2 idle connections, 1 busy one, and a request for each busy one are needed".into()
        );
    }
    system::raise_descriptors();
    let descriptors = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    let needed = idle + busy + DESCRIPTORS_ELSE;
    if descriptors < needed {
        return Err(format!(
            "{needed} descriptors are needed, and {descriptors} allowed: `ulimit -n {needed}`"
        )
        .into());
    }
    println!("User:     {}", privileges());
    let (bytes, served) = match peer {
        Subject::Ours => {
            let runtime = Runtime::builder().build()?;
            println!("Driver:   {}", runtime.info().driver());
            let served = runtime.block_on(serve(Ours::on(&runtime)?, options));
            runtime.shutdown()?;
            served
        }
        #[cfg(feature = "peers")]
        Subject::Glommio => Glommio::run(Setup::Timers, |peer| serve(peer, options)),
        #[cfg(feature = "peers")]
        Subject::Monoio => Monoio::run(Setup::Timers, |peer| serve(peer, options)),
        #[cfg(feature = "peers")]
        Subject::Compio => Compio::run(Setup::Timers, |peer| serve(peer, options)),
        #[cfg(feature = "peers")]
        Subject::TokioUring => TokioUring::run(Setup::Timers, |peer| serve(peer, options)),
        #[cfg(feature = "peers")]
        Subject::Tokio => Tokio::run(Setup::Timers, |peer| serve(peer, options)),
        _ => return Err(format!("{peer} serves no connections").into()),
    };
    println!("Idle:     {idle} connections, {bytes:.0} bytes each; all were served afterwards");
    let per_second = served.operations as f64 / served.wall.as_secs_f64();
    print!("Busy:     {busy} connections, {per_second:.0} requests/s");
    served.extras.iter().for_each(|(name, value)| print!(", {name} {value:.0}"));
    println!();
    Ok(())
}

/// Returns the bytes of memory per idle connection, and the figures of the busy ones.
async fn serve<P: Peer>(peer: P, Options { idle, busy, requests, .. }: Options) -> (f64, Sample) {
    let (listener, port) = peer.bind().await;
    // Each idle connection sends one request, after the busy ones have ended.
    let mut idle_client = Client::start("echo", port, idle, idle);
    // Memory that is allocated with the first connection and shared by all is not counted.
    let first = peer.accept(&listener).await;
    let mut waiting = vec![peer.spawn(peer.echo(first))];
    peer.sleep(SETTLE).await;
    let before = system::resident_bytes();
    for _ in 1..idle {
        let stream = peer.accept(&listener).await;
        waiting.push(peer.spawn(peer.echo(stream)));
    }
    peer.sleep(SETTLE).await;
    let bytes = system::resident_bytes().saturating_sub(before) as f64 / (idle - 1) as f64;

    let mut busy_client = Client::start("echo", port, busy, requests);
    let mut serving = Vec::new();
    for _ in 0..busy {
        let stream = peer.accept(&listener).await;
        serving.push(peer.spawn(peer.echo(stream)));
    }
    let clock = Stopwatch::start();
    busy_client.signal_start();
    assert_eq!(sum(serving).await, requests * ECHO_BYTES as u64, "all requests were answered");
    let served = busy_client.end(clock.stop(requests));

    idle_client.signal_start();
    assert_eq!(sum(waiting).await, idle * ECHO_BYTES as u64, "each idle connection was answered");
    idle_client.end(Stopwatch::start().stop(idle));
    (bytes, served)
}

async fn sum(tasks: Vec<impl Future<Output = u64>>) -> u64 {
    let mut sum = 0;
    for task in tasks {
        sum += task.await;
    }
    sum
}

/// Returns the user's id and the amount of memory that it may lock.
fn privileges() -> String {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let field = |name: &str| {
        let line = status.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
        line.and_then(|rest| rest.split_whitespace().next()).unwrap_or_default().to_owned()
    };
    let capabilities = u64::from_str_radix(&field("CapEff"), 16).unwrap_or_default();
    let may_lock = if capabilities & CAP_IPC_LOCK != 0 { "any memory".to_owned() } else { locked_memory() };
    format!("id {}, may lock {may_lock}", field("Uid"))
}

fn locked_memory() -> String {
    match getrlimit(Resource::Memlock).current {
        Some(bytes) => format!("{} KiB", bytes / 1024),
        None => "any memory".to_owned(),
    }
}

/// Number of descriptors for the runtime and the standard streams.
const DESCRIPTORS_ELSE: u64 = 64;
/// Bit 14 of the capability set.
const CAP_IPC_LOCK: u64 = 1 << 14;
