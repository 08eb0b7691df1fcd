//! Ways to corrupt a pier, with the expected findings of `verify`.

use std::fs;
use std::path::Path;

use samestep_lmdb_replay::lock::{self, ProcessIds};
use samestep_lmdb_replay::{EpochWriter, Layout};

use crate::model::{WRITE, copy_tree, jam, put_snapshot};

/// Severity, a part of the problem, and the loss.
pub(crate) type ExpectedFinding = (&'static str, &'static str, &'static str);

/// A way to corrupt a pier of three epochs: events 1 to 40, 41 to 60, and 61 alone.
pub(crate) struct Corruption {
    pub(crate) what: &'static str,
    pub(crate) make: fn(&Path),
    /// All findings, in order.
    pub(crate) said: &'static [ExpectedFinding],
}

fn log(root: &Path) -> std::path::PathBuf {
    root.join(".urb/log")
}

/// Changes each page of a data file with an entry for event `number`, including older versions of the page.
pub(crate) fn change_pages_of(data: &Path, number: u64, change: impl Fn(&mut [u8])) {
    let mut bytes = fs::read(data).unwrap();
    for page in bytes.as_chunks_mut::<4096>().0.iter_mut().skip(2) {
        let word = |at: usize| usize::from(u16::from_le_bytes([page[at], page[at + 1]]));
        // In a leaf, the offsets of entries begin at byte 16, and a key begins 8 bytes after its entry.
        let mut slots = (16..word(12).max(16)).step_by(2);
        let has_key =
            |slot| page.get(word(slot) + 8..).is_some_and(|key| key.starts_with(&number.to_le_bytes()));
        // A page of an overflow value can have any content.
        if page[10..12] == [2, 0] && word(12) <= 4096 && slots.any(has_key) {
            change(page);
        }
    }
    fs::write(data, bytes).unwrap();
}

fn change(path: &Path, change: impl Fn(&mut Vec<u8>)) {
    let mut bytes = fs::read(path).unwrap();
    change(&mut bytes);
    fs::write(path, bytes).unwrap();
}

const OUT_OF_REACH: &str = "the content of the file, until it can be read";
const NO_STATE: &str = "the state before the events; no event is lost";

pub(crate) const CORRUPTIONS: &[Corruption] = &[
    Corruption { what: "none", make: |_| (), said: &[] },
    Corruption {
        what: "the page with the events of an epoch is zero",
        make: |root| change_pages_of(&log(root).join("0i40/data.mdb"), 50, |page| page.fill(0)),
        said: &[(
            "damage",
            "the page has flags 0x0000, but its position in the tree requires another kind",
            "events 41 to 60",
        )],
    },
    Corruption {
        what: "a page within an overflow value is zero",
        make: |root| {
            change(&log(root).join("0i40/data.mdb"), |bytes| {
                // The first page of the only overflow value.
                let first =
                    bytes.as_chunks::<4096>().0.iter().position(|page| page[10..12] == [4, 0]).unwrap();
                bytes[(first + 1) * 4096..][..4096].fill(0);
            });
        },
        said: &[("warning", "event 52 has a page of zeros", "event 52, unless the zeros belong to it")],
    },
    Corruption {
        what: "all pages of an epoch but the meta pages are zero",
        make: |root| change(&log(root).join("0i40/data.mdb"), |bytes| bytes[8192..].fill(0)),
        // The root of the list of free pages, and the table of names.
        said: &[
            ("damage", "the page has flags 0x0000", "a table, or entries without a known event number"),
            ("damage", "the page has flags 0x0000", "events 41 to 60"),
        ],
    },
    Corruption {
        what: "a data file is cut off",
        make: |root| change(&log(root).join("0i40/data.mdb"), |bytes| bytes.truncate(3 * 4096)),
        said: &[("damage", "in use: restore it from a copy", OUT_OF_REACH)],
    },
    Corruption {
        what: "a data file has no meta page",
        make: |root| change(&log(root).join("0i40/data.mdb"), |bytes| bytes[..8192].fill(0)),
        said: &[("damage", "meta page", OUT_OF_REACH)],
    },
    Corruption {
        what: "a data file is gone",
        make: |root| fs::remove_file(log(root).join("0i40/data.mdb")).unwrap(),
        said: &[("damage", "there is no data file", "events 41 to 60")],
    },
    Corruption {
        what: "the newest data file is gone",
        make: |root| fs::remove_file(log(root).join("0i60/data.mdb")).unwrap(),
        said: &[("damage", "there is no data file", "events from 61 on, if there were any")],
    },
    Corruption {
        what: "the newest epoch is gone",
        make: |root| fs::remove_dir_all(log(root).join("0i60")).unwrap(),
        said: &[(
            "damage",
            "the live snapshot includes events up to 61, but the log ends with event 60",
            "event 61 of the log",
        )],
    },
    Corruption {
        what: "the noun of an event is garbage",
        make: |root| {
            change(&log(root).join("0i40/data.mdb"), |bytes| {
                let jam = jam(45);
                let is_here = |at: &usize| bytes[*at..].starts_with(&jam);
                for at in (0..bytes.len()).filter(is_here).collect::<Vec<_>>() {
                    // A back-reference to an invalid position.
                    bytes[at..][..jam.len()].fill(0xFF);
                }
            });
        },
        said: &[("damage", "event 45: its jam is corrupt", "event 45")],
    },
    Corruption {
        what: "the version of an epoch is gone",
        make: |root| fs::remove_file(log(root).join("0i40/epoc.txt")).unwrap(),
        said: &[("warning", "epoc.txt is missing", "nothing")],
    },
    Corruption {
        what: "the version of an epoch is empty",
        make: |root| fs::write(log(root).join("0i40/epoc.txt"), "").unwrap(),
        said: &[("warning", "epoc.txt is empty", "nothing")],
    },
    Corruption {
        what: "the file beside the epochs is gone",
        make: |root| fs::remove_file(log(root).join("data.mdb")).unwrap(),
        said: &[("damage", "there is no data file", OUT_OF_REACH)],
    },
    Corruption {
        what: "an epoch is gone",
        make: |root| fs::remove_dir_all(log(root).join("0i40")).unwrap(),
        said: &[(
            "damage",
            "starts after event 60, but the previous epoch ends with event 40",
            "events 41 to 60",
        )],
    },
    Corruption {
        what: "the first epoch is gone, and the second one has a start",
        make: |root| fs::remove_dir_all(log(root).join("0i0")).unwrap(),
        said: &[],
    },
    Corruption {
        what: "a snapshot is gone, and an earlier state leads to its epoch",
        make: |root| fs::remove_file(log(root).join("0i40/north.bin")).unwrap(),
        said: &[(
            "warning",
            "there is no complete snapshot to start this epoch from",
            "the start of a replay at this epoch; a replay from an earlier state still works",
        )],
    },
    Corruption {
        what: "a snapshot is gone, and no earlier state leads to its epoch",
        make: |root| {
            fs::remove_dir_all(log(root).join("0i0")).unwrap();
            fs::remove_file(log(root).join("0i40/north.bin")).unwrap();
        },
        said: &[("warning", "no replay from an earlier state can reach it", NO_STATE)],
    },
    Corruption {
        what: "all states are gone",
        make: |root| {
            fs::remove_dir_all(log(root).join("0i0")).unwrap();
            for name in ["log/0i40/north.bin", "log/0i60/south.bin", "chk/south.bin"] {
                fs::remove_file(root.join(".urb").join(name)).unwrap();
            }
        },
        said: &[("damage", "this log cannot be replayed: it begins with event 41", NO_STATE)],
    },
    Corruption {
        what: "a directory has another number",
        make: |root| fs::rename(log(root).join("0i40"), log(root).join("0i30")).unwrap(),
        said: &[("warning", "the directory's name should be 0i40", "nothing")],
    },
    Corruption {
        what: "an epoch is there twice",
        make: |root| copy_tree(&log(root).join("0i40"), &log(root).join("0i040")),
        said: &[("warning", "are both epoch 40", "nothing")],
    },
    Corruption {
        what: "an old runtime went on beside the epochs",
        make: |root| {
            fs::rename(log(root).join("0i60/data.mdb"), log(root).join("data.mdb")).unwrap();
            fs::remove_dir_all(log(root).join("0i60")).unwrap();
            put_snapshot(&root.join(".urb/chk"), 61);
        },
        said: &[("damage", "both the flat log and the epochs have events", "nothing")],
    },
    Corruption {
        what: "a chop was interrupted",
        make: |root| fs::rename(log(root).join("0i0"), log(root).join(".samestep-chop-0i0")).unwrap(),
        said: &[("note", "an interrupted chop, with older events", "nothing")],
    },
    Corruption {
        what: "one META is that of another ship",
        make: |root| {
            let guard = lock::write(&root.join(".vere.lock"), ProcessIds::Honour).unwrap();
            let mut writer =
                EpochWriter::open(&log(root).join("0i0"), 0, Layout::VERE, WRITE, &guard).unwrap();
            writer.put_pairs("META", &[("who", &[5])]).unwrap();
        },
        said: &[("damage", "META who is 5 in this file, but 256 in", "nothing")],
    },
    Corruption {
        what: "the live snapshot is of a later event",
        make: |root| put_snapshot(&root.join(".urb/chk"), 70),
        said: &[(
            "damage",
            "the live snapshot includes events up to 70, but the log ends with event 61",
            "events 62 to 70 of the log",
        )],
    },
];
