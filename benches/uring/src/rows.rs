//! The rows: each names its work, its sizes and its baseline.

use std::fmt;

use crate::calls::CALLERS;
use crate::cross_core::WaitMode;
use crate::files::Direction;
use crate::http::Load;
use crate::http::shards::Design;
use crate::ordinary::Job;

/// All rows, in the order of the report.
pub(crate) const ROWS: &[Row] = &[
    Row {
        counted: Some((2000, 12_000)),
        ..row(
            "round-trip",
            Work::RoundTrip,
            (100_000, 2000),
            "8 bytes of /dev/zero, one read after the other",
        )
    },
    Row {
        counted: Some((5000, 55_000)),
        ..row("yield", Work::Yield { tasks: 1 }, (5_000_000, 2000), "one task yields again and again")
    },
    Row {
        counted: Some((5, 55)),
        ..row("yield-1000", Work::Yield { tasks: 1000 }, (2000, 3), "1000 tasks yield, `size` times each")
    },
    Row {
        counted: Some((5000, 55_000)),
        ..row(
            "spawn-join",
            Work::SpawnJoin { batch: 1 },
            (2_000_000, 2000),
            "a task is spawned and joined, again and again",
        )
    },
    Row {
        counted: Some((5000, 55_000)),
        ..row(
            "spawn-join-1000",
            Work::SpawnJoin { batch: 1000 },
            (2_000_000, 2000),
            "1000 tasks are spawned, and then joined",
        )
    },
    Row {
        counted: Some((3, 13)),
        ..row(
            "timers-fire",
            Work::TimersFire,
            (100, 3),
            "1000 tasks, each of which sleeps `size` times, 1 to 4 ms",
        )
    },
    Row {
        counted: Some((2000, 22_000)),
        ..row(
            "timers-cancel",
            Work::TimersCancel,
            (1_000_000, 3000),
            "a timer of ten seconds is set, and cancelled after 1000 more are set",
        )
    },
    Row {
        counted: Some((500, 2500)),
        ..row("read-qd1", Work::Reads { depth: 1 }, (10_000, 200), "4 KiB at random, O_DIRECT, one at a time")
    },
    Row {
        counted: Some((1000, 6000)),
        ..row(
            "read-qd32",
            Work::Reads { depth: 32 },
            (50_000, 400),
            "4 KiB at random, O_DIRECT, 32 at a time",
        )
    },
    Row {
        counted: Some((1000, 6000)),
        ..row(
            "read-qd128",
            Work::Reads { depth: 128 },
            (60_000, 600),
            "4 KiB at random, O_DIRECT, 128 at a time",
        )
    },
    row(
        "append-1",
        Work::Append { writers: 1 },
        (1000, 20),
        "4 KiB, O_DIRECT, into zeros, each durable: one writer",
    ),
    row("append-8", Work::Append { writers: 8 }, (2000, 80), "the same by 8 writers, one file"),
    Row {
        counted: Some((640, 3200)),
        ..row("append-64", Work::Append { writers: 64 }, (6400, 640), "the same by 64 writers")
    },
    row(
        "stream-read-256k",
        stream(Direction::Read, 256),
        (0, 0),
        "a file from front to back, 256 KiB a read",
    ),
    row("stream-read-1m", stream(Direction::Read, 1024), (0, 0), "the same, 1 MiB"),
    row(
        "stream-write-256k",
        stream(Direction::Write, 256),
        (0, 0),
        "a file from front to back, 256 KiB a write, and a sync",
    ),
    row("stream-write-1m", stream(Direction::Write, 1024), (0, 0), "the same, 1 MiB"),
    Row {
        counted: Some((200, 1200)),
        ..row(
            "echo-1",
            Work::Echo { connections: 1 },
            (10_000, 100),
            "TCP over loopback, 64 bytes there and back, one connection",
        )
    },
    Row {
        counted: Some((1000, 6000)),
        ..row("echo-64", Work::Echo { connections: 64 }, (100_000, 640), "the same, 64 connections")
    },
    Row {
        counted: Some((2000, 12_000)),
        ..row("echo-1000", Work::Echo { connections: 1000 }, (100_000, 2000), "the same, 1000 connections")
    },
    Row {
        counted: Some((200, 1200)),
        ..row("accept", Work::Accept, (10_000, 100), "connections are accepted and closed, 16 at a time")
    },
    row("accept-burst", Work::AcceptBurst, (10_000, 200), "the same, from a backlog of 100"),
    Row {
        counted: Some((1000, 6000)),
        ..row("http-small", Work::Http(Load::Small), (50_000, 640), "hyper: short requests, 64 connections")
    },
    row(
        "http-connect",
        Work::Http(Load::Connect),
        (8000, 100),
        "hyper: a connection per request, 16 at a time",
    ),
    row("http-reply", Work::Http(Load::Reply), (1000, 8), "hyper: replies of 1 MiB, 4 connections"),
    row("http-upload", Work::Http(Load::Upload), (128, 4), "hyper: bodies of 8 MiB, 4 connections"),
    row("http-child", Work::Http(Load::UploadToChild), (48, 4), "the same, each into a new `cat`"),
    row("http-idle", Work::Http(Load::Idle), (5000, 20), "hyper: connections that wait after one request"),
    row(
        "http-shards",
        Work::HttpShards(Design::Calls),
        (100_000, 640),
        "hyper: reads of a store in two parts, 64 connections: each of two threads owns a part",
    ),
    row(
        "http-shards-mutex",
        Work::HttpShards(Design::Mutexes),
        (100_000, 640),
        "the same, with a mutex per part",
    ),
    row(
        "websocket-echo",
        Work::WebSocket { read_buffer_bytes: None },
        (50_000, 640),
        "axum: messages of 64 bytes there and back, 64 connections",
    ),
    row(
        "websocket-echo-4k",
        Work::WebSocket { read_buffer_bytes: Some(4096) },
        (50_000, 640),
        "the same, with a `read_buffer_size` of 4 KiB instead of 128 KiB",
    ),
    Row {
        counted: Some((500, 2500)),
        ..row(
            "ping-pong-asleep",
            Work::PingPong(WaitMode::Asleep),
            (10_000, 100),
            "a number to the other core and the next one back; the waiting thread sleeps",
        )
    },
    row(
        "ping-pong-awake",
        Work::PingPong(WaitMode::Awake),
        (200_000, 500),
        "the same; the waiting thread spins for a millisecond first",
    ),
    Row {
        counted: Some((500, 2500)),
        ..row(
            "call-asleep",
            Work::Call(WaitMode::Asleep),
            (10_000, 100),
            "the other core computes the next number, in a task; the waiting thread sleeps",
        )
    },
    row(
        "call-awake",
        Work::Call(WaitMode::Awake),
        (100_000, 500),
        "the same; the waiting thread spins for a millisecond first",
    ),
    row(
        "calls-64",
        Work::Calls { shards: 2 },
        (5000, 10),
        "two shards, with 64 tasks each that call the other shard `size` times",
    ),
    Row {
        counted: Some((20, 120)),
        ..row(
            "calls-64-one",
            Work::Calls { shards: 1 },
            (20_000, 10),
            "the same on one shard, which calls itself",
        )
    },
    ordinary("beside-yields", Job::BesideYields, 300, "requests beside a task that yields every 100 us"),
    ordinary(
        "beside-reads",
        Job::BesideReads,
        1000,
        "requests beside a task that reads cached chunks of 64 KiB",
    ),
    ordinary(
        "pipeline",
        Job::Pipeline,
        32_000,
        "64 connections send 16 requests at once; each is answered alone",
    ),
    ordinary("two-writes", Job::TwoWrites, 16_000, "64 connections; each reply has a head and a body"),
    ordinary("open", Job::Open, 4000, "a cached file is opened and closed"),
    ordinary("read-file", Job::ReadFile, 2000, "a cached file of 3,000 bytes is read by its name"),
    ordinary("metadata", Job::Metadata, 3000, "the length of a cached file, by its name"),
    ordinary("append-cached", Job::Append, 3000, "100 bytes are appended, without a sync"),
    ordinary("blocking", Job::Blocking, 32_000, "64 tasks run short blocking jobs"),
    row("axum-small", Work::Axum, (50_000, 640), "axum through each `serve`: short requests, 64 connections"),
    row("idle", Work::Idle, (1000, 20), "nothing happens: one timer, a second from now"),
    row("memory-tasks", Work::MemoryTasks, (100_000, 1000), "tasks that wait, with four numbers each"),
    row(
        "memory-connections",
        Work::MemoryConnections,
        (1000, 20),
        "connections with a task each that waits for bytes",
    ),
];

