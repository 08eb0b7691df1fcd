//! The setup, the duration and the final reads.

use std::time::Duration;

use samestep_provider_traits::TimeProvider;
use samestep_sim::{Chaos, SimContext, Test};
use samestep_workloads::oracle::{Answer, Set, SetOperation, SetOutcome};
use samestep_workloads::{AsyncClient, Fallible, Workload};

use crate::memory::{self, Memory};
use crate::{assert_finds, assert_passes};

/// Changes the correct answer of a server at a time, in seconds.
type Quirk = fn(&str, u64, SetOutcome) -> Fallible<Answer<SetOutcome>>;

/// A set without removes.
struct Quirky(Memory);

impl AsyncClient<Set> for Quirky {
    async fn open(node: &SimContext, name: &str) -> Fallible<Self> {
        Memory::open(node, name).map(Self)
    }

    async fn call(&mut self, operation: SetOperation) -> Fallible<Answer<SetOutcome>> {
        let Memory { node, server, lists } = &self.0;
        let quirk: Quirk = node.state().get("quirk").expect("the test must have a quirk");
        let mut lists = lists.borrow_mut();
        let elements = lists.entry(0).or_default();
        let answer = |outcome| quirk(server, node.time().now().as_secs(), outcome);
        match operation {
            SetOperation::Read => answer(SetOutcome::Elements(elements.clone())),
            SetOperation::Remove(_) => Ok(Answer::Refused),
            SetOperation::Add(element) => answer(SetOutcome::Changed)
                .inspect(|answer| elements.extend((*answer != Answer::Refused).then_some(element))),
        }
    }
}

fn define(test: &mut Test, workload: Workload<Set>, quirk: Quirk) {
    test.state().publish("quirk", quirk);
    memory::define::<Set, Quirky>(test, workload);
}

#[test]
fn a_system_that_does_not_work_is_no_pass() {
    let cases: [(Quirk, &str); 6] = [
        (|_, _, _| Ok(Answer::Refused), "is not ready after 60s: db-"),
        (|_, _, _| Ok(Answer::Unknown), "the adapter answered `Unknown`"),
        (
            |_, _, outcome| {
                Ok(if outcome == SetOutcome::Changed { Answer::Refused } else { Answer::Done(outcome) })
            },
            "confirms no write, even in 60s",
        ),
        (
            |_, time, outcome| {
                Ok(if time > 5 && outcome != SetOutcome::Changed {
                    Answer::Refused
                } else {
                    Answer::Done(outcome)
                })
            },
            "does not recover within 60s without faults: db-",
        ),
        (
            |server, time, outcome| {
                if server == "db-1" && time > 5 { Err("disk gone".into()) } else { Ok(Answer::Done(outcome)) }
            },
            "db-1 fails: disk gone",
        ),
        (|_, _, _| Ok(Answer::Done(SetOutcome::Changed)), "cannot be checked"),
    ];
    for (quirk, failure) in cases {
        assert_finds(1, failure, |test| define(test, Workload::new(Set::new()), quirk));
    }
}

#[test]
fn a_follower_may_refuse_everything() {
    for quirk in [
        (|server, _, outcome| Ok(if server == "db-0" { Answer::Refused } else { Answer::Done(outcome) }))
            as Quirk,
        |server, _, outcome| Ok(if server == "db-1" { Answer::Refused } else { Answer::Done(outcome) }),
    ] {
        assert_passes(4, |test| {
            let workload = Workload::new(Set::new()).clients(1);
            let recording = workload.recording();
            define(test, workload, quirk);
            test.at_end("the client has moved to the leader", move |_| {
                recording
                    .borrow()
                    .calls()
                    .iter()
                    .filter(|call| matches!(call.answer(), Answer::Done(_)))
                    .count()
                    > 100
            });
        });
    }
}

/// The last of the final reads goes to `db-1`, which has all elements.
#[test]
fn stale_reads_excuse_no_replica_that_stays_behind() {
    let empty_until_20_s: Quirk = |server, time, outcome| match outcome {
        SetOutcome::Elements(_) if server == "db-0" && time < 20 => {
            Ok(Answer::Done(SetOutcome::Elements(Vec::new())))
        }
        outcome => Ok(Answer::Done(outcome)),
    };
    let workload = || Workload::new(Set::new().allow_stale_reads());
    let failure = assert_finds(1, "are lost", |test| define(test, workload(), empty_until_20_s));
    assert!(failure.contains(" to db-0"), "{failure}");
    assert_passes(2, |test| define(test, workload().settle_time(Duration::from_secs(11)), empty_until_20_s));
}

#[test]
fn clients_work_as_long_as_the_faults_last() {
    let works_from_40_s_to_50_s: Quirk = |_, time, outcome| match outcome {
        SetOutcome::Elements(_) if (40..50).contains(&time) => {
            Ok(Answer::Done(SetOutcome::Elements(vec![u64::MAX])))
        }
        outcome => Ok(Answer::Done(outcome)),
    };
    let with_chaos = |test: &mut Test, secs| {
        define(test, Workload::new(Set::new()), works_from_40_s_to_50_s);
        test.chaos(Chaos::none().for_secs(secs));
    };
    assert_passes(2, |test| with_chaos(test, 30));
    assert_finds(2, &u64::MAX.to_string(), |test| with_chaos(test, 60));
}

#[test]
fn a_wrong_name_lists_the_servers() {
    assert_finds(1, r#"no servers named "db", but only ["db-proxy"]"#, |test| {
        test.node("db-proxy", 1, |_| std::future::pending());
        Workload::new(Set::new()).on_servers_async::<Quirky>(test, "db");
    });
}
