//! The checker of sets.

use proptest::prelude::*;
use samestep_oracle::Anomaly::{Duplicated, Invented, Lost, Resurrected, Stale};
use samestep_oracle::{Anomaly, Answer, Set, SetOperation, SetOutcome};

use crate::script::{
    self, anomalies, any_call, config, earlier_reads, is_linearizable, is_violated, message,
};

type Call = script::Call<SetOperation, SetOutcome>;

fn add(element: u64) -> Call {
    Call::done(SetOperation::Add(element), SetOutcome::Changed)
}

fn remove(element: u64) -> Call {
    Call::done(SetOperation::Remove(element), SetOutcome::Changed)
}

fn read(elements: &[u64]) -> Call {
    Call::done(SetOperation::Read, SetOutcome::Elements(elements.to_vec()))
}

#[test]
fn named_cases_have_their_anomalies() {
    let cases: &[(&str, &[Call], &[Anomaly])] = &[
        ("any order", &[add(1), add(2), read(&[2, 1])], &[]),
        ("lost", &[add(1), read(&[])], &[Lost]),
        ("lost after a read", &[add(1), add(2).unknown(), read(&[1, 2]), read(&[1])], &[Lost]),
        ("unknown add, never", &[add(1), add(2).unknown(), read(&[1])], &[]),
        ("unknown add, late", &[add(1), add(2).unknown(), read(&[1]), read(&[1, 2])], &[]),
        ("retry after a refusal", &[add(1).refused(), add(1), read(&[1])], &[]),
        ("remove before the add", &[remove(1), add(1), read(&[])], &[Lost]),
        ("remove during the add, first", &[add(1).overlapping(1), remove(1), read(&[1])], &[]),
        ("remove during the add, second", &[add(1).overlapping(1), remove(1), read(&[])], &[]),
        ("unknown remove, late", &[remove(1).unknown(), add(1), read(&[1]), read(&[])], &[]),
        ("refused remove", &[add(1), remove(1).refused(), read(&[])], &[Lost]),
        ("confirmed remove undone", &[add(1), remove(1), read(&[1])], &[Resurrected]),
        ("observed remove undone", &[add(1), remove(1).unknown(), read(&[]), read(&[1])], &[Resurrected]),
        ("add missed", &[add(1), read(&[]), read(&[1])], &[Stale]),
        ("remove missed", &[add(1), remove(1), read(&[1]), read(&[])], &[Stale]),
        ("never added", &[add(1), read(&[1, 2])], &[Invented]),
        ("refused add", &[add(1).refused(), read(&[1])], &[Invented]),
        ("read before its add", &[read(&[1]), add(1), read(&[1])], &[Invented]),
        ("twice", &[add(1), read(&[1, 1])], &[Duplicated]),
        (
            "gravest first",
            &[add(1), add(2), add(3), read(&[2, 3]), remove(3), read(&[1, 1, 3, 4])],
            &[Lost, Resurrected, Invented, Duplicated, Stale],
        ),
    ];
    for (name, script, expected) in cases {
        assert_eq!(anomalies(&Set::new(), script), *expected, "{name}");
    }
}

#[test]
fn messages_name_the_cause_and_the_calls() {
    let cases: &[(&[Call], &str)] = &[
        (
            &[add(1), add(2), add(3), add(4).unknown(), read(&[1, 4]), read(&[1])],
            "confirmed adds are lost: 2 of 3 (2, 3)\n\
             2 is missing in read #5, which began after #1 ended:\n  \
             #1 client 1: Add(2) -> Changed\n  \
             #5 client 5: Read -> Elements([1])",
        ),
        (
            &[add(1).unknown(), read(&[1]), read(&[])],
            "elements that were read are lost: 1 of 1 (1)\n\
             1 is missing in read #2, which began after #1 ended:\n  \
             #0 client 0: Add(1) -> unknown\n  \
             #1 client 1: Read -> Elements([1])\n  \
             #2 client 2: Read -> Elements([])",
        ),
        (
            &[add(1).unknown()],
            "the check is incomplete: no call is confirmed (1 recorded); check that the clients reach the system",
        ),
        (
            &[add(1).unknown(), read(&[1])],
            "the check is incomplete: no add is confirmed; make one succeed after the faults, or find out why the system confirms none",
        ),
        (
            &[add(1).overlapping(1), read(&[1]), read(&[]).unknown()],
            "the check is incomplete: no later read covers 1 of the confirmed writes, from #0 on; end the test with \
             a read of all data",
        ),
        (
            &[add(1), read(&[1]), add(2), remove(1)],
            "the check is incomplete: no later read covers 2 of the confirmed writes, from #2 on; end the test with \
             a read of all data",
        ),
        (
            &[add(1).unknown(), add(1)],
            "call #1 cannot be checked: call #0 writes 1 too; give each call its own value",
        ),
        (
            &[Call::done(SetOperation::Read, SetOutcome::Changed)],
            "call #0 cannot be checked: Changed is not an outcome of Read",
        ),
    ];
    for (script, expected) in cases {
        assert_eq!(message(&Set::new(), script), *expected);
    }
}

/// Up to nine calls for the elements 0 and 1.
pub(crate) fn any_script() -> impl Strategy<Value = Vec<Call>> {
    let element = || prop_oneof![3 => Just(0), 1 => Just(1)];
    let reads = (any::<bool>(), prop::bool::weighted(0.1)).prop_map(|(zero, one)| {
        read(&[zero.then_some(0), one.then_some(1)].into_iter().flatten().collect::<Vec<_>>())
    });
    let call = prop_oneof![1 => element().prop_map(remove), 2 => reads];
    let adds = (any_call(Just(add(0))), 0..2_usize, any_call(Just(add(1))), 0..9_usize);
    (prop::collection::vec(any_call(call), 1..8), adds).prop_map(
        |(mut script, (zero, first, one, second))| {
            script.insert(first, zero);
            script.insert(second.min(script.len()), one);
            script
        },
    )
}

fn step(element: u64, is_present: bool, call: &Call) -> Option<bool> {
    match (&call.operation, &call.answer) {
        (SetOperation::Add(added), _) => Some(is_present || *added == element),
        (SetOperation::Remove(removed), _) => Some(is_present && *removed != element),
        (SetOperation::Read, Answer::Done(SetOutcome::Elements(elements))) => {
            (elements.contains(&element) == is_present).then_some(is_present)
        }
        (SetOperation::Read, _) => None,
    }
}

proptest! {
    #![proptest_config(config(4000))]

    #[test]
    fn passes_exactly_if_each_element_is_linearizable(script in any_script(), allows_stale_reads: bool) {
        let (set, stale) = if allows_stale_reads {
            (Set::new().allow_stale_reads(), earlier_reads(&script, |operation| *operation == SetOperation::Read))
        } else {
            (Set::new(), Vec::new())
        };
        let is_valid = (0..2).all(|element| {
            is_linearizable(&script, &stale, |state, call| Vec::from_iter(step(element, *state, call)))
        });
        prop_assert_eq!(is_violated(&set, &script), !is_valid);
    }
}
