//! Runs one measurement in this process.

use std::fs;
use std::path::Path;

use samestep_bench_harness::Sample;

use crate::Result;
use crate::cross_core::Responder;
use crate::files::{self, Direction, SyncMode};
use crate::ordinary::{self, Job};
use crate::peers::{self, Ours, Peer, Setup, fio};
#[cfg(feature = "peers")]
use crate::peers::{Compio, Glommio, Monoio, Tokio, TokioUring};
use crate::rows::{Row, Subject, Work};
#[cfg(feature = "peers")]
use crate::websocket;
use crate::{calls, cross_core, http, net, raw, system, tasks};

/// Does a row's work and returns the figures. Written files are checked afterwards, except fio's.
pub(crate) fn measure(row: &Row, subject: Subject, size: u64, dir: &Path) -> Result<Sample> {
    let zeros = dir.join("zeros");
    if let Work::Append { .. } = row.work {
        files::prepare_zeros(&zeros, size)?;
    }
    if row.work.has_client() {
        system::pin(0);
    }
    let data = dir.join(DATA);
    let figures = match (subject, row.work) {
        (Subject::Baseline, work) => raw::run(work, size, dir)?,
        (Subject::Fio, work) => fio::run(work, size, dir)?,
        (subject, Work::Ordinary(job)) => run_ordinary(subject, job, size, dir),
        #[cfg(feature = "peers")]
        (Subject::Ours, Work::Axum) => Ours::run(Setup::Timers, |ours| ordinary::axum::on_ours(ours, size)),
        #[cfg(feature = "peers")]
        (Subject::Tokio, Work::Axum) => {
            Tokio::run(Setup::Timers, |tokio| ordinary::axum::on_tokio(tokio, size))
        }
        (Subject::Ours, Work::Stream { direction, chunk_kib }) => {
            Ours::run(Setup::Plain, |ours| peers::ours::stream(ours, data, direction, chunk_kib * 1024))
        }
        (Subject::Ours, Work::Call(waiting)) => cross_core::calls_of_ours(waiting, size),
        (Subject::Ours, Work::Calls { shards }) => calls::of_ours(shards, size),
        #[cfg(feature = "peers")]
        (Subject::Tokio, Work::Calls { shards }) => calls::of_tokio(shards, size),
        #[cfg(feature = "peers")]
        (Subject::TokioWorkers, Work::Calls { shards }) => calls::of_tokio_workers(shards, size),
        (Subject::Ours, Work::HttpShards(design)) => http::shards::on_ours(design, size),
        #[cfg(feature = "peers")]
        (Subject::Tokio, Work::HttpShards(design)) => http::shards::on_tokio(design, size),
        (Subject::Ours, Work::Http(load)) => Ours::run(Setup::Timers, |peer| http::serve(peer, load, size)),
        #[cfg(feature = "peers")]
        (Subject::Tokio, Work::Http(load)) => Tokio::run(Setup::Timers, |peer| http::serve(peer, load, size)),
        #[cfg(feature = "peers")]
        (Subject::Monoio, Work::Http(load)) => {
            Monoio::run(Setup::Timers, |peer| http::serve(peer, load, size))
        }
        #[cfg(feature = "peers")]
        (Subject::Ours, Work::WebSocket { read_buffer_bytes }) => {
            Ours::run(Setup::Timers, |ours| websocket::server::on_ours(ours, read_buffer_bytes, size))
        }
        #[cfg(feature = "peers")]
        (Subject::Tokio, Work::WebSocket { read_buffer_bytes }) => {
            Tokio::run(Setup::Timers, |tokio| websocket::server::on_tokio(tokio, read_buffer_bytes, size))
        }
        (Subject::OursVariant, Work::TimersFire) => {
            Ours::run(Setup::CoarseTimers, |peer| tasks::timers_fired(peer, size))
        }
        (Subject::Ours, work) => run::<Ours>(work, size, dir, SyncMode::Linked),
        (Subject::OursVariant, work) => run::<Ours>(work, size, dir, SyncMode::Shared),
        #[cfg(feature = "peers")]
        (Subject::Glommio, Work::Stream { direction, chunk_kib }) => Glommio::run(Setup::Plain, |glommio| {
            peers::glommio::stream(glommio, data, direction, chunk_kib * 1024)
        }),
        #[cfg(feature = "peers")]
        (Subject::Glommio, work) => run::<Glommio>(work, size, dir, SyncMode::Linked),
        #[cfg(feature = "peers")]
        (Subject::Monoio, work) => run::<Monoio>(work, size, dir, SyncMode::Linked),
        #[cfg(feature = "peers")]
        (Subject::Compio, work) => run::<Compio>(work, size, dir, SyncMode::Linked),
        #[cfg(feature = "peers")]
        (Subject::TokioUring, work) => run::<TokioUring>(work, size, dir, SyncMode::Linked),
        #[cfg(feature = "peers")]
        (Subject::Tokio, Work::Call(_)) => cross_core::calls_of_tokio(size),
        #[cfg(feature = "peers")]
        (Subject::Tokio | Subject::TokioWorkers, work) => run::<Tokio>(work, size, dir, SyncMode::Linked),
    };
    match row.work {
        Work::Append { .. } => {
            if subject != Subject::Fio {
                files::check(&zeros, size)?;
            }
            fs::remove_file(zeros)?;
        }
        Work::Stream { direction: Direction::Write, .. } if subject != Subject::Fio => {
            let data = dir.join(DATA);
            files::check(&data, files::blocks_of(&data))?;
        }
        _ => {}
    }
    Ok(figures)
}

