//! The harness finds and shrinks planted differences.

use samestep_provider_traits::{RandomProvider, SeededRandom};
use samestep_test_support::require;

use super::{Generator, Results, compare, find};
use crate::conformance::is_simulated;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Step {
    Idle,
    Arm,
    /// Differs after `Arm`.
    Read,
    /// Ends the program on a node, after `Arm`.
    Exit,
    /// Differs, and has a row in the table.
    Excused,
}

struct Planted<const HAS_DEFECTS: bool>;

impl<const HAS_DEFECTS: bool> Generator for Planted<HAS_DEFECTS> {
    type Step = Step;
    const NAME: &str = "planted";
    const SEQUENCES: (u64, u64) = (12, 12);

    fn draw(random: &SeededRandom) -> Vec<Step> {
        let last = [Step::Read, Step::Exit, Step::Excused][random.random_range(0..3_usize)];
        vec![Step::Idle, Step::Read, Step::Arm, Step::Idle, last, Step::Idle]
    }

    fn perform(steps: &[Step], results: &Results) {
        for (index, step) in steps.iter().enumerate() {
            let is_armed = HAS_DEFECTS && is_simulated() && steps[..index].contains(&Step::Arm);
            match step {
                Step::Exit if is_armed => std::process::exit(3),
                Step::Read => results.record(index, is_armed),
                Step::Excused => results.record(index, is_simulated()),
                _ => results.record(index, "done"),
            }
        }
    }
}

#[test]
fn known_differences_pass() {
    compare::<Planted<false>>();
}

#[test]
fn new_differences_are_shrunk() {
    let findings = find::<Planted<true>>();
    require!(crate::node::support());
    let mut steps: Vec<_> = findings.iter().map(|it| it.split_once('\n').unwrap().1).collect();
    steps.sort_unstable();
    let [exit, read] = steps[..] else { panic!("{findings:#?}") };
    assert!(exit.starts_with("  Arm: done\n  Exit\n    Linux: done\n    node:  failed: "), "{exit}");
    assert_eq!(read, "  Arm: done\n  Read\n    Linux: false\n    node:  true\n");
}
