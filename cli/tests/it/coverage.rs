//! Executables in Rust with the macros of provider-traits, with a slow site, or with LLVM's counters.

use std::process::Command;

use samestep_test_support::require;

use crate::project::Project;

#[test]
fn buggify_fires_in_runs_from_a_snapshot_and_replays() {
    let project = require!(Project::new(COMPOSE));
    let library = concat!(env!("CARGO_MANIFEST_DIR"), "/../crates/provider-traits/src/lib.rs");
    rustc(&project, &[library, "--crate-type=rlib", "--crate-name=traits", "--cap-lints=allow"]);
    project.write(
        "main.rs",
        r#"fn main() {
            loop {
                traits::assert_always!(!traits::buggify!("short \"batch\""), "no site fires");
                std::thread::sleep(std::time::Duration::from_millis(500));
            }
        }"#,
    );
    rustc(&project, &["main.rs", "--extern=traits=libtraits.rlib"]);
    project.expect("up", 0, "");
    project.expect("test --runs 48 --fail-fast", 1, " x no site fires");
    assert!(
        project
            .read("sim-failures/1/report.txt")
            .contains("buggify \"short \\\"batch\\\"\" at main.rs:3 fires")
    );
    project.expect("replay sim-failures/1", 1, "no site fires");
}

#[test]
fn a_site_that_goes_on_trapping_is_named() {
    let project = require!(Project::new(COMPOSE));
    project.write(
        "main.rs",
        "fn main() {
            (0..100_000).for_each(|_| _ = unsafe { std::arch::x86_64::_rdtsc() });
            std::thread::sleep(std::time::Duration::from_secs(1000));
        }",
    );
    rustc(&project, &["main.rs", "-g"]);
    let output = project.expect("up", 0, "the search is slow, because `rdtsc` has trapped 100000 times");
    assert!(output.contains("main.rs:2"), "{output}");
}

/// The server counts before the snapshot, and its children afterwards. The run without faults is the 41st.
#[test]
fn each_run_adds_the_counters_of_llvm_once() {
    let project = require!(Project::new(&COMPOSE.replace("8s", "8s, faults: {spare: [server]}")));
    project.write(
        "main.rs",
        r#"fn start() {}
        fn child() {}
        fn main() {
            if std::env::args().len() > 1 {
                return (0..10_000).for_each(|_| child());
            }
            (0..1_000).for_each(|_| start());
            for _ in 0..3 {
                std::thread::sleep(std::time::Duration::from_secs(2));
                std::process::Command::new("/app/main").arg("child").status().unwrap();
            }
            std::thread::sleep(std::time::Duration::from_secs(1000));
        }"#,
    );
    rustc(&project, &["main.rs", "-Cinstrument-coverage"]);
    project.command("test --runs 40").env("LLVM_PROFILE_FILE", "profiles/%4m.profraw").output().unwrap();
    let profile = std::fs::read(project.path("profiles/main.profraw")).unwrap();
    let words: Vec<u64> = profile.as_chunks().0.iter().copied().map(u64::from_le_bytes).collect();
    assert!(words.contains(&41_000) && words.contains(&(41 * 30_000)), "{words:?}");
}

fn rustc(project: &Project, arguments: &[&str]) {
    let output =
        Command::new("rustc").arg("--edition=2024").args(arguments).current_dir(project.path("")).output();
    let output = output.unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

const COMPOSE: &str = "
services:
  server: {command: /app/main, volumes: [.:/app:ro]}
  client: {command: sleep 10}
x-samestep: {clients: [client], duration: 8s}
";
