//! Searches in models of programs.

use std::path::Path;
use std::time::Duration;

use super::{Program, Settings, find};
use crate::findings::{Findings, Frame, Kind, Source};
use crate::plan::{Call, Environment, Mode, Plan, Site, Trace, mix};

/// A program with one site on each of its lines. Each run takes a second.
struct Model<F> {
    /// Gets the value of each site, which is 0 if the site is fixed.
    output: F,
    run_count: u64,
}

impl<F: FnMut(&[u64]) -> String> Program for Model<F> {
    fn record(&mut self, _: &Plan) -> Result<Trace, String> {
        let site = |line: u32| {
            let frames = vec![Frame { function: String::new(), line: Some((String::new(), line)) }];
            let source = Source { frames, ..Source::class(Kind::RandomBytes) };
            Site { key: line.into(), call: Call::Random, source, generator: None }
        };
        Ok(Trace { sites: (0..40).map(site).collect(), starts_threads: false })
    }

    fn run(&mut self, plan: &Plan) -> Result<String, String> {
        self.run_count += 1;
        let value =
            |(key, mode): &(u64, Mode)| u64::from(*mode == Mode::Varied) * mix(*key, plan.variant.into());
        Ok((self.output)(&plan.modes.iter().map(value).collect::<Vec<_>>()))
    }

    fn elapsed(&self) -> Duration {
        Duration::from_secs(self.run_count)
    }
}

fn search(seconds_max: u64, output: impl FnMut(&[u64]) -> String) -> Findings {
    let environments = vec![Environment::new(); 40];
    let time_max = Duration::from_secs(seconds_max);
    find(
        &mut Model { output, run_count: 0 },
        Settings { root: Path::new("/"), environments: &environments, time_max },
    )
    .unwrap()
}

/// The lines of each cause that has a call.
fn lines(findings: &Findings) -> Vec<Vec<u32>> {
    let line = |source: &Source| Some(source.frames.first()?.line.as_ref()?.1);
    let mut lines: Vec<Vec<u32>> =
        findings.causes.iter().filter_map(|it| it.iter().map(line).collect()).collect();
    lines.sort();
    lines
}

#[test]
fn independent_and_joint_causes_are_found() {
    let findings = search(9000, |values| {
        format!("{} {} {}", values[0], values[39] % 5 == 1, values[7] > 0 && values[20] > 0)
    });
    assert_eq!(lines(&findings), [vec![0], vec![7, 20], vec![39]]);
    assert_eq!((findings.causes.len(), findings.is_cut_short), (3, false));
}

#[test]
fn noise_blames_no_site_at_any_rate() {
    for (percent, seed) in [2, 10, 50, 90].into_iter().flat_map(|rate| (0..100).map(move |seed| (rate, seed)))
    {
        let mut count = 0;
        let findings = search(9000, |_| {
            count += 1;
            (mix(seed, count) % 100 < percent).to_string()
        });
        assert!(findings.sources().all(|it| !it.kind.is_call()), "{percent} %, seed {seed}: {findings:?}");
    }
}

#[test]
fn noise_in_one_line_hides_no_cause_in_another() {
    let mut count = 0;
    let findings = search(9000, |values| {
        count += 1;
        format!("{count}\n{}\n", values[11])
    });
    assert_eq!(lines(&findings), [[11]]);
    assert_eq!(findings.causes[1], [Source::class(Kind::Unknown)]);
}

#[test]
fn a_search_without_time_keeps_only_confirmed_causes() {
    let findings = search(55, |values| format!("{} {}", values[3], values[30]));
    assert_eq!((lines(&findings), findings.is_cut_short), (vec![vec![3]], true));
}

/// A race whose second order shows only with the timing of the runs that vary addresses.
struct Race(u64);

impl Program for Race {
    fn record(&mut self, _: &Plan) -> Result<Trace, String> {
        Ok(Trace { sites: Vec::new(), starts_threads: true })
    }

    fn run(&mut self, plan: &Plan) -> Result<String, String> {
        self.0 += u64::from(plan.varies_addresses);
        Ok((plan.varies_addresses && self.0.is_multiple_of(2)).to_string())
    }

    fn elapsed(&self) -> Duration {
        Duration::ZERO
    }
}

#[test]
fn a_race_that_other_addresses_make_likelier_is_still_a_race() {
    let settings = Settings { root: Path::new("/"), environments: &[], time_max: Duration::MAX };
    assert_eq!(find(&mut Race(0), settings).unwrap().causes, [[Source::class(Kind::ThreadRace)]]);
}
