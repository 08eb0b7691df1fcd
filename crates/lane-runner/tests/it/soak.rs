//! New seeds, and the saved ones that failed.

use std::fs;

use crate::command::Workspace;

#[test]
fn failing_seeds_are_saved_and_run_first() {
    let workspace = Workspace::new();
    let path = workspace.path().join("determinism.seeds");
    let ran = workspace.run("soak --for 1h --max-seeds 24 --seed 1 --lane random/");
    ran.check(
        1,
        &[
            "2 lanes, 0 saved seeds; new seeds derive from --seed 1\n",
            "FAILED   random/odd-one-out  iteration ",
            "the lane failed: the planted fault of one seed in eight",
            "  saved:  random/odd-one-out ",
            "; faults: bit-flip ",
            ", random/sound ",
        ],
    );
    let saved = fs::read_to_string(&path).unwrap();
    let seeds: Vec<&str> = saved.lines().filter(|line| !line.starts_with('#')).collect();
    assert!(!seeds.is_empty() && seeds.iter().all(|line| line.starts_with("random/odd-one-out ")), "{saved}");

    // The printed command reproduces the failure.
    let command = ran.stdout.lines().find_map(|line| line.trim().strip_prefix("reproduce: lanes ")).unwrap();
    workspace.run(command).check(1, &["the lane failed: the planted fault"]);

    let ran = workspace.run("soak --for 0s");
    let count = seeds.len();
    ran.check(
        1,
        &[
            &format!("2 lanes, {count} saved seeds"),
            &format!("soak: {count} seeds, "),
            &format!(" {count} failures"),
        ],
    );
    assert_eq!(fs::read_to_string(&path).unwrap(), saved, "none is saved twice");
    // The limit does not count saved seeds.
    let total = format!("soak: {} seeds, ", count + 2);
    workspace.run("soak --for 1h --max-seeds 2 --seed 1").check(1, &[&total]);
}

/// An editor has added a byte-order mark before the first line. The seed on it still counts.
#[test]
fn a_saved_seed_runs_however_the_file_was_saved() {
    let workspace = Workspace::new();
    let ran = workspace.run("soak --for 1h --max-seeds 24 --seed 1 --lane random/odd-one-out");
    let saved = ran.stdout.lines().find_map(|line| line.trim().strip_prefix("saved:  ")).unwrap();
    let seed = saved.split(" in ").next().unwrap();
    fs::write(workspace.path().join("determinism.seeds"), format!("\u{feff}{seed}\r\n")).unwrap();
    workspace.run("soak --for 0s").check(1, &["1 saved seeds", "soak: 1 seeds, ", " 1 failures"]);
}

#[test]
fn passing_soak_saves_no_seed() {
    let workspace = Workspace::new();
    workspace
        .run("soak --for 1h --max-seeds 3 --lane random/sound")
        .check(0, &["soak: 3 seeds, ", " 0 failures; faults: bit-flip "]);
    assert!(!workspace.path().join("determinism.seeds").exists());
}

/// The seeds would run first on every machine from then on, and there is a new one for each run.
#[test]
fn seeds_of_a_lane_that_cannot_run_are_not_saved() {
    let workspace = Workspace::new();
    let ran = workspace.run_with(
        "soak --for 1h --max-seeds 3",
        &[("SAMESTEP_FIXTURE", "skipped"), ("SAMESTEP_REQUIRE", "all")],
    );
    ran.check(1, &["FAILED   random/skipped  skipped, but SAMESTEP_REQUIRE=all forbids it: no ring here"]);
    assert_eq!(ran.stdout.matches("FAILED").count(), 1, "each seed would have the same report: {ran}");
    assert!(!workspace.path().join("determinism.seeds").exists());
}

#[test]
fn invalid_soaks_are_refused() {
    let workspace = Workspace::new();
    let refused = |line: &str, message: &str| {
        let ran = workspace.run(line);
        ran.check(2, &[]);
        assert!(ran.stderr.contains(message), "{ran}");
    };
    refused("soak --for 1s --lane control/", "no chosen lane uses random seeds");
    refused("soak --for 1x", "expected a time such as 90s");
    refused("soak", "--for <TIME>");
    fs::write(workspace.path().join("determinism.seeds"), "# x\nrandom/sound\n").unwrap();
    refused("soak --for 1s", "determinism.seeds is not a valid list of seeds: line 2: expected `lane seed`");
    fs::write(workspace.path().join("determinism.seeds"), "gone/lane 3\n").unwrap();
    workspace.run("soak --for 0s").check(
        1,
        &["note: the saved seed 3 of gone/lane is ignored", "soak: 0 seeds", "nothing was tested: "],
    );
}
