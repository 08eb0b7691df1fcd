//! Performs one script in simulated worlds, on tokio and on uring-rt, and compares the transcripts.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use samestep_lanes_emission::{Rng, expect};
use samestep_lanes_scenario::Scenario;
use samestep_provider_traits::{JoinHandle, Providers, TaskProvider, TimeProvider};
use samestep_replay_traits::{Event, LaneContext, LaneError, Transcript};
use samestep_replica::sans_io::Invariants;
use samestep_sim::{Down, NetworkFaults, PartitionStrategy, SimWorld, WorldConfig};
use samestep_tokio_providers::{TokioProviders, TokioRuntime};

use super::addresses;
use super::shop::{self, Fallible, Shop, Site};

/// The events that the client processes must be equal in each world.
pub(crate) const ONE_TRANSCRIPT_FULL: Scenario = Scenario {
    name: "emission/outbox-one-transcript-full",
    about: "one script of events and killed nodes in simulated worlds, on tokio and on uring-rt: the client processes the same bytes",
    run: |context, transcript| {
        let mut rng = Rng::new(context.seed());
        // The leader dies in every other phase.
        let phase = |number: usize| Phase { victim: number % 2 * (1 + number / 2), events: 1 + rng.below(6) };
        one_transcript(&[0, 1, 2, 3].map(phase), 3, &RUNTIMES, context, transcript)
    },
};

/// The same for the shortest script, in a simulated world without faults and on uring-rt.
pub(crate) const ONE_TRANSCRIPT: Scenario = Scenario {
    name: "emission/outbox-one-transcript",
    about: "one script of two events and a killed leader in a simulated world and on uring-rt: the client processes the same bytes",
    run: |context, transcript| {
        one_transcript(&[Phase { victim: 0, events: 1 }], 0, &RUNTIMES[1..], context, transcript)
    },
};

/// A node dies, the client publishes some events, and the node starts again.
#[derive(Clone, Copy)]
struct Phase {
    /// The distance of the node's number from that of the leader.
    victim: usize,
    events: u64,
}

type Runtime = fn(&Path, &[Phase]) -> Fallible<Vec<String>>;

fn one_transcript(
    script: &[Phase],
    faulty_worlds: u64,
    runtimes: &[(&str, Runtime)],
    context: &LaneContext,
    transcript: &mut Transcript,
) -> Result<(), LaneError> {
    if !cfg!(target_os = "linux") {
        return Err(LaneError::skipped("uring-rt is for Linux"));
    }
    let named = |world: &str, output: Fallible<_>| {
        output.map_err(|error| LaneError::failed(format!("{world}: {error}")))
    };
    let fault_free = named("simulated", simulated(WorldConfig::new(1), script))?;
    for line in &fault_free {
        transcript.line(line);
    }
    let mut compare = |world: &str, output| {
        transcript.event(&Event::new(world).field("events", fault_free.len()));
        expect(world, &named(world, output)?, &fault_free)
    };
    for seed in 1..=faulty_worlds {
        let faults = NetworkFaults {
            partitions_per_second: 1.0,
            partition_strategies: vec![PartitionStrategy::Random],
            clogs_per_second: 5.0,
            closes_per_second: 3.0,
            half_opens_per_second: 0.5,
            ..NetworkFaults::default()
        };
        compare("troubled", simulated(WorldConfig::new(seed).network_faults(faults), script))?;
    }
    for (name, run) in runtimes {
        let dir = context.scratch().join(name);
        std::fs::create_dir_all(&dir)?;
        compare(name, run(&dir, script))?;
    }
    Ok(())
}

/// Returns the events that the client has processed. `switch` starts or kills the node with a number.
async fn perform<P: Providers>(
    world: P,
    sites: Vec<Site>,
    script: &[Phase],
    mut switch: impl FnMut(usize, bool),
) -> Fallible<Vec<String>> {
    (0..NODES).for_each(|number| switch(number, true));
    let mut shop = Shop::open(world, sites).await?;
    shop.publish().await?;
    for phase in script {
        let victim = (shop.leader + phase.victim) % NODES;
        switch(victim, false);
        for _ in 0..phase.events {
            shop.publish().await?;
        }
        shop.process().await?;
        switch(victim, true);
    }
    (0..NODES).for_each(|number| switch(number, false));
    Ok(shop.processed)
}

