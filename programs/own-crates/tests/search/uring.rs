//! uring-rt on its real driver: shared syncs under power cuts, and `serve` under faults of the network.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::thread;
use std::time::Duration;

use axum::Router;
use axum::body::Bytes;
use programs_common::Fallible;
use samestep_guest::Program;
use samestep_provider_traits::{
    File, NetworkProvider, OpenOptions, Providers, StorageProvider, TaskProvider, TimeProvider,
};
use samestep_sim::Chaos;
use samestep_uring_rt::Runtime;

use crate::store::{self, random, report, start_number};

#[test]
fn a_shared_sync_covers_the_write_of_each_caller() {
    programs_support::require_guests!();
    crate::search(32, |test| store::define::<Counters>(test, commit_concurrently, 0, Chaos::swarm()));
}

/// The durable value of each task's counter.
#[derive(Default)]
struct Counters(BTreeMap<u64, u64>);

impl store::Model for Counters {
    fn handle(&mut self, verb: &str, numbers: &[u64]) {
        let durable = self.0.entry(numbers[0]).or_default();
        assert!(numbers[1] >= *durable, "a synced write is lost");
        if verb == "durable" {
            *durable = numbers[1];
        }
    }
}

fn commit_concurrently() -> Fallible {
    let runtime = Runtime::new()?;
    let world = runtime.providers(".", 0)?;
    runtime.block_on(async {
        let file = world.storage().open(Path::new("counters"), OpenOptions::read_write().create()).await?;
        file.set_len(TASKS * PAGE_BYTES).await?;
        file.sync_all().await?;
        world.storage().sync_dir(Path::new("")).await?;
        let spawn = |task| world.task().spawn("commit", commit(world.time().clone(), file.clone(), task));
        for task in (0..TASKS).map(spawn).collect::<Vec<_>>() {
            task.await.unwrap()?;
        }
        Ok(())
    })
}

async fn commit(time: impl TimeProvider, file: impl File, task: u64) -> io::Result<()> {
    let (read, bytes) = file.read_exact_at(vec![0; 8], task * PAGE_BYTES).await;
    read?;
    report("opened", &[task, u64::from_le_bytes(bytes.try_into().unwrap())]);
    time.sleep(Duration::from_micros(random(1000))).await;
    let bytes = start_number().to_le_bytes().to_vec();
    if random(3) == 0 {
        file.write_all_and_sync(bytes, task * PAGE_BYTES).await.0?;
    } else {
        file.write_all_at(bytes, task * PAGE_BYTES).await.0?;
        file.sync_data().await?;
    }
    report("durable", &[task, start_number()]);
    Ok(())
}

#[test]
fn serve_returns_each_body_unchanged() {
    programs_support::require_guests!();
    crate::search(8, |test| {
        test.node("server", 1, |node| programs_support::run(Program::new(echo).io_uring(), node.providers()));
        test.client("client", |node| programs_support::run(Program::new(post_all), node.providers()));
        test.chaos(Chaos::swarm().for_secs(4));
    });
}

fn echo() -> io::Result<()> {
    let runtime = Runtime::new().map_err(io::Error::other)?;
    let world = runtime.providers(".", 0)?;
    runtime.block_on(async {
        let listener = world.network().bind_to("0.0.0.0:80").await?;
        let router = Router::new().fallback(async |body: Bytes| body);
        samestep_provider_adapters::serve(&world, listener, router, std::future::pending()).await
    })
}

fn post_all() {
    thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(|| {
                for words in [1, 300, 40_000, 10, 3000] {
                    let body: Vec<u8> = (random(1 << 60)..).take(words).flat_map(u64::to_le_bytes).collect();
                    while post(&body).is_err() {
                        thread::sleep(Duration::from_millis(200));
                    }
                    thread::sleep(Duration::from_millis(random(1500)));
                }
            });
        }
    });
}

/// Sends two requests on one connection. Panics if a response is wrong.
fn post(body: &[u8]) -> io::Result<()> {
    let mut stream = TcpStream::connect("server:80")?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.set_write_timeout(Some(TIMEOUT))?;
    for _ in 0..2 {
        write!(stream, "POST / HTTP/1.1\r\nhost: server\r\ncontent-length: {}\r\n\r\n", body.len())?;
        stream.write_all(body)?;
        let (mut reader, mut head, mut echoed) =
            (io::BufReader::new(&stream), String::new(), vec![0; body.len()]);
        while !head.ends_with("\r\n\r\n") && io::BufRead::read_line(&mut reader, &mut head)? > 0 {}
        reader.read_exact(&mut echoed)?;
        assert!(head.starts_with("HTTP/1.1 200") && echoed == body, "the response is wrong: {head}");
    }
    Ok(())
}

const TASKS: u64 = 4;
const PAGE_BYTES: u64 = 4096;
const TIMEOUT: Duration = Duration::from_secs(10);
