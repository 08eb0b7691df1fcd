//! The checker of leases.

use proptest::prelude::*;
use samestep_oracle::Anomaly::{Duplicated, Invented, Reordered, Stale};
use samestep_oracle::{Anomaly, Answer, LeaseOperation, LeaseOutcome, Leases};

use crate::script::{self, anomalies, any_call, config, is_linearizable, is_violated, message};

type Call = script::Call<LeaseOperation, LeaseOutcome>;

fn grant_to(holder: Option<u64>, token: u64) -> Call {
    Call::done(LeaseOperation::Acquire { lease: 0, holder }, LeaseOutcome::Granted(token))
}

fn grant(token: u64) -> Call {
    grant_to(None, token)
}

fn write(token: u64) -> Call {
    Call::done(LeaseOperation::Write { lease: 0, token }, LeaseOutcome::Written)
}

fn of_lease(name: u64, mut call: Call) -> Call {
    let (LeaseOperation::Acquire { lease, .. } | LeaseOperation::Write { lease, .. }) = &mut call.operation;
    *lease = name;
    call
}

#[test]
fn named_cases_have_their_anomalies() {
    let (first, second) = (Some(1), Some(2));
    let cases: &[(&str, &[Call], &[Anomaly])] = &[
        ("an old token before the new one writes", &[grant(1), grant(5), write(1), write(5)], &[]),
        ("fenced", &[grant(1), write(1), grant(2), write(2), write(1).refused()], &[]),
        ("unknown old write", &[grant(1), write(1), grant(2), write(2), write(1).unknown()], &[]),
        ("unknown new write", &[grant(1), write(1), grant(2), write(2).unknown(), write(1)], &[]),
        ("concurrent writes", &[grant(1), write(1), grant(2), write(2).overlapping(1), write(1)], &[]),
        ("concurrent grants", &[grant(2).overlapping(1), grant(1), write(2), grant(3), write(3)], &[]),
        ("renewal", &[grant_to(first, 1), write(1), grant_to(first, 1), write(1)], &[]),
        (
            "leases are independent",
            &[grant(1), write(1), grant(2), write(2), of_lease(1, grant(1)), of_lease(1, write(1))],
            &[],
        ),
        ("an unknown grant", &[grant(1), write(1), grant(2), grant(0).unknown(), write(7)], &[]),
        ("never granted", &[grant(1), write(0), grant(2), write(0)], &[Invented]),
        ("a refused grant", &[grant(1).refused(), write(1)], &[Invented]),
        ("before its grant", &[write(1), grant(1).unknown(), grant(1)], &[Invented]),
        ("a token of another lease", &[grant(1), grant(1).unknown(), of_lease(1, write(1))], &[Invented]),
        ("not fenced", &[grant(1), grant(2), write(2), write(1)], &[Stale]),
        ("one token twice", &[grant(1).overlapping(1), grant(1)], &[Duplicated]),
        ("one token for two holders", &[grant_to(first, 1), grant_to(second, 1)], &[Duplicated]),
        (
            "renewal after the loss",
            &[grant_to(first, 1), grant_to(second, 2), grant_to(first, 1)],
            &[Reordered],
        ),
        (
            "gravest first",
            &[grant(1), grant(2), write(2), grant(1), write(1)],
            &[Stale, Duplicated, Reordered],
        ),
    ];
    for (name, script, expected) in cases {
        assert_eq!(anomalies(&Leases::new(), script), *expected, "{name}");
    }
}

