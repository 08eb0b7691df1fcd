//! Compares with results of Vere.

use samestep_noun::{Atom, Noun};
use samestep_test_support::{piers, require};

/// Results of Vere's C code: noun, mug, and jam in hexadecimal. A field is empty if it is unknown.
const VECTORS: &[(&str, &str, &str)] = &[
    ("0", "79ff04e8", "02"),
    ("1", "715c2a60", "0c"),
    ("2", "718b9468", "48"),
    ("128", "6569cd83", "200001"),
    ("0x7fffffff", "389ca03a", "c0ffffffff03"),
    ("0x10000000000000000", "26a7107f", "00030000000000000080"),
    ("'Hello'", "05fa1ad5", "8007a98c8ded0d"),
    ("'abcdefghijklmnopqrstuvwxyz'", "297f9a9c", "003ec3c4c6c8caccced0d2d4d6d8dadcdee0e2e4e6e8eaeceef0f2f4"),
    ("[0 0]", "192f5588", "29"),
    ("[1 1]", "6b32ec46", "3103"),
    ("[[0 0] 0 0]", "5c600ff8", "a593"),
    ("[1 2 3 0]", "1a8cdadd", "71c8d002"),
    ("[[1 2] 1 2]", "396862ef", "c5c849"),
    ("[1000000 1000000]", "6e21a7e7", "010948e82701"),
    ("[2 [0 3] 0 2]", "65f2ae0b", "214b742201"),
    ("'Hello, world!'", "4d441035", ""),
    ("[[1 2] [1 2] 1 2]", "", "c5c8262701"),
    ("[[0 0] [[0 0] 1 1] 1 1]", "", "a53519f31805"),
];

/// Derived from the rule by hand. An atom that is not longer than the position of its first copy is written again. A
/// longer one is written as a reference.
const BY_HAND: &[(&str, &str)] = &[("[3 3]", "a1d1"), ("[4 4]", "614e02"), ("[16 17 17]", "c160b0088b")];

#[test]
fn mug_and_jam_are_those_of_vere() {
    for (text, mug, jam) in VECTORS {
        let noun: Noun = text.parse().unwrap();
        if !mug.is_empty() {
            assert_eq!(format!("{:08x}", noun.mug()), *mug, "{text}");
        }
        if !jam.is_empty() {
            assert_eq!(hex(&noun.jam()), *jam, "{text}");
            assert_eq!(Noun::cue(&unhex(jam)).unwrap(), noun, "{text}");
        }
    }
}

#[test]
fn a_reference_is_written_where_it_is_shorter() {
    for (text, jam) in BY_HAND {
        assert_eq!(hex(&text.parse::<Noun>().unwrap().jam()), *jam, "{text}");
    }
}

/// A list of nouns with mugs that Vere's C code wrote. The repository contains this sample.
#[test]
fn a_list_from_vere_agrees() {
    assert_eq!(check_list(include_str!("nouns.json")), 24);
}

#[test]
fn a_longer_list_from_vere_agrees() {
    assert!(check_list(&require!(piers::read("nouns.json"))) > 0);
}

/// Checks a list of `{"mug": hex, "cell": bool, "jam": hex}`, and returns its length.
fn check_list(json: &str) -> usize {
    let list: Vec<serde_json::Value> = serde_json::from_str(json).unwrap();
    for item in &list {
        let (jam, mug) = (item["jam"].as_str().unwrap(), item["mug"].as_str().unwrap());
        let noun = Noun::cue(&unhex(jam)).unwrap();
        assert_eq!(hex(&noun.jam()), jam);
        assert_eq!(format!("{:08x}", noun.mug()), mug, "{jam}");
        assert_eq!(noun.is_cell(), item["cell"].as_bool().unwrap(), "{jam}");
        // The bytes of a jam can also be read as an atom.
        assert_eq!(hex(&Atom::from_le_bytes(&unhex(jam)).as_le_bytes()), jam);
    }
    list.len()
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |text, byte| format!("{text}{byte:02x}"))
}

pub(crate) fn unhex(text: &str) -> Vec<u8> {
    (0..text.len()).step_by(2).map(|at| u8::from_str_radix(&text[at..at + 2], 16).unwrap()).collect()
}
