//! Clusters of the executable, with real sockets, files and signals.
#![cfg(target_os = "linux")]

use std::collections::BTreeSet;
use std::io::Read;
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;

use rustix::process::{Pid, Signal, kill_process};
use samestep_test_support::{size, wait_until};

use crate::client::{Client, Server};
use crate::cluster::Cluster;

/// The long mode kills 20 leaders.
#[test]
fn callers_on_the_followers_lose_and_repeat_nothing_when_the_leader_is_killed() {
    let (mut cluster, mut all_replies) = (Cluster::start(), Vec::new());
    for round in 0..size(3, 20) {
        let [leader, followers @ ..] = cluster.roles();
        let mut subscriber = cluster.connect(followers[0]);
        assert_eq!(
            subscriber.call(&["PSUBSCRIBE", &format!("{round}:*")]).unwrap().rsplit(' ').next(),
            Some(":1")
        );
        let (confirmed, is_over) = (AtomicUsize::new(0), AtomicBool::new(false));
        let await_writes = || {
            let enough = confirmed.load(Ordering::Relaxed) + 200;
            wait_until("the clients have written enough", || confirmed.load(Ordering::Relaxed) >= enough);
        };
        let writes = thread::scope(|scope| {
            let writers = [0, 1, 2, 3].map(|writer| {
                let (client, key) = (cluster.connect(followers[writer % 2]), format!("{round}:{writer}"));
                let (confirmed, is_over) = (&confirmed, &is_over);
                scope.spawn(move || (count_up(client, &key, confirmed, is_over), key))
            });
            await_writes();
            cluster.kill(leader);
            await_writes();
            is_over.store(true, Ordering::Relaxed);
            writers.map(|writer| writer.join().unwrap())
        });
        cluster.insist(followers[1], &["SET", &format!("{round}:end"), "end"]);
        let events = std::iter::repeat_with(|| subscriber.reply().unwrap());
        let events: Vec<_> = events.take_while(|event| !event.ends_with("end")).collect();
        cluster.spawn(leader, &[]);
        for (replies, key) in writes {
            let numbers = events.iter().filter_map(|event| event.split_once(&format!(" {key} ")));
            let applied: Vec<usize> = numbers.map(|(_, number)| number.parse().unwrap()).collect();
            assert_eq!(BTreeSet::from_iter(&applied).len(), applied.len(), "a write of {key} applied twice");
            let certain = applied.iter().copied().filter(|number| !replies[*number].starts_with("-UNKNOWN"));
            assert!(certain.eq((0..replies.len()).filter(|number| replies[*number] == "+OK")), "{key}");
            assert_eq!(cluster.insist(leader, &["GET", &key]), applied.last().unwrap().to_string());
            all_replies.extend(replies);
        }
    }
    let count = |code| all_replies.iter().filter(|reply| reply.starts_with(code)).count();
    println!("{} confirmed, {} refused, {} unknown", count("+OK"), count("-TRYAGAIN"), count("-UNKNOWN"));
}

/// Sets `key` to 0, 1, 2 and so on, until at least one write is confirmed and the round is over. Returns the replies.
fn count_up(mut client: Client, key: &str, confirmed: &AtomicUsize, is_over: &AtomicBool) -> Vec<String> {
    let mut replies = Vec::new();
    while !is_over.load(Ordering::Relaxed) || !replies.contains(&"+OK".into()) {
        let reply = client.call(&["SET", key, &replies.len().to_string()]).unwrap();
        confirmed.fetch_add((reply == "+OK").into(), Ordering::Relaxed);
        replies.push(reply);
    }
    replies
}

#[test]
fn a_leader_hands_over_on_sigterm_and_logs_its_successor() {
    let mut cluster = Cluster::new();
    for id in 1..=3 {
        let mut command = cluster.command(id);
        command.stderr(Stdio::piped());
        cluster.nodes[usize::from(id)] = Some(Server::start(command));
    }
    // On a busy machine, a successor can take longer than the leader waits.
    wait_until("a leader sees its successor", || {
        let [leader, followers @ ..] = cluster.roles();
        let mut node = cluster.nodes[usize::from(leader)].take().unwrap();
        kill_process(Pid::from_child(&node.child), Signal::TERM).unwrap();
        let mut log = String::new();
        node.child.stderr.take().unwrap().read_to_string(&mut log).unwrap();
        assert!(node.child.wait().unwrap().success(), "{log}");
        let mut command = cluster.command(leader);
        command.stderr(Stdio::piped());
        cluster.nodes[usize::from(leader)] = Some(Server::start(command));
        let since_it_led = log.rsplit(&format!("node {leader} leads")).next().unwrap();
        followers.iter().any(|id| since_it_led.contains(&format!("node {id} leads")))
    });
}

#[test]
fn a_node_without_its_directory_stops_and_names_the_remedy() {
    let mut cluster = Cluster::start();
    cluster.roles();
    cluster.insist(2, &["SET", "a", "1"]);
    cluster.kill(2);
    std::fs::remove_dir_all(cluster.dir.path().join("node-2")).unwrap();
    let output = cluster.command(2).output().unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && error.contains("remove member 2"), "{error}");
    cluster.insist(3, &["MEMBER", "REMOVE", "2"]);
    cluster.spawn(4, &[]);
    cluster.insist(3, &["MEMBER", "ADD", "4", &cluster.address(4)]);
    cluster.kill(1);
    assert_eq!(cluster.insist(4, &["GET", "a"]), "1");
}

#[test]
fn a_new_cluster_starts_from_a_backup_unless_that_is_cut() {
    let (old, mut new) = (Cluster::start(), Cluster::new());
    old.insist(1, &["SET", "a", "1", "EX", "1000000"]);
    assert!(old.connect(2).call(&["BACKUP", "../a"]).unwrap().starts_with("-ERR"));
    assert!(old.insist(2, &["BACKUP", "monday"]).starts_with("monday.backup has entry"));
    old.insist(3, &["SET", "a", "2"]);
    let backup = std::fs::read(old.dir.path().join("monday.backup")).unwrap();

    std::fs::write(new.dir.path().join("cut"), &backup[..backup.len() - 1]).unwrap();
    assert!(!new.command(1).args(["--restore-from", "cut"]).output().unwrap().status.success());
    std::fs::write(new.dir.path().join("whole"), backup).unwrap();
    (1..=3).for_each(|id| new.spawn(id, &["--restore-from", "whole"]));
    assert_eq!(new.insist(3, &["GET", "a"]), "1");
    assert!(new.insist(1, &["STATUS"]).contains("restored="));
}
