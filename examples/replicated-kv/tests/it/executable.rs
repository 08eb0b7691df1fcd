//! The executable, with real sockets, files and kills.
#![cfg(target_os = "linux")]
#![expect(clippy::disallowed_methods, reason = "these tests run real processes")]

use std::collections::BTreeSet;
use std::io::{self, BufRead, BufReader, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::process::{Child, Command, Stdio};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use samestep_test_support::{HANG_TIMEOUT, size, wait_until};
use tempfile::TempDir;

use crate::request;

/// The long mode kills 20 leaders.
#[test]
fn kills_of_the_leader_lose_no_confirmed_write_and_no_event() {
    let mut cluster = Cluster::start(6400);
    // The subscriber's node is never killed.
    cluster.spawn(4);
    cluster.insist(&["MEMBER", "ADD", "4", &address(6404)]);
    let mut subscriber = Client::connect(6404).unwrap();
    wait_until("the subscription begins", || {
        subscriber = Client::connect(6404).unwrap();
        subscriber.call(&["PSUBSCRIBE", "*"]).is_ok_and(|reply| reply == "psubscribe * :1")
    });
    let (confirmed, is_over) = (Mutex::new(BTreeSet::new()), AtomicBool::new(false));
    let count = || confirmed.lock().unwrap().len();
    let events = thread::scope(|scope| {
        let events = scope.spawn(|| {
            let events = std::iter::repeat_with(|| subscriber.reply().unwrap());
            events.take_while(|event| event != "pmessage * end end").collect::<Vec<_>>()
        });
        let writers = [0, 1, 2, 3].map(|writer| {
            let (confirmed, is_over) = (&confirmed, &is_over);
            scope.spawn(move || write(writer, confirmed, is_over))
        });
        for _ in 0..size(3, 20) {
            let enough = count() + 200;
            wait_until("the clients have written enough", || count() >= enough);
            // If the fourth node leads, it would end the subscription. So it hands over by asking for its removal.
            let mut leader = 4;
            wait_until("a founder leads", || {
                leader = cluster.insist(&["SET", "leader", "?"]);
                leader != 4
                    || Client::connect(6404)
                        .and_then(|mut client| client.call(&["MEMBER", "REMOVE", "4"]))
                        .is_err()
            });
            cluster.kill(leader);
            cluster.insist(&["SET", "leader", "?"]);
            cluster.spawn(leader);
        }
        is_over.store(true, Ordering::Relaxed);
        for writer in writers {
            writer.join().unwrap();
        }
        cluster.insist(&["SET", "end", "end"]);
        events.join().unwrap()
    });
    let mut confirmed = confirmed.into_inner().unwrap();
    let mut reader = Client::connect(6404).unwrap();
    for (writer, number) in &confirmed {
        let mut reply = String::new();
        wait_until("the node can read", || {
            reply = reader.call(&["GET", &format!("{writer}-{number}")]).unwrap();
            !reply.starts_with('-')
        });
        assert_eq!(reply, "x", "{writer}-{number}");
    }
    let mut seen = BTreeSet::new();
    let mut last = [0; 4];
    for (writer, number) in events.iter().filter_map(|event| event.split(' ').nth(2)?.split_once('-')) {
        let write = (writer.parse::<usize>().unwrap(), number.parse::<u64>().unwrap());
        assert!(seen.insert(write), "{write:?} came twice");
        if confirmed.remove(&write) {
            assert!(std::mem::replace(&mut last[write.0], write.1) < write.1, "{write:?} came late");
        }
    }
    assert_eq!(confirmed, BTreeSet::new(), "these writes have no event");
}

/// Sets new keys through any node.
fn write(writer: usize, confirmed: &Mutex<BTreeSet<(usize, u64)>>, is_over: &AtomicBool) {
    let mut numbers = 1..;
    for port in (6401..=6404).cycle().take_while(|_| !is_over.load(Ordering::Relaxed)) {
        let Ok(mut client) = Client::connect(port) else { continue };
        for number in numbers.by_ref().take_while(|_| !is_over.load(Ordering::Relaxed)) {
            if !client.call(&["SET", &format!("{writer}-{number}"), "x"]).is_ok_and(|reply| reply == "+OK") {
                thread::sleep(std::time::Duration::from_millis(10));
                break;
            }
            confirmed.lock().unwrap().insert((writer, number));
        }
    }
}

#[test]
fn a_node_without_its_directory_stops_and_names_the_remedy() {
    let mut cluster = Cluster::start(6410);
    cluster.insist(&["SET", "a", "1"]);
    cluster.kill(2);
    std::fs::remove_dir_all(cluster.dir.path().join("node-2")).unwrap();
    let output = cluster.command(2).stderr(Stdio::piped()).output().unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(
        !output.status.success() && error.contains("remove member 2, and add this node with a new id"),
        "{error}"
    );
    cluster.insist(&["MEMBER", "REMOVE", "2"]);
    cluster.spawn(4);
    cluster.insist(&["MEMBER", "ADD", "4", &address(6414)]);
    cluster.kill(1);
    wait_until("the new node has the key", || {
        Client::connect(6414)
            .and_then(|mut client| client.call(&["GET", "a"]))
            .is_ok_and(|reply| reply == "1")
    });
}

/// Node `id` listens on the port `base + id`.
struct Cluster {
    dir: TempDir,
    base: u16,
    nodes: [Option<Child>; 5],
}

impl Cluster {
    fn start(base: u16) -> Self {
        let mut cluster = Self { dir: tempfile::tempdir().unwrap(), base, nodes: Default::default() };
        std::fs::write(cluster.dir.path().join("secret"), "the secret of this test\r\n").unwrap();
        (1..=3).for_each(|id| cluster.spawn(id));
        cluster
    }

    fn command(&self, id: u16) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_replicated-kv"));
        command.current_dir(self.dir.path()).stdout(Stdio::null());
        command.args([
            ".",
            "--secret-file=secret",
            "--id",
            &id.to_string(),
            "--listen",
            &address(self.base + id),
        ]);
        if id <= 3 {
            command.args(["--founders", &[1, 2, 3].map(|id| address(self.base + id)).join(",")]);
        }
        command
    }

    fn spawn(&mut self, id: u16) {
        self.nodes[usize::from(id)] = Some(self.command(id).spawn().unwrap());
    }

    fn kill(&mut self, id: u16) {
        if let Some(mut node) = self.nodes[usize::from(id)].take() {
            node.kill().unwrap();
            node.wait().unwrap();
        }
    }

    /// Repeats a call until a node confirms it, and returns that node.
    fn insist(&self, words: &[&str]) -> u16 {
        let mut leader = None;
        wait_until("a leader confirms the call", || {
            let call = |id: &u16| Client::connect(self.base + id).and_then(|mut client| client.call(words));
            leader = (1..=4).find(|id| call(id).is_ok_and(|reply| reply == "+OK"));
            leader.is_some()
        });
        leader.unwrap()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        (1..=4).for_each(|id| self.kill(id));
    }
}

