//! Tests the machine, opcode by opcode.
//!
//! The expected values are reductions that were done by hand, from the specification of Nock 4K,
//! <https://docs.urbit.org/nock/definition>.

use std::cell::Cell;

use samestep_noun::{
    CrashReason, Nock, NockError, NockLimits, Noun, ScryAnswer, WATCH_EVERY, Watch, live_bytes, nock,
};
use samestep_test_support::size;

use crate::alloc::peak_bytes;

fn noun(text: &str) -> Noun {
    text.parse().unwrap()
}

/// Checks that `*[subject formula]` is `expected`.
fn check(cases: &[(&str, &str, &str)]) {
    for (subject, formula, product) in cases {
        let found = nock(&noun(subject), &noun(formula));
        assert_eq!(found, Ok(noun(product)), "*[{subject} {formula}]");
    }
}

/// Checks that `*[subject formula]` crashes.
fn crash(subject: &str, formula: &str) -> CrashReason {
    match nock(&noun(subject), &noun(formula)) {
        Err(NockError::Crash { reason, .. }) => reason,
        other => panic!("*[{subject} {formula}] is {other:?}"),
    }
}

fn no_axis(axis: &str) -> CrashReason {
    CrashReason::NoSuchAxis { axis: axis.to_owned() }
}

fn malformed(opcode: u64) -> CrashReason {
    CrashReason::MalformedFormula { opcode }
}

#[test]
fn opcode_0_is_a_part_of_the_subject() {
    check(&[
        ("[[4 5] 6 7]", "[0 1]", "[[4 5] 6 7]"),
        ("[[4 5] 6 7]", "[0 2]", "[4 5]"),
        ("[[4 5] 6 7]", "[0 5]", "5"),
        ("[[4 5] 6 7]", "[0 7]", "7"),
        ("42", "[0 1]", "42"),
    ]);
    assert_eq!(crash("42", "[0 2]"), no_axis("2"));
    assert_eq!(crash("[1 2]", "[0 0]"), CrashReason::BadAxis);
    assert_eq!(crash("[1 2]", "[0 [1 1]]"), CrashReason::BadAxis);
    assert_eq!(crash("[1 2]", "[0 0x1000000000000000000]"), no_axis("0x01000000000000000000"));
    // The same inside another formula.
    assert_eq!(crash("[1 2]", "[4 0 0]"), CrashReason::BadAxis);
    assert_eq!(crash("[1 2]", "[4 0 8]"), no_axis("8"));
}

#[test]
fn opcode_1_is_a_constant() {
    check(&[("42", "[1 0]", "0"), ("9", "[1 30 31]", "[30 31]")]);
}

#[test]
fn opcode_2_evaluates_a_formula_that_was_made() {
    check(&[
        ("[40 [4 0 1]]", "[2 [0 2] 0 3]", "41"),
        ("9", "[2 [1 20] 1 [1 30] 0 1]", "[30 20]"),
        ("[1 2]", "[2 [[0 3] 0 2] 1 0 1]", "[2 1]"),
    ]);
    assert_eq!(crash("1", "[2 0 1]"), CrashReason::AtomicFormula);
    assert_eq!(crash("1", "[2 [0 1] 0 1]"), CrashReason::AtomicFormula);
    assert_eq!(crash("1", "[2 1]"), malformed(2));
}

#[test]
fn opcode_3_asks_for_a_cell() {
    check(&[("[1 2]", "[3 0 1]", "0"), ("[1 2]", "[3 0 2]", "1")]);
    assert_eq!(crash("1", "[3 1]"), CrashReason::AtomicFormula);
}

#[test]
fn opcode_4_adds_one() {
    check(&[
        ("41", "[4 0 1]", "42"),
        ("0xffffffffffffffff", "[4 0 1]", "0x10000000000000000"),
        ("0xffffffffffffffffffff", "[4 4 0 1]", "0x100000000000000000001"),
    ]);
    assert_eq!(crash("[1 2]", "[4 0 1]"), CrashReason::IncrementOfCell);
}

#[test]
fn opcode_5_compares() {
    check(&[
        ("[[1 2] 1 2]", "[5 [0 2] 0 3]", "0"),
        ("[[1 2] 1 3]", "[5 [0 2] 0 3]", "1"),
        ("[1 1 2]", "[5 [0 2] 0 3]", "1"),
        ("3", "[5 [4 0 1] 1 4]", "0"),
    ]);
    assert_eq!(crash("1", "[5 0]"), malformed(5));
}

