//! One test or more for each rule.

#![expect(clippy::result_large_err, reason = "a violation ends its run")]

use std::time::Duration;

use super::process::{HealthCheck, Policy, Process, Restart, Role};
use super::rules::{Rules, Stage};
use super::violation::{Exit, Need, Obstacle, Status, Violation};
use crate::scenario::supervisor::evidence::{CommandSeen, Doubt, Evidence};

#[test]
fn clients_jobs_and_commands_must_end_with_0() {
    for role in [Role::Client, Role::Job, Role::Command] {
        let mut rules = started(Stage::Recovery, [policy(role, Restart::No)]);
        rules.processes[0].handle_exit(at(5), code(3));
        assert_eq!(violation(&rules, 5), Violation::Exit { name: "a".into(), exit: code(3) });

        let mut rules = started(Stage::Recovery, [policy(role, Restart::No)]);
        rules.processes[0].handle_exit(at(5), code(0));
        assert_eq!(rules.judge(at(5)), Ok(true));
    }
}

#[test]
fn a_client_must_end_within_the_timeout() {
    let rules = started(Stage::Stability, [policy(Role::Client, Restart::No)]);
    assert_eq!(rules.judge(at(TIMEOUT - 1)), Ok(false));
    assert_eq!(late(&rules, TIMEOUT), Obstacle::Unended { is_client: true, last_words: None });
}

#[test]
fn a_job_that_restarts_may_end_with_0_repeatedly_but_not_keep_failing() {
    for (codes, passes) in [([0, 0], true), ([0, 1], false)] {
        let mut rules = started(Stage::Stability, [policy(Role::Job, Restart::Always)]);
        for (round, exit_code) in (1..=TIMEOUT / 5).zip(codes.into_iter().cycle()) {
            let restart_at = rules.processes[0].handle_exit(at(5 * round + 1), code(exit_code));
            rules.processes[0].handle_start(restart_at.unwrap());
        }
        assert_eq!(rules.judge(at(TIMEOUT + 3)).is_ok(), passes);
    }
}

#[test]
fn a_server_must_not_end_unless_its_policy_covers_that() {
    let cases = [
        (Restart::No, code(1), false),
        (Restart::No, code(0), false),
        (Restart::OnFailure, code(1), true),
        (Restart::OnFailure, code(0), false),
        (Restart::Always, code(0), true),
        (Restart::Always, Exit::new(Status::Signal(11), None), true),
        (Restart::Always, Exit::new(Status::Broken("a deadlock".into()), None), false),
    ];
    for (restart, exit, is_covered) in cases {
        let mut rules = started(Stage::Faults, [policy(Role::Server, restart)]);
        rules.processes[0].has_callers = true;
        let restart_at = rules.processes[0].handle_exit(at(5), exit.clone());
        assert_eq!(restart_at, is_covered.then_some(at(6)), "{restart:?} {exit:?}");
        assert_eq!(rules.judge(at(5)).is_ok(), is_covered, "{restart:?} {exit:?}");
    }
}

#[test]
fn a_fault_covers_the_end_of_a_server_and_resets_its_retries() {
    let mut rules =
        started(Stage::Faults, [Policy { retries: Some(1), ..policy(Role::Server, Restart::OnFailure) }]);
    let server = &mut rules.processes[0];
    assert!(server.handle_exit(at(1), code(1)).is_some());
    server.handle_start(at(2));
    server.handle_down();
    assert!(rules.judge(at(3)).is_ok());
    let server = &mut rules.processes[0];
    server.handle_boot();
    for (seconds, restarts) in [(4, true), (6, false)] {
        server.handle_start(at(seconds));
        assert_eq!(server.handle_exit(at(seconds), code(1)).is_some(), restarts);
    }
}

#[test]
fn an_undeclared_service_is_a_job_without_evidence_of_a_server() {
    let cases: [(fn(&mut Process), _); 5] = [
        (|_| (), None),
        (|it| it.policy.health_check = Some(HealthCheck::Inherited), None),
        (|it| it.policy.health_check = Some(HealthCheck::Own), Some(Need::HealthCheck)),
        (|it| it.has_callers = true, Some(Need::Callers)),
        (|it| it.has_ended_early = true, Some(Need::RunsWithoutFaults)),
    ];
    for (change, need) in cases {
        let mut rules = started(Stage::Stability, [policy(Role::Server, Restart::No)]);
        change(&mut rules.processes[0]);
        rules.processes[0].handle_exit(at(1), code(0));
        let gone = need.map(|need| Violation::Gone { name: "a".into(), need });
        assert_eq!(rules.judge(at(1)).map_err(|(violation, _)| violation), gone.map_or(Ok(true), Err));
    }
}

#[test]
fn the_30_seconds_of_a_server_only_have_to_begin_within_the_timeout() {
    let mut rules = started(Stage::Stability, [policy(Role::Server, Restart::Always)]);
    assert_eq!([29, 30].map(|seconds| rules.judge(at(seconds))), [Ok(false), Ok(true)]);
    rules.processes[0].handle_exit(at(TIMEOUT - 2), code(1));
    rules.processes[0].handle_start(at(TIMEOUT - 1));
    assert_eq!([28, 29].map(|seconds| rules.judge(at(TIMEOUT + seconds))), [Ok(false), Ok(true)]);
    rules.processes[0].handle_exit(at(TIMEOUT + 20), code(2));
    rules.processes[0].handle_start(at(TIMEOUT + 21));
    assert_eq!(late(&rules, TIMEOUT + 21), Obstacle::Failing(code(2)));
}

