//! Our runtime.

use std::cell::Cell;
use std::future::Future;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::rc::Rc;
use std::time::Duration;

use hyper::body::Incoming;
use samestep_bench_harness::{Sample, Stopwatch};
use samestep_provider_adapters::PollStream;
use samestep_provider_traits::{
    File as _, NetworkProvider, OpenOptions, Providers, StorageProvider, TaskProvider, TcpListener,
    TcpStream, TimeProvider,
};
use samestep_uring_rt::{
    DmaBuffer, DriverChoice, Runtime, ShardReceiver, ShardSender, StatsReader, Streaming, UringFile,
    UringJoinHandle, UringListener, UringProviders, UringStream, shard_channel,
};

use super::{Access, CHANNEL_VALUES, ECHO_BYTES, Join, Peer, SPIN, Setup};
use crate::files::{self, Direction, STREAM_CHUNKS};
use crate::http::{HttpPeer, next_chunk};
use crate::system;

/// samestep-uring-rt, through the same interface that its users have.
#[derive(Clone)]
pub(crate) struct Ours {
    world: UringProviders,
    root: Rc<Path>,
    stats: StatsReader,
}

impl Ours {
    /// Uses an existing runtime.
    pub(crate) fn on(runtime: &Runtime) -> std::io::Result<Self> {
        Ok(Self {
            world: runtime.providers("/", 1)?,
            root: Path::new("/").into(),
            stats: runtime.stats_reader(),
        })
    }

    /// Paths are relative to the root directory of the providers.
    pub(crate) fn relative<'a>(&self, path: &'a Path) -> &'a Path {
        path.strip_prefix(&self.root).expect("the path is below the root")
    }

    /// Like [`Peer::run`], with `dir` as the root of the storage.
    pub(crate) fn run_in<F: Future>(dir: &Path, setup: Setup, work: impl FnOnce(Self) -> F) -> F::Output {
        let mut builder = Runtime::builder();
        match setup {
            Setup::Spinning(core) => {
                system::pin(core);
                builder = builder.spin_before_park(SPIN);
            }
            Setup::CoarseTimers => builder = builder.timer_slack(Duration::from_micros(250)),
            Setup::Threads => builder = builder.driver(DriverChoice::Threads),
            Setup::Plain | Setup::Timers | Setup::Pool => {}
        }
        let runtime = builder.build().expect("the runtime starts, with threads as a fallback");
        let world = runtime.providers(dir, 1).expect("the root is a directory");
        let output = runtime.block_on(work(Self { world, root: dir.into(), stats: runtime.stats_reader() }));
        runtime.shutdown().expect("all has ended");
        output
    }

    pub(crate) fn world(&self) -> &UringProviders {
        &self.world
    }
}

impl Peer for Ours {
    type Join = Join<UringJoinHandle<u64>>;
    type File = UringFile;
    type Buf = DmaBuffer;
    type Listener = UringListener;
    type Stream = UringStream;

    fn run<F>(setup: Setup, work: impl FnOnce(Self) -> F) -> F::Output
    where
        F: Future + 'static,
        F::Output: 'static,
    {
        Self::run_in(Path::new("/"), setup, work)
    }

    fn spawn(&self, future: impl Future<Output = u64> + 'static) -> Self::Join {
        Join(self.world.task().spawn("", future))
    }

