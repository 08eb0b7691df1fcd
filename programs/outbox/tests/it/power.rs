//! Cuts the power under each subcommand that writes, kills it, and fails its calls.

use std::collections::BTreeSet;
use std::fs;
use std::net::{Ipv4Addr, TcpListener};
use std::path::Path;
use std::process::Command;

use samestep_outbox::{Cluster, Error, Options, Outbox};
use samestep_test_support::power::{self, Kind, Tracer, Verdict, Writer, scratch};
use samestep_test_support::{child, wait_until};
use samestep_wal::Wal;

use crate::client::PUBLISH;
use crate::server::{Process, start_alone};
use crate::site::{SECRET, block_on};

/// Each has a test below.
const WRITERS: &str = "serve backup restore";
/// These only call a server.
const CLIENTS: &str = "wait status topics subscribers producers members peek skip unsubscribe retire-producer \
                       set-members hand-over";

#[test]
fn each_subcommand_has_a_row() {
    let rows = WRITERS.split(' ').chain(CLIENTS.split(' ')).map(str::to_owned);
    assert_eq!(rows.collect::<BTreeSet<_>>(), power::subcommands(command("")));
}

/// `serve` has no end, so a child opens a node as `serve` does. The tests of the library sweep an embedded outbox.
#[test]
fn a_started_node_has_a_durable_identity_and_anchor() {
    child::enter(|| {
        block_on(async {
            // Without founders, the node waits for a leader, and writes nothing more.
            let node = Outbox::open_with("node", small().cluster(cluster())).await;
            power::exit_on_error(node.map(std::mem::forget));
        });
    });
    let result = &|root: &Path| {
        let (events, _) = Wal::open_read_only(root.join("node/events")).unwrap();
        let states: Vec<_> = events.states().map(|(slot, state)| (slot, state.payload.len())).collect();
        (states, ["anchor", "anchor.partial", "raft"].map(|name| root.join("node").join(name).exists()))
    };
    // The second run shows that the node starts again.
    Writer { command: &child::command, check_intact: &|_| {}, result, refusals: &["Locked"] }
        .sweep(scratch().path());
}

#[test]
fn a_backup_is_whole_or_absent() {
    let (_server, _directory, words) = server_with_events();
    let restored = |root: &Path| {
        assert!(command("restore file --directory new").current_dir(root).output().unwrap().status.success());
        assert_eq!(pending(&root.join("new")).unwrap(), 2);
    };
    let check_intact = &|root: &Path| {
        if root.join("file").exists() {
            restored(root);
        }
    };
    Writer { command: &|| command(&words), check_intact, result: &restored, refusals: &[] }
        .sweep(scratch().path());
}

#[test]
fn a_restored_node_is_whole_or_refused() {
    let ((_server, _directory, words), base) = (server_with_events(), scratch());
    assert!(command(&words).current_dir(base.path()).output().unwrap().status.success());
    // A second restore reads the node without starting it.
    let read = |root: &Path| {
        block_on(Outbox::restore(root.join("new/node"), root.join("copy"), small()))?;
        pending(&root.join("copy"))
    };
    let check_intact = &|root: &Path| {
        if fs::read_dir(root.join("new/node")).is_ok_and(|mut entries| entries.next().is_some()) {
            match read(root) {
                Ok(count) => assert_eq!(count, 2),
                Err(error) => assert!(error.to_string().contains("has not finished"), "{error}"),
            }
        }
    };
    let result = &|root: &Path| assert_eq!(read(root).unwrap(), 2);
    let command = &|| command("restore file --directory new/node --founder 1=localhost:1");
    let refusals = &["it is not empty", "another restore into it is running"];
    Writer { command, check_intact, result, refusals }.sweep(base.path());
}

/// The sync of the Raft log or of the events fails once. The node must stop, and each later call must name a cause.
#[test]
fn a_node_with_a_failed_disk_refuses_each_call() {
    child::enter(|| {
        block_on(async {
            // A single node calls no peer, so this socket only gives it an address.
            let socket = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
            let members = [(1, socket.local_addr().unwrap().to_string())];
            let cluster = cluster().founders(members.clone());
            let node = Outbox::open_with("node", small().cluster(cluster)).await.unwrap();
            node.publish("orders", "kept").await.unwrap();
            fs::create_dir("armed").unwrap();
            while node.publish("orders", vec![1; 5000]).await.is_ok() {}
            while node.metrics().await.is_ok() {
                tokio::task::yield_now().await;
            }
            let outcomes = [
                node.publish("orders", "lost").await,
                node.hand_over().await,
                node.set_members(members).await,
            ];
            let names_cause = |outcome: &_| matches!(outcome, Err(Error::Stopped { .. } | Error::Log(_)));
            assert!(outcomes.iter().all(names_cause), "{outcomes:?}");
        });
    });
    let tracer = Tracer::compile();
    for log in ["node/raft/", "node/events/"] {
        let (root, mut is_armed) = (scratch(), false);
        let ended = tracer.run(child::command(), root.path(), |call| {
            is_armed |= call.path.ends_with("armed");
            let fails = matches!(call.kind, Kind::Sync(_)) && call.path.to_string_lossy().contains(log);
            if fails && std::mem::take(&mut is_armed) { Verdict::Fail(5) } else { Verdict::Run }
        });
        assert!(ended.status.success(), "{log}: {}", ended.output);
    }
}

#[test]
fn a_server_with_a_failed_store_exits() {
    let directory = scratch();
    let (mut server, mut client) = start_alone(directory.path());
    client.publish(1, 1);
    fs::remove_dir_all(directory.path().join("outbox")).unwrap();
    assert!(!client.send(PUBLISH, "", b"lost").is_ok_and(|(status, _)| status == 201));
    wait_until("the server exits", || server.child.try_wait().unwrap().is_some());
    assert_eq!(server.child.wait().unwrap().code(), Some(1));
}

/// A server with two events, its directory, and the arguments of its backup to `file`.
fn server_with_events() -> (Process, tempfile::TempDir, String) {
    let directory = scratch();
    let (server, mut client) = start_alone(directory.path());
    (1..=2).for_each(|number| client.publish(1, number));
    let token = directory.path().join("token");
    let words = format!("backup file --server {} --admin-token-file {}", client.servers[0], token.display());
    (server, directory, words)
}

fn pending(directory: &Path) -> Result<usize, Error> {
    block_on(async {
        Ok(Outbox::open_with(directory, small()).await?.topic("orders").peek(None, 9).await?.len())
    })
}

fn command(words: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_samestep-outbox"));
    command
        .args(words.split_whitespace())
        .args(words.starts_with("restore").then_some("--segment-bytes=8192"));
    command
}

fn cluster() -> Cluster {
    Cluster::new(1, 0, SECRET).listen_on(Ipv4Addr::LOCALHOST)
}

fn small() -> Options {
    Options::default().segment_bytes(8 << 10)
}
