//! Looks for differences between simulated runs, and for their cause.
//!
//! A simulated run is a function of its conditions. So one further run confirms a cause, where native runs need many.

use serde::{Deserialize, Serialize};

use crate::plan::factor::Factor;
use crate::verdict::compare::first_difference;
use crate::verdict::diagnosis::{Cause, Diagnosis};

/// The result of the simulated runs of a lane.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "result", rename_all = "snake_case")]
pub(crate) enum Simulation {
    /// The transcripts of the base run, and of the run with the factors of the diagnosis.
    Differed { diagnosis: Diagnosis, transcripts: [String; 2] },
    Agreed {
        run_count: u32,
        /// The first line in which they differ from native runs that agree. A part of the command may then have failed.
        deviating_line: Option<usize>,
    },
    /// There are no simulated runs to compare, for this reason.
    Unavailable { why: String },
}

impl Simulation {
    /// The result of two shards together.
    pub(crate) fn merge(self, other: Self) -> Self {
        match (self, other) {
            (differed @ Self::Differed { .. }, _) | (_, differed @ Self::Differed { .. }) => differed,
            (agreed @ Self::Agreed { .. }, _) | (_, agreed) => agreed,
        }
    }
}

/// A run on a node that has ended.
pub(crate) struct NodeRun {
    pub(crate) text: String,
    /// The failure of its command.
    pub(crate) failure: Option<String>,
}

/// Runs the base iteration on a node, with `factors` from the iteration `other`. The error says why there is no
/// transcript.
pub(crate) type RunOnNode<'a> = dyn FnMut(u32, &[Factor]) -> Result<NodeRun, String> + 'a;

/// The iterations of a search.
#[derive(Clone, Copy)]
pub(crate) struct Iterations<'a> {
    pub(crate) base: u32,
    /// Each gives all of [`Factor::SIMULATED`] to one run.
    pub(crate) others: &'a [u32],
    /// Its date is that of the native runs.
    pub(crate) today: u32,
}

/// Compares the base iteration with the others. `native` is the transcript of the native runs, if they agree.
pub(crate) fn search(
    iterations: Iterations<'_>,
    native: Option<&str>,
    run: &mut RunOnNode<'_>,
) -> Simulation {
    let mut find = || {
        let NodeRun { text, failure } = run(iterations.base, &[])?;
        Search { run, base: iterations.base, text, run_count: 1 }.find(iterations, failure, native)
    };
    find().unwrap_or_else(|why| Simulation::Unavailable { why })
}

struct Search<'a, 'b> {
    run: &'a mut RunOnNode<'b>,
    base: u32,
    /// The transcript of the base run.
    text: String,
    run_count: u32,
}

impl Search<'_, '_> {
    /// `failure` is that of the base run.
    fn find(
        mut self,
        Iterations { others, today, .. }: Iterations<'_>,
        failure: Option<String>,
        native: Option<&str>,
    ) -> Result<Simulation, String> {
        for other in others {
            let run = self.run(*other, &Factor::SIMULATED)?;
            // Two failures suggest that the command cannot run on any node.
            if failure.is_some() && run.failure.is_some() {
                break;
            }
            if run.text != self.text {
                self.check_base()?;
                let (other, cause) = self.narrow(*other)?;
                return self.confirm(other, cause);
            }
        }
        let deviation = native.and_then(|native| first_difference(native, &self.text));
        // All other dates are years ahead, so they can lie on the same side of an expiry.
        if failure.is_some() || deviation.is_some() {
            let run = self.run(today, &[Factor::Date])?;
            if run.failure.is_none() && run.text != self.text {
                self.check_base()?;
                return self.confirm(today, Cause::Each { factors: vec![Factor::Date] });
            }
        }
        let deviating_line = deviation.map(|found| found.line_number);
        failure.map_or(Ok(Simulation::Agreed { run_count: self.run_count, deviating_line }), Err)
    }

    fn check_base(&mut self) -> Result<(), String> {
        if self.differs(self.base, &[])? { Err(NOT_REPRODUCED.to_owned()) } else { Ok(()) }
    }

    fn confirm(mut self, other: u32, cause: Cause) -> Result<Simulation, String> {
        let second = self.run(other, cause.factors())?.text;
        if second == self.text || second != self.run(other, cause.factors())?.text {
            return Err(NOT_REPRODUCED.to_owned());
        }
        let diagnosis = Diagnosis { base: self.base, other, run_count: self.run_count, cause };
        Ok(Simulation::Differed { diagnosis, transcripts: [self.text, second] })
    }

