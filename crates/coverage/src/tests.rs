use crate::map::{Function, Map};
use crate::ranking::fisher;
use crate::run::{Kind, Recording, RunCounts, add};
use crate::sink::{AFTER_PANIC, RAN, SWITCHED};
use crate::{Ending, Summary, Totals};

/// The blocks are the start of `open`, its recovery, its end, `check`, and a test.
fn totals() -> Totals {
    let function = |name: &str, line, unlinked_lines: &[u32]| Function {
        name: name.to_owned(),
        file: "src/log.rs".to_owned(),
        line,
        is_test: name == "test",
        unlinked_lines: unlinked_lines.to_vec(),
    };
    let functions = [
        function("open", 1, &[]),
        function("check", 10, &[]),
        function("unused", 20, &[20, 21]),
        function("test", 30, &[]),
    ];
    let blocks = [&[(0, 1), (0, 2)][..], &[(0, 3), (0, 4)], &[(0, 6)], &[(1, 10)], &[(3, 30)]];
    let mut totals = Totals::default();
    totals.insert(b"log", Map { functions: functions.into(), blocks: blocks.map(<[_]>::to_vec).into() });
    totals
}

/// A run with these words on a server, and these on a client.
fn run(server: [u64; 5], client: [u64; 5]) -> RunCounts {
    let recording = Recording::begin();
    for (words, is_server) in [(server, true), (client, false)] {
        add(Kind::Blocks, b"log", &words.map(|word| if word > 0 { word | RAN } else { 0 }), is_server);
    }
    recording.finish()
}

fn summary(runs: &[([u64; 5], bool)]) -> Summary {
    let mut totals = totals();
    for (words, has_faults) in runs {
        totals.add(&run(*words, [0; 5]), Ending::Passed, *has_faults);
    }
    totals.summary().unwrap()
}

#[test]
fn a_summary_names_the_code_that_never_ran() {
    let text = summary(&[([1, 0, 1, 0, 1], false), ([2, 0, 2, 1, 1], true)]).text("the runs");
    let expected = "\
coverage: 2 of 3 functions (66 %) and 4 of 8 lines (50 %) ran
  only under faults: 1 of those functions, and 1 of those lines
  still growing: run 2 of 2 reached new code, so raise the runs
  the largest parts of functions that never ran, of 1:
      2 lines  src/log.rs:3-4  open
  the largest functions that never ran, of 1:
      2 lines  src/log.rs:20-21  unused, which nothing in the binary calls
";
    assert_eq!(text, expected);
    assert!(summary(&[([1; 5], true); 3]).text("").contains("the last 2 of 3 runs reached no new code"));
}

#[test]
fn shards_add_up_to_one_search() {
    let runs = [([1, 0, 1, 0, 1], false), ([2, 1, 2, 0, 1], true)];
    let mut merged = summary(&runs[..1]);
    merged.absorb(summary(&runs[1..]));
    assert_eq!(merged, summary(&runs));
    let expected = "SF:src/log.rs FN:1,open FNDA:3,open FN:10,check FNDA:0,check FN:20,unused FNDA:0,unused FNF:3 FNH:1 \
                    DA:1,3 DA:2,3 DA:3,1 DA:4,1 DA:6,3 DA:10,0 DA:20,0 DA:21,0 LF:8 LH:5 end_of_record ";
    assert_eq!(merged.lcov().replace('\n', " "), expected);
}

#[test]
fn each_cause_has_its_own_ranking_without_the_code_of_clients() {
    let mut totals = totals();
    for _ in 0..10 {
        totals.add(&run([1, 0, 1, 0, 0], [0; 5]), Ending::Passed, true);
        totals.add(&run([1, 1, 1, 0, 0], [0, 0, 0, 1, 0]), Ending::Failed("lost"), true);
        totals.add(&run([1, 0, 1 | SWITCHED, 0, 0], [0; 5]), Ending::Failed("race"), true);
        totals.add(&run([1, 1, 1, 0, 0], [0; 5]), Ending::Other, true);
    }
    totals.add(&run([0; 5], [0, 0, 0, 1, 1]), Ending::Failed("once"), true);
    let texts: Vec<String> = totals.rankings().values().map(ToString::to_string).collect();
    let heading = "  code that is correlated with this failure:\n    open at src/log.rs:";
    let expected = [
        format!("{heading}3: ran in 10 of 10 failing runs, 0 of 10 passing\n"),
        "  no code is significantly correlated with this failure; failing runs: 1, passing runs: 10\n"
            .to_owned(),
        format!("{heading}6: threads switched in 10 of 10 failing runs, 0 of 10 passing\n"),
    ];
    assert_eq!(texts, expected);
    let unfiltered: Vec<String> = totals.rankings()["once"].lines().collect();
    assert_eq!(
        unfiltered,
        ["check at src/log.rs:10: ran in 1 of 1 failing runs, 0 of 10 passing (not significant)"]
    );
}

#[test]
fn code_after_a_panic_is_ranked_only_if_passing_runs_panic_too() {
    let late = 1 | RAN >> AFTER_PANIC;
    let first = |passing: [u64; 5]| {
        let mut totals = totals();
        for (words, ending) in
            [(passing, Ending::Passed), ([1 | RAN, 0, 0, late, 0], Ending::Failed("panic"))]
        {
            let recording = Recording::begin();
            add(Kind::Blocks, b"log", &words, true);
            totals.add(&recording.finish(), ending, true);
        }
        totals.rankings()["panic"].functions[0].function.clone()
    };
    assert_eq!([first([1 | RAN, 0, 0, 0, 0]), first([1 | RAN, 0, late, 0, 0])], ["open", "check"]);
}

/// The judge counts the subsets of runs.
#[test]
fn the_exact_test_agrees_with_an_enumeration() {
    for (all_failing, all_passing) in [(1, 9), (4, 6), (7, 3), (5, 0)] {
        for (failing, passing) in
            (0..=all_failing).flat_map(|one| (0..=all_passing).map(move |other| (one, other)))
        {
            let subsets =
                (0..1_u32 << (all_failing + all_passing)).filter(|it| it.count_ones() == failing + passing);
            let is_extreme = subsets.map(|it| (it % (1 << all_failing)).count_ones() >= failing);
            let (extreme, all) =
                is_extreme.fold((0.0, 0.0), |(sum, all), it| (sum + f64::from(it), all + 1.0));
            let difference = fisher((failing, all_failing), (passing, all_passing)) - extreme / all;
            assert!(difference.abs() < 1e-9, "{failing} of {all_failing}, {passing} of {all_passing}");
        }
    }
}

#[test]
fn a_binary_without_a_map_is_left_out_with_a_reason() {
    let mut totals = Totals::default();
    totals.add(&run([1; 5], [0; 5]), Ending::Passed, false);
    assert!(totals.summary().is_none());
    assert!(totals.problems().any(|problem| problem.starts_with("the coverage leaves out log, because")));
}
