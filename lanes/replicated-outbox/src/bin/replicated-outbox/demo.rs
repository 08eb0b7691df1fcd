//! Starts three processes and a client, and kills leaders.

use std::cell::RefCell;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use clap::Args;
use samestep_provider_traits::{JoinHandle, Providers, TaskProvider, TimeProvider};
use samestep_replicated_outbox::runtime::{self, Program, RuntimeName};
use samestep_replicated_outbox::service::Result;
use samestep_replicated_outbox::service::client::{self, ClientOptions, Progress};
use samestep_replicated_outbox::service::script::Stage;

use crate::processes::{ElectionsName, Nodes};

/// Arguments of the demo.
#[derive(Args, Debug)]
pub(crate) struct DemoArgs {
    /// Number of leaders to kill, one after another
    #[arg(long, default_value_t = 3)]
    kills: u64,
    /// Runtime of the nodes and the client
    #[arg(long, value_enum, default_value_t = RuntimeName::Tokio)]
    runtime: RuntimeName,
    /// Directory in which a temporary directory for the logs is created [default: the system's temporary directory]
    #[arg(long)]
    pub(crate) dir: Option<PathBuf>,
}

pub(crate) fn run(args: &DemoArgs) -> Result<()> {
    let scratch = match &args.dir {
        Some(dir) => tempfile::tempdir_in(dir)?,
        None => tempfile::tempdir()?,
    };
    let (runtime, why) = runtime::available(args.runtime);
    if let Some(why) = why {
        println!("{why}\nGoing on with {runtime}.\n");
    }
    let show = Demo { dir: scratch.path(), kills: args.kills, runtime };
    runtime::run(runtime, &scratch.path().join("client"), 0, show)?
}

struct Demo<'a> {
    dir: &'a Path,
    kills: u64,
    runtime: RuntimeName,
}

impl Program for Demo<'_> {
    type Output = Result<()>;

    async fn run<P: Providers>(self, world: P) -> Result<()> {
        show(world, self).await
    }
}

async fn show<P: Providers>(world: P, Demo { dir, kills, runtime }: Demo<'_>) -> Result<()> {
    let time = world.time();
    let mut nodes = Nodes::start(dir, runtime, ElectionsName::ByTime)?;
    println!("three nodes on {runtime} at {:?}, a log on each disk", nodes.addresses());
    let progress = Rc::new(RefCell::new(Progress::default()));
    let running =
        client::run(world.clone(), nodes.addresses(), ClientOptions::default(), Rc::clone(&progress));
    let client =
        world.task().spawn("client", async move { running.await.map_err(|error| error.to_string()) });
    let started = time.now();
    for kill in 1..=kills {
        // Wait for a leader, and for some events from it.
        let (leader, term) = loop {
            wait(&world, &client, &progress, |progress| progress.leader.is_some()).await?;
            let (found, processed) = (progress.borrow().leader, progress.borrow().processed);
            if let Some(leader) = found {
                let far = processed + EVENTS_BETWEEN;
                wait(&world, &client, &progress, |progress| {
                    progress.processed >= far || progress.leader != Some(leader)
                })
                .await?;
                if progress.borrow().leader == Some(leader) {
                    break leader;
                }
            }
        };
        nodes.kill(leader)?;
        let died = time.now();
        wait(&world, &client, &progress, |progress| progress.leader.is_some_and(|(_, found)| found > term))
            .await?;
        let took = time.now().saturating_sub(died).as_millis();
        Stage::start(&mut nodes, leader)?;
        let now = progress.borrow();
        let next = now.leader.map_or(0, |(node, _)| node);
        println!(
            "kill {kill:>3}: node {leader} (term {term}) -> node {next} after {took} ms; {} processed, {} duplicates dropped",
            now.processed, now.duplicates
        );
    }
    progress.borrow_mut().is_stopping = true;
    wait(&world, &client, &progress, Progress::is_done).await?;
    client.await??;
    let took = time.now().saturating_sub(started).as_secs_f64();
    let now = progress.borrow();
    println!(
        "\n{kills} leaders killed in {took:.1} s: {} events published, {} processed, each once and in order",
        now.published, now.processed
    );
    println!(
        "0 lost, 0 doubled; {} duplicates and {} late leaders' deliveries were dropped",
        now.duplicates, now.fenced
    );
    if now.processed == now.published { Ok(()) } else { Err("not everything was processed".into()) }
}

/// Waits until `condition` returns true. Fails if the client has failed, or after [`PROGRESS_TIMEOUT`].
async fn wait<P: Providers>(
    world: &P,
    client: &impl JoinHandle<std::result::Result<(), String>>,
    progress: &Rc<RefCell<Progress>>,
    condition: impl Fn(&Progress) -> bool,
) -> Result<()> {
    let deadline = world.time().now() + PROGRESS_TIMEOUT;
    while !condition(&progress.borrow()) {
        if client.is_finished() {
            return Err(format!("the client failed: {}", progress.borrow().failure).into());
        }
        if world.time().now() > deadline {
            return Err(format!("still waiting after {PROGRESS_TIMEOUT:?}: {:?}", progress.borrow()).into());
        }
        world.time().sleep(Duration::from_millis(2)).await;
    }
    Ok(())
}

/// Minimum number of events processed between two kills.
const EVENTS_BETWEEN: u64 = 10;
/// An election takes half a second, on a busy machine longer.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(300);

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::rc::Rc;

    use samestep_provider_traits::{Providers, TaskProvider};
    use samestep_tokio_providers::{TokioProviders, TokioRuntime};

    use super::{Progress, wait};

    /// The client fails on one of the last events, when it is already asked to end.
    #[test]
    fn the_error_of_the_client_is_reported_at_once() {
        let dir = tempfile::tempdir().expect("there is a temporary directory");
        let world = TokioProviders::new(dir.path(), 0);
        let failure = "event 7 was lost".to_owned();
        let progress = Progress { failure, is_stopping: true, ..Progress::default() };
        let progress = Rc::new(RefCell::new(progress));
        let outcome = TokioRuntime::new().expect("the runtime starts").block_on(async {
            let client = world.task().spawn("client", async { Err(String::new()) });
            wait(&world, &client, &progress, |_| false).await
        });
        assert_eq!(outcome.expect_err("it waits in vain").to_string(), "the client failed: event 7 was lost");
    }
}
