//! The executable, with real sockets, files and kills.
#![cfg(target_os = "linux")]

use std::io::{self, Write};
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

use samestep_test_support::wait_until;

use crate::client::{Client, Server, request};

#[test]
fn twenty_kills_under_load_lose_no_confirmed_write() {
    let dir = tempfile::tempdir().unwrap();
    // Each client sets its 16 keys to 1, 2, 3 and so on, and stores the last number that was confirmed for all.
    let confirmed = [const { AtomicU64::new(0) }; 4];
    let total = || confirmed.iter().map(|number| number.load(Ordering::Relaxed)).sum::<u64>();
    for kills in 0..=20 {
        let server = Server::start(command(dir.path(), "2"));
        for (client, confirmed) in confirmed.iter().enumerate() {
            let (mut reader, confirmed) = (server.connect(), confirmed.load(Ordering::Relaxed));
            for key in keys(client) {
                let found = reader.call(&["GET", &key]).unwrap().parse().unwrap_or(0);
                assert!((confirmed..=confirmed + 1).contains(&found), "{key} is {found}, not {confirmed}");
            }
        }
        thread::scope(|scope| {
            for (client, confirmed) in confirmed.iter().enumerate() {
                let connection = server.connect();
                scope.spawn(move || count_up(connection, client, confirmed));
            }
            let enough = total() + 20 + 3 * kills;
            wait_until("the clients have written enough", || total() >= enough);
            drop(server);
        });
    }
    let first_segment = dir.path().join("shard-1-of-2/seg-00000000000000000001.wal");
    assert!(first_segment.parent().unwrap().exists() && !first_segment.exists(), "the log must be compacted");
}

fn count_up(mut client: Client, number: usize, confirmed: &AtomicU64) -> io::Result<()> {
    loop {
        let next = confirmed.load(Ordering::Relaxed) + 1;
        let sets = keys(number).flat_map(|key| request(&["SET", &key, &next.to_string()]));
        client.0.get_mut().write_all(&sets.collect::<Vec<_>>())?;
        for _ in keys(number) {
            assert_eq!(client.reply()?, "+OK");
        }
        confirmed.store(next, Ordering::Relaxed);
    }
}

fn keys(client: usize) -> impl Iterator<Item = String> {
    (0..16).map(move |key| format!("{client}-{key}"))
}

#[test]
fn a_directory_is_refused_with_another_number_of_shards_or_a_second_server() {
    let dir = tempfile::tempdir().unwrap();
    let _server = Server::start(command(dir.path(), "2"));
    for (shards, expected) in [("1", "cannot be 1"), ("3", "cannot be 3"), ("2", "already open")] {
        let output = command(dir.path(), shards).output().unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && error.contains(expected), "{error}");
    }
    assert_eq!(dir.path().read_dir().unwrap().count(), 4, "two logs and their reserves");
}

pub(crate) fn command(dir: &Path, shards: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_durable-kv"));
    command.arg(dir).args(["--listen", "127.0.0.1:0", "--segment-bytes", "16384", "--shards", shards]);
    command
}
