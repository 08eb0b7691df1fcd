//! Settings that a user passes to a test through environment variables.

#![expect(
    clippy::disallowed_methods,
    reason = "only this module reads the environment, and no run depends on it"
)]

use std::env::VarError;
use std::fmt::Display;
use std::hash::BuildHasher;
use std::path::PathBuf;
use std::thread;
use std::time::Duration;

use crate::campaign::IterationControl;
use crate::campaign::progress::print_now;
use crate::campaign::replay_line::inputs::Inputs;
use crate::campaign::replay_line::{Replay, parse_line, parse_seed};
use crate::random::stream::combine;
use crate::report::{FailureDirectory, default_root, directory_name};

/// The environment variables of a campaign. A variable that is not set is `None`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Environment {
    /// `SIM_SEED`: runs only this seed.
    pub(crate) seed: Option<u64>,
    /// `SIM_SEEDS`: number of seeds.
    pub(crate) seeds: Option<u64>,
    /// `SIM_TIME` or `SIM_CPU_TIME`: the time to search, in seconds.
    pub(crate) time_limit: Option<IterationControl>,
    /// `SIM_MASTER_SEED`: the seed of all other seeds.
    master_seed: Option<u64>,
    /// `SIM_SHARD`: the number of this shard, from 1, and the number of shards.
    shard: Option<(u64, u64)>,
    /// `SIM_JOBS`: number of threads.
    pub(crate) jobs: Option<usize>,
    /// `SIM_CHECK`: one in this many seeds is run twice and compared. 0 turns it off.
    pub(crate) check_every: Option<u64>,
    /// `SIM_SHRINK`: maximum time to shrink failures, in seconds. 0 turns it off.
    pub(crate) shrink_time_max: Option<Duration>,
    /// `SIM_REPLAY`: runs only this replay line.
    pub(crate) replay: Option<Replay>,
    /// The files that the replay line records.
    pub(super) inputs: Inputs,
    /// `SIM_UNTIL_EVENT`: ends a single run after this event, and prints what each task waits for.
    pub(crate) until_event: Option<u64>,
    /// `SIM_TIMELINE`: writes a single run to this file, for Perfetto if the name ends in `.json`, otherwise as a page.
    pub(crate) timeline: Option<PathBuf>,
    /// `SIM_OUTPUT`: the directory for the files of failures.
    pub(crate) output: Option<PathBuf>,
    /// `SIM_EXPORT`: writes the files of the nodes of a single run to this directory.
    pub(crate) export: Option<PathBuf>,
}

