//! The directory and the token of each version, which every later release must open.

use std::path::{Path, PathBuf};

use samestep_memory_providers::{MemoryProviders, MemoryWorld};
use samestep_provider_traits::{Providers, StorageProvider};
use samestep_replica::{CallError, Watch};

use crate::cluster::{Cluster, SECRET, address};

#[test]
fn a_directory_of_each_version_opens() {
    ["v1", "v2", "v2-generations"].into_iter().for_each(open);
}

#[test]
fn a_backup_of_version_2_restores() {
    MemoryWorld::new(1).block_on(async |world| {
        let backup = include_bytes!("../golden/backup-v2").to_vec();
        world.storage().preload(Path::new("backup"), Some(backup), 0o600).await.unwrap();
        let cluster = Cluster::new(world, 1, std::convert::identity);
        let node = cluster.open(cluster.options(1).restore_from("backup")).await.unwrap();
        let parts = node.read(|list| list.0.iter().map(|part| (part[1], part.len())).collect::<Vec<_>>());
        assert_eq!(
            parts.await.unwrap(),
            [(b'@', 2701), (0x0b, 2401), (b'W', 2401), (0xf6, 2401), (b'o', 2401)]
        );
    });
}

/// Puts the directory of `version` into `node-1`, and returns the path of that version's files.
pub(crate) async fn preload(world: &MemoryProviders, version: &str) -> PathBuf {
    let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(version);
    for dir in ["node-1", "node-1/log"] {
        for file in std::fs::read_dir(golden.join(dir))
            .unwrap()
            .map(Result::unwrap)
            .filter(|file| file.path().is_file())
        {
            let contents = std::fs::read(file.path()).unwrap();
            world
                .storage()
                .preload(&Path::new(dir).join(file.file_name()), Some(contents), 0o600)
                .await
                .unwrap();
        }
    }
    golden
}

fn open(version: &str) {
    MemoryWorld::new(1).block_on(async |world| {
        let golden = preload(&world, version).await;
        let mut cluster = Cluster::new(world.clone(), 1, std::convert::identity);
        let node = cluster.start(1).await;
        assert!(node.metrics().is_in_doubt, "each directory is a copy");
        assert_eq!(cluster.propose("e").await, 5);
        assert_eq!(node.read(|list| list.0.concat()).await.unwrap(), b"abcde");
        assert!(matches!(node.add_member(2, &address(2)).await, Err(CallError::Invalid(text)) if text.contains("removed")));
        let token = std::fs::read_to_string(golden.join("token.txt")).unwrap();
        let mut watch = Watch::resume(world, [address(1)], SECRET, "all", &token).unwrap();
        for event in ["b", "c", "d", "e"] {
            assert_eq!(watch.next().await.unwrap(), event.as_bytes());
        }
    });
}