/// A row: one kind of work, measured for several runtimes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Row {
    pub(crate) name: &'static str,
    pub(crate) work: Work,
    /// Size of the work: in full, and with `--quick`. Its unit depends on the work.
    pub(crate) size: (u64, u64),
    /// Two sizes. Instructions and system calls are counted for their difference.
    pub(crate) counted: Option<(u64, u64)>,
    pub(crate) title: &'static str,
}

/// The work of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Work {
    RoundTrip,
    Yield { tasks: u64 },
    SpawnJoin { batch: u64 },
    TimersFire,
    TimersCancel,
    Reads { depth: u64 },
    Append { writers: u64 },
    Stream { direction: Direction, chunk_kib: usize },
    Echo { connections: u64 },
    Accept,
    AcceptBurst,
    Http(Load),
    HttpShards(Design),
    WebSocket { read_buffer_bytes: Option<usize> },
    Axum,
    Ordinary(Job),
    PingPong(WaitMode),
    Call(WaitMode),
    Calls { shards: usize },
    Idle,
    MemoryTasks,
    MemoryConnections,
}

/// A runtime, the baseline, or fio.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Subject {
    Baseline,
    Ours,
    /// Our runtime, by another call or setting.
    OursVariant,
    Fio,
    #[cfg(feature = "peers")]
    Glommio,
    #[cfg(feature = "peers")]
    Monoio,
    #[cfg(feature = "peers")]
    Compio,
    #[cfg(feature = "peers")]
    TokioUring,
    #[cfg(feature = "peers")]
    Tokio,
    /// tokio's multi-threaded runtime, in rows that also have one runtime per thread.
    #[cfg(feature = "peers")]
    TokioWorkers,
}