    /// The cause, and the iteration whose factors show it.
    fn narrow(&mut self, other: u32) -> Result<(u32, Cause), String> {
        let mut factors = Vec::new();
        for factor in Factor::SIMULATED {
            if self.differs(other, &[factor])? {
                factors.push(factor);
            }
        }
        if factors.is_empty() {
            return Ok((other, Cause::Together { factors: self.minimize(other)? }));
        }
        let suspects = factors.clone();
        factors.retain(|factor| !suspects.iter().any(|other| factor.disturbs_on_node(*other)));
        // Another order gives each thread other random bytes. One seed can miss a dependence on them by chance.
        if factors.contains(&Factor::ThreadOrder) {
            for seed in (1..=RANDOM_SEEDS).map(|distance| other.wrapping_add(distance)) {
                if self.differs(seed, &[Factor::RandomBytes])? {
                    return Ok((seed, Cause::Each { factors: vec![Factor::RandomBytes] }));
                }
            }
        }
        Ok((other, Cause::Each { factors }))
    }

    fn minimize(&mut self, other: u32) -> Result<Vec<Factor>, String> {
        let mut factors = Factor::SIMULATED.to_vec();
        for removed in Factor::SIMULATED {
            let fewer: Vec<Factor> = factors.iter().copied().filter(|factor| *factor != removed).collect();
            if self.differs(other, &fewer)? {
                factors = fewer;
            }
        }
        Ok(factors)
    }

    fn differs(&mut self, other: u32, factors: &[Factor]) -> Result<bool, String> {
        Ok(self.run(other, factors)?.text != self.text)
    }

    fn run(&mut self, other: u32, factors: &[Factor]) -> Result<NodeRun, String> {
        self.run_count += 1;
        (self.run)(other, factors)
    }
}

const NOT_REPRODUCED: &str = "two equal runs on a node differed, as if they read files that change";
/// Further seeds of random bytes that are tried before the order of threads is blamed.
const RANDOM_SEEDS: u32 = 8;

#[cfg(test)]
mod tests {
    use super::{Iterations, NodeRun, Simulation, search};
    use crate::plan::factor::Factor::{self, Addresses, Cpus, Date, HostName, RandomBytes, ThreadOrder};
    use crate::verdict::diagnosis::Cause;

    /// `output` gets the iteration of each factor.
    fn simulate(mut output: impl FnMut(&dyn Fn(Factor) -> u32) -> u32) -> Simulation {
        search(Iterations { base: 0, others: &[1, 2, 3], today: 4 }, None, &mut |other, factors| {
            let text = output(&|factor| if factors.contains(&factor) { other } else { 0 }).to_string();
            Ok(NodeRun { text, failure: None })
        })
    }

    fn cause(output: impl FnMut(&dyn Fn(Factor) -> u32) -> u32) -> Cause {
        match simulate(output) {
            Simulation::Differed { diagnosis, .. } => diagnosis.cause,
            other => panic!("{other:?}"),
        }
    }

    fn each(factors: &[Factor]) -> Cause {
        Cause::Each { factors: factors.to_vec() }
    }

    #[test]
    fn each_factor_and_each_pair_is_found() {
        for (index, first) in Factor::SIMULATED.into_iter().enumerate() {
            assert_eq!(cause(|of| of(first) / 3), each(&[first]));
            for second in &Factor::SIMULATED[index + 1..] {
                assert_eq!(
                    cause(|of| of(first) * of(*second)),
                    Cause::Together { factors: vec![first, *second] }
                );
            }
        }
        assert_eq!(cause(|of| of(Date) + of(HostName)), each(&[Date, HostName]));
    }

    #[test]
    fn indirect_causes_are_not_blamed() {
        assert_eq!(cause(|of| of(RandomBytes) + of(ThreadOrder)), each(&[RandomBytes]));
        assert_eq!(cause(|of| of(RandomBytes) / 5 + of(ThreadOrder)), each(&[RandomBytes]));
        assert_eq!(cause(|of| of(ThreadOrder) + of(Cpus)), each(&[ThreadOrder]));
        assert_eq!(cause(|of| of(Addresses) + of(HostName) + of(Date)), each(&[Date, Addresses]));
    }

    #[test]
    fn runs_that_do_not_reproduce_blame_no_factor() {
        for first_changed in 2..=4 {
            let mut count = 0;
            let simulation = simulate(|_| {
                count += 1;
                (count >= first_changed).into()
            });
            assert!(matches!(simulation, Simulation::Unavailable { .. }), "{simulation:?}");
        }
    }
}