/// An invalid environment variable. It is reported, because ignoring it would silently run another test.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub(crate) enum EnvironmentError {
    /// The value of a variable is invalid.
    #[error("{name}={text:?} is invalid: {why}")]
    Value { name: &'static str, text: String, why: String },
    /// The value of a variable is not UTF-8.
    #[error("the value of the environment variable {name} is not valid UTF-8: correct or unset it")]
    NotText { name: &'static str },
    /// A variable needs a single run, but the test would run many.
    #[error("{name} needs a single run: set SIM_SEED or SIM_REPLAY as well")]
    NeedsOneRun { name: &'static str },
    /// Two variables each select a single run.
    #[error("SIM_SEED and SIM_REPLAY each select a run: unset one of them")]
    TwoRuns,
    /// Two variables each end the search.
    #[error("SIM_SEEDS, SIM_TIME and SIM_CPU_TIME each set the length of the search: set only one of them")]
    TwoLimits,
}

impl Environment {
    /// Reads the variables.
    ///
    /// # Panics
    ///
    /// With the [`EnvironmentError`], if a variable is invalid.
    pub(crate) fn read() -> Self {
        Self::parse(|name| std::env::var(name)).unwrap_or_else(|error| panic!("{error}"))
    }

    fn parse(value_of: impl Fn(&str) -> Result<String, VarError>) -> Result<Self, EnvironmentError> {
        let seed = |text: &str| parse_seed(text).ok_or("expected a number from 0 to 2^64 - 1");
        let count = |text: &str| match parse_seed(text) {
            None => Err("expected a whole number"),
            Some(0) => Err("expected at least 1, because 0 would test nothing"),
            Some(count) => Ok(count),
        };
        let jobs = |text: &str| count(text).and_then(|jobs| usize::try_from(jobs).map_err(|_| "too large"));
        let number = |text: &str| parse_seed(text).ok_or("expected a whole number");
        let path =
            |text: &str| if text.is_empty() { Err("expected a file name") } else { Ok(PathBuf::from(text)) };
        let shard = |text: &str| {
            let numbers =
                text.split_once('/').and_then(|(number, of)| parse_seed(number).zip(parse_seed(of)));
            numbers.filter(|(number, of)| (1..=*of).contains(number)).ok_or("expected one of 1/N to N/N")
        };
        let one_seed = variable(&value_of, "SIM_SEED", seed)?;
        let (replay, inputs) = variable(&value_of, "SIM_REPLAY", parse_line)?.unzip();
        let seconds = |text: &str| count(text).map(Duration::from_secs);
        let real_time = variable(&value_of, "SIM_TIME", seconds)?.map(IterationControl::TimeLimit);
        let cpu_time = variable(&value_of, "SIM_CPU_TIME", seconds)?.map(IterationControl::CpuTimeLimit);
        let read = Self {
            seed: one_seed,
            seeds: variable(&value_of, "SIM_SEEDS", count)?,
            time_limit: real_time.or(cpu_time),
            master_seed: variable(&value_of, "SIM_MASTER_SEED", seed)?,
            shard: variable(&value_of, "SIM_SHARD", shard)?,
            jobs: variable(&value_of, "SIM_JOBS", jobs)?,
            check_every: variable(&value_of, "SIM_CHECK", number)?,
            shrink_time_max: variable(&value_of, "SIM_SHRINK", number)?.map(Duration::from_secs),
            replay,
            inputs: inputs.unwrap_or_default(),
            until_event: variable(&value_of, "SIM_UNTIL_EVENT", number)?,
            timeline: variable(&value_of, "SIM_TIMELINE", path)?,
            output: variable(&value_of, "SIM_OUTPUT", path)?,
            export: variable(&value_of, "SIM_EXPORT", path)?,
        };
        if read.seed.is_some() && read.replay.is_some() {
            return Err(EnvironmentError::TwoRuns);
        }
        if (read.seeds.is_some() && read.time_limit.is_some()) || (real_time.is_some() && cpu_time.is_some())
        {
            return Err(EnvironmentError::TwoLimits);
        }
        for (name, is_set) in [
            ("SIM_UNTIL_EVENT", read.until_event.is_some()),
            ("SIM_TIMELINE", read.timeline.is_some()),
            ("SIM_EXPORT", read.export.is_some()),
        ] {
            if is_set && read.one_run().is_none() {
                return Err(EnvironmentError::NeedsOneRun { name });
            }
        }
        Ok(read)
    }

    /// The master seed and the end of the search of the test `name`, whose own settings are the arguments.
    pub(crate) fn search(
        &self,
        name: &str,
        master_seed: u64,
        control: IterationControl,
    ) -> (u64, IterationControl) {
        let master_seed = self.master_seed.unwrap_or_else(|| {
            if self.time_limit.is_none() || self.one_run().is_some() {
                return master_seed;
            }
            let new = new_seed();
            print_now(format_args!("{name}: searching with SIM_MASTER_SEED={new}"));
            new
        });
        let (number, shards) = self.shard.unwrap_or((1, 1));
        let control = match (self.time_limit, self.seeds) {
            (Some(limit), _) => limit,
            (None, Some(seeds)) => {
                IterationControl::FixedCount(usize::try_from(seeds.div_ceil(shards)).unwrap_or(usize::MAX))
            }
            (None, None) => control,
        };
        (seed_of_shard(master_seed, number), control)
    }

    /// The single run that is selected, if its details are requested.
    pub(crate) fn run_to_show(&self) -> Option<Replay> {
        self.one_run()
            .filter(|_| self.until_event.is_some() || self.timeline.is_some() || self.export.is_some())
    }

    /// The directory for the failures of `test`. `None` without `SIM_OUTPUT` and a target directory of cargo.
    pub(crate) fn failures_path(&self, test: &TestName) -> Option<PathBuf> {
        let executable = std::env::current_exe().unwrap_or_default();
        let target = std::env::var_os("CARGO_TARGET_DIR").map(PathBuf::from);
        let root = self.output.clone().or_else(|| default_root(&executable, target))?;
        let name = directory_name(test.package.as_deref(), &executable, test.test.as_deref());
        Some(root.join(match self.shard {
            Some((number, _)) => format!("{name}.shard-{number}"),
            None => name,
        }))
    }

    /// Removes the earlier failures of `test`, and returns the directory for those of this search.
    pub(crate) fn failure_directory(&self, test: &TestName) -> Option<FailureDirectory> {
        let open = if self.one_run().is_some() {
            FailureDirectory::for_single_run
        } else {
            FailureDirectory::for_search
        };
        // Each test has a directory of its own.
        self.failures_path(test).map(|path| open(path, ""))
    }

    /// The single run that is selected, if any.
    pub(crate) fn one_run(&self) -> Option<Replay> {
        self.replay.clone().or_else(|| self.seed.map(Replay::of_seed))
    }
}

/// The name and package of a test. They determine its regression file and the command that reproduces it.
#[derive(Clone, Debug)]
pub(crate) struct TestName {
    /// The test's name in the test harness.
    pub(crate) test: Option<String>,
    package: Option<String>,
    manifest_dir: Option<PathBuf>,
    /// Whether the test harness also runs tests that are ignored by default. This may be one of them.
    includes_ignored: bool,
}

impl TestName {
    /// The test that runs on this thread.
    pub(crate) fn current() -> Self {
        let name = thread::current().name().map(str::to_owned);
        Self {
            test: name.filter(|name| name != "main" && !is_doctest(name)),
            package: std::env::var("CARGO_PKG_NAME").ok(),
            manifest_dir: std::env::var_os("CARGO_MANIFEST_DIR").map(PathBuf::from),
            includes_ignored: std::env::args_os()
                .any(|argument| argument == "--ignored" || argument == "--include-ignored"),
        }
    }

    /// The command that reproduces the run of a replay line.
    pub(crate) fn replay_command(&self, line: &str) -> String {
        format!("SIM_REPLAY='{line}' {}", self.command())
    }

    /// The command that runs only this test.
    fn command(&self) -> String {
        match (&self.package, &self.test) {
            (Some(package), Some(test)) => {
                let option = if self.includes_ignored { " --include-ignored" } else { "" };
                format!("cargo test -p {package} -- --exact {test}{option}")
            }
            _ => "the same command".to_owned(),
        }
    }

    /// The test's regression file, in the directory of the package's manifest.
    pub(crate) fn regressions(&self) -> Option<PathBuf> {
        let file = format!("{}.txt", self.test.as_ref()?.replace("::", "-"));
        Some(self.manifest_dir.as_ref()?.join("sim-regressions").join(file))
    }
}

/// The master seed of the shard with this `number`, from 1.
pub(crate) fn seed_of_shard(master_seed: u64, number: u64) -> u64 {
    if number == 1 { master_seed } else { combine(master_seed, number) }
}

/// A seed that differs from call to call.
#[expect(clippy::disallowed_types, reason = "a long search must not repeat the one of the night before")]
pub fn new_seed() -> u64 {
    std::hash::RandomState::new().hash_one(())
}

fn variable<T, E: Display>(
    value_of: impl Fn(&str) -> Result<String, VarError>,
    name: &'static str,
    parse: impl FnOnce(&str) -> Result<T, E>,
) -> Result<Option<T>, EnvironmentError> {
    match value_of(name) {
        Err(VarError::NotPresent) => Ok(None),
        Err(VarError::NotUnicode(_)) => Err(EnvironmentError::NotText { name }),
        Ok(text) => match parse(&text) {
            Ok(value) => Ok(Some(value)),
            Err(why) => Err(EnvironmentError::Value { name, text, why: why.to_string() }),
        },
    }
}

/// Under a `runner` of cargo, doctests are threads of one process, which ignores a filter in its arguments.
fn is_doctest(thread: &str) -> bool {
    thread.contains(" (line ")
}

#[cfg(test)]
mod tests {
    use std::env::VarError;
    use std::ffi::OsString;
    use std::path::PathBuf;
    use std::time::Duration;

    use super::{Environment, EnvironmentError, TestName};
    use crate::campaign::replay_line::Replay;

    fn parse(set: &[(&str, &str)]) -> Result<Environment, EnvironmentError> {
        Environment::parse(|name| {
            let found = set.iter().find(|(other, _)| *other == name);
            found.map(|(_, value)| (*value).to_owned()).ok_or(VarError::NotPresent)
        })
    }

    #[test]
    #[expect(clippy::disallowed_methods, reason = "the name of a real thread is under test")]
    fn a_doctest_cannot_be_selected_by_its_name() {
        for (name, is_selectable) in [("shop::sells", true), ("src/lib.rs - (line 30)", false)] {
            let thread = std::thread::Builder::new().name(name.to_owned()).spawn(TestName::current);
            assert_eq!(thread.unwrap().join().unwrap().test.is_some(), is_selectable, "{name}");
        }
    }

    #[test]
    fn each_variable_is_read() {
        let read = parse(&[("SIM_SEEDS", "1000"), ("SIM_JOBS", "4"), ("SIM_CHECK", "0")]).unwrap();
        assert_eq!(
            (read.seeds, read.jobs, read.check_every, read.one_run()),
            (Some(1000), Some(4), Some(0), None)
        );
        assert_eq!(parse(&[("SIM_SHRINK", "9")]).unwrap().shrink_time_max, Some(Duration::from_secs(9)));
        let read = parse(&[("SIM_SEED", "0xff"), ("SIM_TIMELINE", "a b.json")]).unwrap();
        assert_eq!(
            (read.one_run(), read.timeline),
            (Some(Replay::of_seed(255)), Some(PathBuf::from("a b.json")))
        );
        let read = parse(&[("SIM_REPLAY", "7@1:node.0.1=1"), ("SIM_UNTIL_EVENT", "9")]).unwrap();
        assert_eq!(read.one_run().unwrap().to_string(), "7@0000000000000001:node.0.1=1");
        assert_eq!(read.until_event, Some(9));
    }

    #[test]
    fn a_long_search_has_new_seeds_and_shards_have_their_own() {
        use crate::IterationControl::{CpuTimeLimit, FixedCount, TimeLimit};
        let search = |set| parse(set).unwrap().search("test", 5, FixedCount(64));
        assert_eq!(search(&[]), (5, FixedCount(64)));
        assert_eq!(
            search(&[("SIM_TIME", "9"), ("SIM_MASTER_SEED", "3")]),
            (3, TimeLimit(Duration::from_secs(9)))
        );
        assert_eq!(search(&[("SIM_CPU_TIME", "9")]).1, CpuTimeLimit(Duration::from_secs(9)));
        assert_eq!(
            parse(&[("SIM_TIME", "1"), ("SIM_CPU_TIME", "1")]).unwrap_err(),
            EnvironmentError::TwoLimits
        );
        assert_ne!(search(&[("SIM_TIME", "9")]).0, search(&[("SIM_TIME", "9")]).0);
        let second = search(&[("SIM_SEEDS", "100"), ("SIM_SHARD", "2/3")]);
        let third = search(&[("SIM_SEEDS", "100"), ("SIM_SHARD", "3/3")]);
        assert!(second.0 != 5 && second.0 != third.0 && third.1 == FixedCount(34), "{second:?} {third:?}");
        for shard in ["0/3", "4/3", "2", "1/0"] {
            parse(&[("SIM_SHARD", shard)]).unwrap_err();
        }
        assert_eq!(parse(&[("SIM_TIME", "1"), ("SIM_SEEDS", "1")]).unwrap_err(), EnvironmentError::TwoLimits);
    }

    #[test]
    fn an_invalid_value_is_named_in_the_error() {
        let output = |set| parse(set).unwrap_err().to_string();
        assert_eq!(
            output(&[("SIM_SEED", "x")]),
            "SIM_SEED=\"x\" is invalid: expected a number from 0 to 2^64 - 1"
        );
        assert_eq!(
            output(&[("SIM_SEEDS", "0")]),
            "SIM_SEEDS=\"0\" is invalid: expected at least 1, because 0 would test nothing"
        );
        assert_eq!(output(&[("SIM_JOBS", "-1")]), "SIM_JOBS=\"-1\" is invalid: expected a whole number");
        assert_eq!(output(&[("SIM_CHECK", "")]), "SIM_CHECK=\"\" is invalid: expected a whole number");
        assert!(output(&[("SIM_REPLAY", "7:node.1=2")]).contains("has the decision \"node.1=2\""));
        assert_eq!(
            output(&[("SIM_SEED", "1"), ("SIM_UNTIL_EVENT", "?")]),
            "SIM_UNTIL_EVENT=\"?\" is invalid: expected a whole number"
        );
        assert_eq!(
            output(&[("SIM_SEED", "1"), ("SIM_TIMELINE", "")]),
            "SIM_TIMELINE=\"\" is invalid: expected a file name"
        );
        assert_eq!(parse(&[("SIM_SEED", "1"), ("SIM_REPLAY", "1")]).unwrap_err(), EnvironmentError::TwoRuns);
        for name in ["SIM_UNTIL_EVENT", "SIM_TIMELINE", "SIM_EXPORT"] {
            assert_eq!(parse(&[(name, "1")]).unwrap_err(), EnvironmentError::NeedsOneRun { name });
        }
        let not_text = Environment::parse(|_| Err(VarError::NotUnicode(OsString::new())));
        assert_eq!(not_text.unwrap_err(), EnvironmentError::NotText { name: "SIM_SEED" });
    }

    #[test]
    fn the_command_also_reproduces_an_ignored_test() {
        let command = |includes_ignored| {
            let (test, package) = (Some("a::b".to_owned()), Some("p".to_owned()));
            TestName { test, package, manifest_dir: None, includes_ignored }.command()
        };
        assert_eq!(command(false), "cargo test -p p -- --exact a::b");
        assert_eq!(command(true), "cargo test -p p -- --exact a::b --include-ignored");
    }
}