#[test]
fn messages_name_the_cause_and_the_calls() {
    const NO_EVIDENCE: &str = "the check is incomplete: no lease has a grant after a grant, and a write after a \
                               write; end the test with two turns, in each of which a client acquires the lease \
                               and writes";
    let cases: &[(&[Call], &str)] = &[
        (
            &[grant(1), write(0)],
            "writes have a token that was not granted: 1 of 1\n\
             #1 wrote with token 0, which no acquire of this lease got:\n  \
             #1 client 1: Write { lease: 0, token: 0 } -> Written",
        ),
        (
            &[grant(1), write(1), grant(2), write(2), write(2), write(1)],
            "writes with an outdated token are accepted: 1 of 4\n\
             #5 wrote with token 1, but began after #3 wrote with token 2:\n  \
             #0 client 0: Acquire { lease: 0, holder: None } -> Granted(1)\n  \
             #2 client 2: Acquire { lease: 0, holder: None } -> Granted(2)\n  \
             #3 client 3: Write { lease: 0, token: 2 } -> Written\n  \
             #5 client 5: Write { lease: 0, token: 1 } -> Written",
        ),
        (
            &[grant(1), grant(2), write(2).refused()],
            "the check is incomplete: no write is confirmed; make one succeed after the faults, or find out why the system confirms none",
        ),
        (&[grant(1), write(1), write(1)], NO_EVIDENCE),
        (&[grant(1), grant(2), write(1).overlapping(1), write(2)], NO_EVIDENCE),
        (&[grant(1), write(1), of_lease(1, grant(2)), of_lease(1, write(2))], NO_EVIDENCE),
        (
            &[Call::done(LeaseOperation::Write { lease: 0, token: 1 }, LeaseOutcome::Granted(1))],
            "call #0 cannot be checked: Granted(1) is not an outcome of Write { lease: 0, token: 1 }",
        ),
    ];
    for (script, expected) in cases {
        assert_eq!(message(&Leases::new(), script), *expected);
    }
}

/// Up to seven calls to two leases. The tokens tend to rise, and most writes have that of an earlier grant.
pub(crate) fn any_script() -> impl Strategy<Value = Vec<Call>> {
    let holder = prop_oneof![1 => Just(None), 3 => Just(Some(1)), 1 => Just(Some(2))];
    let call = prop_oneof![
        (holder, 0..4_u64).prop_map(|(it, token)| grant_to(it, token)),
        (0..4_u64).prop_map(write)
    ];
    let call =
        (call, prop::bool::weighted(0.15)).prop_map(|(call, is_other)| of_lease(is_other.into(), call));
    prop::collection::vec(any_call(call), 2..8).prop_map(|mut script| {
        let mut granted = Vec::new();
        for (index, call) in (0..).zip(&mut script) {
            if let Answer::Done(LeaseOutcome::Granted(token)) = &mut call.answer {
                *token += index / 2;
                granted.push(*token);
            } else if let LeaseOperation::Write { token, .. } = &mut call.operation {
                let earlier = granted.iter().rev().cycle().take(3).nth(usize::try_from(*token).unwrap());
                *token = earlier.copied().unwrap_or(*token + index / 2);
            }
        }
        script
    })
}

/// A lock service and a resource with a fence.
#[derive(Clone, Copy, Default)]
struct State {
    /// The last token, and its holder.
    granted: Option<(u64, Option<u64>)>,
    fence: u64,
}

fn step(name: u64, state: State, call: &Call) -> Option<State> {
    match (&call.operation, &call.answer) {
        (&LeaseOperation::Acquire { lease, holder }, &Answer::Done(LeaseOutcome::Granted(token)))
            if lease == name =>
        {
            let is_renewal = holder.is_some() && state.granted == Some((token, holder));
            let is_new = state.granted.is_none_or(|(last, _)| last < token);
            (is_renewal || is_new).then_some(State { granted: Some((token, holder)), ..state })
        }
        (&LeaseOperation::Write { lease, token }, _) if lease == name => {
            (token >= state.fence).then_some(State { fence: token, ..state })
        }
        _ => Some(state),
    }
}

/// A resource that accepts any token that was issued. `issued` has one bit for each.
fn issue(name: u64, issued: u64, call: &Call) -> Option<u64> {
    match (&call.operation, &call.answer) {
        (LeaseOperation::Acquire { lease, .. } | LeaseOperation::Write { lease, .. }, _)
            if *lease != name =>
        {
            Some(issued)
        }
        (LeaseOperation::Write { token, .. }, _) => (issued & (1 << token) != 0).then_some(issued),
        (_, Answer::Done(LeaseOutcome::Granted(token))) => Some(issued | (1 << token)),
        _ => Some(u64::MAX),
    }
}

proptest! {
    #![proptest_config(config(3000))]

    #[test]
    fn finds_a_violation_exactly_if_a_lease_is_not_linearizable_or_a_token_is_not_issued(script in any_script()) {
        let is_valid =
            (0..2).all(|name| is_linearizable(&script, &[], |state, call| Vec::from_iter(step(name, *state, call))));
        let is_issued =
            (0..2).all(|name| is_linearizable(&script, &[], |issued, call| Vec::from_iter(issue(name, *issued, call))));
        prop_assert_eq!(is_violated(&Leases::new(), &script), !(is_valid && is_issued));
    }
}
