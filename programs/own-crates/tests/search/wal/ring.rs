//! `AsyncWal` on uring-rt's real driver, with the same model and variants.

use programs_common::Fallible;
use samestep_provider_traits::{Providers, StorageProvider};
use samestep_uring_rt::Runtime;
use samestep_wal::{AsyncWal, CommitPolicy, Index, NewRecord, OpenError};

use super::{WRITER_IDS, define, options, policy, tolerate};
use crate::store::{id_of, payload, random, report, start_number};

#[test]
fn durable_records_survive_on_a_ring() {
    programs_support::require_guests!();
    crate::search(16, |test| define(test, serve));
}

fn serve() -> Fallible {
    let runtime = Runtime::new()?;
    let world = runtime.providers(".", 0)?;
    runtime.block_on(async {
        match AsyncWal::open(world.storage().clone(), "data/log", options()).await {
            Err(corrupt @ OpenError::Corrupt { .. }) => return Err(corrupt.into()),
            Err(error) => drop(tolerate::<()>(Err(error.into()))),
            Ok((wal, _)) => drop(tolerate(work(wal).await)),
        }
        Ok(())
    })
}

async fn work(mut wal: AsyncWal<impl StorageProvider>) -> Fallible {
    let mut facts = vec![0, wal.first_index().unwrap_or(wal.next_index()).get()];
    let mut reader = wal.reader(Index::new(0)).await?;
    while let Some(entry) = reader.next_entry().await? {
        facts.push(id_of(entry.payload));
    }
    drop(reader);
    report("opened", &facts);

    let mut ids = start_number() * WRITER_IDS..;
    for _ in 0..=random(8) {
        let batch: Vec<u64> = ids.by_ref().take(1 + usize::try_from(random(3))?).collect();
        report("appending", &batch);
        let payloads: Vec<Vec<u8>> = batch.iter().copied().map(payload).collect();
        let first = wal.append_batch(&payloads.iter().map(NewRecord::from).collect::<Vec<_>>()).await?;
        if matches!(policy(), CommitPolicy::Interval(_) | CommitPolicy::NoSync) {
            wal.sync().await?;
        }
        report("durable", &[&[first.get()], &batch[..]].concat());
        match random(8) {
            0 => wal.rotate().await?,
            1 => {
                report("pruning", &[first.get()]);
                wal.prune_through(first).await?;
                report("pruned", &[first.get()]);
            }
            2 => {
                report("truncating", &[first.get()]);
                wal.truncate_suffix(first).await?;
                wal.sync().await?;
                report("truncated", &[first.get()]);
            }
            _ => {}
        }
    }
    if random(2) == 0 { Ok(wal.close().await?) } else { Ok(()) }
}
