use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::assertions::CheckFailure;
use crate::kernel::NodeId;
use crate::kernel::fault_log::{FaultEvent, FaultFamily};
use crate::kernel::time::SimTime;
use crate::kernel::trace::{TaskId, TraceEvent, Traced};
use crate::report::Timeline;
use crate::world::{SimWorld, WorldConfig};

/// Two nodes, one of which goes down while a message to it is in flight. Some texts contain markup that could break a
/// page.
fn some_run() -> Timeline {
    let (a, b) = (Some(NodeId(0)), Some(NodeId(1)));
    let sent = |message, to| Traced::Sent { message, connection: Some(1), to, bytes: 64, digest: 5 };
    let what = [
        (0, a, Traced::NodeBooted { boot: 0 }),
        (0, b, Traced::NodeBooted { boot: 0 }),
        (1_000, a, Traced::TaskPolled),
        (1_500, a, Traced::Connecting { connection: 1, to: b }),
        (2_000, a, sent(1, b)),
        (2_001, a, sent(2, b)),
        (700_123, b, Traced::Delivered { message: 1, digest: 5 }),
        (800_000, b, Traced::Fault { family: FaultFamily::Crash }),
        (800_000, b, Traced::NodeDown),
        (800_001, a, Traced::Dropped { message: 2 }),
        (900_000, a, Traced::Note { name: "leader".into(), value: "</script><b>&\"{{DATA}}".into() }),
        (1_900_000, b, Traced::NodeBooted { boot: 1 }),
        (1_950_000, None, Traced::CheckFailed { name: "acked stays".into() }),
    ];
    let event = |(number, (time, node, what))| TraceEvent {
        number,
        time: SimTime::from_nanos(time),
        node,
        task: Some(TaskId(3)),
        what,
    };
    let fault = FaultEvent {
        time: SimTime::from_nanos(800_000),
        family: FaultFamily::Crash,
        node: b,
        detail: "with 2 tasks".into(),
    };
    let failure = CheckFailure {
        name: "acked stays".into(),
        detail: "key 7 is gone".into(),
        site: None,
        time: None,
        node: None,
    };
    Timeline {
        disk_paths: Vec::new(),
        title: "a <run> & {{DATA}} more".into(),
        seed: u64::MAX,
        end: SimTime::from_nanos(2_000_000),
        nodes: vec!["alpha".into(), "beta".into()],
        events: (0..).zip(what).map(event).collect(),
        faults: vec![fault],
        failures: Vec::new(),
        cited_calls: [].into(),
        correlated: Vec::new(),
        story: Vec::new(),
    }
    .with_failures([failure])
}

/// Checks the fields that the format requires for each phase.
#[test]
fn perfetto_output_has_the_required_fields() {
    let trace: Value = serde_json::from_str(&some_run().to_perfetto()).unwrap();
    assert_eq!(trace["displayTimeUnit"], "ns");
    assert_eq!(trace["otherData"]["seed"], "18446744073709551615");
    let events = trace["traceEvents"].as_array().unwrap();
    let (mut phases, mut threads) = (BTreeMap::<&str, usize>::new(), BTreeSet::new());
    for event in events {
        let phase = event["ph"].as_str().unwrap();
        *phases.entry(phase).or_default() += 1;
        assert!(event["name"].is_string() && event["pid"].is_u64() && event["tid"].is_u64(), "{event}");
        let thread = (event["pid"].as_u64().unwrap(), event["tid"].as_u64().unwrap());
        match phase {
            "M" if event["name"] == "thread_name" => drop(threads.insert(thread)),
            "M" => {}
            "X" => assert!(event["ts"].is_number() && event["dur"].is_number() && event["cat"].is_string()),
            "s" | "f" => assert!(event["ts"].is_number() && event["id"].is_u64() && event["bp"] == "e"),
            other => panic!("{other}"),
        }
        assert!(phase == "M" || threads.contains(&thread), "a thread without a name: {event}");
    }
    // 13 events; states: alpha up, beta up, down and up again.
    assert_eq!((phases["X"], phases["s"], phases["f"]), (13 + 4, 1, 1));
    let named =
        |name: &str| events.iter().find(|event| event["name"] == name).unwrap_or_else(|| panic!("{name}"));
    assert_eq!(named("crash: with 2 tasks")["ts"].as_f64(), Some(800.0));
    assert_eq!(named("message 1 arrives (digest 0000000000000005)")["ts"].as_f64(), Some(700.123));
    assert_eq!(named("acked stays: key 7 is gone")["args"]["event"], 12);
    let down = named("down");
    assert_eq!((down["ts"].as_f64(), down["dur"].as_f64()), (Some(800.0), Some(1_100.0)));
    // The end of a flow must match the slice in which it ends.
    let end = events.iter().find(|event| event["ph"] == "f").unwrap();
    let come = named("message 1 arrives (digest 0000000000000005)");
    assert_eq!((&end["ts"], &end["pid"], &end["tid"]), (&come["ts"], &come["pid"], &come["tid"]));
}