/// All of them, with the baseline first.
pub(crate) const ALL: &[Subject] = &[
    Subject::Baseline,
    Subject::Ours,
    Subject::OursVariant,
    #[cfg(feature = "peers")]
    Subject::Glommio,
    #[cfg(feature = "peers")]
    Subject::Monoio,
    #[cfg(feature = "peers")]
    Subject::Compio,
    #[cfg(feature = "peers")]
    Subject::TokioUring,
    #[cfg(feature = "peers")]
    Subject::Tokio,
    #[cfg(feature = "peers")]
    Subject::TokioWorkers,
    Subject::Fio,
];

impl Row {
    pub(crate) fn named(name: &str) -> Option<&'static Self> {
        ROWS.iter().find(|row| row.name == name)
    }
}

impl Work {
    /// Whether `subject` can be measured with this work.
    pub(crate) fn is_supported_by(self, subject: Subject) -> bool {
        if let Self::Http(load) = self {
            // monoio has no child processes.
            let name = subject.to_string();
            return name == "ours" || name == "tokio" || name == "monoio" && load != Load::UploadToChild;
        }
        if let Self::Ordinary(job) = self {
            return match subject.to_string().as_str() {
                "ours" | "ours-otherwise" | "tokio" | "compio" => true,
                // Beside a task that always yields, these two never answer a request.
                "monoio" | "glommio" if job == Job::BesideYields => false,
                "monoio" => true,
                // Our adapter writes only direct files.
                "glommio" => job != Job::Append,
                _ => false,
            };
        }
        if let Self::WebSocket { .. } | Self::Axum = self {
            return cfg!(feature = "peers") && matches!(subject.to_string().as_str(), "ours" | "tokio");
        }
        if let Self::Calls { shards } = self {
            let name = subject.to_string();
            let has_channels = shards == 2 && matches!(name.as_str(), "ours-otherwise" | "glommio");
            return has_channels || matches!(name.as_str(), "ours" | "tokio" | "tokio-workers");
        }
        if let Self::HttpShards(_) = self {
            return matches!(subject.to_string().as_str(), "ours" | "tokio");
        }
        match subject {
            Subject::Baseline => !matches!(self, Self::MemoryTasks | Self::MemoryConnections),
            Subject::Ours => true,
            Subject::OursVariant => matches!(self, Self::Append { .. } | Self::TimersFire),
            Subject::Fio => {
                matches!(self, Self::Reads { .. } | Self::Append { writers: 1 } | Self::Stream { .. })
            }
            #[cfg(feature = "peers")]
            Subject::Glommio => true,
            #[cfg(feature = "peers")]
            Subject::TokioWorkers => false,
            // These runtimes cannot spin: they always sleep.
            #[cfg(feature = "peers")]
            _ => !matches!(self, Self::PingPong(WaitMode::Awake) | Self::Call(WaitMode::Awake)),
        }
    }

