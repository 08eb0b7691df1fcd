//! A store behind HTTP, on two threads. Each request reads the next key of its connection, and counts the read.
//!
//! The threads are not pinned, and share the cores with the client.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::convert::Infallible;
use std::net::{TcpListener, TcpStream};
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::thread;

use http_body_util::Full;
use hyper::Response;
use hyper::body::Bytes;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use samestep_bench_harness::{Sample, Stopwatch};
use samestep_provider_adapters::PollStream;
use samestep_provider_traits::{Providers, TaskProvider};
use samestep_uring_rt::{Runtime, Shard, Sharded, run_shards};

use super::{Load, SHORT_REPLY};
use crate::net::Client;

/// How a request reaches the part that has its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Design {
    /// Each thread owns a part, so half of the requests call the other thread. tokio has a runtime per thread.
    Calls,
    /// Each part has a mutex. tokio has its multi-threaded runtime.
    Mutexes,
}

/// The keys of one shard, each with its value and the number of its reads.
struct Part(HashMap<usize, (Bytes, u64)>);

impl Part {
    fn new(shard: usize) -> Self {
        Self((shard..KEYS).step_by(SHARDS).map(|key| (key, (Bytes::from_static(SHORT_REPLY), 0))).collect())
    }

    fn read(&mut self, key: usize) -> Bytes {
        let (value, reads) = self.0.get_mut(&key).expect("the key belongs to this part");
        *reads += 1;
        value.clone()
    }

    fn reads(&self) -> u64 {
        self.0.values().map(|(_, reads)| reads).sum()
    }
}

pub(crate) fn on_ours(design: Design, requests: u64) -> Sample {
    measure(requests, move |streams| {
        let builder = Runtime::builder();
        let (streams, locked) = (Arc::new(Mutex::new(streams)), locked_parts());
        let reads = run_shards(SHARDS, &builder, move |shard| {
            let streams = streams.lock().expect("no shard panics").drain(..CONNECTIONS / SHARDS).collect();
            run_shard(shard, design, streams, Arc::clone(&locked))
        });
        reads.expect("the shards start").into_iter().sum()
    })
}

/// Returns the number of reads of the shard's part.
async fn run_shard(shard: Shard, design: Design, streams: Vec<TcpStream>, locked: Arc<[Mutex<Part>]>) -> u64 {
    let (world, number) = (shard.providers("/", 1).expect("the root is a directory"), shard.number());
    let own = Rc::new(RefCell::new(Part::new(number)));
    let parts = Sharded::join(&shard, Rc::clone(&own)).await.expect("the shards run");
    let spawn = |stream| {
        let stream = PollStream::new(world.network().stream_from(stream).expect("it is a TCP socket"));
        let (own, parts, locked) = (Rc::clone(&own), parts.clone(), Arc::clone(&locked));
        let read = async move |key: usize| match (design, key % SHARDS) {
            (Design::Mutexes, owner) => locked[owner].lock().expect("no task panics").read(key),
            (Design::Calls, owner) if owner == number => own.borrow_mut().read(key),
            (Design::Calls, owner) => {
                let value = parts.invoke_on(owner, move |part| async move { part.borrow_mut().read(key) });
                value.await.expect("the other shard answers")
            }
        };
        world.task().spawn("", connection(stream, read))
    };
    for connection in streams.into_iter().map(spawn).collect::<Vec<_>>() {
        connection.await.expect("it does not panic");
    }
    // The client closes its connections only after the last reply, so no read is still to come.
    own.borrow().reads() + locked[number].lock().expect("no task panics").reads()
}

#[cfg(feature = "peers")]
pub(crate) fn on_tokio(design: Design, requests: u64) -> Sample {
    match design {
        Design::Calls => measure(requests, calls_on_tokio),
        Design::Mutexes => measure(requests, mutexes_on_tokio),
    }
}

