//! Environment variables: each test sets some for a child process, and checks their effect.

use std::path::Path;
use std::process::{Command, Output};

/// Set in the processes that these tests start.
const CHILD_KEY: &str = "SAMESTEP_ENVIRONMENT_CHILD";

/// Runs only the test `name` of [`child`], with these variables and no others of this crate.
fn child_with(name: &str, variables: &[(&str, &str)]) -> Output {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["--exact", &format!("environment::child::{name}"), "--nocapture"]).env(CHILD_KEY, "1");
    for name in [
        "SIM_SEED",
        "SIM_SEEDS",
        "SIM_CPU_TIME",
        "SIM_JOBS",
        "SIM_CHECK",
        "SIM_SHRINK",
        "SIM_REPLAY",
        "SIM_UNTIL_EVENT",
        "SIM_TIMELINE",
        "SIM_OUTPUT",
        "SIM_EXPORT",
    ] {
        command.env_remove(name);
    }
    command.envs(variables.iter().copied()).output().unwrap()
}

/// The output of the child, which must pass.
#[track_caller]
fn output_of(name: &str, variables: &[(&str, &str)]) -> String {
    let output = child_with(name, variables);
    let text = text_of(&output);
    assert!(output.status.success(), "{text}");
    text
}

/// The output of the child, which must fail.
#[track_caller]
fn complained(name: &str, variables: &[(&str, &str)]) -> String {
    let output = child_with(name, variables);
    let text = text_of(&output);
    assert!(!output.status.success(), "{text}");
    text
}

fn text_of(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr)
}

/// The words after `key: ` in the output of the child.
fn values_of<'a>(text: &'a str, key: &str) -> Vec<&'a str> {
    let line = text.lines().find_map(|line| line.split_once(&format!("{key}: ")));
    line.unwrap_or_else(|| panic!("no {key} in {text}")).1.split_whitespace().collect()
}

#[test]
fn without_variables_a_check_runs_64_seeds_and_one_in_16_twice() {
    let text = output_of("counts", &[]);
    assert_eq!((values_of(&text, "seeds"), values_of(&text, "runs")), (vec!["64"], vec!["68"]));
}

#[test]
fn sim_seeds_sets_the_number_of_runs() {
    let text = output_of("counts", &[("SIM_SEEDS", "5")]);
    assert_eq!((values_of(&text, "seeds"), values_of(&text, "runs")), (vec!["5"], vec!["6"]));
    assert_eq!(values_of(&output_of("builds", &[("SIM_SEEDS", "7")]), "seeds").len(), 7);
}

#[test]
fn sim_jobs_sets_the_number_of_threads() {
    let most = |jobs| {
        let text = output_of("counts", &[("SIM_JOBS", jobs), ("SIM_CHECK", "0"), ("OVERLAPPING_RUNS", jobs)]);
        values_of(&text, "most at once")[0].parse::<u64>().unwrap()
    };
    assert_eq!(most("1"), 1);
    assert_eq!(most("3"), 3);
}

#[test]
fn sim_check_sets_the_share_of_seeds_that_run_twice() {
    let runs = |every| values_of(&output_of("counts", &[("SIM_CHECK", every)]), "runs")[0].to_owned();
    assert_eq!(["0", "1", "32"].map(runs), ["64", "128", "66"]);
    let text = complained("diverges", &[("SIM_CHECK", "1")]);
    assert!(text.contains("differ: something is not decided by the seed"), "{text}");
    assert!(text.contains("random numbers and clocks only with the feature `intercept`"), "{text}");
    for advice in ["tokio::select!", "biased;", "tokio::sync::watch", "samestep-local-sync"] {
        assert!(text.contains(advice), "{text}");
    }
    assert!(output_of("diverges", &[("SIM_CHECK", "0")]).contains("1 passed"));
}

