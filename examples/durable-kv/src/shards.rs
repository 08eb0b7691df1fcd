//! Runs one store on each shard of uring-rt, and distributes the clients among the shards.

use std::io::Write;
use std::net::SocketAddr;
use std::pin::pin;
use std::rc::Rc;

use futures_util::future::{FutureExt, select};
use samestep_durable_kv::clients::{self, Permit};
use samestep_durable_kv::router::Router;
use samestep_durable_kv::store::Store;
use samestep_durable_kv::{Error, connection};
use samestep_provider_traits::{NetworkProvider, Providers, TaskProvider, TcpListener, TcpStream};
use samestep_uring_rt::{CallError, DriverChoice, Runtime, Shard, Sharded, UringProviders, run_shards};

/// Serves GET, SET, DEL and PING to Redis clients. Each confirmed write is durable, so any signal may end the server.
#[derive(Clone, Debug, clap::Parser)]
pub(crate) struct Options {
    /// Existing directory for the logs
    dir: std::path::PathBuf,
    /// Address to listen on; port 0 picks a free port
    #[arg(long, default_value = "127.0.0.1:6380")]
    listen: SocketAddr,
    /// Number of shards, each with a thread and a log; a directory keeps the number of its first start
    #[arg(long, default_value = "1")]
    shards: std::num::NonZeroUsize,
    /// Size of each file of a log, and the least garbage that starts a compaction; each shard reserves two
    #[arg(long, default_value_t = 16 << 20)]
    segment_bytes: u64,
}

/// The state of one shard.
struct Part {
    shard: Shard,
    world: UringProviders,
    store: Store<UringProviders>,
}

pub(crate) fn run(options: Options) -> Result<(), Error> {
    // Without io_uring, as in many containers, all shards use threads.
    let builder = Runtime::builder().driver(DriverChoice::RingOrThreads);
    let ended = run_shards(options.shards.get(), &builder, move |shard| run_shard(shard, options.clone()))?;
    ended.into_iter().collect()
}

/// Returns the error of this shard, or `Ok` if another shard has ended first.
async fn run_shard(shard: Shard, options: Options) -> Result<(), Error> {
    let world = shard.providers(&options.dir, 0)?;
    let store = Store::open(&world, shard.number(), shard.count(), options.segment_bytes).await?;
    let part = Rc::new(Part { shard: shard.clone(), world, store });
    let parts = match Sharded::join(&shard, Rc::clone(&part)).await {
        Err(CallError::Ended { .. }) => return Ok(()),
        joined => joined?,
    };
    if shard.number() == 0 {
        let listener = part.world.network().bind(options.listen).await;
        let listener = listener.map_err(|error| format!("cannot listen on {}: {error}", options.listen))?;
        let clients_max = clients::clients_max(|_| 32 * (1 + shard.count()))?;
        let _may_be_closed = writeln!(std::io::stdout(), "listening on {}", listener.local_addr()?);
        drop(part.world.task().spawn("accept", accept(listener, clients_max, Rc::clone(&part), parts)));
    }
    let other_shard_ends = shard.ended_shard().map(|_| Ok(()));
    select(pin!(part.store.maintain()), pin!(other_shard_ends)).await.factor_first().0
}

/// Moves each new connection to the next shard.
async fn accept(listener: impl TcpListener, clients_max: usize, own: Rc<Part>, parts: Sharded<Part>) {
    let mut target = 0;
    clients::accept(own.world.time(), listener, clients_max, async |stream, permit| {
        let Some((socket, _nothing_was_read)) = stream.detach().await else { return };
        let all = parts.clone();
        let start = async |part: Rc<Part>| {
            drop(part.world.task().spawn("client", serve(socket, permit, part.clone(), all)));
        };
        let _fails_only_at_the_end = parts.invoke_on(target, start).await;
        target = (target + 1) % own.shard.count();
    })
    .await;
}

async fn serve(
    socket: std::net::TcpStream,
    permit: Permit,
    own: Rc<Part>,
    parts: Sharded<Part>,
) -> Result<(), Error> {
    let execute = async |owner, commands| {
        if owner == own.shard.number() {
            return own.store.execute(commands).await;
        }
        parts.invoke_on(owner, async |part| part.store.execute(commands).await).await?
    };
    let router = Router { shard_count: own.shard.count(), execute };
    connection::serve(own.world.network().stream_from(socket)?, permit, router).await
}
