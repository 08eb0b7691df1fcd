//! All formats of the report, made from one record and parsed again.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::PathBuf;
use std::time::Duration;

use roxmltree::{Document, Node};
use samestep_replay_traits::{Expectation, Seed};

use super::{Judged, Kept, LaneReport, Setting, html, json, junit_cases, text};
use crate::files::lock::Entry;
use crate::plan::capabilities::Capabilities;
use crate::plan::shard::Shard;
use crate::record::{FORMAT, LaneRecord, Machine, Part, Record};
use crate::verdict::{Locked, Outcome, RunFailure, Skips, Tally};

const SEED: Seed = Seed::new(1);

/// Text that every format must be able to carry.
const NASTY: &str = "a<b>&\"quoted\"|]]>\ttab\r|\u{1b}[31m|\u{0}|\u{fffe}|caf\u{e9}";

fn lane(name: &str, expectation: Expectation, locked: Locked, outcomes: Vec<Outcome>) -> LaneRecord {
    let mut tally = Tally::new(expectation);
    for (variation, outcome) in (0..).zip(outcomes) {
        tally.handle_run(variation, outcome, Duration::from_millis(u64::from(variation) + 1));
    }
    LaneRecord {
        name: name.to_owned(),
        about: format!("about {NASTY}"),
        seed: SEED,
        locked,
        missing: None,
        tally,
    }
}

fn wrote(text: &str) -> Outcome {
    Outcome::Transcript(text.to_owned())
}

fn record() -> Record {
    let passed = Locked::Entry(Entry::of(SEED, "a\n"));
    let failure = RunFailure { what: NASTY.into(), output_tail: NASTY.into() };
    let skipped = || Outcome::Skipped { reason: NASTY.into() };
    let (same, differ) = (Expectation::Same, Expectation::Differ);
    let lanes = vec![
        lane("canary/any", differ, Locked::Absent, vec![wrote("1\n"), wrote("2\n")]),
        lane("one/diverged", same, passed, vec![wrote("a\n"), wrote(&format!("a\n{NASTY}\n"))]),
        lane("one/failed", same, passed, vec![wrote("a\n"), Outcome::Failed(failure)]),
        lane("one/passed", same, passed, vec![wrote("a\n"), wrote("a\n")]),
        lane("two/other", same, passed, vec![wrote("b\n"), wrote("b\n")]),
        lane("two/skipped", same, passed, vec![skipped(), skipped()]),
    ];
    let machine = Machine {
        name: NASTY.into(),
        system: "linux".into(),
        capabilities: Capabilities::new(2),
        job_count: 2,
    };
    let part = Part {
        machine,
        command: "cargo xtask determinism".into(),
        subject: None,
        coverage: None,
        lock_path: "determinism.lock".into(),
        first: 0,
        end: 2,
        wall_ns: 5_000_000,
    };
    let format = FORMAT.to_owned();
    Record {
        format,
        iterations: 2,
        repeated: Vec::new(),
        shard: None,
        skips: Skips::Allowed,
        parts: vec![part],
        lanes,
    }
}

