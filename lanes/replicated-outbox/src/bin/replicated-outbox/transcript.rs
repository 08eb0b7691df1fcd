//! Runs one script in simulation, on tokio and on uring-rt. The client must process the same bytes in each.

use std::path::Path;

use clap::Args;
use samestep_replicated_outbox::runtime::{self, RuntimeName};
use samestep_replicated_outbox::service::Result;
use samestep_replicated_outbox::service::script::{Script, ScriptOutput};
use samestep_replicated_outbox::service::stage::{perform_simulated, troubled};
use samestep_sim::WorldConfig;

use crate::processes::{ElectionsName, Nodes};

/// Arguments of the comparison.
#[derive(Args, Debug)]
pub(crate) struct TranscriptArgs {
    /// Run the script of this seed in every environment, and compare the processed events
    #[arg(long, value_name = "SEED", conflicts_with_all = ["kills", "runtime", "simulate"])]
    pub(crate) transcript: Option<u64>,
}

/// Runs the script of `seed` in every environment, and prints the client's lines.
///
/// # Errors
///
/// If two transcripts differ, or an event is lost, duplicated or out of order.
pub(crate) fn run(dir: Option<&Path>, seed: u64) -> Result<()> {
    let script = Script::new(seed);
    println!(
        "the script of seed {seed}: {} events, {} leaders and {} other nodes killed",
        script.events(),
        script.leaders(),
        script.deaths() - script.leaders()
    );
    let first = perform_simulated(WorldConfig::new(seed), &script)?;
    print!("\n{}\n", String::from_utf8_lossy(&first.lines));
    report("simulated, no faults", &first, &first)?;
    for world in 1..=3 {
        let output = perform_simulated(troubled(world), &script)?;
        report(&format!("simulated, network faults of seed {world}"), &first, &output)?;
    }
    for wanted in [RuntimeName::Tokio, RuntimeName::Uring] {
        let (runtime, why) = runtime::available(wanted);
        if let Some(why) = why {
            println!("{why}");
        }
        let scratch = match dir {
            Some(dir) => tempfile::tempdir_in(dir)?,
            None => tempfile::tempdir()?,
        };
        let mut nodes = Nodes::start(scratch.path(), runtime, ElectionsName::OnDemand)?;
        let output = runtime::perform(runtime, &scratch.path().join("client"), &mut nodes, &script)?;
        report(&format!("three processes on {runtime}, SIGKILL"), &first, &output)?;
    }
    println!("\none transcript");
    Ok(())
}

fn report(world: &str, first: &ScriptOutput, output: &ScriptOutput) -> Result<()> {
    println!("{:016x}  {world}; {} duplicates dropped", output.digest, output.duplicates);
    if output.lines == first.lines {
        return Ok(());
    }
    let text = String::from_utf8_lossy(&output.lines);
    Err(format!("{world}: the transcript differs:\n{text}").into())
}
