//! The memory that a large backlog takes.

use std::time::Instant;

use samestep_bench_harness::usage;
use samestep_outbox::Outbox;

use crate::{PAYLOAD, Result, scratch};

const BATCH: u64 = 1000;

pub(crate) async fn run(events: u64) -> Result<()> {
    let (directory, events) = (scratch()?, events.next_multiple_of(BATCH));
    println!("| {events} events of 256 bytes | Time | Peak resident memory so far |\n|---|---:|---:|");
    let mut start = Instant::now();
    let mut report = |step: &str| -> Result<()> {
        let mebibytes = usage::memory_kib("VmHWM").ok_or("no VmHWM")? / 1024;
        println!("| {step} | {:.2} s | {mebibytes} MiB |", start.elapsed().as_secs_f64());
        start = Instant::now();
        Ok(())
    };

    let outbox = Outbox::open(directory.path()).await?;
    let stalled = outbox.subscribe("reader", "events").await?;
    for batch in 1..=events / BATCH {
        outbox.publish_batch((0..BATCH).map(|_| ("events", PAYLOAD)), None).await?;
        if batch % 1000 == 0 {
            eprintln!("{} events published", batch * BATCH);
        }
    }
    report("publish, with snapshots and a stalled subscriber")?;

    drop((stalled, outbox));
    let outbox = Outbox::open(directory.path()).await?;
    report("reopen, without a close")?;

    let mut reader = outbox.subscribe("reader", "events").await?;
    for seq in 1..=events {
        let event = reader.next().await.ok_or("the stream has ended")??;
        assert!(event.token.seq() == seq && event.payload == PAYLOAD, "event {seq} is wrong");
        if seq % 100_000 == 0 || seq == events {
            reader.ack(&event).await?;
        }
    }
    assert_eq!(outbox.metrics().await?.backlog_bytes, 0);
    report("read, acknowledge and prune")
}
