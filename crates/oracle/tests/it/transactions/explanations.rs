//! The text of violations.

use samestep_oracle::{CheckError, Isolation, Transactions};

use super::{check, check_with, parse};

fn explain(history: &str, isolation: Isolation) -> String {
    check(&parse(history), isolation).unwrap_err().to_string()
}

#[test]
fn cycle_is_drawn_with_a_reason_for_each_edge() {
    assert_eq!(
        explain("z+1 ; x= y=12 | x+1 y+1 | y+2 unknown", Isolation::Snapshot),
        "\
G-single (read skew or lost update): a transaction misses an append of one it depends on, which snapshot isolation \
forbids
  #1 client 1: read('x') = [], read('y') = [1, 2]
  #2 client 2: append('x', 1), append('y', 1)
  #3 client 3: append('y', 2) -> unknown
  +-> #1
  |    | rw: #1 read key 'x' before #2 appended 1
  |    v
  |   #2
  |    | ww: #2 appended 1 to key 'y' before #3 appended 2
  |    v
  |   #3
  |    | wr: #3 appended 2 to key 'y' before #1 read it
  +----+"
    );
}

#[test]
fn long_transactions_and_lists_are_shortened() {
    let history = parse("x+012345678 ; x+9 ; x=012345678 y+12345678");
    let checker = Transactions::new(Isolation::ReadCommitted).require_durability();
    assert_eq!(
        check_with(&history, checker).unwrap_err().to_string(),
        "\
lost append: the last read of a key lacks a confirmed append
  #1 client 1: append('x', 9)
  #2 client 2: read('x') = [0, 1, .. 3 more .., 5, 6, 7, 8], ..
  #2 began after #1 was confirmed, and its read of key 'x' lacks 9"
    );
}

#[test]
fn assumed_order_is_marked() {
    let text = explain("x= x+1 | x= x+2", Isolation::Snapshot);
    assert!(text.contains("before #1 appended 2 (no read shows the order"), "{text}");
}

#[test]
fn shortest_cycle_is_the_example() {
    let examples = [
        ("x= y=12 | x+1 y+1 | y+2 | a= b=1 | a+1 b+1", ["#3", "#4"]),
        ("x+1 ; y+1 ; y+2 ; y=12 ; x= ; x=1", ["#0", "#4"]),
    ];
    for (history, expected) in examples {
        let result = check(&parse(history), Isolation::StrictSerializable);
        let Err(CheckError::Violated(violations)) = result else { panic!("{history}: {result:?}") };
        assert_eq!(violations[0].calls.iter().map(ToString::to_string).collect::<Vec<_>>(), expected);
    }
}
