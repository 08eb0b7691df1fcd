//! Publishing, subscribing and acknowledging.

use samestep_outbox::{Error, Options, Origin, Outbox, ProducerId, Published, Refusal};
use tempfile::tempdir;
use tokio::task::JoinSet;

use crate::{expect, open, publish, small};

#[tokio::test]
async fn a_second_start_continues_after_the_acknowledged_event_or_the_token() {
    let directory = tempdir().unwrap();
    let outbox = open(directory.path()).await;
    publish(&outbox, "orders", 1..=200).await;
    let mut orders = outbox.subscribe("billing", "orders").await.unwrap();
    let (early, acknowledged) = (expect(&mut orders, 1..=10).await, expect(&mut orders, 11..=120).await);
    let processed = expect(&mut orders, 121..=130).await;
    orders.ack(&acknowledged).await.unwrap();
    drop((orders, outbox));

    let outbox = open(directory.path()).await;
    expect(&mut outbox.subscribe("billing", "orders").await.unwrap(), 121..=200).await;
    for event in [acknowledged, processed] {
        let mut orders = outbox.resume("billing", "orders", Some(event.token)).await.unwrap();
        expect(&mut orders, event.token.seq() + 1..=200).await;
    }
    let refused = outbox.resume("billing", "orders", Some(early.token)).await;
    assert!(matches!(refused, Err(Error::Refused(Refusal::Expired { seq: 10, acknowledged: 120 }))));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_repeats_are_published_once_and_all_subscribers_see_one_order() {
    let directory = tempdir().unwrap();
    let outbox = open(directory.path()).await;
    let (mut readers, mut writers) = (JoinSet::new(), JoinSet::new());
    for name in ["a", "b"] {
        let mut orders = outbox.subscribe(name, "orders").await.unwrap();
        readers.spawn(async move {
            let mut seen = Vec::new();
            while let Some(event) =
                orders.next().await.map(Result::unwrap).filter(|event| event.payload != "end")
            {
                seen.push(str::from_utf8(&event.payload).unwrap().parse::<u64>().unwrap());
            }
            seen
        });
    }
    for number in (1..=300).chain(1..=300) {
        let (outbox, origin) = (outbox.clone(), Origin { producer: ProducerId::new(1), number });
        let events = [("other", String::new()), ("orders", number.to_string())];
        writers.spawn(async move { outbox.publish_batch(events, Some(origin)).await.unwrap() });
    }
    assert_eq!(writers.join_all().await.iter().filter(|it| **it == Published::New).count(), 300);
    outbox.publish("orders", "end").await.unwrap();
    let mut seen = readers.join_all().await;
    assert_eq!(seen[0], seen[1]);
    seen[0].sort_unstable();
    assert!(seen[0].iter().copied().eq(1..=300));
}

#[tokio::test]
async fn a_consumer_that_falls_behind_its_mailbox_reads_the_log() {
    let directory = tempdir().unwrap();
    let outbox =
        Outbox::open_with(directory.path(), Options::default().segment_bytes(1 << 20)).await.unwrap();
    let mut orders = outbox.subscribe("billing", "orders").await.unwrap();
    publish(&outbox, "orders", 1..=2500).await;
    publish(&outbox, "other", 1..=1000).await;
    expect(&mut orders, 1..=100).await;
    publish(&outbox, "orders", 2501..=2700).await;
    expect(&mut orders, 101..=2700).await;
}

#[tokio::test]
async fn a_full_backlog_names_its_cause_and_accepts_events_after_an_acknowledgement() {
    let directory = tempdir().unwrap();
    let outbox = Outbox::open_with(directory.path(), small().backlog_bytes_max(6100)).await.unwrap();
    let mut orders = outbox.subscribe("billing", "orders").await.unwrap();
    publish(&outbox, "orders", 1..=10).await;
    let error = outbox.publish("other", "x").await.unwrap_err();
    assert!(error.to_string().contains("until billing acknowledges events of orders"), "{error}");
    let metrics = outbox.metrics().await.unwrap().to_prometheus();
    assert!(metrics.contains("\noutbox_backlog_bytes 6020\n"), "{metrics}");
    assert!(metrics.contains("\noutbox_lag{topic=\"orders\",subscriber=\"billing\"} 10\n"), "{metrics}");
    let event = expect(&mut orders, 1..=1).await;
    orders.ack(&event).await.unwrap();
    outbox.publish("other", "x").await.unwrap();
}

#[tokio::test]
async fn a_call_may_reach_each_limit() {
    let directory = tempdir().unwrap();
    assert!(Outbox::open_with(directory.path(), small().publish_bytes_max((8 << 20) + 1)).await.is_err());
    let outbox = Outbox::open_with(directory.path(), small().publish_bytes_max(8 << 20)).await.unwrap();
    outbox.publish_batch(vec![("a", vec![1; 2 << 10]); 4096], None).await.unwrap();
    assert!(outbox.publish("a", vec![1; (8 << 20) + 1]).await.is_err());
}

#[tokio::test]
async fn invalid_calls_change_nothing() {
    let directory = tempdir().unwrap();
    let outbox = Outbox::open_with(directory.path(), small().publish_bytes_max(500)).await.unwrap();
    for events in [vec![], vec![("a", 1), ("a b", 1)], vec![("a", 300), ("b", 201)], vec![("a", 0); 4097]] {
        let events = events.into_iter().map(|(topic, bytes)| (topic, vec![0; bytes]));
        assert!(outbox.publish_batch(events, None).await.is_err());
    }
    assert_eq!(outbox.metrics().await.unwrap().backlog_bytes, 0);

    let (mut a, b) = (outbox.subscribe("x", "a").await.unwrap(), outbox.subscribe("x", "b").await.unwrap());
    for topic in ["b", "a", "b"] {
        publish(&outbox, topic, 1..=1).await;
    }
    let foreign = expect(&mut a, 1..=1).await;
    assert!(matches!(b.ack(&foreign).await, Err(Error::Refused(Refusal::UnknownToken))));
    assert!(outbox.resume("y", "b", Some(foreign.token)).await.is_err());
    let lags: Vec<_> = outbox.metrics().await.unwrap().subscribers.iter().map(|it| it.lag).collect();
    assert_eq!(lags, [1, 2]);
}

#[tokio::test]
async fn a_stream_ends_when_it_is_replaced_removed_overtaken_or_closed() {
    let directory = tempdir().unwrap();
    let outbox = open(directory.path()).await;
    publish(&outbox, "orders", 1..=200).await;
    let mut first = outbox.subscribe("a", "orders").await.unwrap();
    let last = expect(&mut first, 1..=200).await;
    let mut second = outbox.subscribe("a", "orders").await.unwrap();
    assert!(matches!(first.next().await, Some(Err(Error::Replaced))) && first.next().await.is_none());

    first.ack(&last).await.unwrap();
    let mut removed = outbox.subscribe("b", "orders").await.unwrap();
    assert!(matches!(second.next().await, Some(Err(Error::Refused(Refusal::Expired { seq: 0, .. })))));

    outbox.unsubscribe("b", "orders").await.unwrap();
    assert!(matches!(removed.next().await, Some(Err(Error::Refused(Refusal::NotSubscribed { .. })))));

    let mut waiting = outbox.subscribe("a", "orders").await.unwrap();
    let (end, closed) = tokio::join!(waiting.next(), outbox.clone().close());
    assert!(end.is_none() && closed.is_ok());
    assert!(matches!(outbox.publish("orders", "late").await, Err(Error::Closed)));
}

#[tokio::test]
async fn a_number_that_is_reused_for_other_events_is_refused_until_its_producer_is_retired() {
    let directory = tempdir().unwrap();
    let origin = Origin { producer: ProducerId::new(7), number: 1 };
    let first = [("a", "bc"), ("d", "e")];
    let others = [[("a", "bx"), ("d", "e")], [("ab", "c"), ("d", "e")], [("d", "e"), ("a", "bc")]];
    let mut outbox = open(directory.path()).await;
    outbox.publish_batch(first, Some(origin)).await.unwrap();
    // The digest comes from memory, then from the log, and then from a snapshot.
    for filler in [1, 100, 1] {
        for events in others {
            let outcome = outbox.publish_batch(events, Some(origin)).await;
            assert!(matches!(outcome, Err(Error::Refused(Refusal::Reused { number: 1, .. }))), "{outcome:?}");
        }
        assert_eq!(outbox.publish_batch(first, Some(origin)).await.unwrap(), Published::Duplicate);
        publish(&outbox, "filler", 1..=filler).await;
        drop(outbox);
        outbox = open(directory.path()).await;
    }
    assert_eq!(outbox.producers().await.unwrap(), [origin]);
    outbox.retire_producer(origin.producer).await.unwrap();
    assert_eq!(outbox.producers().await.unwrap(), []);
    assert_eq!(outbox.publish_batch(others[0], Some(origin)).await.unwrap(), Published::New);
}

#[tokio::test]
async fn stalled_consumers_do_not_make_a_quiet_topic_scan_the_log() {
    let directory = tempdir().unwrap();
    let outbox =
        Outbox::open_with(directory.path(), Options::default().segment_bytes(256 << 10)).await.unwrap();
    let (mut quiet, mut stalled) = (outbox.subscribe("waiting", "quiet").await.unwrap(), Vec::new());
    for number in 0..40 {
        stalled.push(outbox.subscribe(&number.to_string(), "busy").await.unwrap());
    }
    publish(&outbox, "busy", 1..=1500).await;
    outbox.publish("quiet", vec![1; 2000]).await.unwrap();
    // A scan would fail without this file.
    std::fs::remove_file(directory.path().join("events/seg-00000000000000000002.wal")).unwrap();
    assert_eq!(quiet.next().await.unwrap().unwrap().payload, vec![1; 2000]);
}

#[tokio::test]
async fn calls_beyond_the_memory_for_requests_wait_and_succeed() {
    let directory = tempdir().unwrap();
    let (outbox, payload) =
        (Outbox::open(directory.path()).await.unwrap(), bytes::Bytes::from(vec![0; 1 << 20]));
    let publish = |outbox: Outbox, payload| async move { outbox.publish("orders", payload).await.unwrap() };
    let calls: JoinSet<_> = (0..24).map(|_| publish(outbox.clone(), payload.clone())).collect();
    calls.join_all().await;
    assert_eq!(outbox.metrics().await.unwrap().topics[0].published, 24);
}

#[tokio::test]
async fn any_limit_can_be_exported() {
    let directory = tempdir().unwrap();
    let outbox = Outbox::open_with(directory.path(), small().backlog_bytes_max(u64::MAX)).await.unwrap();
    let text = outbox.metrics().await.unwrap().to_prometheus();
    assert!(text.contains("\noutbox_backlog_bytes_max 1844674407370955"), "{text}");
}
