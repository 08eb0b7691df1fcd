//! A counter on the crate replica, with default options.

use std::pin::pin;
use std::rc::Rc;
use std::time::{Duration, Instant};

use futures_util::future::{Either, select, try_join_all};
use samestep_provider_traits::{Providers, TaskProvider};
use samestep_replica::{Events, Follower, Handle, Machine, Options, Replica, Watch, WatchError};
use samestep_uring_rt::{Runtime, UringProviders};
use tokio::sync::watch;

use super::{Node, Order, answer, next_order, payload};
use crate::Result;
use crate::load::{Laps, Timing};
use crate::row::{Call, Row, WATCHERS};

#[derive(Default)]
struct Counter(u64);

impl Machine for Counter {
    type Reply = u64;

    fn apply(&mut self, command: &[u8], events: &mut Events) -> u64 {
        self.0 += 1;
        events.emit(TOPIC, command);
        self.0
    }

    fn snapshot(&self) -> Box<dyn Iterator<Item = Vec<u8>>> {
        Box::new([self.0.to_le_bytes().to_vec()].into_iter())
    }

    fn restore(&mut self, part: &[u8]) -> Result<()> {
        self.0 = u64::from_le_bytes(part.try_into()?);
        Ok(())
    }
}

fn options(node: &Node) -> Options {
    let founders = [1, 2, 3].map(|id| (id.into(), node.address(id)));
    Options::new(node.id.into(), node.address(node.id), SECRET).founders(founders).dir(node.id.to_string())
}

pub(super) fn run(node: &Node) -> Result<()> {
    let runtime = Runtime::new()?;
    let world = runtime.providers(&node.dir, node.id.into())?;
    runtime.block_on(async {
        let replica = Replica::<Counter, _>::open(world.clone(), options(node)).await?;
        loop {
            match world.task().run_blocking(next_order).await? {
                Order::Run(row, millis) => answer(run_row(&world, &replica, row.parse()?, millis).await?),
                _ => answer(replica.metrics().leader == Some(node.id.into())),
            }
        }
    })
}

async fn run_row(
    world: &UringProviders,
    replica: &Replica<Counter, UringProviders>,
    row: Row,
    millis: u64,
) -> Result<Timing> {
    let (command, first) = (Rc::<[u8]>::from(payload(row.size)), replica.read(|counter| counter.0).await?);
    let follower = if row.call == Call::Follow { Some(replica.follow("", |_| ()).await?.1) } else { None };
    let (goal, began) = (watch::Sender::new(0), Instant::now());
    let follower = follower.map(|mut follower| {
        let goal = goal.subscribe();
        world
            .task()
            .spawn("follower", async move { count(async || Follower::next(&mut follower).await, goal).await })
    });
    let call = |_| {
        let (replica, command) = (replica.clone(), Rc::clone(&command));
        world.task().spawn("caller", async move {
            let mut laps = Laps::until(began + Duration::from_millis(millis));
            loop {
                match row.call {
                    Call::Read => replica.read(|counter| counter.0).await?,
                    _ => replica.propose(&command).await?,
                };
                if !laps.lap() {
                    return Result::Ok(laps);
                }
            }
        })
    };
    let mut callers = Vec::new();
    for caller in (0..row.callers).map(call).collect::<Vec<_>>() {
        callers.push(caller.await??);
    }
    let mut timing = Timing::of(callers, 1, began.elapsed());
    if let Some(follower) = follower {
        let ended = Instant::now();
        goal.send_replace(timing.requests);
        follower.await??;
        timing.seconds += ended.elapsed().as_secs_f64();
    }
    let applied = replica.read(|counter| counter.0).await? - first;
    assert!(row.call == Call::Read || applied == timing.requests as u64, "each command must apply once");
    Ok(timing)
}

/// The node has a thread of its own, and its callers are tasks of a multi-threaded runtime.
pub(super) fn run_on_tokio(node: &Node) -> Result<()> {
    let runtime = tokio::runtime::Runtime::new()?;
    let handle = runtime.block_on(Handle::<Counter>::spawn(&node.dir, options(node)))?;
    loop {
        let Order::Run(row, millis) = next_order() else {
            answer(handle.metrics().leader == Some(node.id.into()));
            continue;
        };
        let row: Row = row.parse()?;
        let (command, began) = (bytes::Bytes::from(payload(row.size)), Instant::now());
        let call = |_| {
            let (handle, command) = (handle.clone(), command.clone());
            runtime.spawn(async move {
                let mut laps = Laps::until(began + Duration::from_millis(millis));
                while handle.propose(&command).await.map(|_| laps.lap())? {}
                Result::Ok(laps)
            })
        };
        let callers = runtime.block_on(try_join_all((0..row.callers).map(call)))?;
        answer(Timing::of(callers.into_iter().collect::<Result<_>>()?, 1, began.elapsed()));
    }
}

pub(super) fn run_watchers(node: &Node) -> Result<()> {
    let runtime = Runtime::new()?;
    let world = runtime.providers(&node.dir, 0)?;
    runtime.block_on(async {
        let (mut watchers, mut watches) = (Vec::new(), Vec::new());
        let mut goal = watch::Sender::new(0);
        loop {
            let (order, began) = (world.task().run_blocking(next_order).await?, Instant::now());
            match order {
                Order::Watch => {
                    goal = watch::Sender::new(0);
                    let start =
                        |_| Watch::start(world.clone(), [1, 2, 3].map(|id| node.address(id)), SECRET, TOPIC);
                    while watchers.len() < WATCHERS {
                        for mut watch in try_join_all((0..50).map(start)).await? {
                            let goal = goal.subscribe();
                            let watcher =
                                async move { count(async || watch.next().await, goal).await.map(|()| watch) };
                            watchers.push(world.task().spawn("watcher", watcher));
                        }
                    }
                }
                Order::Await(events) => {
                    goal.send_replace(events);
                    for watcher in watchers.drain(..) {
                        watches.push(watcher.await??);
                    }
                }
                _ => drop(try_join_all(watches.drain(..).map(Watch::cancel)).await?),
            }
            answer(began.elapsed().as_secs_f64());
        }
    })
}

/// Takes events until the goal is known, and their number has reached it.
async fn count<T>(
    mut next: impl AsyncFnMut() -> std::result::Result<T, WatchError>,
    mut goal: watch::Receiver<usize>,
) -> Result<()> {
    let mut events = 0;
    let until_failure = async {
        loop {
            match next().await {
                Ok(_) => events += 1,
                Err(error) => return error,
            }
        }
    };
    if let Either::Left((error, _)) = select(pin!(until_failure), pin!(goal.changed())).await {
        return Err(error.into());
    }
    let goal = *goal.borrow();
    for _ in events..goal {
        next().await?;
    }
    Ok(())
}

const SECRET: &str = "the secret of a benchmark, 32 bytes";
const TOPIC: &str = "count";