/// Each process has its own address on the loopback interface, so that its ports are free.
fn address(port: u16) -> String {
    let [_, high, middle, low] = std::process::id().to_be_bytes();
    format!("{}:{port}", Ipv4Addr::new(127, 64 | (high & 0x3f), middle, low.clamp(1, 254)))
}

struct Client(BufReader<TcpStream>);

impl Client {
    fn connect(port: u16) -> io::Result<Self> {
        let stream = TcpStream::connect(address(port))?;
        stream.set_read_timeout(Some(HANG_TIMEOUT))?;
        Ok(Self(BufReader::new(stream)))
    }

    fn call(&mut self, words: &[&str]) -> io::Result<String> {
        self.0.get_mut().write_all(&request(words))?;
        self.reply()
    }

    /// The content of a reply. The elements of an array have spaces between them.
    fn reply(&mut self) -> io::Result<String> {
        let line = self.line()?;
        match line.split_at(1) {
            ("*", count) => {
                let elements = (0..count.parse().unwrap_or(0)).map(|_| self.reply());
                Ok(elements.collect::<io::Result<Vec<_>>>()?.join(" "))
            }
            ("$", len) if len != "-1" => self.line(),
            _ => Ok(line),
        }
    }

    fn line(&mut self) -> io::Result<String> {
        (&mut self.0).lines().next().unwrap_or(Err(io::ErrorKind::UnexpectedEof.into()))
    }
}