fn with_judged<T>(record: &Record, render: impl FnOnce(&Judged<'_>) -> T) -> T {
    let lanes = record.lanes.iter();
    let lanes = lanes.map(|lane| LaneReport::new(lane, lane.judge(record.skips), Kept::default())).collect();
    render(&Judged::new(record, Setting::new(&record.parts), lanes))
}

#[test]
fn junit_reads_back() {
    let xml = with_judged(&record(), junit_cases::render);
    let document = Document::parse(&xml).unwrap_or_else(|error| panic!("{error}\n{xml}"));
    check_schema(document.root_element());
    let numbers = |node: Node<'_, '_>| {
        ["tests", "failures", "errors", "skipped"]
            .map(|key| node.attribute(key).map_or(0, |value| value.parse::<u32>().unwrap()))
    };
    let root = document.root_element();
    assert_eq!((root.tag_name().name(), numbers(root)), ("testsuites", [6, 3, 0, 0]));
    let suites: Vec<_> = root.children().filter(Node::is_element).collect();
    let named: Vec<_> =
        suites.iter().map(|suite| (suite.attribute("name").unwrap(), numbers(*suite))).collect();
    assert_eq!(named, [("canary", [1, 0, 0, 0]), ("one", [3, 2, 0, 0]), ("two", [2, 1, 0, 1])]);

    let cases: Vec<_> = root.descendants().filter(|node| node.has_tag_name("testcase")).collect();
    let outcome = |case: &Node<'_, '_>| {
        let child = case.children().find(Node::is_element).unwrap();
        let name = format!("{}/{}", case.attribute("classname").unwrap(), case.attribute("name").unwrap());
        (name, child.tag_name().name().to_owned())
    };
    let outcomes: Vec<_> = cases.iter().map(outcome).collect();
    let expected = [
        ("canary/any", "system-out"),
        ("one/diverged", "failure"),
        ("one/failed", "failure"),
        ("one/passed", "system-out"),
        ("two/other", "failure"),
        ("two/skipped", "skipped"),
    ];
    assert_eq!(outcomes, expected.map(|(name, tag)| (name.to_owned(), tag.to_owned())));
    let diverged = cases[1].children().find(Node::is_element).unwrap();
    assert_eq!(diverged.attribute("message"), Some("two runs wrote different transcripts"));
    let body = diverged.text().unwrap();
    assert!(body.contains("    >     2 | a<b>&\"quoted\"|]]>") && body.contains("caf\u{e9}"), "{body}");
    assert_eq!(cases[3].attribute("time"), Some("0.003"));
}

/// Checks `node` against the schema of Jenkins' xUnit plugin: known and required attributes, and known children. The
/// children of a test case must have the schema's order.
fn check_schema(node: Node<'_, '_>) {
    let (attributes, required, children) = match node.tag_name().name() {
        "testsuites" => ("name time tests failures disabled errors", "", "testsuite"),
        "testsuite" => (
            "name tests failures errors time disabled skipped timestamp hostname id package file log url version group",
            "name tests failures errors",
            "properties testcase system-out system-err",
        ),
        "testcase" => (
            "name assertions time classname status class file line log group url",
            "name",
            "skipped error failure rerunFailure rerunError flakyFailure flakyError system-out system-err",
        ),
        "failure" | "error" | "skipped" => ("type message", "", ""),
        "system-out" | "system-err" => ("", "", ""),
        other => panic!("the schema knows no {other}"),
    };
    let list = |words: &'static str| words.split_whitespace().collect::<Vec<_>>();
    for attribute in node.attributes() {
        assert!(list(attributes).contains(&attribute.name()), "{} of {node:?}", attribute.name());
    }
    assert!(list(required).iter().all(|name| node.has_attribute(*name)), "{node:?} lacks one of {required}");
    let known = list(children);
    let rank = |child: Node<'_, '_>| known.iter().position(|name| child.has_tag_name(*name));
    let ranks: Vec<_> = node.children().filter(Node::is_element).map(rank).collect();
    assert!(ranks.iter().all(Option::is_some) && ranks.is_sorted(), "children of {node:?}");
    node.children().filter(Node::is_element).for_each(check_schema);
}

#[test]
fn json_reads_back_with_the_transcripts_of_failed_lanes() {
    let record = record();
    let text = with_judged(&record, |it| String::from(json::render(it)));
    let read: Record = serde_json::from_str(&text).unwrap();
    let mut expected = record.clone();
    for lane in [0, 3, 5] {
        expected.lanes[lane].tally.drop_texts();
    }
    assert_eq!(read, expected);
    let value: serde_json::Value = serde_json::from_str(&text).unwrap();
    let verdicts: Vec<_> = (0..6).map(|at| value["lanes"][at]["verdict"].as_str().unwrap()).collect();
    assert_eq!(verdicts, ["caught", "failed", "failed", "held", "failed", "skipped"]);
    assert_eq!(value["summary"]["failed"], 3);
    assert_eq!(value["lanes"][3]["found"]["digest"], "ea7daf8b8b8e0899adea399fbae36cb2");
}

/// A shard does not know the transcripts of the others, so its report has all of its own.
#[test]
fn json_of_a_shard_has_all_transcripts() {
    let mut record = record();
    record.shard = Some("1/2".parse::<Shard>().unwrap());
    let read: Record =
        serde_json::from_str(&with_judged(&record, |it| String::from(json::render(it)))).unwrap();
    assert_eq!(read, record);
}

#[test]
fn html_page_is_self_contained() {
    let page = with_judged(&record(), html::render);
    for outside in ["http:", "https:", "src=", "url(", "@import", "fetch("] {
        assert!(!page.contains(outside), "{outside} in\n{page}");
    }
    let nasty = "a&lt;b&gt;&amp;&quot;quoted&quot;|]]&gt;\\ttab\\r|\\u{1b}[31m|\\0|";
    assert!(page.contains(&format!("<mark>{nasty}")), "{page}");
    assert!(page.contains("<h1 class=\"bad\">Not OK: 3 of 6 lanes failed</h1>"), "{page}");
    let control = page.chars().find(|character| character.is_control() && *character != '\n');
    assert_eq!(control, None);
}

/// A workspace may be in a directory whose name is not UTF-8.
#[test]
fn paths_in_json_may_have_any_bytes() {
    let mut record = record();
    let path = PathBuf::from(OsStr::from_bytes(b"not-utf-8-\xe9"));
    record.parts[0].lock_path.clone_from(&path);
    record.parts[0].machine.capabilities.other_file_system = Some(path);
    let text = with_judged(&record, |it| String::from(json::render(it)));
    assert_eq!(text.matches("\"not-utf-8-\u{fffd}\"").count(), 2, "{text}");
}

/// A lane may print bytes of a corrupt file. A terminal must not obey them.
#[test]
fn the_text_has_no_control_characters() {
    let text = with_judged(&record(), text::render);
    assert!(text.contains("    | a<b>&\"quoted\"|]]>\ttab\\r|\\u{1b}[31m|\\0|"), "{text}");
    let control = text.chars().find(|character| character.is_control() && !"\n\t".contains(*character));
    assert_eq!(control, None);
}

#[test]
fn text_reports_the_time_per_lane() {
    let text = with_judged(&record(), text::render);
    let end = &text[text.find("time per lane").unwrap()..];
    expect_test::expect![[r#"
        time per lane: 0.0 s in total, 2 runs in parallel
               0.0 s   17 %  two/skipped
               0.0 s   17 %  two/other
               0.0 s   17 %  one/passed
               0.0 s   17 %  one/failed
               0.0 s   17 %  one/diverged
               0.0 s   17 %  canary/any
        not varied: the date, the host name and the user id, unless a lane fails
        not varied: file system: only one is used; set SAMESTEP_OTHER_TMPDIR to a directory on another
        NOT OK: 1 passed, 3 failed, 1 skipped, 1 canaries caught, in 0.0 s
    "#]]
    .assert_eq(end);
}
