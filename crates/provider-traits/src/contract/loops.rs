//! Tests of [calls that never wait](crate#calls-that-never-wait): a loop over any of them lets other tasks run, and
//! time pass. The suite [`time`](super::time) checks the same for due sleeps.

use std::future::poll_fn;
use std::io::IoSlice;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;
use std::pin::{Pin, pin};
use std::task::Poll;
use std::time::Duration;

use super::{Case, Harness, Outcome, case};
use crate::{
    Attributes, File, JoinHandle, NetworkProvider, NewEntry, OpenOptions, Providers, StorageProvider,
    TaskProvider, TcpListener, TcpStream, TimeProvider, UdpSocket,
};

/// The test cases for loops over calls of the network and of storage. Pass them to [`check`](super::check).
pub fn cases<H: Harness>() -> Vec<Case<H>> {
    vec![
        case!(loops_on_addresses_yield),
        case!(loops_on_streams_yield),
        case!(loops_on_paths_yield),
        case!(loops_on_files_yield),
    ]
}

/// The source text of a call, and a function that makes the call.
type Call<'a> = (&'static str, &'a dyn Fn() -> Pin<Box<dyn Future<Output = ()> + 'a>>);

/// A table of calls, whose results are ignored.
macro_rules! calls {
    ($($call:expr),+ $(,)?) => {
        &[$((stringify!($call), &|| Box::pin(async { let _ = $call.await; }))),+]
    };
}

async fn loops_on_addresses_yield<P: Providers>(world: P) {
    let network = world.network();
    let listener = network.bind(ANY_PORT).await.unwrap();
    let in_use = listener.local_addr().unwrap();
    let socket = network.bind_udp(ANY_PORT).await.unwrap();
    let own = socket.local_addr().unwrap();
    let calls: &[Call<'_>] = calls![
        network.bind(ANY_PORT),
        network.bind(in_use),
        network.bind_udp(ANY_PORT),
        network.bind_udp(own),
        network.bind_to("no port"),
        network.connect(ANY_PORT),
        network.connect_to("no port"),
        network.lookup("127.0.0.1", 1),
        network.lookup("", 1),
        socket.send_to("x", own),
    ];
    check_loops(&world, "the network", calls).await;
}

async fn loops_on_streams_yield<P: Providers>(world: P) {
    let listener = world.network().bind(ANY_PORT).await.unwrap();
    let stream = world.network().connect(listener.local_addr().unwrap()).await.unwrap();
    let (peer, _) = listener.accept().await.unwrap();
    let empty: &[Call<'_>] = calls![
        stream.read(Vec::new()),
        stream.read_exact(Vec::new()),
        stream.write(""),
        stream.write_all("")
    ];
    check_loops(&world, "an open stream", empty).await;

    let transfers: &[Call<'_>] = calls![
        stream.read(vec![0]),
        stream.read_exact(vec![0]),
        receive_by_poll(&stream),
        stream.write("x"),
        stream.write_all("x"),
        send_by_poll(&stream),
        stream.shutdown(),
        race(stream.read(vec![0]), peer.read(vec![0])),
    ];
    peer.shutdown().await.unwrap();
    stream.shutdown().await.unwrap();
    for end in [&stream, &peer] {
        assert_eq!(end.read(vec![0]).await.0.unwrap(), 0);
    }
    check_loops(&world, "an ended stream", transfers).await;

    let closes: &[Call<'_>] = calls![stream.clone().close(), stream.clone().reset(), stream.detach()];
    check_loops(&world, "a closed stream", &[closes, transfers].concat()).await;
}

async fn loops_on_paths_yield<P: Providers>(world: P) {
    let storage = world.storage();
    for name in ["missing/file", "../invalid"] {
        let path = Path::new(name);
        let calls: &[Call<'_>] = calls![
            storage.open(path, OpenOptions::read_only()),
            storage.open(path, OpenOptions::read_write().direct().append()),
            storage.rename(path, path),
            storage.exchange(path, path),
            storage.remove(path),
            storage.remove_dir(path),
            storage.list(path),
            storage.metadata(path),
            storage.read_link(path),
            storage.set_attributes(path, Attributes::default()),
            storage.sync_dir(path),
            storage.lock(path),
            storage.create_entry(path, NewEntry::HardLink { original: path.to_owned() }),
            storage.create_dir_all(path),
            storage.preload(path, None, 0o755),
        ];
        check_loops(&world, name, calls).await;
    }
    check_loops(&world, "the root", calls![storage.create_dir_all(Path::new("")), storage.space()]).await;
}

async fn loops_on_files_yield<P: Providers>(world: P) {
    let open = |options| world.storage().open(Path::new("file"), options);
    let writable = open(OpenOptions::read_write().create()).await.unwrap();
    let read_only = open(OpenOptions::read_only()).await.unwrap();
    let closed = open(OpenOptions::read_write()).await.unwrap();
    closed.clone().close().await.unwrap();
    for (subject, file) in
        [("a writable file", writable), ("a read-only file", read_only), ("a closed file", closed)]
    {
        let calls: &[Call<'_>] = calls![
            file.read_at(vec![0], 0),
            file.read_at(Vec::new(), 0),
            file.read_exact_at(Vec::new(), 0),
            file.write_at("x", 0),
            file.write_at("", 0),
            file.write_all_at("", 0),
            file.write_all_and_sync("x", 0),
            file.sync_data(),
            file.sync_all(),
            file.allocate(0),
            file.set_len(0),
            file.metadata(),
            file.set_attributes(Attributes::default()),
            file.clone().close(),
        ];
        check_loops(&world, subject, calls).await;
    }
}

/// Repeats each call until the sleep of another task has ended, and then until a timeout ends the loop.
async fn check_loops<P: Providers>(world: &P, subject: &str, calls: &[Call<'_>]) {
    for (text, call) in calls {
        let sleeper = world.task().spawn("sleeper", world.time().sleep(WAIT));
        let endless = async {
            for _ in 0..CALLS_MAX {
                call().await;
            }
            panic!("a loop over `{text}` on {subject} starved another task or a timer");
        };
        let mut endless = pin!(endless);
        while !sleeper.is_finished() {
            world.time().timeout(WAIT, endless.as_mut()).await.unwrap_err();
        }
        // The first call may have waited all that time, and only later ones may be ready.
        world.time().timeout(WAIT, endless).await.unwrap_err();
    }
}

async fn receive_by_poll(stream: &impl TcpStream) {
    if !poll_fn(|cx| is_supported(stream.poll_recv(cx, &mut vec![0]))).await {
        let _ = stream.read(vec![0]).await;
    }
}

async fn send_by_poll(stream: &impl TcpStream) {
    if !poll_fn(|cx| is_supported(stream.poll_send(cx, &[IoSlice::new(b"x")]))).await {
        let _ = stream.write("x").await;
    }
}

fn is_supported<T>(polled: Option<Poll<T>>) -> Poll<bool> {
    polled.map_or(Poll::Ready(false), |poll| poll.map(|_| true))
}

/// Waits for either future, as `select!` does.
async fn race(first: impl Future, second: impl Future) {
    let mut first = pin!(first);
    let mut second = pin!(second);
    poll_fn(|cx| {
        if first.as_mut().poll(cx).is_ready() { Poll::Ready(()) } else { second.as_mut().poll(cx).map(drop) }
    })
    .await;
}

const ANY_PORT: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);
/// Short, because a call on a simulated disk may take only 1 ns.
const WAIT: Duration = Duration::from_micros(20);
/// Ends a loop that no timeout can end. Each call allocates, so this many outlast [`WAIT`] many times.
const CALLS_MAX: u32 = 5_000_000;
