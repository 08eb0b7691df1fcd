//! Changes a valid backup, or the snapshot file of an embedded outbox or of a node, and corrects all checksums. The
//! result is refused, or gives an outbox whose calls all return. Nothing panics.
//!
//! A node is only restored as an embedded outbox. If it ran, it would connect to the addresses in its snapshot.
#![no_main]

use std::fs;
use std::path::Path;

use libfuzzer_sys::arbitrary::{Result, Unstructured};
use libfuzzer_sys::fuzz_target;
use samestep_outbox::{Error, Options, Origin, Outbox, ProducerId};
use xxhash_rust::xxh64::xxh64;

fuzz_target!(|data: &[u8]| {
    let _input_may_end = run(&mut Unstructured::new(data));
});

fn run(input: &mut Unstructured<'_>) -> Result<()> {
    let root = tempfile::tempdir().unwrap();
    let [source, restored, backup] = ["source", "restored", "backup"].map(|name| root.path().join(name));
    let repository = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let golden = repository.join(input.choose(&[BACKUP, EMBEDDED, NODE])?);
    if golden.is_dir() {
        let snapshot = forge_snapshot(&fs::read(golden.join("snapshot")).unwrap(), input)?;
        copy(&golden, &source);
        fs::write(source.join("snapshot"), snapshot).unwrap();
    } else {
        fs::write(&source, forge_backup(&fs::read(&golden).unwrap(), input)?).unwrap();
    }
    tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(async {
        let directory = if golden.ends_with(EMBEDDED) {
            &source
        } else if Outbox::restore(&source, &restored, options()).await.is_ok() {
            &restored
        } else {
            return;
        };
        if let Ok(outbox) = Outbox::open_with(directory, options()).await {
            let _may_fail = exercise(&outbox, &backup).await;
            let _may_have_failed = outbox.close().await;
        }
    });
    Ok(())
}

async fn exercise(outbox: &Outbox, backup: &Path) -> std::result::Result<(), Error> {
    let _may_be_refused = outbox.backup(backup).await;
    for Origin { producer, number } in outbox.producers().await? {
        let _may_be_refused =
            outbox.publish_batch([("orders", "a")], Some(Origin { producer, number })).await;
    }
    outbox.retire_producer(ProducerId::new(7)).await?;
    for subscriber in outbox.metrics().await?.subscribers {
        let (topic, name) = (outbox.topic(&subscriber.topic), &subscriber.name);
        let _may_be_corrupt = topic.peek(None, 100).await;
        let _may_be_refused = topic.skip_corrupt(name).await;
        outbox.publish(&subscriber.topic, "b").await?;
        // The new event is pending, so the subscription must deliver something or fail.
        let mut subscription = topic.subscribe(name).await?;
        if let Some(Ok(event)) = subscription.next().await {
            subscription.ack(&event).await?;
        }
        topic.unsubscribe(name).await?;
    }
    Ok(())
}

/// The frames are the backlog, the digests and the records.
fn forge_backup(file: &[u8], input: &mut Unstructured<'_>) -> Result<Vec<u8>> {
    let (head, mut rest) = file.split_at(b"samestep backup".len() + 1);
    let mut frames = Vec::new();
    while let Some((length, behind)) = rest.split_first_chunk() {
        let (body, behind) = behind.split_at(u32::from_le_bytes(*length) as usize);
        frames.push(body.to_vec());
        rest = &behind[4..];
    }
    patch(&mut frames, input)?;
    let (mut forged, mut hasher) = (head.to_vec(), crc32fast::Hasher::new());
    for body in frames {
        let frame = [&(body.len() as u32).to_le_bytes()[..], &body].concat();
        hasher.update(&frame);
        forged.extend(frame.into_iter().chain(hasher.clone().finalize().to_le_bytes()));
    }
    Ok(forged)
}

/// The metadata are the digests of an embedded outbox, or the Raft state of a node.
fn forge_snapshot(file: &[u8], input: &mut Unstructured<'_>) -> Result<Vec<u8>> {
    let (head, rest) = file[..file.len() - 4].split_at(b"samestep store".len() + 1 + 16);
    let (length, rest) = rest.split_first_chunk().unwrap();
    let (metadata, backlog) = rest.split_at(u32::from_le_bytes(*length) as usize);
    let mut parts = [backlog.to_vec(), metadata.to_vec()];
    patch(&mut parts, input)?;
    let [backlog, metadata] = parts;
    let mut forged = [head, &(metadata.len() as u32).to_le_bytes(), &metadata, &backlog].concat();
    forged.extend(crc32fast::hash(&forged).to_le_bytes());
    Ok(forged)
}

/// Replaces some bytes of `parts` by those of the input. The first part is a backlog, with a checksum of its own.
fn patch(parts: &mut [Vec<u8>], input: &mut Unstructured<'_>) -> Result<()> {
    let length = parts[0].len() - 8;
    parts[0].truncate(length);
    while !input.is_empty() {
        let part = &mut parts[input.choose_index(parts.len())?];
        let start = input.int_in_range(0..=part.len())?;
        let count = input.int_in_range(0..=31)?.min(input.len().saturating_sub(1));
        let removed = if input.ratio(1, 2)? { count } else { 1 };
        part.splice(start..part.len().min(start + removed), input.bytes(count)?.iter().copied());
    }
    let checksum = xxh64(&parts[0], 0);
    parts[0].extend(checksum.to_le_bytes());
    Ok(())
}

fn copy(from: &Path, to: &Path) {
    if from.is_dir() {
        fs::create_dir(to).unwrap();
        for entry in fs::read_dir(from).unwrap() {
            let name = entry.unwrap().file_name();
            copy(&from.join(&name), &to.join(&name));
        }
    } else {
        fs::copy(from, to).unwrap();
    }
}

fn options() -> Options {
    Options::default().segment_bytes(8 << 10)
}

const BACKUP: &str = "crates/outbox/tests/golden/backup-v1";
const EMBEDDED: &str = "crates/outbox/tests/golden/embedded-v1";
const NODE: &str = "programs/outbox/tests/golden/node-v1";
