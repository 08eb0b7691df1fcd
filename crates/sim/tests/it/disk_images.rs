//! Disks that are prepared once, and large files.

use std::error::Error;
use std::io::{self, ErrorKind};
use std::time::Duration;

use samestep_provider_traits::{File, NewEntry, OpenOptions, StorageProvider};
use samestep_sim::{Check, DiskImage, Down, SimContext, SimFile, Test};

type Outcome = Result<(), Box<dyn Error>>;

fn search(seeds: usize) -> Check {
    Check::new().seeds(seeds).ignore_environment().without_regressions().without_process()
}

async fn open(node: &SimContext, path: &str) -> io::Result<SimFile> {
    node.storage().open(path.as_ref(), OpenOptions::read_write().create().mode(0o600)).await
}

async fn read(node: &SimContext, path: &str, offset: u64) -> io::Result<String> {
    let (count, bytes) = open(node, path).await?.read_at(Vec::with_capacity(8), offset).await;
    count.map(|_| String::from_utf8(bytes).unwrap())
}

/// An image in which only the first write is synced.
fn image_with(text: &'static str) -> DiskImage {
    DiskImage::prepare(move |node| async move {
        let storage = node.storage();
        storage.create_entry("data".as_ref(), NewEntry::Directory { mode: 0o700 }).await?;
        let table = open(&node, "data/table").await?;
        table.write_all_and_sync(vec![b'-'; 40_000], 0).await.0?;
        table.set_len(2).await?;
        table.write_all_at(text, 30_000).await.0?;
        storage.create_entry("link".as_ref(), NewEntry::Symlink { target: "data".into() }).await?;
        open(&node, "first").await?.write_all_at("linked", 0).await.0?;
        for name in ["second", "third"] {
            storage.create_entry(name.as_ref(), NewEntry::HardLink { original: "first".into() }).await?;
        }
        Ok(storage.remove("first".as_ref()).await?)
    })
}

async fn expect_image(node: &SimContext) -> Outcome {
    let metadata = |path: &str| node.storage().metadata(path.as_ref());
    assert_eq!(read(node, "data/table", 0).await?, "--\0\0\0\0\0\0");
    assert_eq!(read(node, "data/table", 29_999).await?, "\0row");
    assert_eq!(
        (metadata("data").await?.mode, metadata("data/table").await?.mode),
        (Some(0o700), Some(0o600))
    );
    assert_eq!(node.storage().read_link("link".as_ref()).await?.to_str(), Some("data"));
    assert_eq!(
        (read(node, "third", 0).await?.as_str(), metadata("second").await?.links),
        ("linked", Some(2))
    );
    assert_eq!(metadata("first").await.unwrap_err().kind(), ErrorKind::NotFound);
    Ok(())
}

/// Takes all servers down once a second, in these ways.
fn reboot(test: &mut Test, downs: &'static [Down], servers: &'static [&str]) {
    test.inject("reboots", move |faults| async move {
        for down in downs {
            faults.sleep(Duration::from_secs(1)).await;
            for server in servers {
                faults.reboot(server, *down, Duration::ZERO).await;
            }
        }
        Ok(())
    });
    test.client("user", move |node| async move {
        node.sleep(Duration::from_secs(downs.len() as u64 + 1)).await;
        assert_eq!(node.state().get::<usize>("boot"), Some(downs.len()));
        Ok(())
    });
}

#[test]
fn an_image_is_durable_and_no_server_or_run_changes_it() {
    let image = image_with("row");
    search(16).run(|test| {
        let servers = test.node("server", 2, |node| async move {
            if node.boot() == 2 {
                assert_eq!(read(&node, "data/table", 30_000).await?, "new");
            } else {
                expect_image(&node).await?;
            }
            if node.boot() == 1 {
                open(&node, "data/table").await?.write_all_and_sync("new", 30_000).await.0?;
                node.storage().remove("third".as_ref()).await?;
            }
            node.state().publish("boot", node.boot() as usize);
            Ok(())
        });
        servers.disk(&image);
        reboot(test, &[Down::Crash, Down::Crash, Down::CrashAndWipe], &["server-0", "server-1"]);
    });
}

#[test]
fn a_replay_line_names_the_contents_of_the_image() {
    let line_with = |text| {
        let image = image_with(text);
        let report = search(1).master_seed(1).shrink_runs_max(0).report(|test| {
            test.node("server", 1, |_| async { Err("broken".into()) }).disk(&image);
        });
        report.replays().next().unwrap().0
    };
    assert_eq!(line_with("row"), line_with("row"));
    assert_ne!(line_with("row"), line_with("raw"));
}

#[test]
#[should_panic = "cannot prepare the disk image: image: no such locale"]
fn a_failed_preparation_panics_with_its_error() {
    DiskImage::prepare(|_| async { Err("no such locale".into()) });
}

/// A crash that read the zeros of this file would run out of memory.
#[test]
fn a_crash_does_not_read_holes() {
    for is_ext4 in [false, true] {
        search(16).run(|test| {
            let _server = test.node("server", 1, |node| async move {
                let file = open(&node, "log").await?;
                file.set_len(1 << 43).await?;
                file.write_all_and_sync("record", 0).await.0?;
                node.storage().sync_dir("".as_ref()).await?;
                file.set_len(3).await?;
                file.set_len(1 << 43).await?;
                node.state().publish("boot", node.boot() as usize);
                Ok(())
            });
            reboot(test, &[Down::Crash], &["server"]);
            if is_ext4 {
                test.ext4_disks();
            }
        });
    }
}