#[test]
fn opcode_6_branches_and_leaves_the_other_branch_alone() {
    check(&[
        ("42", "[6 [1 0] [4 0 1] 0 0]", "43"),
        ("9", "[6 [1 1] [0 0] 1 30]", "30"),
        ("42", "[6 [3 0 1] [0 0] 4 4 0 1]", "44"),
    ]);
    assert_eq!(crash("1", "[6 [1 2] [1 0] 1 0]"), CrashReason::NotLoobean);
    assert_eq!(crash("1", "[6 [1 0 0] [1 0] 1 0]"), CrashReason::NotLoobean);
    assert_eq!(crash("1", "[6 [1 0] 1]"), malformed(6));
}

#[test]
fn opcode_7_composes() {
    check(&[("9", "[7 [4 0 1] 4 4 0 1]", "12"), ("[1 2]", "[7 [0 3] [0 1] 0 1]", "[2 2]")]);
    assert_eq!(crash("1", "[7 [0 1] 1]"), CrashReason::AtomicFormula);
}

#[test]
fn opcode_8_extends_the_subject() {
    check(&[("9", "[8 [1 30] 0 1]", "[30 9]"), ("9", "[8 [4 4 0 1] 4 0 3]", "10")]);
    assert_eq!(crash("1", "[8 0 1]"), CrashReason::AtomicFormula);
}

#[test]
fn opcode_9_calls_an_arm_on_its_core() {
    check(&[("[[4 0 3] 41]", "[9 2 0 1]", "42"), ("5", "[9 2 [1 [0 3] 7]]", "7")]);
    assert_eq!(crash("5", "[9 2 0 1]"), no_axis("2"));
    assert_eq!(crash("5", "[9 0 0 1]"), CrashReason::BadAxis);
}

#[test]
fn opcode_10_edits() {
    check(&[
        ("[[4 5] 6 7]", "[10 [2 1 11] 0 1]", "[11 6 7]"),
        ("[[4 5] 6 7]", "[10 [5 4 0 4] 0 1]", "[[4 5] 6 7]"),
        ("[[4 5] 6 7]", "[10 [7 [0 2]] 0 1]", "[[4 5] 6 4 5]"),
        ("[[4 5] 6 7]", "[10 [6 1 0] 0 1]", "[[4 5] 0 7]"),
        ("9", "[10 [1 1 8] 0 1]", "8"),
    ]);
    assert_eq!(crash("[1 2]", "[10 [0 1 3] 0 1]"), CrashReason::BadAxis);
    assert_eq!(crash("[1 2]", "[10 [4 1 3] 0 1]"), no_axis("4"));
    assert_eq!(crash("[1 2]", "[10 3 0 1]"), malformed(10));
    // The part and the target are evaluated even if the axis is 1.
    assert_eq!(crash("[1 2]", "[10 [1 1 3] 0 4]"), no_axis("4"));
    assert_eq!(crash("[1 2]", "[10 [2 0 4] 0 1]"), no_axis("4"));
}

#[test]
fn opcode_11_gives_hints_that_change_nothing() {
    check(&[("41", "[11 %fast 4 0 1]", "42"), ("41", "[11 [%mean 4 0 1] 4 0 1]", "42")]);
    // A clue is evaluated, and can crash.
    assert_eq!(crash("41", "[11 [%mean 0 2] 4 0 1]"), no_axis("2"));
}

/// Opcode 12 crashes without a handler.
#[test]
fn opcode_12_asks_the_handler() {
    assert_eq!(crash("5", "[12 [1 0] 1 0]"), CrashReason::BareScry);
    let mut answers = Nock::new(NockLimits::default()).with_scry(|reference, path| match path.as_u64() {
        Some(1) => ScryAnswer::Known(Noun::cell(reference, path)),
        Some(2) => ScryAnswer::Absent,
        _ => ScryAnswer::Blocked,
    });
    let mut ask = |formula: &str| answers.run(&Noun::from(5), &noun(formula));
    assert_eq!(ask("[12 [4 0 1] 1 1]"), Ok(noun("[6 1]")));
    let absent = CrashReason::ScryAbsent { path: "2".to_owned() };
    assert!(matches!(ask("[12 [1 0] 1 2]"), Err(NockError::Crash { reason, .. }) if reason == absent));
    assert_eq!(ask("[12 [1 0] 1 3 4]"), Err(NockError::Blocked { path: "[3 4]".to_owned() }));
}