#[cfg(feature = "peers")]
fn calls_on_tokio(mut streams: Vec<TcpStream>) -> u64 {
    thread_local!(static OWN: RefCell<Part> = RefCell::new(Part(HashMap::new())));
    let build = |_| tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtimes: Vec<_> = (0..SHARDS).map(build).collect::<Result<_, _>>().expect("the runtimes start");
    let handles: Vec<_> = runtimes.iter().map(|runtime| runtime.handle().clone()).collect();
    let start = |(number, runtime): (usize, tokio::runtime::Runtime)| {
        let (streams, handles): (Vec<_>, _) =
            (streams.drain(..CONNECTIONS / SHARDS).collect(), handles.clone());
        thread::spawn(move || {
            OWN.set(Part::new(number));
            let spawn = |stream| {
                let handles = handles.clone();
                let read = async move |key: usize| match key % SHARDS {
                    owner if owner == number => OWN.with_borrow_mut(|part| part.read(key)),
                    owner => {
                        let value =
                            handles[owner].spawn(async move { OWN.with_borrow_mut(|part| part.read(key)) });
                        value.await.expect("the other runtime answers")
                    }
                };
                tokio::task::spawn_local(connection(tokio_stream(stream), read))
            };
            tokio::task::LocalSet::new().block_on(&runtime, async {
                for connection in streams.into_iter().map(spawn).collect::<Vec<_>>() {
                    connection.await.expect("it does not panic");
                }
            });
            OWN.with_borrow(Part::reads)
        })
    };
    let threads: Vec<_> = runtimes.into_iter().enumerate().map(start).collect();
    threads.into_iter().map(|thread| thread.join().expect("it does not panic")).sum()
}

#[cfg(feature = "peers")]
fn mutexes_on_tokio(streams: Vec<TcpStream>) -> u64 {
    use std::sync::atomic::{AtomicUsize, Ordering};

    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(SHARDS).enable_all().build();
    let store = locked_parts();
    let spawn = |stream| {
        let (store, keys) = (Arc::clone(&store), AtomicUsize::new(0));
        let service = service_fn(move |_| {
            let key = keys.load(Ordering::Relaxed);
            keys.store(next(key), Ordering::Relaxed);
            let value = store[key % SHARDS].lock().expect("no task panics").read(key);
            std::future::ready(Ok::<_, Infallible>(reply(value)))
        });
        tokio::spawn(http1::Builder::new().serve_connection(tokio_stream(stream), service))
    };
    runtime.expect("the runtime starts").block_on(async {
        for connection in streams.into_iter().map(spawn).collect::<Vec<_>>() {
            let _ended = connection.await.expect("it does not panic");
        }
    });
    store.iter().map(|part| part.lock().expect("no task panics").reads()).sum()
}

#[cfg(feature = "peers")]
fn tokio_stream(stream: TcpStream) -> hyper_util::rt::TokioIo<tokio::net::TcpStream> {
    stream.set_nonblocking(true).expect("it is a socket");
    hyper_util::rt::TokioIo::new(tokio::net::TcpStream::from_std(stream).expect("the runtime has a reactor"))
}

fn locked_parts() -> Arc<[Mutex<Part>]> {
    (0..SHARDS).map(|shard| Mutex::new(Part::new(shard))).collect()
}

/// Answers each request with the value of the connection's next key.
async fn connection(
    stream: impl hyper::rt::Read + hyper::rt::Write + Unpin,
    read: impl AsyncFn(usize) -> Bytes,
) {
    let keys = Cell::new(0);
    let service =
        service_fn(|_| async { Ok::<_, Infallible>(reply(read(keys.replace(next(keys.get()))).await)) });
    let _ended = http1::Builder::new().serve_connection(stream, service).await;
}

/// Runs `serve` on the connections of a client until they end. It returns the number of reads.
fn measure(requests: u64, serve: impl FnOnce(Vec<TcpStream>) -> u64 + Send + 'static) -> Sample {
    let listener = TcpListener::bind("127.0.0.1:0").expect("loopback has ports");
    let port = listener.local_addr().expect("it is bound").port();
    let mut client = Client::start(Load::Small.name(), port, CONNECTIONS as u64, requests);
    let accept = || listener.accept().expect("a connection arrives").0;
    let streams: Vec<_> = (0..CONNECTIONS).map(|_| accept()).collect();
    streams.iter().try_for_each(|stream| stream.set_nodelay(true)).expect("they are TCP sockets");
    let server = thread::spawn(|| serve(streams));
    client.signal_start();
    let clock = Stopwatch::start();
    // The client makes one more connection after the last reply, and keeps the others open until that is closed.
    let last = accept();
    let figures = clock.stop(requests);
    drop(last);
    assert_eq!(server.join().expect("it does not panic"), requests, "each request has read a key");
    client.end(figures)
}

fn reply(value: Bytes) -> Response<Full<Bytes>> {
    Response::new(Full::new(value))
}

/// Visits all keys, in an order that looks random.
fn next(key: usize) -> usize {
    (key * 21 + 7) % KEYS
}

const SHARDS: usize = 2;
const CONNECTIONS: usize = 64;
const KEYS: usize = 1024;