#[test]
fn a_failed_health_check_interrupts_the_30_seconds() {
    let checked = Policy { health_check: Some(HealthCheck::Own), ..policy(Role::Server, Restart::No) };
    let mut rules = started(Stage::Stability, [checked]);
    for (seconds, exit_code, is_complete) in
        [(1, 0, false), (20, 1, false), (21, 0, false), (40, 0, false), (51, 0, true)]
    {
        rules.processes[0].handle_health(at(seconds), code(exit_code));
        assert_eq!(rules.judge(at(seconds)), Ok(is_complete), "{seconds}");
    }
    rules.progressed_at = at(55);
    assert_eq!(rules.judge(at(55)), Ok(false), "a check must follow the last client");
    rules.processes[0].handle_health(at(61), code(1));
    assert_eq!(late(&rules, TIMEOUT), Obstacle::Unhealthy(Some(code(1))));
}

#[test]
fn a_crash_loop_explains_a_late_client() {
    let mut rules =
        started(Stage::Stability, [policy(Role::Client, Restart::No), policy(Role::Server, Restart::Always)]);
    rules.processes[1].handle_exit(at(TIMEOUT - 2), code(1));
    rules.processes[1].handle_start(at(TIMEOUT - 1));
    assert_eq!(rules.judge(at(TIMEOUT)), Ok(false));
    rules.processes[1].handle_exit(at(TIMEOUT + 9), code(1));
    assert_eq!(late(&rules, TIMEOUT + 9), Obstacle::Failing(code(1)));
}

#[test]
fn the_start_waits_for_jobs_and_then_gives_unchecked_servers_2_seconds() {
    let policies = [Role::Job, Role::Server, Role::Client].map(|role| policy(role, Restart::No));
    let mut rules = started(Stage::Start, policies);
    assert_eq!(rules.judge(at(9)), Ok(false));
    assert!(
        matches!(violation(&rules, TIMEOUT), Violation::NotReady { obstacles, .. } if obstacles.len() == 1)
    );
    rules.processes[0].handle_exit(at(10), code(0));
    rules.progressed_at = at(10);
    assert_eq!([11, 12].map(|seconds| rules.judge(at(seconds))), [Ok(false), Ok(true)]);
}

#[test]
fn a_pass_needs_a_check_and_work_under_faults() {
    let mut evidence = Evidence { has_only_brief_clients: true, ..Evidence::default() };
    assert_eq!(evidence.doubt(), Some(Doubt::NoCheck));
    assert_eq!(Evidence { assertions: 1, ..evidence.clone() }.doubt(), Some(Doubt::BriefClients));
    let with_driver = |has_ended| Evidence {
        commands: [(
            "driver".to_owned(),
            CommandSeen { is_driver: true, has_ended, has_succeeded: has_ended },
        )]
        .into(),
        ..Evidence::default()
    };
    evidence.absorb(with_driver(false));
    assert_eq!(Evidence { assertions: 1, ..evidence.clone() }.doubt(), Some(Doubt::NoDriver));
    evidence.absorb(with_driver(true));
    evidence.absorb(with_driver(false));
    assert_eq!(evidence.doubt(), None);
}

#[test]
fn causes_differ_by_the_words_of_the_program_and_not_by_its_replica() {
    let key = |name: &str, exit_code, output: &str| {
        let exit = Exit::new(Status::Code(exit_code), Some(output.to_owned()).filter(|it| !it.is_empty()));
        Violation::Exit { name: name.into(), exit }.to_record().cause.unwrap()
    };
    let lost = key("web-1", 1, r#"{"id":"abc","msg":"order 7 is lost"}"#);
    assert_eq!(lost, key("web-2", 9, r#"{"id":"xyz","msg":"order 8 is lost"}"#));
    assert_ne!(lost, key("web-1", 1, r#"{"id":"abc","msg":"refused"}"#));
    assert_ne!(lost, key("worker", 1, r#"{"id":"abc","msg":"order 7 is lost"}"#));
    assert_ne!(key("web", 1, ""), key("web", 2, ""));
}

#[test]
fn runs_that_a_known_failure_cuts_short_check_nothing() {
    let run = |is_whole| Evidence { runs: 1, whole_runs: usize::from(is_whole), ..Evidence::default() };
    let mut evidence = run(false);
    assert_eq!(Evidence { assertions: 1, ..evidence.clone() }.doubt(), Some(Doubt::CutShort));
    evidence.absorb(run(true));
    assert_eq!(Evidence { assertions: 1, ..evidence.clone() }.doubt(), None);
    (0..9).for_each(|_| evidence.absorb(run(false)));
    assert_eq!(Evidence { assertions: 1, ..evidence.clone() }.doubt(), Some(Doubt::CutShort));
}

fn policy(role: Role, restart: Restart) -> Policy {
    Policy { role, restart, ..Policy::of_command("a".to_owned()) }
}

/// All processes have started at time 0, and so has the stage.
fn started<const N: usize>(stage: Stage, policies: [Policy; N]) -> Rules {
    let mut processes = Vec::from(policies.map(Process::new));
    for process in &mut processes {
        process.handle_start(at(0));
    }
    Rules {
        processes,
        timeout: at(TIMEOUT),
        has_setup: None,
        stage,
        stage_began_at: at(0),
        healed_at: at(0),
        progressed_at: at(0),
        short_since: None,
    }
}

fn violation(rules: &Rules, seconds: u64) -> Violation {
    rules.judge(at(seconds)).unwrap_err().0
}

fn late(rules: &Rules, seconds: u64) -> Obstacle {
    match violation(rules, seconds) {
        Violation::Late { obstacle, .. } => obstacle,
        other => panic!("{other}"),
    }
}

fn code(code: u8) -> Exit {
    Exit::new(Status::Code(code), None)
}

const fn at(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

const TIMEOUT: u64 = 100;
