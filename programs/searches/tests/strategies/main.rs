//! The strategies of the search. Each has a program with a bug that needs it.

mod branches;
mod bursts;
mod chaos;
mod crash_points;
mod datacenter;
mod events;
mod ext4;
mod lease;
mod work;

use std::error::Error;
use std::io::{self, ErrorKind};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use samestep_provider_traits::{File, OpenOptions, StorageProvider};
use samestep_sim::{Chaos, Check, SimContext, SimFile, Test};
use samestep_test_support::size;

type Outcome = Result<(), Box<dyn Error>>;

fn search(seeds: usize) -> Check {
    let check = Check::new().seeds(seeds).ignore_environment().without_regressions().without_process();
    check.shrink_time_max(Duration::MAX)
}

/// Checks that the search finds `symptom` if `define` gets `true`, and nothing otherwise. Returns the replay line.
fn finds(seeds: usize, symptom: &str, define: impl Fn(&mut Test, bool) + Send + Sync) -> String {
    let report = search(size(32, 2_000)).report(|test| define(test, false));
    assert!(report.is_ok(), "{}", report.text());
    let report = search(seeds).stop_at_first_failure().shrink_runs_max(300).report(|test| define(test, true));
    let (line, _) = report.replays().next().expect("the search must find the bug");
    let failure = failure_of(&line, |test| define(test, true)).expect("the line must reproduce the failure");
    assert!(failure.contains(symptom), "{failure}");
    line
}

fn failure_of(line: &str, define: impl Fn(&mut Test) + Send + Sync) -> Option<String> {
    let payload = catch_unwind(AssertUnwindSafe(|| samestep_sim::replay(line, define))).err()?;
    Some(*payload.downcast::<String>().unwrap())
}

/// Lets `chaos` act for `seconds`, and gives the servers a second to recover.
fn under(test: &mut Test, chaos: Chaos, seconds: u64) {
    test.client("user", move |node| async move {
        node.sleep(Duration::from_secs(seconds + 1)).await;
        Ok(())
    });
    test.chaos(chaos.for_secs(seconds));
}

async fn create(node: &SimContext, name: &str) -> io::Result<SimFile> {
    node.storage().open(name.as_ref(), OpenOptions::read_write().create()).await
}

/// The contents of a file, or `None` if it does not exist.
async fn read(node: &SimContext, name: &str) -> io::Result<Option<Vec<u8>>> {
    let file = match node.storage().open(name.as_ref(), OpenOptions::read_only()).await {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        file => file?,
    };
    let len = usize::try_from(file.metadata().await?.len).unwrap();
    let (result, bytes) = file.read_exact_at(vec![0; len].into_boxed_slice(), 0).await;
    result.map(|()| Some(bytes.into_vec()))
}

/// Writes `bytes` to the start of a file, and syncs the file but not its directory.
async fn store(node: &SimContext, name: &str, bytes: &[u8]) -> io::Result<()> {
    let file = create(node, name).await?;
    file.write_all_at(bytes.to_vec(), 0).await.0?;
    file.sync_data().await
}

async fn sync_root(node: &SimContext) -> io::Result<()> {
    node.storage().sync_dir("".as_ref()).await
}

/// Creates an identity at its first boot. With the bug, the file exists before it has its contents.
async fn keep_identity(node: SimContext, has_bug: bool) -> Outcome {
    if let Some(identity) = read(&node, "identity").await? {
        assert_eq!(identity, b"seven", "the identity is corrupt");
        return Ok(());
    }
    let name = if has_bug { "identity" } else { "draft" };
    store(&node, name, b"seven").await?;
    node.storage().rename(name.as_ref(), "identity".as_ref()).await?;
    Ok(sync_root(&node).await?)
}
