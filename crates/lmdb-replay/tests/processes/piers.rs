//! Verifies piers that Vere's own code wrote.

use std::collections::BTreeMap;
use std::path::Path;

use samestep_test_support::{Missing, piers, require};
use serde_json::Value;

use crate::model::{json, run, text, tree};

/// Unpacks the piers into `directory`, and returns their known properties.
fn unpack(directory: &Path) -> Result<Value, Missing> {
    piers::unpack(directory)?;
    Ok(serde_json::from_str(&piers::read("piers.json")?).unwrap())
}

/// Every sound pier is reported as sound, with its known epochs, META, snapshot and events.
#[test]
fn good_piers_match_their_recorded_properties() {
    let dir = tempfile::tempdir().unwrap();
    let known = require!(unpack(dir.path()));
    for (name, known) in known["good"].as_object().unwrap() {
        let root = dir.path().join("good").join(name);
        let before = tree(&root);
        let verified = run(&["verify", "--json", text(&root)]);
        assert_eq!(verified.status.code(), Some(0), "{name}: {}", json(&verified));
        let listed = json(&run(&["epochs", "--json", text(&root)]));
        let epochs: BTreeMap<&str, &Value> = listed["epochs"]
            .as_array()
            .unwrap()
            .iter()
            .map(|epoch| (epoch["name"].as_str().unwrap(), epoch))
            .collect();
        let mut expected = Vec::new();
        for (epoch, known) in known["epochs"].as_object().unwrap() {
            let found = epochs[epoch.as_str()];
            assert_eq!(found["epoc"], known["epoc.txt"], "{name} {epoch}");
            assert_eq!(found["vere"], known["vere.txt"], "{name} {epoch}");
            let (data, meta) = (&found["data"], &known["meta"]);
            for key in ["version", "fake", "life"] {
                assert_eq!(data[key], meta[key], "{name} {epoch} {key}");
            }
            // Two words, the low one first.
            let who = u128::from(meta["who"][0].as_u64().unwrap())
                | u128::from(meta["who"][1].as_u64().unwrap()) << 64;
            assert_eq!(data["who"], who.to_string(), "{name} {epoch}");
            let events = known["events"].as_array().unwrap();
            if !events.is_empty() {
                assert_eq!(
                    (&data["first"], &data["last"]),
                    (&known["first"], &known["last"]),
                    "{name} {epoch}"
                );
            }
            expected.extend(events.iter().map(|event| event.as_array().unwrap()[..4].to_vec()));
        }
        let dumped = run(&["dump", "--json", text(&root)]);
        let found: Vec<Vec<Value>> = String::from_utf8(dumped.stdout)
            .unwrap()
            .lines()
            .map(|line| {
                let event: Value = serde_json::from_str(line).unwrap();
                ["number", "mug", "bytes", "noun_mug"].iter().map(|key| event[key].clone()).collect()
            })
            .collect();
        expected.sort_by_key(|event| event[0].as_u64());
        assert_eq!(found, expected, "{name}");
        let info = json(&run(&["info", "--json", text(&root)]));
        let snapshot = &known["vere_snapshot"]["snapshot_event"];
        if info["snapshot"]["is_whole"] == true && snapshot.is_u64() {
            assert_eq!(&info["snapshot"]["event"], snapshot, "{name}");
        }
        assert_eq!(tree(&root), before, "{name}: nothing changes");
    }
}

/// Every corrupt pier gives exactly the finding of its fault, and no process ends by a signal.
#[test]
fn corrupt_piers_give_the_expected_findings() {
    let dir = tempfile::tempdir().unwrap();
    let known = require!(unpack(dir.path()));
    for (name, known) in known["damaged"].as_object().unwrap() {
        let root = dir.path().join("damaged").join(name);
        let before = tree(&root);
        for words in [&["info"][..], &["epochs"], &["verify"], &["dump"], &["stats"], &["lock"]] {
            let output = run(&[words, &[text(&root)]].concat());
            assert!(matches!(output.status.code(), Some(0..=5)), "{name} {words:?}: {output:?}");
        }
        let detail = &known["detail"];
        let (options, what) = match known["fault"].as_str().unwrap() {
            "gap" => {
                let [first, last] = [0, 1].map(|at| detail["missing"][at].as_u64().unwrap());
                let is_one = first == last;
                let one = format!("event {first} is missing");
                (&[][..], if is_one { one } else { format!("events {first} to {last} are missing") })
            }
            "truncated-db" => (&[][..], "in use: restore it from a copy".to_owned()),
            // Only a replay finds this fault.
            "mug-mismatch" => {
                (&["--replay"][..], format!("the state after event {} has mug", detail["event"]))
            }
            // Any finding is correct, but the pier must not be sound.
            _ => (&["--replay"][..], String::new()),
        };
        let verified = run(&[&["verify", "--json", text(&root)], options].concat());
        let found = json(&verified);
        assert_eq!(verified.status.code(), Some(2), "{name}: {found}");
        let findings = found["findings"].as_array().unwrap();
        let is_said = |finding: &Value| finding["what"].as_str().unwrap().contains(&what);
        assert!(findings.iter().any(is_said), "{name}: {what}: {found}");
        let damages = findings.iter().filter(|finding| finding["severity"] == "damage");
        assert!(what.is_empty() || damages.count() == 1, "{name}: {found}");
        assert_eq!(tree(&root), before, "{name}: nothing changes");
    }
}
