//! The systematic search over all crash points.

use std::time::Duration;

use samestep_provider_traits::File;
use samestep_sim::Test;

use super::{create, failure_of, keep_identity, read, search, sync_root};

fn wait(test: &mut Test) {
    test.client("user", |node| async move {
        node.sleep(Duration::from_secs(1)).await;
        Ok(())
    });
}

#[test]
fn every_disk_call_of_a_server_is_a_crash_point() {
    let define = |test: &mut Test, has_bug| {
        let _servers = test.node("server", 2, move |node| keep_identity(node, has_bug));
        wait(test);
    };
    let report = search(1).crash_points(1).report(|test| define(test, false));
    // Each server creates, writes, syncs, renames and syncs. The end of the workload is a crash point too.
    assert_eq!((report.is_ok(), report.crash_points()), (true, 11));
    assert!((1 + 4 * 11..8 * 11).contains(&report.runs()), "{} runs", report.runs());
    assert!(report.text().contains("11 crash points were tried"), "{}", report.text());

    let report = search(1).crash_points(1).report(|test| define(test, true));
    assert!(!report.is_ok());
    for (line, _) in report.replays() {
        assert!(failure_of(&line, |test| define(test, true)).unwrap().contains("the identity is corrupt"));
    }
}

#[test]
fn a_write_that_is_confirmed_last_is_lost_at_the_end() {
    let report = search(1).crash_points(1).report(|test| {
        let _server = test.node("server", 1, |node| async move {
            let is_there = read(&node, "order").await?.is_some_and(|order| order == b"tea");
            assert!(is_there || !node.state().contains("confirmed"), "the order is lost");
            let file = create(&node, "order").await?;
            sync_root(&node).await?;
            file.write_all_at(b"tea".to_vec(), 0).await.0?;
            node.state().publish("confirmed", true);
            Ok(())
        });
        wait(test);
    });
    assert!(report.text().contains("the order is lost"), "{}", report.text());
}

#[test]
fn a_test_without_crash_points_is_named() {
    assert!(search(1).crash_points(1).report(wait).text().contains("no crash point was tried"));
}

#[test]
fn a_crash_leaves_the_old_or_the_new_length_of_a_resize() {
    let report = search(1).crash_points(40).report(|test| {
        let _server = test.node("server", 1, |node| async move {
            let file = create(&node, "table").await?;
            let len = file.metadata().await?.len;
            samestep_sim::assert_sometimes_each!("length", [len]);
            sync_root(&node).await?;
            file.set_len(len.max(1_000)).await?;
            Ok(file.set_len(5_000).await?)
        });
        wait(test);
    });
    let lengths: Vec<i64> = report.assertions()["length"].buckets.keys().map(|values| values[0]).collect();
    assert_eq!(lengths, [0, 1_000, 5_000]);
}

#[test]
fn one_seed_loses_each_write_alone_and_all_data_of_a_new_name() {
    for has_ext4 in [false, true] {
        let report = search(1).crash_points(1).report(|test| {
            if has_ext4 {
                test.ext4_disks();
            }
            let _server = test.node("server", 1, |node| async move {
                let mut zeroed = 0_u32;
                let mut is_complete = true;
                for index in 0..8 {
                    let name = index.to_string();
                    if node.boot() == 0 {
                        create(&node, &name).await?.write_all_at(b"tea".to_vec(), 0).await.0?;
                        continue;
                    }
                    let bytes = read(&node, &name).await?.unwrap_or_default();
                    is_complete &= bytes.len() == 3;
                    zeroed |= u32::from(bytes == [0; 3]) << index;
                }
                samestep_sim::assert_sometimes_each!("zeroed files", [if is_complete { zeroed } else { 0 }]);
                Ok(())
            });
            wait(test);
        });
        let seen: Vec<i64> =
            report.assertions()["zeroed files"].buckets.keys().map(|values| values[0]).collect();
        assert!((0..8).map(|index| 1 << index).chain([255]).all(|it| seen.contains(&it)), "{seen:?}");
    }
}
