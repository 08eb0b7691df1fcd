//! The laws of a merge, for arbitrary shards.

use std::collections::BTreeSet;
use std::path::Path;

use proptest::collection::{btree_map, btree_set, vec};
use proptest::prelude::*;
use samestep_sim::command::NoteKind;
use serde_json::{Value, json};

use crate::report::{Report, Verdict};

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(128) })]

    #[test]
    fn a_merge_of_one_shard_keeps_its_result(shard in shard()) {
        let merged = merge(std::slice::from_ref(&shard));
        prop_assert_eq!(merged.verdict, shard.verdict);
        prop_assert_eq!(causes(&merged), causes(&shard));
        prop_assert!(remarks(&merged).is_superset(&remarks(&shard)));
    }

    #[test]
    fn the_order_of_shards_does_not_matter(
        (shards, shuffled) in vec(shard(), 2..5).prop_flat_map(|it| (Just(it.clone()), Just(it).prop_shuffle()))
    ) {
        // The shards also change their numbers, which only the warnings about doubtful shards name.
        let [one, other] = [shards, shuffled].map(|shards| {
            let mut merged = merge(&shards);
            merged.notes.retain(|note| !note.text.contains(DOUBT));
            (merged.verdict, merged.runs, causes(&merged), remarks(&merged), merged.evidence.checks())
        });
        prop_assert_eq!(one, other);
    }

    #[test]
    fn a_value_is_untried_exactly_if_no_shard_has_tried_it(shards in vec(shard(), 1..5)) {
        let tried: BTreeSet<_> = shards.iter().flat_map(|it| &it.evidence.combinations).flatten().collect();
        let text = Vec::from_iter(remarks(&merge(&shards))).concat();
        for value in 0..VALUES {
            prop_assert_eq!(text.contains(&format!("SIZE={value}")), !tried.contains(&value), "{}", text);
        }
        prop_assert!(text.contains(&format!("{} of {VALUES} combinations", tried.len())), "{}", text);
    }
}

#[test]
fn shards_add_up_a_fact_that_they_word_differently() {
    let shard = |check: &str, gap: &str, option: &str, is_used: bool| {
        let evidence = json!({
            "checks": { check: 20 },
            "untried": [gap],
            "options": { option: is_used },
            "wordings": { "exit a": check, "spare b": gap, "upgrade c": option },
        });
        serde_json::from_value(json!({ "runs": 20, "evidence": evidence, "shard": { "search": "same" } }))
            .unwrap()
    };
    let merged = merge(&[
        shard("the exit of a", "b", "c", false),
        shard("a's exit", "the server b", "version c", true),
    ]);
    assert_eq!(merged.evidence.checks(), [("the exit of a".to_owned(), 40)]);
    assert_eq!(merged.evidence.notes(), [NoteKind::NotTried.note("b")]);
}

fn shard() -> impl Strategy<Value = Report> {
    let kinds = [NoteKind::Warning, NoteKind::NotTried, NoteKind::NotChecked, NoteKind::SavedFailure];
    let notes = btree_set((proptest::sample::select(kinds.to_vec()), 0..3), 0..8);
    let parts = (btree_map(0..4, 1..9, 0..3), notes, btree_set(0..VALUES, 1..4), 0..3, any::<[bool; 3]>());
    parts.prop_map(|(causes, notes, values, checked_runs, [is_reached, is_strict, is_doubtful])| {
        let cause = |(id, runs)| json!({ "id": format!("{id}"), "message": format!("test {id} failed"), "runs": runs });
        let options: Value = (0..VALUES).map(|it| (format!("SIZE={it}"), values.contains(&it))).collect();
        let doubt = is_doubtful.then(|| DOUBT.to_owned());
        let fields = json!({
            "runs": 20,
            "causes": causes.into_iter().map(cause).collect::<Value>(),
            "properties": [{ "kind": "sometimes", "name": "retried", "status": if is_reached { "passed" } else { "unreached" } }],
            "combinations": { "tried": values.len(), "total": VALUES },
            "evidence": {
                "checks": { "the exit code of client1": 20, "the exit code of client2": checked_runs },
                "options": options,
                "combinations": values.iter().map(|it| [*it]).collect::<Value>(),
            },
            "shard": { "search": "same", "strict": is_strict },
        });
        let mut report: Report = serde_json::from_value(fields).unwrap();
        report.notes = notes.into_iter().map(|(kind, number)| kind.note(format!("db{number}"))).collect();
        report.notes.extend(report.evidence.notes());
        report.verdict = Verdict::provisional(!report.causes.is_empty());
        report.reason = doubt;
        report.is_strict = is_strict;
        report.judge();
        report
    })
}

/// Numbers the shards, and passes them through their JSON.
fn merge(shards: &[Report]) -> Report {
    let input = |(number, report): (usize, &Report)| {
        let mut report = Report::from_json(report.to_json().as_str()).unwrap();
        let shard = report.shard.as_mut().unwrap();
        shard.number = number;
        shard.count = shards.len();
        (Path::new("shard.json"), report)
    };
    let mut merged = super::merge((1..).zip(shards).map(input).collect(), Vec::new(), false);
    merged.judge();
    merged
}

fn causes(report: &Report) -> BTreeSet<(String, usize)> {
    report.causes.iter().map(|cause| (cause.message.clone(), cause.runs)).collect()
}

fn remarks(report: &Report) -> BTreeSet<String> {
    report.remarks().iter().map(ToString::to_string).collect()
}

const VALUES: usize = 8;
const DOUBT: &str = "a signal stopped it";