#[test]
fn sim_seed_selects_a_single_seed() {
    let text = output_of("counts", &[("SIM_SEED", "7")]);
    assert!(text.contains("seed 7: ended at "), "{text}");
    let hash = |text: &str| text.split("hash ").nth(1).map(|rest| rest[..16].to_owned()).unwrap();
    assert_eq!(hash(&text), hash(&output_of("counts", &[("SIM_SEED", "0x7")])));
    assert_ne!(hash(&text), hash(&output_of("counts", &[("SIM_SEED", "8")])));
    assert_eq!(values_of(&output_of("builds", &[("SIM_SEED", "7")]), "seeds"), ["7"]);
    assert_eq!(values_of(&output_of("workloads", &[("SIM_SEED", "7")]), "seeds"), ["7"]);
}

/// A campaign fails, and prints a line that reproduces the shrunk run.
#[test]
fn sim_replay_reproduces_a_printed_failure() {
    let text = complained("fails", &[]);
    let line =
        text.split("reproduce with: SIM_REPLAY='").nth(1).and_then(|rest| rest.split('\'').next()).unwrap();
    assert!(line.ends_with("=1"), "{line}");
    let again = complained("fails", &[("SIM_REPLAY", line)]);
    assert!(again.contains("it was unlucky") && again.contains("failed"), "{again}");
    assert!(!again.contains("runs failed"), "a campaign was made: {again}");
    // If all decisions are plain, the run passes.
    let plain = format!("{}:", line.split(':').next().unwrap());
    assert!(output_of("fails", &[("SIM_REPLAY", &plain)]).contains("ended at "));
    let builds = output_of("builds", &[("SIM_REPLAY", "9:")]);
    assert_eq!(values_of(&builds, "seeds"), ["9"]);
}

/// The failure must not depend on the output that a test harness captures, because that would be lost.
#[test]
fn a_replay_that_passes_says_if_it_took_another_path() {
    let text = output_of("counts", &[("SIM_REPLAY", "7:node.0.1=1")]);
    assert!(text.contains("did not reach 1 of the line's decisions"), "{text}");
    assert!(output_of("counts", &[("SIM_REPLAY", "7:")]).contains("check that the line is complete"));
}

#[test]
fn a_failure_is_printed_and_saved_before_shrinking() {
    let dir = tempfile::tempdir().unwrap();
    let mut child = Command::new(std::env::current_exe().unwrap());
    child.args(["--exact", "environment::child::is_stopped"]).env(CHILD_KEY, "1").env("TMPDIR", dir.path());
    let text = text_of(&child.output().unwrap());
    assert!(
        text.contains("environment::child::is_stopped: seed ") && text.contains("the balance is wrong"),
        "{text}"
    );
    let line = text.split("SIM_REPLAY='").nth(1).and_then(|rest| rest.split('\'').next()).unwrap();
    let kept = std::fs::read_to_string(dir.path().join("kept.txt")).unwrap();
    assert!(kept.contains(&format!("{line} # error, cause ")) && !kept.contains("balance"), "{kept}");
}

#[test]
fn sim_shrink_limits_the_time_to_shrink() {
    let text = complained("fails", &[("SIM_SHRINK", "0")]);
    assert!(!text.contains("shrunk from") && text.contains("reproduce with: SIM_REPLAY='"), "{text}");
    assert!(complained("fails", &[("SIM_SHRINK", "300")]).contains("shrunk from"));
}

#[test]
fn sim_until_event_ends_the_run_and_dumps_its_tasks() {
    let text = output_of("counts", &[("SIM_SEED", "7"), ("SIM_UNTIL_EVENT", "12")]);
    assert!(text.contains("event 11 at ") && text.contains("these tasks are there:"), "{text}");
    assert!(text.contains("waits for a timer until"), "{text}");
}

