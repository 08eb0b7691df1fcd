//! Runs one measurement in this process.

use std::fs;
use std::path::Path;

use crate::Result;
use crate::cross::Answering;
use crate::figures::Figures;
use crate::files::{self, Direction, Syncing};
use crate::peers::{self, Ours, Peer, Setup, fio};
#[cfg(feature = "peers")]
use crate::peers::{Compio, Glommio, Monoio, Tokio, TokioUring};
use crate::rows::{Row, Who, Work};
use crate::{cross, http, machine, net, raw, tasks};

/// Does a row's work and returns the figures. Written files are checked afterwards, except fio's.
pub(crate) fn measure(row: &Row, who: Who, size: u64, dir: &Path) -> Result<Figures> {
    let zeros = dir.join("zeros");
    if let Work::Append { .. } = row.work {
        files::prepare_zeros(&zeros, size)?;
    }
    if row.work.has_client() {
        machine::pin(0);
    }
    let data = dir.join(DATA);
    let figures = match (who, row.work) {
        (Who::Limit, work) => raw::run(work, size, dir)?,
        (Who::Fio, work) => fio::run(work, size, dir)?,
        (Who::Ours, Work::Stream { direction, chunk_kib }) => {
            Ours::run(Setup::Plain, |ours| peers::ours::stream(ours, data, direction, chunk_kib * 1024))
        }
        (Who::Ours, Work::Call(waiting)) => cross::calls_of_ours(waiting, size),
        (Who::Ours, Work::Http(load)) => Ours::run(Setup::Timers, |peer| http::serve(peer, load, size)),
        #[cfg(feature = "peers")]
        (Who::Tokio, Work::Http(load)) => Tokio::run(Setup::Timers, |peer| http::serve(peer, load, size)),
        #[cfg(feature = "peers")]
        (Who::Monoio, Work::Http(load)) => Monoio::run(Setup::Timers, |peer| http::serve(peer, load, size)),
        (Who::OursOtherwise, Work::TimersFire) => {
            Ours::run(Setup::CoarseTimers, |peer| tasks::timers_fired(peer, size))
        }
        (Who::Ours, work) => run::<Ours>(work, size, dir, Syncing::Linked),
        (Who::OursOtherwise, work) => run::<Ours>(work, size, dir, Syncing::Shared),
        #[cfg(feature = "peers")]
        (Who::Glommio, Work::Stream { direction, chunk_kib }) => Glommio::run(Setup::Plain, |glommio| {
            peers::glommio::stream(glommio, data, direction, chunk_kib * 1024)
        }),
        #[cfg(feature = "peers")]
        (Who::Glommio, work) => run::<Glommio>(work, size, dir, Syncing::Linked),
        #[cfg(feature = "peers")]
        (Who::Monoio, work) => run::<Monoio>(work, size, dir, Syncing::Linked),
        #[cfg(feature = "peers")]
        (Who::Compio, work) => run::<Compio>(work, size, dir, Syncing::Linked),
        #[cfg(feature = "peers")]
        (Who::TokioUring, work) => run::<TokioUring>(work, size, dir, Syncing::Linked),
        #[cfg(feature = "peers")]
        (Who::Tokio, Work::Call(_)) => cross::calls_of_tokio(size),
        #[cfg(feature = "peers")]
        (Who::Tokio, work) => run::<Tokio>(work, size, dir, Syncing::Linked),
    };
    match row.work {
        Work::Append { .. } => {
            if who != Who::Fio {
                files::check(&zeros, size)?;
            }
            fs::remove_file(zeros)?;
        }
        Work::Stream { direction: Direction::Write, .. } if who != Who::Fio => {
            let data = dir.join(DATA);
            files::check(&data, files::blocks_of(&data))?;
        }
        _ => {}
    }
    Ok(figures)
}

fn run<P: Peer>(work: Work, size: u64, dir: &Path, syncing: Syncing) -> Figures {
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
        Work::PingPong(waiting) => cross::ping_pong::<P>(waiting, Answering::AtOnce, size),
        Work::Call(waiting) => cross::ping_pong::<P>(waiting, Answering::ByTask, size),
        Work::Http(_) => unreachable!("only some runtimes run hyper"),
        Work::Idle => P::run(Setup::Timers, |peer| tasks::idle(peer, size)),
        Work::MemoryConnections => P::run(Setup::Timers, |peer| net::idle_connections(peer, size)),
        Work::MemoryTasks => P::run(Setup::Plain, |peer| tasks::idle_tasks(peer, size)),
    }
}

/// Name of the data file. Reads use it, and streams overwrite it with the same bytes.
pub(crate) const DATA: &str = "data";
