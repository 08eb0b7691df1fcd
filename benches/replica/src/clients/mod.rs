//! The clients of the servers' rows. One thread makes the same load for all servers.

pub(crate) mod etcd;
pub(crate) mod resp;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use samestep_bench_harness::Rng;

use crate::load::{Laps, Timing};
use crate::row::{Call, Row};
use crate::{PATIENCE, Result};

/// A connection to one node.
pub(crate) trait Client: Sized + Send + 'static {
    async fn connect(port: u16) -> Result<Self>;
    async fn leads(&mut self) -> Result<bool>;
    /// Sets each key to [`VALUE`], in one pipeline if the protocol has them.
    fn set(&mut self, keys: &[String]) -> impl Future<Output = Result<()>> + Send;
    /// Linearizable reads, which must return [`VALUE`].
    fn get(&mut self, keys: &[String]) -> impl Future<Output = Result<()>> + Send;
    /// Starts a watch of all keys, and a task that counts its events.
    async fn watch(self, events: Arc<AtomicUsize>) -> Result<()>;
}

pub(crate) fn leads<C: Client>(port: u16) -> bool {
    block_on(async { C::connect(port).await?.leads().await }).unwrap_or(false)
}

/// Sets all keys.
pub(crate) fn fill<C: Client>(port: u16) -> Result<()> {
    let keys: Vec<_> = (0..KEYS).map(key).collect();
    block_on(try_join_all(keys.chunks(64).map(async |keys| C::connect(port).await?.set(keys).await)))
        .map(drop)
}

pub(crate) fn run<C: Client>(port: u16, row: Row, millis: u64) -> Result<Timing> {
    block_on(async {
        let clients = try_join_all((0..row.callers).map(|_| C::connect(port))).await?;
        let events = Arc::new(AtomicUsize::new(0));
        if row.call == Call::Subscribe {
            C::connect(port).await?.watch(Arc::clone(&events)).await?;
        }
        let began = Instant::now();
        let call = |(number, mut client): (u64, C)| {
            tokio::spawn(async move {
                let (mut rng, mut laps) =
                    (Rng::new(number), Laps::until(began + Duration::from_millis(millis)));
                loop {
                    let keys: Vec<_> = (0..row.size).map(|_| key(rng.below(KEYS))).collect();
                    if row.call == Call::Get {
                        client.get(&keys).await?
                    } else {
                        client.set(&keys).await?
                    }
                    if !laps.lap() {
                        return Result::Ok(laps);
                    }
                }
            })
        };
        let callers = try_join_all((0..).zip(clients).map(call)).await?.into_iter().collect::<Result<_>>()?;
        let mut timing = Timing::of(callers, row.size, began.elapsed());
        while row.call == Call::Subscribe && events.load(Ordering::Relaxed) != timing.requests {
            if began.elapsed() > Duration::from_millis(millis) + PATIENCE {
                return Err(
                    format!("the watcher got {events:?} events for {} writes", timing.requests).into()
                );
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
            timing.seconds = began.elapsed().as_secs_f64();
        }
        Ok(timing)
    })
}

fn block_on<T>(future: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(future)
}

fn key(number: u64) -> String {
    format!("key {number}")
}

const KEYS: u64 = 4096;
pub(crate) const VALUE: [u8; 256] = [b'v'; 256];