/// The run has about ten events, most of them at one instant. Each way to run it is tested.
#[test]
fn sim_until_event_ends_a_short_run_in_the_middle_of_an_instant() {
    for name in ["counts", "reports", "builds", "workloads"] {
        for until in [1_u32, 3, 5] {
            let text = output_of(name, &[("SIM_SEED", "7"), ("SIM_UNTIL_EVENT", &until.to_string())]);
            let has = |event: u32| text.contains(&format!("event {event} at "));
            assert!(has(until - 1) && !has(until), "{name} until {until}: {text}");
            assert!(text.contains("these tasks are there:"), "{name} until {until}: {text}");
        }
    }
    let text = output_of("reports", &[("SIM_SEED", "7"), ("SIM_UNTIL_EVENT", "1000000")]);
    assert!(text.contains("the run ended before event 1000000"), "{text}");
}

#[test]
fn sim_timeline_also_applies_to_a_report() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("run.html");
    output_of("reports", &[("SIM_SEED", "7"), ("SIM_TIMELINE", path.to_str().unwrap())]);
    assert!(std::fs::read_to_string(path).unwrap().starts_with("<!doctype html>"));
}

#[test]
fn sim_timeline_writes_the_run_to_a_file() {
    let dir = tempfile::tempdir().unwrap();
    let write = |name: &str| {
        let path = dir.path().join(name);
        output_of("counts", &[("SIM_SEED", "7"), ("SIM_TIMELINE", path.to_str().unwrap())]);
        std::fs::read_to_string(path).unwrap()
    };
    assert!(write("run.html").starts_with("<!doctype html>"));
    let json: serde_json::Value = serde_json::from_str(&write("run.json")).unwrap();
    assert!(json["traceEvents"].as_array().unwrap().len() > 5);
    let missing = Path::new("no/such/directory/run.html");
    let text = output_of("counts", &[("SIM_SEED", "7"), ("SIM_TIMELINE", missing.to_str().unwrap())]);
    assert!(text.contains("cannot write the timeline to no/such/directory/run.html: "), "{text}");
}

/// The directory that the output of the child names.
fn directory_of(text: &str) -> &Path {
    let line = text.lines().find_map(|line| line.strip_prefix("  files:"));
    Path::new(line.unwrap_or_else(|| panic!("no directory in {text}")).trim())
}

#[test]
fn a_failure_gets_a_directory_that_the_next_search_replaces() {
    let root = tempfile::tempdir().unwrap();
    let output = ("SIM_OUTPUT", root.path().to_str().unwrap());
    let text = complained("stores", &[output]);
    let directory = directory_of(&text);
    assert_eq!(directory, root.path().join("samestep-sim.it.environment-child-stores/1"));
    let read = |name: &str| std::fs::read_to_string(directory.join(name)).unwrap();
    assert!(text.contains(&read("report.txt")) && read("timeline.html").starts_with("<!doctype html>"));
    let json: serde_json::Value = serde_json::from_str(&read("report.json")).unwrap();
    assert_eq!(json["version"], 1);
    assert_eq!(json["failure"]["message"], "client: it was unlucky");
    assert_eq!(json["last_output"]["client"][0]["text"], "stored \u{1b}\"");
    assert!(read(json["nodes"][0]["log"].as_str().unwrap()).ends_with("s  stored \\u{1b}\"\n"));
    let replayed = complained("stores", &[output, ("SIM_REPLAY", json["replay"].as_str().unwrap())]);
    assert!(directory_of(&replayed).ends_with("replay-1") && directory.exists(), "{replayed}");
    assert_eq!(directory_of(&complained("stores", &[output])), directory);
    assert!(!directory_of(&replayed).exists());
}

#[test]
fn the_default_directory_is_below_the_target_directory() {
    let text = complained("stores", &[]);
    let target = Path::new(env!("CARGO_TARGET_TMPDIR")).parent().unwrap();
    assert!(directory_of(&text).starts_with(target) && directory_of(&text).exists(), "{text}");
}

#[test]
fn an_unwritable_directory_does_not_lose_the_report() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let text = complained("stores", &[("SIM_OUTPUT", file.path().to_str().unwrap())]);
    assert!(
        text.contains("cannot write the files of this failure") && text.contains("reproduce with"),
        "{text}"
    );
}

