//! The baselines: the same work by bare loops, without a runtime.

mod cross_core;
mod files;
mod net;
mod tasks;

use std::io;
use std::os::fd::AsRawFd;
use std::path::Path;

use io_uring::{IoUring, cqueue, squeue};
use samestep_bench_harness::Sample;

use crate::Result;
use crate::one::DATA;
use crate::rows::Work;

/// Does a row's work with the fewest steps.
pub(crate) fn run(work: Work, size: u64, dir: &Path) -> Result<Sample> {
    let (data, zeros) = (dir.join(DATA), dir.join("zeros"));
    Ok(match work {
        Work::RoundTrip => files::round_trips(size)?,
        Work::Yield { tasks } => tasks::yields(tasks, size),
        Work::SpawnJoin { batch } => tasks::spawns(batch, size),
        Work::TimersFire => tasks::timers_fired(size),
        Work::TimersCancel => tasks::timers_cancelled(size),
        Work::Reads { depth } => files::reads(&data, depth, size)?,
        Work::Append { writers } => files::appends(&zeros, writers, size)?,
        Work::Stream { direction, chunk_kib } => files::stream(&data, direction, chunk_kib * 1024)?,
        Work::Echo { connections } => net::echoes(connections, size)?,
        Work::Accept => net::accepts(size)?,
        Work::AcceptBurst => net::accept_bursts(size)?,
        Work::PingPong(waiting) | Work::Call(waiting) => cross_core::ping_pong(waiting, size),
        Work::Idle => tasks::idle(size),
        Work::MemoryTasks
        | Work::MemoryConnections
        | Work::Http(_)
        | Work::HttpShards(_)
        | Work::Calls { .. }
        | Work::WebSocket { .. }
        | Work::Axum
        | Work::Ordinary(_) => {
            return Err("tasks are a runtime's".into());
        }
    })
}

/// A ring with the fastest settings, one registered file and some registered buffers.
struct Ring {
    // Declared before the buffers, so that the ring is dropped first.
    uring: IoUring,
    buffers: Vec<crate::pages::Pages>,
    entered: u64,
}

impl Ring {
    fn new(file: &impl AsRawFd, buffers: usize, buffer_bytes: usize) -> io::Result<Self> {
        let entries = u32::try_from(buffers.max(2)).expect("rings are small").next_power_of_two();
        let uring = IoUring::builder()
            .setup_single_issuer()
            .setup_defer_taskrun()
            .setup_cqsize(2 * entries)
            .build(entries)?;
        uring.submitter().register_files(&[file.as_raw_fd()])?;
        let mut buffers: Vec<_> = (0..buffers).map(|_| crate::pages::Pages::new(buffer_bytes)).collect();
        let vectors: Vec<_> = buffers
            .iter_mut()
            .map(|buffer| {
                let bytes = buffer.bytes_mut();
                vector_of(bytes)
            })
            .collect();
        // SAFETY: the buffers live as long as the ring, and are accessed only while no operation uses them.
        unsafe { uring.submitter().register_buffers(&vectors) }?;
        Ok(Self { uring, buffers, entered: 0 })
    }

    /// Queues an operation on a registered buffer. There is at most one operation per buffer at a time.
    fn push(&mut self, entry: &squeue::Entry) {
        // SAFETY: entries use registered buffers, which live as long as the ring. All operations of a ring are awaited
        // before it is dropped.
        unsafe { self.uring.submission().push(entry) }.expect("there are as many entries as buffers");
    }

    /// Submits the queued operations and waits for `wanted` completions.
    fn enter(&mut self, wanted: usize) -> io::Result<()> {
        self.entered += 1;
        self.uring.submit_and_wait(wanted).map(|_| ())
    }

    fn next(&mut self) -> Option<cqueue::Entry> {
        self.uring.completion().next()
    }
}

fn vector_of(bytes: &mut [u8]) -> libc::iovec {
    libc::iovec { iov_base: bytes.as_mut_ptr().cast(), iov_len: bytes.len() }
}