fn run_ordinary(subject: Subject, job: Job, size: u64, dir: &Path) -> Sample {
    let path = dir.to_owned();
    #[cfg(feature = "peers")]
    let setup = if job == Job::Blocking { Setup::Pool } else { Setup::Plain };
    match subject {
        Subject::Ours => Ours::run_in(dir, Setup::Plain, |peer| ordinary::run(peer, job, size, path)),
        Subject::OursVariant => {
            Ours::run_in(dir, Setup::Threads, |peer| ordinary::run(peer, job, size, path))
        }
        #[cfg(feature = "peers")]
        Subject::Tokio => Tokio::run(setup, |peer| ordinary::run(peer, job, size, path)),
        #[cfg(feature = "peers")]
        Subject::Monoio => Monoio::run(setup, |peer| ordinary::run(peer, job, size, path)),
        #[cfg(feature = "peers")]
        Subject::Compio => Compio::run(setup, |peer| ordinary::run(peer, job, size, path)),
        #[cfg(feature = "peers")]
        Subject::Glommio => Glommio::run(setup, |peer| ordinary::run(peer, job, size, path)),
        _ => unreachable!("{subject} does no ordinary work"),
    }
}

fn run<P: Peer>(work: Work, size: u64, dir: &Path, syncing: SyncMode) -> Sample {
    let (data, zeros) = (dir.join(DATA), dir.join("zeros"));
    match work {
        Work::RoundTrip => P::run(Setup::Plain, |peer| tasks::round_trips(peer, size)),
        Work::Yield { tasks } => P::run(Setup::Plain, |peer| tasks::yields(peer, tasks, size)),
        Work::SpawnJoin { batch } => P::run(Setup::Plain, |peer| tasks::spawns(peer, batch, size)),
        Work::TimersFire => P::run(Setup::Timers, |peer| tasks::timers_fired(peer, size)),
        Work::TimersCancel => P::run(Setup::Timers, |peer| tasks::timers_cancelled(peer, size)),
        Work::Reads { depth } => P::run(Setup::Plain, |peer| files::reads(peer, data, depth, size)),
        Work::Append { writers } => {
            P::run(Setup::Plain, |peer| files::appends(peer, zeros, writers, size, syncing))
        }
        Work::Stream { direction, chunk_kib } => {
            P::run(Setup::Plain, |peer| files::stream(peer, data, direction, chunk_kib * 1024))
        }
        Work::Echo { connections } => P::run(Setup::Plain, |peer| net::echoes(peer, connections, size)),
        Work::Accept => P::run(Setup::Plain, |peer| net::accepts(peer, size)),
        Work::AcceptBurst => P::run(Setup::Plain, |peer| net::accept_bursts(peer, size)),
        Work::PingPong(waiting) => cross_core::ping_pong::<P>(waiting, Responder::AtOnce, size),
        Work::Call(waiting) => cross_core::ping_pong::<P>(waiting, Responder::ByTask, size),
        Work::Calls { .. } => calls::by_channels::<P>(size),
        Work::Http(_) | Work::HttpShards(_) | Work::WebSocket { .. } | Work::Axum | Work::Ordinary(_) => {
            unreachable!("only some runtimes do this work")
        }
        Work::Idle => P::run(Setup::Timers, |peer| tasks::idle(peer, size)),
        Work::MemoryConnections => P::run(Setup::Timers, |peer| net::idle_connections(peer, size)),
        Work::MemoryTasks => P::run(Setup::Plain, |peer| tasks::idle_tasks(peer, size)),
    }
}

/// Name of the data file. Reads use it, and streams overwrite it with the same bytes.
pub(crate) const DATA: &str = "data";