/// Readers attach the start of an arrow to the last slice before it on the same thread.
#[test]
fn each_arrow_follows_its_own_message_when_many_are_sent_at_once() {
    let (now, later) = (SimTime::from_nanos(5), SimTime::from_nanos(9));
    let sent = |message| Traced::Sent { message, connection: None, to: Some(NodeId(1)), bytes: 1, digest: 1 };
    // The last of them is lost, and the first comes twice.
    let sent = (0..4).map(|message| (now, NodeId(0), sent(message)));
    let come = [2, 0, 1, 0].map(|message| (later, NodeId(1), Traced::Delivered { message, digest: 1 }));
    let event =
        |(number, (time, node, what))| TraceEvent { number, time, node: Some(node), task: None, what };
    let timeline = Timeline { events: (0..).zip(sent.chain(come)).map(event).collect(), ..some_run() };
    let trace: Value = serde_json::from_str(&timeline.to_perfetto()).unwrap();
    let events = trace["traceEvents"].as_array().unwrap();
    let mut ends = BTreeMap::<&str, BTreeSet<u64>>::new();
    for pair in events.windows(2).filter(|pair| pair[1]["cat"] == "message") {
        let (name, message) = (pair[0]["name"].as_str().unwrap(), pair[1]["id"].as_u64().unwrap());
        assert!(name.contains(&format!("message {message}")), "{pair:?}");
        assert!(ends.entry(pair[1]["ph"].as_str().unwrap()).or_default().insert(message), "{pair:?}");
    }
    let all = BTreeSet::from([0, 1, 2]);
    assert_eq!(ends, BTreeMap::from([("s", all.clone()), ("f", all)]));
}

#[test]
fn the_page_is_self_contained() {
    let page = some_run().to_html();
    assert!(page.contains("<title>a &lt;run&gt; &amp; {{DATA}} more</title>"));
    for mark in ["src=", "href=", "@import", "url(", "http:", "https:", "fetch(", "XMLHttpRequest", "{{TITLE"]
    {
        assert!(!page.contains(mark), "{mark}");
    }
    let (_, rest) = page.split_once(r#"<script type="application/json" id="data">"#).unwrap();
    let (data, _) = rest.split_once("</script>").unwrap();
    let data: Value = serde_json::from_str(data).unwrap();
    assert_eq!(data["lanes"], serde_json::json!(["test", "alpha", "beta"]));
    // The poll is not shown.
    assert_eq!((data["marks"].as_array().unwrap().len(), data["total"].as_u64()), (12, Some(13)));
    assert_eq!(data["marks"][9][4], "leader: </script><b>&\"{{DATA}}");
    assert_eq!(
        data["marks"][11],
        serde_json::json!([12, 1_950_000, 0, 0, "acked stays: key 7 is gone", 3, null])
    );
    assert_eq!(page.matches("</script>").count(), 2);
}

#[test]
fn a_task_dump_lists_the_wait_of_each_task() {
    let world = SimWorld::with_config(WorldConfig::new(1));
    let node = world.add_node("alpha", "10.0.0.1".parse().unwrap());
    let time = *world.providers(node).time();
    world.spawn(Some(node), "sleeper", async move {
        samestep_provider_traits::TimeProvider::sleep(&time, std::time::Duration::from_secs(1)).await;
    });
    world.spawn(None, "stuck", std::future::pending::<()>());
    world.run_until(SimTime::from_nanos(1));
    let dump = world.task_dump();
    let lines: Vec<_> = dump.lines().collect();
    assert_eq!(lines.len(), 2, "{dump}");
    assert!(lines[0].starts_with(r#"task 0 "sleeper" of alpha, started at "#), "{dump}");
    assert!(lines[0].contains("report/tests.rs:") && lines[0].contains("polled 1 times"), "{dump}");
    assert!(lines[0].ends_with("waits for a timer until 1.000000000s"), "{dump}");
    assert!(lines[1].starts_with("task 1 \"stuck\", started at "), "{dump}");
    assert!(lines[1].ends_with("waits for something in the program, such as a channel"), "{dump}");
}

/// Of a very long run, only the last events are kept, but all faults.
#[test]
fn a_fault_has_its_own_details_if_earlier_events_are_missing() {
    let mut timeline = some_run();
    let earlier = FaultEvent { detail: "earlier".into(), ..timeline.faults[0].clone() };
    timeline.faults.insert(0, earlier);
    let texts: Vec<String> = timeline.marks().into_iter().map(|mark| mark.text).collect();
    assert!(texts.contains(&"crash: with 2 tasks".to_owned()), "{texts:?}");
}
