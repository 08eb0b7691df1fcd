//! Performs one script in simulated worlds, on tokio and on uring-rt, and compares the transcripts.

use std::error::Error;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, Scope, ScopedJoinHandle};

use samestep_lanes_emission::expect;
use samestep_lanes_scenario::Scenario;
use samestep_replay_traits::{Event, LaneContext, LaneError, Transcript};
use samestep_replicated_outbox::runtime::{self, RuntimeName, Server};
use samestep_replicated_outbox::service::addresses;
use samestep_replicated_outbox::service::script::{Script, ScriptOutput, Stage};
use samestep_replicated_outbox::service::stage::{directed, perform_simulated, troubled};
use samestep_sim::WorldConfig;

/// The lines of the events that the client processes must be equal in each world.
pub(crate) const ONE_TRANSCRIPT_FULL: Scenario = Scenario {
    name: "emission/outbox-one-transcript-full",
    about: "one script of events and killed nodes in simulated worlds, on tokio and on uring-rt: the client processes the same bytes",
    run: |context, transcript| {
        one_transcript(&Script::new(context.seed().get()), 3, &RUNTIMES, context, transcript)
    },
};

/// The same for the shortest script, in a simulated world without faults and on uring-rt.
pub(crate) const ONE_TRANSCRIPT: Scenario = Scenario {
    name: "emission/outbox-one-transcript",
    about: "one script of two events and a killed leader in a simulated world and on uring-rt: the client processes the same bytes",
    run: |context, transcript| one_transcript(&Script::shortest(), 0, &RUNTIMES[1..], context, transcript),
};

fn one_transcript(
    script: &Script,
    faulty_worlds: u64,
    runtimes: &[(&str, RuntimeName)],
    context: &LaneContext,
    transcript: &mut Transcript,
) -> Result<(), LaneError> {
    if !cfg!(target_os = "linux") {
        return Err(LaneError::skipped("uring-rt is for Linux"));
    }
    let failed = |world: &str, error: &dyn Error| LaneError::failed(format!("{world}: {error}"));
    let event = Event::new("script").field("events", script.events()).field("killed", script.deaths());
    transcript.event(&event.field("leaders", script.leaders()));
    let fault_free = perform_simulated(WorldConfig::new(1), script);
    let fault_free = fault_free.map_err(|error| failed("simulated", error.as_ref()))?;
    String::from_utf8_lossy(&fault_free.lines).lines().for_each(|line| transcript.line(line));
    let mut compare = |world: &str, output: &ScriptOutput| {
        transcript.event(&Event::new(world).field("lines", format_args!("{:016x}", output.digest)));
        expect(world, &String::from_utf8_lossy(&output.lines), &String::from_utf8_lossy(&fault_free.lines))
    };
    compare("simulated", &fault_free)?;
    for world in 1..=faulty_worlds {
        let output = perform_simulated(troubled(world), script);
        compare("troubled", &output.map_err(|error| failed("troubled", error.as_ref()))?)?;
    }
    for &(name, on) in runtimes {
        let output = perform_on_threads(on, &context.scratch().join(name), script);
        compare(name, &output.map_err(|error| failed(name, error.as_ref()))?)?;
    }
    Ok(())
}

/// Performs `script` with each node on its own thread and the client on this one.
fn perform_on_threads(on: RuntimeName, dir: &Path, script: &Script) -> Result<ScriptOutput, Box<dyn Error>> {
    thread::scope(|scope| {
        let mut stage =
            Threads { scope, on, dir: dir.to_owned(), addresses: addresses::free(NODES)?, nodes: Vec::new() };
        for number in 1..=NODES as u64 {
            let node = stage.spawn(number);
            stage.nodes.push(Some(node));
        }
        let output = runtime::perform(on, &dir.join("client"), &mut stage, script);
        for number in 1..=NODES as u64 {
            stage.kill(number)?;
        }
        output
    })
}

/// Nodes on threads.
struct Threads<'scope, 'env> {
    scope: &'scope Scope<'scope, 'env>,
    on: RuntimeName,
    dir: PathBuf,
    addresses: Vec<SocketAddr>,
    nodes: Vec<Option<Running<'scope>>>,
}

struct Running<'scope> {
    is_over: Arc<AtomicBool>,
    thread: ScopedJoinHandle<'scope, Result<(), String>>,
}

impl<'scope> Threads<'scope, '_> {
    fn spawn(&self, number: u64) -> Running<'scope> {
        let dir = self.dir.join(format!("node-{number}"));
        let (on, nodes, is_over) = (self.on, self.addresses.clone(), Arc::new(AtomicBool::new(false)));
        let kill = Arc::clone(&is_over);
        let thread = self.scope.spawn(move || {
            let server = Server { id: number, nodes, settings: directed(), kill: Some(&kill) };
            server.serve(on, &dir).map_err(|error| error.to_string())
        });
        Running { is_over, thread }
    }
}

impl Stage for Threads<'_, '_> {
    fn kill(&mut self, node: u64) -> Result<(), Box<dyn Error>> {
        let running = self.nodes[usize::try_from(node - 1)?].take().ok_or("the node does not run")?;
        running.is_over.store(true, Ordering::Relaxed);
        Ok(running.thread.join().map_err(|_| "a node panicked")??)
    }

    fn start(&mut self, node: u64) -> Result<(), Box<dyn Error>> {
        self.nodes[usize::try_from(node - 1)?] = Some(self.spawn(node));
        Ok(())
    }

    fn addresses(&self) -> Vec<SocketAddr> {
        self.addresses.clone()
    }
}

/// If the script fails, the threads must still end.
impl Drop for Threads<'_, '_> {
    fn drop(&mut self) {
        for running in self.nodes.iter().flatten() {
            running.is_over.store(true, Ordering::Relaxed);
        }
    }
}

const RUNTIMES: [(&str, RuntimeName); 2] = [("tokio", RuntimeName::Tokio), ("uring", RuntimeName::Uring)];
const NODES: usize = 3;