/// A killed node loses power, and all data that was not synced.
fn simulated(config: WorldConfig, script: &[Phase]) -> Fallible<Vec<String>> {
    let world = SimWorld::with_config(config);
    let ip =
        |number: usize| IpAddr::from(Ipv4Addr::from_bits(0x0a00_0001 + u32::try_from(number).unwrap_or(0)));
    let site =
        |number| Site { peers: SocketAddr::new(ip(number), 7), clients: SocketAddr::new(ip(number), 8) };
    let sites: Vec<_> = (0..NODES).map(site).collect();
    let nodes: Vec<_> =
        (0..=NODES).map(|number| world.add_node(&format!("node {number}"), ip(number))).collect();
    let (client, weak, invariants, mut is_down) =
        (nodes[NODES], world.downgrade(), Invariants::default(), [false; NODES]);
    let (providers, script, all) = (world.providers(client), script.to_vec(), sites.clone());
    let switch = move |number: usize, is_up: bool| {
        let (world, node) = (weak.upgrade().expect("the world runs this task"), nodes[number]);
        if !is_up {
            is_down[number] = true;
            return world.kill(node, Down::Crash);
        }
        if is_down[number] {
            world.boot(node);
        }
        let serve = shop::serve(
            world.providers(node),
            number,
            all.clone(),
            Duration::from_millis(300),
            invariants.clone(),
        );
        drop(world.spawn(Some(node), "node", async { panic!("a node has ended: {:?}", serve.await) }));
    };
    let mut director = world
        .spawn(Some(client), "director", async move { perform(providers, sites, &script, switch).await });
    world.block_on(&mut director).ok_or("the simulated world is deadlocked")??
}

/// The nodes are tasks of one thread, with real sockets and files. A killed one is dropped between two of its steps.
async fn on_tasks<P: Providers>(world: P, script: &[Phase]) -> Fallible<Vec<String>> {
    let addresses = addresses::free(2 * NODES)?;
    let sites: Vec<_> = addresses.chunks(2).map(|pair| Site { peers: pair[0], clients: pair[1] }).collect();
    let (invariants, mut tasks) = (Invariants::default(), [const { None }; NODES]);
    let switch = |number: usize, is_up: bool| {
        let (own, sites, invariants) = (world.clone(), sites.clone(), invariants.clone());
        let node = async move {
            // The tasks of the last start may still have the log or a port.
            while shop::serve(own.clone(), number, sites.clone(), ELECTION_TIMEOUT, invariants.clone())
                .await
                .is_err()
            {
                own.time().sleep(ELECTION_TIMEOUT / 10).await;
            }
        };
        let old = std::mem::replace(&mut tasks[number], is_up.then(|| world.task().spawn("node", node)));
        old.as_ref().inspect(|task| JoinHandle::abort(*task));
    };
    perform(world.clone(), sites.clone(), script, switch).await
}

fn on_tokio(dir: &Path, script: &[Phase]) -> Fallible<Vec<String>> {
    TokioRuntime::new()?.block_on(on_tasks(TokioProviders::new(dir, 1), script))
}

#[cfg(target_os = "linux")]
fn on_uring(dir: &Path, script: &[Phase]) -> Fallible<Vec<String>> {
    use samestep_uring_rt::{DriverChoice, Runtime};

    let runtime = Runtime::builder().driver(DriverChoice::RingOrThreads).build()?;
    let output = runtime.block_on(on_tasks(runtime.providers(dir, 1)?, script));
    runtime.shutdown()?;
    output
}

#[cfg(not(target_os = "linux"))]
fn on_uring(_: &Path, _: &[Phase]) -> Fallible<Vec<String>> {
    Err("uring-rt needs Linux".into())
}

const RUNTIMES: [(&str, Runtime); 2] = [("tokio", on_tokio), ("uring", on_uring)];
const NODES: usize = 3;
/// Each kill of a leader costs the lane this much real time.
const ELECTION_TIMEOUT: Duration = Duration::from_millis(60);
