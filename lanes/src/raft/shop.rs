//! A service on whole replicas, for any providers. A client publishes numbered orders, and watches them.

use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use samestep_provider_traits::{
    NetworkProvider, Providers, TaskProvider, TcpListener, TcpStream, TimeProvider,
};
use samestep_replica::sans_io::Invariants;
use samestep_replica::{Events, Machine, Options, Replica, Watch, WatchError};

pub(super) type Fallible<T = ()> = Result<T, Box<dyn Error>>;

/// The number of the last order. A command is the number of the next one, so a retry changes nothing.
#[derive(Default)]
pub(super) struct Orders(u64);

impl Machine for Orders {
    type Reply = u64;

    fn apply(&mut self, command: &[u8], events: &mut Events) -> u64 {
        if command == (self.0 + 1).to_le_bytes() {
            self.0 += 1;
            events.emit(TOPIC, format!("order {}", self.0));
        }
        self.0
    }

    fn snapshot(&self) -> Box<dyn Iterator<Item = Vec<u8>>> {
        Box::new([self.0.to_le_bytes().to_vec()].into_iter())
    }

    fn restore(&mut self, part: &[u8]) -> Result<(), Box<dyn Error + Send + Sync>> {
        self.0 = u64::from_le_bytes(part.try_into()?);
        Ok(())
    }
}

/// The addresses of one node.
#[derive(Clone, Copy)]
pub(super) struct Site {
    pub(super) peers: SocketAddr,
    pub(super) clients: SocketAddr,
}

/// Serves as the node at `sites[number]`, until its disk fails. A reply is the number of the last order, or 0.
pub(super) async fn serve<P: Providers>(
    world: P,
    number: usize,
    sites: Vec<Site>,
    election_timeout: Duration,
    invariants: Invariants,
) -> Fallible {
    let options = Options::new(number as u64 + 1, sites[number].peers.to_string(), SECRET);
    let options = options.founders((1..).zip(sites.iter().map(|site| site.peers.to_string())));
    // A short log, so that nodes that were down get snapshots.
    let options =
        options.dir(format!("node-{number}")).snapshot_bytes(800).election_timeout(election_timeout);
    let replica = Replica::<Orders, P>::open_checked(world.clone(), options, invariants).await?;
    let listener = world.network().bind(sites[number].clients).await?;
    // One call at a time, so that no other task keeps the node alive.
    let mut calls = pin!(async {
        loop {
            let call = async {
                let (stream, _) = listener.accept().await?;
                let (read, command) = stream.read_exact(vec![0; 8]).await;
                read?;
                stream.write_all(replica.propose(command).await.unwrap_or(0).to_le_bytes().to_vec()).await.0
            };
            let _the_client_tries_again = world.time().timeout(CALL_TIMEOUT, call).await;
            world.task().yield_now().await;
        }
    });
    let mut stopped = pin!(replica.stopped());
    Err(std::future::poll_fn(|cx| match calls.as_mut().poll(cx) {
        Poll::Ready(never) => never,
        Poll::Pending => stopped.as_mut().poll(cx),
    })
    .await
    .into())
}

pub(super) struct Shop<P: Providers> {
    world: P,
    sites: Vec<Site>,
    watch: Watch<P>,
    /// The number of the node that has confirmed the last order.
    pub(super) leader: usize,
    pub(super) published: u64,
    /// The events that have arrived.
    pub(super) processed: Vec<String>,
}

impl<P: Providers> Shop<P> {
    pub(super) async fn open(world: P, sites: Vec<Site>) -> Fallible<Self> {
        let deadline = world.time().now() + PROGRESS_TIMEOUT;
        loop {
            match Watch::start(world.clone(), sites.iter().map(|site| site.peers.to_string()), SECRET, TOPIC)
                .await
            {
                Err(WatchError::NoLeader { .. }) if world.time().now() < deadline => {}
                watch => {
                    return Ok(Self {
                        world,
                        sites,
                        watch: watch?,
                        leader: 0,
                        published: 0,
                        processed: Vec::new(),
                    });
                }
            }
        }
    }

    /// Publishes the next order, through any node.
    pub(super) async fn publish(&mut self) -> Fallible {
        let (time, number) = (self.world.time(), self.published + 1);
        let deadline = time.now() + PROGRESS_TIMEOUT;
        while time.now() < deadline {
            let call = async {
                let stream = self.world.network().connect(self.sites[self.leader].clients).await?;
                stream.write_all(number.to_le_bytes().to_vec()).await.0?;
                let (read, reply) = stream.read_exact(vec![0; 8]).await;
                read.map(|()| u64::from_le_bytes(reply.try_into().expect("it has 8 bytes")))
            };
            match time.timeout(CALL_TIMEOUT, call).await.map_err(io::Error::from).flatten() {
                Ok(0) | Err(_) => self.leader = (self.leader + 1) % self.sites.len(),
                Ok(last) if last == number => {
                    self.published = number;
                    return Ok(());
                }
                Ok(last) => {
                    return Err(format!("order {} was confirmed, but {last} is the last", number - 1).into());
                }
            }
            time.sleep(RETRY_PAUSE).await;
        }
        Err(format!("order {number} is not confirmed after {PROGRESS_TIMEOUT:?}").into())
    }

    /// Takes the events of all published orders, which must each come once and in order.
    pub(super) async fn process(&mut self) -> Fallible {
        while (self.processed.len() as u64) < self.published {
            let next = async {
                loop {
                    match self.watch.next().await {
                        Err(WatchError::NoLeader { .. }) => {}
                        event => break event,
                    }
                }
            };
            let event = String::from_utf8(self.world.time().timeout(PROGRESS_TIMEOUT, next).await??)?;
            let expected = format!("order {}", self.processed.len() + 1);
            if event != expected {
                return Err(
                    format!("expected {expected}, got {event}: an event was lost or duplicated").into()
                );
            }
            self.processed.push(event);
        }
        Ok(())
    }
}

const SECRET: &str = "the secret of the lanes, with 32 bytes";
const TOPIC: &str = "orders";
const CALL_TIMEOUT: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_millis(10);
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(300);
