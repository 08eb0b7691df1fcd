//! Lists, reading without a subscription, and skipping corrupt events.

use samestep_outbox::{Error, Event, Outbox, Refusal};
use tempfile::tempdir;

use crate::{expect, flip_bit, open, publish};

fn numbers(events: &[Event]) -> Vec<u64> {
    events.iter().map(|event| event.token.seq()).collect()
}

#[tokio::test]
async fn peek_pages_through_the_kept_events_and_changes_nothing() {
    let directory = tempdir().unwrap();
    let outbox = open(directory.path()).await;
    let orders = outbox.topic("orders");
    assert!(orders.peek(None, 5).await.unwrap().is_empty());
    publish(&outbox, "audit", 1..=600).await;
    publish(&outbox, "orders", 1..=3000).await;
    let before = outbox.metrics().await.unwrap();
    let listed = before.topics.iter().map(|it| (&*it.name, it.published, it.kept, it.subscriber_count));
    assert!(listed.eq([("audit", 600, 600, 0), ("orders", 3000, 3000, 0)]));
    let mut all = orders.peek(None, 4096).await.unwrap();
    assert!(all.len() < 3000, "a page has about 1 MiB");
    while let page @ [_, ..] = &orders.peek(all.last().map(|it| it.token), 70).await.unwrap()[..] {
        assert!(page.len() <= 70);
        all.extend_from_slice(page);
    }
    assert!(numbers(&all).into_iter().eq(1..=3000));
    assert_eq!(outbox.metrics().await.unwrap(), before);

    orders.subscribe("slow").await.unwrap();
    for (subscriber, seq) in [("0", 20), ("slow", 10)] {
        orders.subscribe(subscriber).await.unwrap();
        orders.ack(subscriber, all[seq - 1].token).await.unwrap();
    }
    assert_eq!(numbers(&orders.peek(None, 2).await.unwrap()), [11, 12]);
    assert_eq!(numbers(&orders.peek(Some(all[14].token), 1).await.unwrap()), [16]);
    assert!(matches!(orders.peek(Some(all[2].token), 1).await, Err(Error::Refused(Refusal::Expired { .. }))));
    let foreign = outbox.topic("audit").peek(Some(all[30].token), 1).await;
    assert!(matches!(foreign, Err(Error::Refused(Refusal::UnknownToken))));
}

#[tokio::test]
async fn a_skip_passes_only_corrupt_events_and_only_for_its_subscriber() {
    let directory = tempdir().unwrap();
    let outbox = Outbox::open(directory.path()).await.unwrap();
    let orders = outbox.topic("orders");
    publish(&outbox, "orders", 101..=106).await;
    orders.subscribe("other").await.unwrap();
    // The log serves its newest 4 MiB from memory.
    for _ in 0..10 {
        outbox.publish_batch([("filler", vec![0; 500 << 10])], None).await.unwrap();
    }
    for payload in [b"   103", b"   104", b"   106"] {
        flip_bit(directory.path(), payload);
    }
    let mut stream = orders.subscribe("billing").await.unwrap();
    let intact = expect(&mut stream, 101..=102).await;
    assert!(matches!(stream.next().await, Some(Err(Error::Log(_)))));
    assert_eq!(numbers(&orders.peek(None, 9).await.unwrap()), [1, 2]);
    assert!(matches!(orders.peek(Some(intact.token), 9).await, Err(Error::Log(_))));
    assert!(orders.skip_corrupt("billing").await.unwrap().is_empty(), "events 1 and 2 are pending");
    stream.ack(&intact).await.unwrap();
    // The corrupt records were in the newest segment, and after the last snapshot.
    drop(stream);
    drop(outbox);

    let outbox = Outbox::open(directory.path()).await.unwrap();
    let orders = outbox.topic("orders");
    assert_eq!(orders.skip_corrupt("billing").await.unwrap(), 3..5);
    let resumed = orders.resume("billing", Some(intact.token)).await;
    assert!(matches!(resumed, Err(Error::Refused(Refusal::Expired { seq: 2, acknowledged: 4 }))));
    let mut stream = orders.subscribe("billing").await.unwrap();
    let last = expect(&mut stream, 105..=105).await;
    stream.ack(&last).await.unwrap();
    assert_eq!(orders.skip_corrupt("billing").await.unwrap(), 6..7);
    assert!(orders.skip_corrupt("billing").await.unwrap().is_empty());
    publish(&outbox, "orders", 107..=107).await;
    expect(&mut orders.subscribe("billing").await.unwrap(), 107..=107).await;
    let lags: Vec<_> = outbox.metrics().await.unwrap().subscribers.iter().map(|it| it.lag).collect();
    assert_eq!(lags, [1, 7]);
}