#[test]
fn a_cell_as_operator_makes_a_cell() {
    check(&[("9", "[[3 0 1] 4 0 1]", "[1 10]"), ("1", "[[[0 1] 0 1] [0 1] [1 2]]", "[[1 1] 1 2]")]);
}

#[test]
fn malformed_formula_crashes() {
    assert_eq!(crash("1", "5"), CrashReason::AtomicFormula);
    assert_eq!(crash("1", "[13 0]"), CrashReason::UnknownOpcode { opcode: "13".to_owned() });
    let large = CrashReason::UnknownOpcode { opcode: "0x010000000000000000".to_owned() };
    assert_eq!(crash("1", "[0x10000000000000000 0]"), large);
}

/// Decrement counts up to the number. It needs n calls and a constant stack.
const DECREMENT: &str = "[9 2 [1 6 [5 [4 0 6] 0 7] [0 6] 9 2 10 [6 4 0 6] 0 1] [1 0] 0 1]";

#[test]
fn decrement_counts_in_constant_memory() {
    let count: u64 = size(20_000, 1_000_000);
    let (product, peak) = peak_bytes(|| nock(&Noun::from(count), &noun(DECREMENT)));
    assert_eq!(product, Ok(Noun::from(count - 1)));
    assert!(peak < 20_000, "{peak}");
    // 0 has no predecessor, so the search uses all fuel.
    let mut short = Nock::new(NockLimits::default().fuel(10_000));
    assert!(matches!(
        short.run(&Noun::ZERO, &noun(DECREMENT)),
        Err(NockError::OutOfFuel { fuel: 10_000, .. })
    ));
    assert_eq!(short.reductions(), 10_000);
}

/// A loop through the tail position of each opcode needs less than a byte per turn, even with hints. The
/// subject is `[formula count]`, and each turn increments the count.
#[test]
fn tail_positions_add_nothing_to_the_stack() {
    let again = "[[0 2] 4 0 3]";
    let turns = [
        format!("[2 {again} 0 2]"),
        format!("[7 {again} 2 [0 1] 0 2]"),
        "[8 [0 1] 2 [[0 6] 4 0 7] 0 6]".to_owned(),
        format!("[9 2 {again}]"),
        format!("[11 7 2 {again} 0 2]"),
        format!("[11 [%spot 0 3] 2 {again} 0 2]"),
        format!("[11 [%mean 0 1] 9 2 {again}]"),
    ];
    let count = size(20_000, 1_000_000);
    for turn in turns {
        let formula = noun(&format!("[6 [5 [0 3] 1 {count}] [1 %done] {turn}]"));
        let subject = Noun::cell(&formula, 0);
        let (product, peak) = peak_bytes(|| nock(&subject, &formula));
        assert_eq!(product, Ok(Noun::from("done")), "{turn}");
        assert!(peak < 20_000, "{turn}: {peak}");
    }
}

/// Recursion outside a tail position uses the heap until the memory limit, and never the stack.
#[test]
fn deep_recursion_uses_the_heap() {
    // Returns the list of the numbers up to `count`. Each number needs one frame.
    let count = size(100_000, 1_000_000);
    let formula = noun(&format!("[6 [5 [0 3] 1 {count}] [1 0] [0 3] 2 [[0 2] 4 0 3] 0 2]"));
    let subject = Noun::cell(&formula, 0);
    let product = nock(&subject, &formula).unwrap();
    assert_eq!(product.items().count(), count);
    let mut small = Nock::new(NockLimits::default().memory_bytes_max(1_000_000));
    let (outcome, peak) = peak_bytes(|| small.run(&subject, &formula));
    assert!(
        matches!(outcome, Err(NockError::OutOfMemory { memory_bytes_max: 1_000_000, .. })),
        "{outcome:?}"
    );
    assert!(peak < 4_000_000, "{peak}");
}

/// The memory limit includes the trace. The next run starts without it.
#[test]
fn a_trace_counts_as_memory() {
    // The formula is its own subject, and calls itself outside a tail position, inside 15 hints.
    let hints = "11 [%mean 1 0] ".repeat(15);
    let formula = noun(&format!("[4 {hints}2 [0 1] 0 1]"));
    let mut small = Nock::new(NockLimits::default().memory_bytes_max(1_000_000));
    let mut reductions = Vec::new();
    for _ in 0..2 {
        let (outcome, peak) = peak_bytes(|| small.run(&formula, &formula));
        assert!(matches!(outcome, Err(NockError::OutOfMemory { .. })), "{outcome:?}");
        assert!(peak < 4_000_000, "{peak}");
        reductions.push(small.reductions());
    }
    assert_eq!(reductions[0], reductions[1]);
}

