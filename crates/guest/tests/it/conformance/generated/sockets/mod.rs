//! Sequences of socket calls, with both ends in one kernel, and with a provider's network between two.
//!
//! This crate cannot depend on sim, so `programs/integration` runs the same [`script`] on two of sim's nodes.

mod script;

use std::cell::RefCell;
use std::env;
use std::rc::Rc;

use samestep_guest::{Program, RunError};
use samestep_memory_providers::MemoryWorld;
use samestep_provider_traits::{Providers, SeededRandom, TaskProvider};

use self::script::{Kind, Place, Side, Step};
use super::{Difference, Generator, Results, compare};
use crate::conformance::is_simulated;

#[test]
fn sockets_of_one_node_behave_as_on_linux() {
    compare::<OneNode>();
}

#[test]
fn sockets_of_two_kernels_behave_as_on_linux() {
    compare::<TwoKernels>();
}

struct OneNode;

impl Generator for OneNode {
    type Step = Step;
    const NAME: &str = "sockets";
    const SEQUENCES: (u64, u64) = (600, 30_000);
    const BATCH: u64 = 300;

    fn draw(random: &SeededRandom) -> Vec<Step> {
        use Kind::{Tcp, Tcp6, TcpMapped, Udp, Udp6, UnixDatagrams, UnixPackets, UnixStream};
        let kinds = [Tcp, Tcp, Tcp, Tcp6, TcpMapped, Udp, Udp6, UnixStream, UnixPackets, UnixDatagrams];
        script::draw(random, &kinds, false)
    }

    fn perform(steps: &[Step], results: &Results) {
        perform(steps, if is_simulated() { Place::OneNode } else { Place::Linux }, results);
    }
}

struct TwoKernels;

impl Generator for TwoKernels {
    type Step = Step;
    const NAME: &str = "sockets of two kernels";
    const SEQUENCES: (u64, u64) = (300, 15_000);
    const BATCH: u64 = 300;

    fn draw(random: &SeededRandom) -> Vec<Step> {
        script::draw(random, &[Kind::Tcp, Kind::Tcp, Kind::Tcp, Kind::Udp], false)
    }

    fn perform(steps: &[Step], results: &Results) {
        let place = match env::var(SIDE).as_deref() {
            Ok("Client") => Place::Apart(Side::Client, script::LOOPBACKS),
            Ok(_) => Place::Apart(Side::Server, script::LOOPBACKS),
            Err(_) => Place::Linux,
        };
        perform(steps, place, results);
    }

    /// Executables with different host names have separate kernels.
    fn simulate(program: &dyn Fn() -> Program) -> (Result<(), RunError>, Vec<String>) {
        let lines = Side::BOTH.map(|_| Rc::new(RefCell::new(Vec::new())));
        let result = MemoryWorld::new(1).block_on(|providers| {
            let [client, server] = Side::BOTH.map(|side| {
                let (name, lines) = (format!("{side:?}"), Rc::clone(&lines[side as usize]));
                let program = program().host_name(name.to_lowercase()).env(SIDE, &name);
                let program = program.on_line(move |line| lines.borrow_mut().push(line.to_owned()));
                providers.task().spawn(&name, program.run(providers.clone()))
            });
            async move { client.await.unwrap().and(server.await.unwrap()) }
        });
        (result, lines.iter().flat_map(|lines| lines.take()).collect())
    }
}

/// Whether a side has shut down a socket without a connection, and has called connect(2) since.
pub(super) fn connects_after_early_shutdown(difference: &Difference) -> bool {
    let steps = difference
        .before
        .iter()
        .map(|(step, result)| (step, result))
        .chain([(&difference.step, &difference.linux)]);
    let mut of_client = steps.filter(|(step, _)| step.ends_with("Client"));
    difference.step.starts_with("Tcp")
        && of_client.any(|(step, result)| step.contains("Shutdown") && result.contains("NotConnected"))
        && of_client.any(|(step, _)| step.contains("Connect"))
}

fn perform(steps: &[Step], place: Place, results: &Results) {
    script::perform(steps, place, results.case, &mut |step, text| results.record(step, text));
}

const SIDE: &str = "SAMESTEP_GUEST_TEST_SIDE";