    fn sleep(&self, duration: Duration) -> impl Future<Output = ()> + 'static {
        self.world.time().sleep(duration)
    }

    async fn open(&self, path: &Path, access: Access) -> UringFile {
        let options = match access {
            Access::Cached => OpenOptions::read_write(),
            Access::Direct => OpenOptions::read_write().direct(),
        };
        let path = self.relative(path);
        let is_open = Rc::new(Cell::new(false));
        let waiting = self.spawn(let_threads_run(self.world.clone(), Rc::clone(&is_open)));
        let file = self.world.storage().open(path, options).await.expect("the file is there");
        is_open.set(true);
        waiting.await;
        file
    }

    fn buf(&self, _: &UringFile, len: usize) -> DmaBuffer {
        self.world.storage().alloc_dma(len)
    }

    fn bytes(buf: &DmaBuffer) -> &[u8] {
        buf
    }

    fn bytes_mut(buf: &mut DmaBuffer) -> &mut [u8] {
        buf
    }

    async fn read(&self, file: &UringFile, buf: DmaBuffer, offset: u64) -> (usize, DmaBuffer) {
        let (count, buf) = file.read_at(buf, offset).await;
        (count.expect("it can be read"), buf)
    }

    async fn write(&self, file: &UringFile, buf: DmaBuffer, offset: u64) -> (usize, DmaBuffer) {
        let (count, buf) = file.write_at(buf, offset).await;
        (count.expect("it can be written"), buf)
    }

    async fn sync(&self, file: &UringFile) {
        file.sync_data().await.expect("it can be synced");
    }

    async fn write_and_sync(&self, file: &UringFile, buf: DmaBuffer, offset: u64) -> (usize, DmaBuffer) {
        let (ended, buf) = file.write_all_and_sync(buf, offset).await;
        ended.expect("it can be written and synced");
        (buf.len(), buf)
    }

    async fn bind(&self) -> (UringListener, u16) {
        let address = SocketAddr::from(([127, 0, 0, 1], 0));
        let listener = self.world.network().bind(address).await.expect("loopback has ports");
        let port = listener.local_addr().expect("it is bound").port();
        (listener, port)
    }

    async fn accept(&self, listener: &UringListener) -> UringStream {
        listener.accept().await.expect("a connection arrives").0
    }

    #[expect(clippy::manual_async_fn, reason = "the future borrows nothing")]
    fn echo(&self, stream: UringStream) -> impl Future<Output = u64> + 'static {
        async move {
            let (mut buf, mut sum) = (Vec::with_capacity(ECHO_BYTES), 0);
            loop {
                let count;
                (count, buf) = stream.read(buf).await;
                let count = count.expect("the peer closes cleanly");
                if count == 0 {
                    return sum;
                }
                let sent;
                (sent, buf) = stream.write_all(buf).await;
                sent.expect("the peer takes it");
                sum += count as u64;
            }
        }
    }

    channels!(ShardSender<u64>, ShardReceiver<u64>, shard_channel(CHANNEL_VALUES));

    fn enters(&self) -> Option<u64> {
        Some(self.stats.read().enters)
    }

    fn operations(&self) -> Option<u64> {
        Some(self.stats.read().operations)
    }
}

impl HttpPeer for Ours {
    fn io(stream: UringStream) -> impl hyper::rt::Read + hyper::rt::Write + Unpin + 'static {
        PollStream::new(stream)
    }

    async fn pipe(&self, mut command: Command, mut body: Incoming) -> usize {
        let mut child = self.world.process().spawn(&mut command).expect("the program is installed");
        let (stdin, mut bytes) = (child.stdin.take().expect("it is piped"), 0);
        while let Some(chunk) = next_chunk(&mut body).await {
            bytes += chunk.len();
            stdin.write_all(chunk).await.0.expect("the child reads it");
        }
        drop(stdin);
        assert!(child.wait().await.expect("it is our child").success());
        bytes
    }
}

/// Reads or writes a file from front to back by our streams.
pub(crate) async fn stream(
    ours: Ours,
    path: std::path::PathBuf,
    direction: Direction,
    chunk_bytes: usize,
) -> Sample {
    let file = ours.open(&path, Access::Direct).await;
    let length = files::blocks_of(&path) * files::BLOCK_BYTES as u64;
    let streaming =
        Streaming { chunk_bytes, chunks_max: usize::try_from(STREAM_CHUNKS).expect("it is small") };
    let mut at = 0;
    let clock = Stopwatch::start();
    match direction {
        Direction::Read => {
            let mut reader = file.stream_reader(0..length, streaming);
            while let Some(chunk) = reader.next_chunk().await {
                let chunk = chunk.expect("it can be read");
                files::check_chunk(&chunk, at);
                at += chunk.len() as u64;
            }
        }
        Direction::Write => {
            let mut writer = file.stream_writer(streaming);
            while at < length {
                // The chunk is filled in place, as with the peers.
                let chunk = writer.room();
                assert_eq!(chunk.len(), chunk_bytes, "the last chunk is in flight");
                files::mark_chunk(chunk, at);
                writer.advance(chunk_bytes).await.expect("it can be written");
                at += chunk_bytes as u64;
            }
            writer.finish().await.expect("it can be synced");
        }
    }
    assert_eq!(at, length, "the whole file");
    clock.stop(length / chunk_bytes as u64)
}

/// Sleeps for a millisecond at a time until the file is open, so that other threads run under valgrind. Opening a file
/// looks up its device on another thread. valgrind runs one thread at a time, and does not know that a thread waiting
/// for a ring does not run.
async fn let_threads_run(world: UringProviders, is_open: Rc<Cell<bool>>) -> u64 {
    while !is_open.get() {
        std::thread::sleep(Duration::from_millis(1));
        world.task().yield_now().await;
    }
    0
}