/// A noun that grows without end exceeds the limit, and all memory is freed.
#[test]
fn memory_has_a_limit() {
    let before = live_bytes();
    {
        let formula = noun("[2 [[0 2] [0 3] 0 3] 0 2]");
        let hoard = noun("[2 [[0 2] [4 0 6] 0 7] 0 2]");
        let list = noun("[2 [[0 2] [1 1] 0 3] 0 2]");
        let mut small = Nock::new(NockLimits::default().fuel(300_000).memory_bytes_max(1_000_000));
        for formula in [formula, list] {
            let outcome = small.run(&Noun::cell(&formula, (0, 0)), &formula);
            assert!(matches!(outcome, Err(NockError::OutOfMemory { .. })), "{outcome:?}");
            assert!(small.reductions() < 100_000);
        }
        // Freed memory does not count.
        let outcome = small.run(&Noun::cell(&hoard, (0, 0)), &hoard);
        assert!(matches!(outcome, Err(NockError::OutOfFuel { .. })), "{outcome:?}");
    }
    assert_eq!(live_bytes(), before);
}

#[test]
fn watch_callback_stops_the_evaluation() {
    let endless = noun("[2 [0 1] 0 1]");
    for (answer, is_it) in [
        (Watch::Deadline, (|error| matches!(error, NockError::Deadline { .. })) as fn(&NockError) -> bool),
        (Watch::Interrupt, |error| matches!(error, NockError::Interrupted { .. })),
    ] {
        let asked = Cell::new(0);
        let mut machine = Nock::new(NockLimits::default()).with_watch(|| {
            asked.set(asked.get() + 1);
            if asked.get() == 4 { answer } else { Watch::Continue }
        });
        let error = machine.run(&endless, &endless).unwrap_err();
        assert!(is_it(&error), "{error:?}");
        assert_eq!(machine.reductions(), 3 * WATCH_EVERY);
    }
}

/// A crash has the trace of the active hints, innermost first, without those that have ended.
#[test]
fn a_crash_has_a_trace() {
    let formula = noun(
        "[11 [%spot 1 [%sys %arvo %hoon 0] [12 3] 14 15] \
          8 [11 [%mean 1 'over by then'] 1 0] \
          [11 [%mean 1 %leaf 97 98 99 0] 11 [%fast 1 1] 11 [%mean 0 1] 4 0 0] 0 1]",
    );
    let mut machine = Nock::new(NockLimits::default());
    let error = machine.run(&noun("[1 2]"), &formula).unwrap_err();
    expect_test::expect![[r#"
        crash: an axis is 0 or a cell, but must be an atom of at least 1
          at %mean [0 1 2]
          at %mean abc
          at %spot /sys/arvo/hoon:<[12 3].[14 15]>"#]]
    .assert_eq(&error.to_string());
    let innermost = machine.trace().next().map(|(tag, clue)| (tag.clone(), clue.clone()));
    assert_eq!(innermost, Some((Noun::from("mean"), noun("[0 1 2]"))));
}

/// An element of a path can have a single character.
#[test]
fn source_location_can_have_short_names() {
    let error = nock(&noun("0"), &noun("[11 [%spot 1 [%lib %a %hoon 0] [1 2] 3 4] 0 0]")).unwrap_err();
    assert!(error.to_string().ends_with("at %spot /lib/a/hoon:<[1 2].[3 4]>"), "{error}");
}

/// A trace has a limited length, even if the crash is very deep.
#[test]
fn a_trace_is_bounded() {
    let formula = noun("[6 [5 [0 3] 1 1000] [0 0] 11 [%mean 0 3] [0 3] 2 [[0 2] 4 0 3] 0 2]");
    let error = nock(&Noun::cell(&formula, 0), &formula).unwrap_err();
    let NockError::Crash { trace, .. } = error else { panic!("{error:?}") };
    assert_eq!((trace.entries.len(), trace.omitted_count), (64, 1000 - 64));
    assert_eq!(trace.entries[0].text, "999");
}