#[test]
#[cfg(unix)]
fn sim_export_writes_the_files_of_each_node() {
    use std::os::unix::fs::MetadataExt;

    let root = tempfile::tempdir().unwrap();
    let (end, start) = (root.path().join("end"), root.path().join("start"));
    let output = ("SIM_OUTPUT", root.path().to_str().unwrap());
    let at_end = [("SIM_SEED", "1"), ("SIM_EXPORT", end.to_str().unwrap()), output];
    let text = complained("stores", &at_end);
    let file = end.join("client/data/sparse");
    let metadata = std::fs::metadata(&file).unwrap_or_else(|error| panic!("{error}: {text}"));
    assert_eq!((metadata.len(), metadata.mode() & 0o7777), ((1 << 24) + 3, 0o640));
    assert!(metadata.blocks() < 1 << 12 && std::fs::read(&file).unwrap().ends_with(b"\0end"));
    assert_eq!(std::fs::read_link(end.join("client/link")).unwrap(), Path::new("../../outside"));
    assert!(!root.path().join("outside").exists());
    assert!(complained("stores", &at_end).contains("the directory is not empty"));
    output_of(
        "stores",
        &[("SIM_SEED", "1"), ("SIM_EXPORT", start.to_str().unwrap()), ("SIM_UNTIL_EVENT", "3"), output],
    );
    assert_eq!(std::fs::read_dir(start.join("client")).unwrap().count(), 0);
}

#[test]
fn a_value_that_cannot_be_used_fails_the_test_and_is_named() {
    for (variables, expected) in [
        (&[("SIM_SEED", "seven")][..], "SIM_SEED=\"seven\" is invalid: expected a number from 0 to 2^64 - 1"),
        (&[("SIM_SEEDS", "0")], "SIM_SEEDS=\"0\" is invalid: expected at least 1"),
        (&[("SIM_JOBS", "many")], "SIM_JOBS=\"many\" is invalid: expected a whole number"),
        (&[("SIM_CHECK", "1.5")], "SIM_CHECK=\"1.5\" is invalid: expected a whole number"),
        (
            &[("SIM_REPLAY", "1@x")],
            "SIM_REPLAY=\"1@x\" is invalid: the replay line has the configuration \"x\"",
        ),
        (
            &[("SIM_TIMELINE", "run.html")],
            "SIM_TIMELINE needs a single run: set SIM_SEED or SIM_REPLAY as well",
        ),
        (&[("SIM_UNTIL_EVENT", "9")], "SIM_UNTIL_EVENT needs a single run"),
        (&[("SIM_SEED", "1"), ("SIM_REPLAY", "1")], "SIM_SEED and SIM_REPLAY each select a run"),
        (&[("SIM_FRESH_RUN", "1")], "the environment variable SIM_FRESH_RUN has an invalid value"),
    ] {
        let text = complained("counts", variables);
        assert!(text.contains(expected), "{variables:?}: {text}");
    }
}

/// The run depends on values that differ between processes: the process id, and the addresses of statics.
#[test]
#[expect(clippy::disallowed_methods, reason = "the planted bug")]
fn a_divergence_between_processes_is_detected() {
    use samestep_sim::{Check, Test};

    let check = || Check::new().seeds(20).without_regressions().ignore_environment();
    let define = |test: &mut Test| {
        test.client("client", |context| async move {
            context.note("before", "the same in all processes");
            context.sleep(std::time::Duration::from_millis(u64::from(std::process::id()))).await;
            Ok(())
        });
    };
    let report = check().report(define);
    assert!(report.text().contains("in a process of its own"), "{}", report.text());
    // The report shows both runs, and the events before the difference.
    for expected in
        ["  both    event ", "  first   event ", "  second  event ", "TimerFired", "value: \"the same"]
    {
        assert!(report.text().contains(expected), "{expected} is not in {}", report.text());
    }
    assert_eq!(report.failed_seeds().len(), 1, "one seed alone is run there: {}", report.text());
    assert!(check().without_process().report(define).is_ok());
    assert!(check().check_every(0).report(define).is_ok());
}