    /// The name of one operation.
    pub(crate) const fn unit(self) -> &'static str {
        match self {
            Self::RoundTrip | Self::Reads { .. } => "read",
            Self::Yield { .. } => "yield",
            Self::SpawnJoin { .. } | Self::MemoryTasks => "task",
            Self::TimersFire | Self::TimersCancel => "timer",
            Self::Append { .. } => "write",
            Self::Stream { .. } => "chunk",
            Self::Accept | Self::AcceptBurst | Self::MemoryConnections | Self::Http(Load::Idle) => {
                "connection"
            }
            Self::Http(Load::Upload | Load::UploadToChild) => "MiB",
            Self::Echo { .. } | Self::Http(_) | Self::HttpShards(_) | Self::Axum => "request",
            Self::Ordinary(job) if job.has_client() => "request",
            Self::WebSocket { .. } => "message",
            Self::PingPong(_) => "round trip",
            Self::Call(_) | Self::Calls { .. } | Self::Ordinary(_) => "call",
            Self::Idle => "millisecond",
        }
    }

    /// Whether a client process takes part, and has a core of its own. Its system calls must not be counted.
    pub(crate) const fn has_client(self) -> bool {
        matches!(
            self,
            Self::Echo { .. }
                | Self::Accept
                | Self::AcceptBurst
                | Self::Http(_)
                | Self::WebSocket { .. }
                | Self::Axum
        ) || matches!(self, Self::Ordinary(job) if job.has_client())
    }

    /// Number of operations per unit of size.
    pub(crate) const fn operations(self) -> f64 {
        match self {
            Self::Yield { tasks } => tasks as f64,
            Self::TimersFire => 1000.0,
            Self::Calls { shards } => (shards as u64 * CALLERS) as f64,
            _ => 1.0,
        }
    }

    /// Number of bytes that an operation moves, if the row measures throughput.
    pub(crate) const fn bytes(self) -> Option<usize> {
        match self {
            Self::Stream { chunk_kib, .. } => Some(chunk_kib * 1024),
            _ => None,
        }
    }

    /// A description of the baseline.
    pub(crate) const fn baseline(self) -> &'static str {
        match self {
            Self::RoundTrip => "a bare ring: push, enter, reap",
            Self::Yield { .. } => "a bare queue of boxed futures",
            Self::SpawnJoin { .. } => "a bare queue, and a cell for each future's output",
            Self::TimersFire | Self::TimersCancel => "a binary heap of deadlines, with no clock and no tasks",
            Self::Reads { .. } => "a bare ring with registered file and buffers",
            Self::Append { .. } => "a bare ring: one write of a block for each writer, and one sync",
            Self::Stream { .. } => "a bare ring with registered file and buffers, 8 chunks at a time",
            Self::Idle => "a thread that sleeps",
            Self::MemoryTasks
            | Self::MemoryConnections
            | Self::Http(_)
            | Self::HttpShards(_)
            | Self::WebSocket { .. }
            | Self::Axum
            | Self::Ordinary(_)
            | Self::Calls { .. } => "none",
            Self::Echo { .. } => "a bare loop on epoll",
            Self::Accept | Self::AcceptBurst => "a bare loop of blocking calls",
            Self::PingPong(WaitMode::Asleep) | Self::Call(WaitMode::Asleep) => {
                "two threads that park and unpark each other"
            }
            Self::PingPong(WaitMode::Awake) | Self::Call(WaitMode::Awake) => {
                "two threads that spin on one word"
            }
        }
    }
}

