//! Rows on ordinary work: small cached files, blocking jobs, small replies, and requests beside a busy task.

#[cfg(feature = "peers")]
pub(crate) mod axum;
mod peers;

use std::cell::Cell;
use std::fs;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::{Duration, Instant};

use samestep_bench_harness::{Sample, Stopwatch};

use crate::files::{self, BLOCK_BYTES};
use crate::net::Client;
use crate::one::DATA;
use crate::peers::{Access, ECHO_BYTES, Peer};

/// The work of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Job {
    BesideYields,
    BesideReads,
    Pipeline,
    TwoWrites,
    Open,
    ReadFile,
    Metadata,
    Append,
    Blocking,
}

/// The further calls of these rows, as the documentation of each runtime shows them.
pub(crate) trait OrdinaryPeer: Peer {
    async fn yield_now(&self);

    async fn blocking(&self, job: impl FnOnce() -> u64 + Send + 'static) -> u64;

    async fn open_and_close(&self, path: &Path);

    async fn read_file(&self, path: &Path) -> Vec<u8>;

    async fn length_of(&self, path: &Path) -> u64;

    fn set_nodelay(stream: &Self::Stream);

    /// Replaces the contents of `buf` with at most its capacity of bytes.
    async fn read_some(stream: &mut Self::Stream, buf: Vec<u8>) -> Vec<u8>;

    async fn write_all(stream: &mut Self::Stream, buf: Vec<u8>) -> Vec<u8>;
}

impl Job {
    pub(crate) const fn has_client(self) -> bool {
        matches!(self, Self::BesideYields | Self::BesideReads | Self::Pipeline | Self::TwoWrites)
    }
}

pub(crate) async fn run<P: OrdinaryPeer>(peer: P, job: Job, count: u64, dir: PathBuf) -> Sample {
    match job {
        Job::BesideYields | Job::BesideReads => beside(peer, job, count, &dir).await,
        Job::Pipeline | Job::TwoWrites => replies(&peer, job, CONNECTIONS, count).await,
        Job::Open | Job::ReadFile | Job::Metadata => small_files(peer, job, count, &dir).await,
        Job::Append => appends(peer, count, &dir.join("appended")).await,
        Job::Blocking => blocking_jobs(peer, count).await,
    }
}

/// Serves one connection beside a task that is always ready.
async fn beside<P: OrdinaryPeer>(peer: P, job: Job, count: u64, dir: &Path) -> Sample {
    let (data, is_over) = (dir.join(DATA), Rc::new(Cell::new(false)));
    let chunks = files::blocks_of(&data).min(CACHED_BLOCKS) * BLOCK_BYTES as u64 / CHUNK_BYTES as u64;
    let file = peer.open(&data, Access::Cached).await;
    let (busy, stop) = (peer.clone(), Rc::clone(&is_over));
    let read = async move |peer: &P, buf, number: u64| {
        let (len, buf) = peer.read(&file, buf, number % chunks * CHUNK_BYTES as u64).await;
        assert_eq!(len, CHUNK_BYTES, "the file does not end here");
        buf
    };
    let mut buf = peer.buf(&peer.open(&data, Access::Cached).await, CHUNK_BYTES);
    for number in 0..chunks {
        buf = read(&peer, buf, number).await;
    }
    let neighbour = peer.spawn(async move {
        let mut steps = 0;
        while !stop.get() {
            if job == Job::BesideReads {
                buf = read(&busy, buf, steps).await;
            } else {
                let began = Instant::now();
                while began.elapsed() < STEP {}
                busy.yield_now().await;
            }
            steps += 1;
        }
        steps
    });
    let figures = replies(&peer, job, 1, count).await;
    is_over.set(true);
    assert!(neighbour.await > 0, "the neighbour has run");
    figures
}

/// Answers each request of 64 bytes by itself. The client checks the replies.
async fn replies<P: OrdinaryPeer>(peer: &P, job: Job, connections: u64, count: u64) -> Sample {
    let (listener, port) = peer.bind().await;
    let (kind, depth) = if job == Job::Pipeline { ("pipeline", PIPELINE_REQUESTS) } else { ("echo", 1) };
    let mut client = Client::start(kind, port, connections, count / depth);
    let mut tasks = Vec::new();
    for _ in 0..connections {
        let mut stream = peer.accept(&listener).await;
        P::set_nodelay(&stream);
        tasks.push(peer.spawn(async move {
            let (mut buf, mut head, mut answered) = (Vec::with_capacity(ECHO_BYTES), Vec::new(), 0);
            loop {
                buf = P::read_some(&mut stream, buf).await;
                if buf.is_empty() {
                    return answered;
                }
                answered += buf.len() as u64;
                if job == Job::TwoWrites {
                    head.clear();
                    head.extend(buf.drain(..HEAD_BYTES));
                    head = P::write_all(&mut stream, head).await;
                }
                buf = P::write_all(&mut stream, buf).await;
            }
        }));
    }
    client.signal_start();
    let clock = Stopwatch::start();
    let mut bytes = 0;
    for task in tasks {
        bytes += task.await;
    }
    let figures = clock.stop(count);
    assert_eq!(bytes, count * ECHO_BYTES as u64, "all was sent back");
    client.end(figures)
}

async fn small_files<P: OrdinaryPeer>(peer: P, job: Job, count: u64, dir: &Path) -> Sample {
    let paths: Vec<_> = (0..SMALL_FILES).map(|number| dir.join(format!("small-{number}"))).collect();
    for path in paths.iter().filter(|path| fs::read(path).is_err()) {
        fs::write(path, [7; SMALL_BYTES]).expect("the directory is writable");
    }
    let clock = Stopwatch::start();
    for (_, path) in (0..count).zip(paths.iter().cycle()) {
        match job {
            Job::Open => peer.open_and_close(path).await,
            Job::ReadFile => assert_eq!(peer.read_file(path).await, [7; SMALL_BYTES]),
            _ => assert_eq!(peer.length_of(path).await, SMALL_BYTES as u64),
        }
    }
    clock.stop(count)
}

async fn appends<P: OrdinaryPeer>(peer: P, count: u64, path: &Path) -> Sample {
    fs::write(path, "").expect("the directory is writable");
    let file = peer.open(path, Access::Cached).await;
    let mut buf = peer.buf(&file, APPEND_BYTES);
    let clock = Stopwatch::start();
    for number in 0..count {
        buf = peer.write(&file, buf, number * APPEND_BYTES as u64).await.1;
    }
    let figures = clock.stop(count);
    assert_eq!(peer.length_of(path).await, count * APPEND_BYTES as u64, "each write was whole");
    figures
}

async fn blocking_jobs<P: OrdinaryPeer>(peer: P, count: u64) -> Sample {
    let each = count / CONNECTIONS;
    let call = |peer: P| async move {
        let mut sum = 0;
        for _ in 0..each {
            sum = peer.blocking(move || sum + 1).await;
        }
        sum
    };
    let clock = Stopwatch::start();
    for task in (0..CONNECTIONS).map(|_| peer.spawn(call(peer.clone()))).collect::<Vec<_>>() {
        assert_eq!(task.await, each, "each job has run");
    }
    clock.stop(each * CONNECTIONS)
}

/// Number of requests that a client sends together.
pub(crate) const PIPELINE_REQUESTS: u64 = 16;
/// Number of connections, and of tasks with blocking jobs.
const CONNECTIONS: u64 = 64;
const HEAD_BYTES: usize = 8;
const STEP: Duration = Duration::from_micros(100);
const CHUNK_BYTES: usize = 64 << 10;
const CACHED_BLOCKS: u64 = 4096;
const SMALL_FILES: usize = 200;
const SMALL_BYTES: usize = 3000;
const APPEND_BYTES: usize = 100;