#[test]
#[expect(
    clippy::disallowed_methods,
    reason = "the waits give an overlap time to show, and no result needs them"
)]
fn no_run_sees_the_set_up_of_the_fresh_process() {
    use std::time::Duration;
    use std::{fs, thread};

    let path = concat!(env!("CARGO_TARGET_TMPDIR"), "/rewritten-in-set-up");
    fs::write(path, "").unwrap();
    thread::sleep(Duration::from_millis(200));
    fs::write(path, "whole").unwrap();
    samestep_sim::Check::new().seeds(32).jobs(2).without_regressions().ignore_environment().run(|test| {
        thread::sleep(Duration::from_millis(20));
        let text = fs::read_to_string(path).unwrap();
        test.client("client", move |_| {
            let is_whole = text == "whole";
            async move { if is_whole { Ok(()) } else { Err("the file is empty".into()) } }
        });
    });
}

/// A test that does not reach its check when it is run again passes, and reports that.
#[test]
fn a_failed_rerun_in_a_fresh_process_is_reported() {
    if is_started_by_a_check() {
        // The child process must end before the check.
    } else {
        let check = samestep_sim::Check::new().seeds(2).without_regressions().ignore_environment();
        let report = check.report(|test| test.client("client", |_| async { Ok(()) }));
        assert!(report.is_ok(), "{}", report.text());
        assert!(report.text().contains("before it reached check 1"), "{}", report.text());
    }
}

#[expect(clippy::disallowed_methods, reason = "distinguishes the child process")]
fn is_started_by_a_check() -> bool {
    std::env::var_os("SIM_FRESH_RUN").is_some()
}

/// The tests that run in the child processes. Each is also a valid test on its own.
mod child {
    use std::sync::atomic::{AtomicU64, Ordering};
    use std::time::Duration;

    use samestep_provider_traits::workload::{Workload, WorkloadContext, WorkloadResult};
    use samestep_provider_traits::{
        Attributes, File, NewEntry, OpenOptions, Providers, RandomProvider, StorageProvider, TimeProvider,
    };
    use samestep_sim::{Check, NetworkConfiguration, SimulationBuilder, Test};
    use samestep_test_support::wait_until;

    fn sleeper(test: &mut Test) {
        test.client("client", |context| async move {
            for _ in 0..5 {
                context.sleep(Duration::from_micros(context.random().random_range(1..1_000_000))).await;
            }
            Ok(())
        });
    }

    /// Prints the number of seeds and runs, and how many runs overlapped. Runs wait until `OVERLAPPING_RUNS` have
    /// begun.
    #[test]
    #[expect(clippy::disallowed_methods, reason = "the parent process sets the variables")]
    fn counts() {
        let overlap = std::env::var("OVERLAPPING_RUNS").map_or(1, |count| count.parse().unwrap());
        let [runs, at_once, most_at_once] = [const { AtomicU64::new(0) }; 3];
        let define = |test: &mut Test| {
            runs.fetch_add(1, Ordering::Relaxed);
            most_at_once.fetch_max(at_once.fetch_add(1, Ordering::Relaxed) + 1, Ordering::Relaxed);
            wait_until("the runs overlap", || most_at_once.load(Ordering::Relaxed) >= overlap);
            at_once.fetch_sub(1, Ordering::Relaxed);
            sleeper(test);
        };
        let check = Check::new().without_regressions().without_process();
        if std::env::var_os("SIM_SEED").is_some() || std::env::var_os("SIM_REPLAY").is_some() {
            check.run(define);
        } else {
            let report = check.report(define);
            assert!(report.is_ok(), "{}", report.text());
            println!("\nseeds: {}\nruns: {}", report.runs(), runs.into_inner());
            println!("most at once: {}", most_at_once.into_inner());
        }
    }

    #[test]
    fn reports() {
        let report = Check::new().seeds(2).without_regressions().without_process().report(sleeper);
        assert!(report.is_ok(), "{}", report.text());
    }