impl Subject {
    pub(crate) fn named(name: &str) -> Option<Self> {
        ALL.iter().copied().find(|subject| subject.to_string() == name)
    }

    /// Whether it cannot run without io_uring.
    pub(crate) fn needs_ring(self) -> bool {
        match self {
            Self::Baseline | Self::Fio => true,
            Self::Ours | Self::OursVariant => false,
            #[cfg(feature = "peers")]
            Self::Tokio | Self::TokioWorkers => false,
            #[cfg(feature = "peers")]
            _ => true,
        }
    }

    /// The name in tables.
    pub(crate) fn title(self, work: Work) -> &'static str {
        match self {
            Self::Baseline => "baseline",
            Self::Ours if matches!(work, Work::Append { .. }) => "ours, write_all_and_sync",
            Self::Ours if matches!(work, Work::Call(_) | Work::Calls { .. }) => "ours, submit_to",
            Self::Ours => "ours",
            Self::OursVariant if matches!(work, Work::TimersFire) => "ours, timer_slack 250 us",
            Self::OursVariant if matches!(work, Work::Calls { .. }) => "ours, shard_channel",
            Self::OursVariant if matches!(work, Work::Ordinary(_)) => "ours, threads driver",
            Self::OursVariant => "ours, write_at and sync_data",
            Self::Fio => "fio",
            #[cfg(feature = "peers")]
            Self::Glommio => "glommio 0.9",
            #[cfg(feature = "peers")]
            Self::Monoio => "monoio 0.2.4",
            #[cfg(feature = "peers")]
            Self::Compio => "compio 0.19.2",
            #[cfg(feature = "peers")]
            Self::TokioUring => "tokio-uring 0.5",
            #[cfg(feature = "peers")]
            Self::Tokio if work != Work::HttpShards(Design::Mutexes) => "tokio 1.55",
            #[cfg(feature = "peers")]
            Self::Tokio | Self::TokioWorkers => "tokio 1.55, multi-threaded",
        }
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Baseline => "limit",
            Self::Ours => "ours",
            Self::OursVariant => "ours-otherwise",
            Self::Fio => "fio",
            #[cfg(feature = "peers")]
            Self::Glommio => "glommio",
            #[cfg(feature = "peers")]
            Self::Monoio => "monoio",
            #[cfg(feature = "peers")]
            Self::Compio => "compio",
            #[cfg(feature = "peers")]
            Self::TokioUring => "tokio-uring",
            #[cfg(feature = "peers")]
            Self::Tokio => "tokio",
            #[cfg(feature = "peers")]
            Self::TokioWorkers => "tokio-workers",
        })
    }
}

const fn row(name: &'static str, work: Work, size: (u64, u64), title: &'static str) -> Row {
    Row { name, work, size, counted: None, title }
}

const fn ordinary(name: &'static str, job: Job, size: u64, title: &'static str) -> Row {
    row(name, Work::Ordinary(job), (size, 128), title)
}

const fn stream(direction: Direction, chunk_kib: usize) -> Work {
    Work::Stream { direction, chunk_kib }
}
