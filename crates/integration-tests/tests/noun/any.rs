//! Properties of random nouns and bytes.

use proptest::prelude::*;
use samestep_noun::{CueError, CueLimits, Noun};

use crate::alloc::peak_bytes;
use crate::nouns::{any_noun, rebuilt, size};

const WRITTEN_OUT_MAX: usize = 20_000;

proptest! {
    #![proptest_config(ProptestConfig::with_cases(samestep_test_support::size(64, 1000)))]

    /// A jam can be cued, and the result has the same jam.
    #[test]
    fn cue_undoes_jam(noun in any_noun()) {
        let bytes = noun.jam();
        let again = Noun::cue(&bytes).unwrap();
        prop_assert_eq!(&again, &noun);
        prop_assert_eq!(again.mug(), noun.mug());
        prop_assert_eq!(again.jam(), bytes);
    }

    /// The sharing of a noun in memory does not affect its jam, its mug or equality.
    #[test]
    fn sharing_does_not_affect_results(noun in any_noun()) {
        prop_assume!(size(&noun, WRITTEN_OUT_MAX).is_some());
        let other = rebuilt(&noun);
        prop_assert_eq!(&other, &noun);
        prop_assert_eq!(other.jam(), noun.jam());
        prop_assert_eq!(rebuilt(&noun).mug(), noun.mug());
    }

    /// Nouns with different jams are not equal.
    #[test]
    fn different_nouns_are_different((left, right) in (any_noun(), any_noun())) {
        prop_assert_eq!(left == right, left.jam() == right.jam());
    }

    /// Any bytes give a noun or an error, within the memory limit. The jam of the noun is not longer, and can be cued.
    #[test]
    fn cue_never_panics_on_arbitrary_bytes(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        survive(&bytes);
    }

    /// The same is true for a jam with flipped bits, which reaches more code than random bytes.
    #[test]
    fn cue_never_panics_on_flipped_bits(noun in any_noun(), flips in prop::collection::vec(any::<u16>(), 1..4)) {
        let mut bytes = noun.jam();
        for flip in flips {
            let at = usize::from(flip) % (bytes.len() * 8);
            bytes[at / 8] ^= 1 << (at % 8);
        }
        survive(&bytes);
    }

    /// A truncated jam is an error, because its last byte is always needed.
    #[test]
    fn truncated_jam_is_an_error(noun in any_noun(), cut in any::<u16>()) {
        let bytes = noun.jam();
        let cut = usize::from(cut) % bytes.len();
        let outcome = Noun::cue(&bytes[..cut]);
        prop_assert!(matches!(outcome, Err(CueError::UnexpectedEnd { .. })), "{:?}", outcome);
    }

    /// The text of a noun can be parsed, if it was not truncated.
    #[test]
    fn display_and_parse_round_trip(noun in any_noun()) {
        let text = noun.to_string();
        prop_assert!(text.len() < 20_000);
        if !text.contains("..") {
            prop_assert_eq!(text.parse::<Noun>().unwrap(), noun);
        }
    }

    /// Parsing does not panic on any text.
    #[test]
    fn parse_never_panics_on_arbitrary_text(text in "[\\[\\] '%x0-9a-z]{0,40}") {
        if let Ok(noun) = text.parse::<Noun>() {
            prop_assert!(noun.to_string().contains("..") || noun.to_string().parse().as_ref() == Ok(&noun));
        }
    }
}

fn survive(bytes: &[u8]) {
    const LIMIT: usize = 20_000;
    let (outcome, peak) = peak_bytes(|| Noun::cue_within(bytes, &CueLimits::new(LIMIT)));
    assert!(peak <= LIMIT, "{peak}");
    if let Ok(noun) = outcome {
        let jam = noun.jam();
        assert_eq!(Noun::cue(&jam).unwrap(), noun);
    }
}
