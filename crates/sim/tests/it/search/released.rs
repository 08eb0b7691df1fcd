//! Replay lines that the first releases saved.

use std::time::Duration;

use samestep_provider_traits::{File, OpenOptions, StorageProvider};
use samestep_sim::{Chaos, Test};

use super::{failure_of, search};

fn counter(test: &mut Test) {
    let _server = test.node("counter", 1, |node| async move {
        let file = node.storage().open("count".as_ref(), OpenOptions::read_write().create()).await?;
        let (len, acked) = (file.metadata().await?.len, node.state().get("acked").unwrap_or(0_u64));
        assert!(len >= acked, "{len} of {acked} bytes");
        for len in len.. {
            file.write_all_at(vec![1], len).await.0?;
            node.state().publish("acked", len + 1);
            node.sleep(Duration::from_millis(100)).await;
        }
        Ok(())
    });
    test.client("user", |node| async move {
        node.sleep(Duration::from_secs(11)).await;
        Ok(())
    });
    test.chaos(Chaos::swarm().for_secs(10));
}

/// The lines and the messages are those of version 0.1.0.
#[test]
fn lines_with_and_without_decisions_reproduce_their_runs() {
    let saved = [
        ("14788265546707351070@b68d60e6d48f956f:disk.16.0=1,node.0.1=1,setup.17.0=1", "0 of 57 bytes"),
        ("12121683081185280162@b68d60e6d48f956f", "0 of 65 bytes"),
        ("10776835251364212263@b68d60e6d48f956f", "0 of 64 bytes"),
        ("12203338214260155770@b68d60e6d48f956f", "0 of 59 bytes"),
        ("310849897305269201@b68d60e6d48f956f", "0 of 21 bytes"),
    ];
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("saved.txt");
    for (line, message) in saved {
        let failure = failure_of(line, counter).unwrap_or_default();
        assert!(failure.ends_with(message), "{line}: {failure}");
        std::fs::write(&path, line).unwrap();
        let report = search(0).regressions(&path).shrink_runs_max(20).report(counter);
        assert!(report.replays().next().unwrap().1.is_some(), "{}", report.text());
        assert!(!report.text().contains("another test configuration"), "{}", report.text());
    }
}
