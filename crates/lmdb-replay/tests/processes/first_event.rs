//! Epochs whose first event does not follow from their name.

use std::fs;

use samestep_lmdb_replay::vere::DiskVersion;

use crate::model::{append, events, make_pier, outcome, scratch, text};

#[test]
fn verify_blames_no_chop_for_the_first_event_of_a_later_epoch() {
    for (name, first, advice) in [
        ("0i40", 40, "too early"),
        ("0i40", 35, "too early"),
        ("0i41", 40, "too early"),
        ("0i40", 42, "in backups"),
    ] {
        let dir = scratch();
        let [root, other, saved] = ["pier", "other", "saved"].map(|name| dir.path().join(name));
        make_pier(&root, DiskVersion::Epochs, 40);
        make_pier(&other, DiskVersion::Epochs, first - 1);
        assert_eq!(outcome(&["roll", text(&other)]).0, Some(0));
        append(&other, 50);
        fs::rename(other.join(format!(".urb/log/0i{}", first - 1)), root.join(".urb/log").join(name))
            .unwrap();

        let (code, shown) = outcome(&["verify", text(&root)]);
        assert!(code == Some(2) && shown.contains(advice), "{shown}");
        assert!(!shown.replace(text(dir.path()), "").contains("chop"), "{shown}");
        if first <= 40 {
            outcome(&["salvage", text(&root), text(&saved)]);
            assert!(events(&saved).into_keys().eq(1..=50));
        }
    }
}