    /// Passes unless it is run twice.
    #[test]
    #[expect(clippy::disallowed_methods, reason = "the planted bug")]
    fn diverges() {
        static RUNS: AtomicU64 = AtomicU64::new(0);
        let every = if std::env::var_os("SIM_CHECK").is_some() { 16 } else { 0 };
        Check::new().without_regressions().check_every(every).seeds(3).run(|test| {
            test.client("client", |context| async move {
                let runs = RUNS.fetch_add(1, Ordering::Relaxed);
                context.sleep(Duration::from_micros(runs)).await;
                Ok(())
            });
        });
    }

    /// Fails with half of all seeds, but only if this process was started to see it fail.
    #[test]
    #[expect(clippy::disallowed_methods, reason = "the parent process sets the variable")]
    fn fails() {
        let is_child = std::env::var_os(super::CHILD_KEY).is_some();
        let bound = if is_child { 2 } else { 1 };
        Check::new().without_regressions().without_process().run(|test| {
            let luck = test.pick(bound);
            test.client("client", move |_| async move {
                if luck == 1 { Err("it was unlucky".into()) } else { Ok(()) }
            });
        });
    }

    /// Writes files and a line. Then fails, but only if this process was started to see it fail.
    #[test]
    #[expect(clippy::disallowed_methods, reason = "the parent process sets the variable")]
    fn stores() {
        let is_child = std::env::var_os(super::CHILD_KEY).is_some();
        Check::new().seeds(1).without_regressions().without_process().run(|test| {
            test.client("client", move |context| async move {
                let (storage, path) = (context.storage(), "data/sparse".as_ref());
                storage.create_dir_all("data".as_ref()).await?;
                let file = storage.open(path, OpenOptions::read_write().create()).await?;
                file.write_all_at(b"end".to_vec(), 1 << 24).await.0?;
                let mut attributes = Attributes::default();
                attributes.mode = Some(0o4640);
                storage.set_attributes(path, attributes).await?;
                storage
                    .create_entry("link".as_ref(), NewEntry::Symlink { target: "../../outside".into() })
                    .await?;
                crate::simulator().print_line("stored \u{1b}\"");
                if is_child { Err("it was unlucky".into()) } else { Ok(()) }
            });
        });
    }

    /// Has much to shrink, and ends its process meanwhile, but only if this process was started to see it fail.
    #[test]
    #[expect(clippy::disallowed_methods, reason = "the file is for the test that started this process")]
    fn is_stopped() {
        let is_child = std::env::var_os(super::CHILD_KEY).is_some();
        let runs = AtomicU64::new(0);
        let check = Check::new().regressions(std::env::temp_dir().join("kept.txt")).without_process();
        let check = if is_child { check.jobs(1) } else { check.seeds(1).without_regressions() };
        check.run(|test| {
            if runs.fetch_add(1, Ordering::Relaxed) == 100 {
                std::process::exit(1);
            }
            let odd: u64 = (0..1_000).map(|_| test.pick(2)).sum();
            test.client("client", move |_| async move {
                if is_child && odd > 300 { Err("the balance is wrong".into()) } else { Ok(()) }
            });
        });
    }

    fn quiet() -> SimulationBuilder {
        SimulationBuilder::new().network(NetworkConfiguration::without_faults())
    }

    fn print_seeds(seeds: &[u64]) {
        println!("\nseeds: {}", seeds.iter().map(u64::to_string).collect::<Vec<_>>().join(" "));
    }

    #[test]
    fn builds() {
        print_seeds(
            &quiet().run(|context| async move { context.sleep(Duration::from_millis(1)).await }).seeds_used,
        );
    }

    struct Sleeps;

    impl<P: Providers> Workload<P> for Sleeps {
        async fn run(&mut self, context: &WorkloadContext<P>) -> WorkloadResult {
            context.providers().time().sleep(Duration::from_millis(1)).await;
            Ok(())
        }
    }

    #[test]
    fn workloads() {
        print_seeds(&quiet().workloads().clients(1, |_| Sleeps).run().seeds_used);
    }
}
