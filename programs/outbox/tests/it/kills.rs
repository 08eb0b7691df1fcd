//! SIGKILL of servers and of the client, while events flow.

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::time::Duration;
use std::{env, thread};

use samestep_test_support::{child, size, wait_until};

use crate::client::{Client, Order};
use crate::server::{Process, command, own_ip, start_alone};

/// Two producers note each confirmed number. The consumer notes each event with its token, in one write.
fn client_main() {
    let servers = env::var("SERVERS").unwrap().split(',').map(Into::into).collect();
    let mut client = Client { servers, timeout: Duration::from_secs(1) };
    for producer in 0..2 {
        let mut client = client.clone();
        thread::spawn(move || {
            let (mut journal, lines) = open_journal(&format!("producer-{producer}"));
            for number in lines.len() as u64 + 1.. {
                client.publish(producer, number);
                journal.write_all(b"confirmed\n").unwrap();
                thread::sleep(Duration::from_millis(2));
            }
        });
    }
    let (mut journal, lines) = open_journal("consumer");
    let token = lines.last().map_or("", |line| line.split_once(' ').unwrap().0);
    client.consume(token.into(), |token, seq, text| {
        journal.write_all(format!("{token} {seq} {text}\n").as_bytes()).is_ok()
    });
}

/// A kill can cut a write at the end of a page. Such a line does not count.
fn open_journal(name: &str) -> (File, Vec<String>) {
    let (journal, lines) =
        (File::options().create(true).append(true).open(name).unwrap(), lines(Path::new(name)));
    journal.set_len(lines.iter().map(|line| line.len() as u64 + 1).sum()).unwrap();
    (journal, lines)
}

fn lines(path: &Path) -> Vec<String> {
    let text = fs::read_to_string(path).unwrap_or_default();
    text.split_inclusive('\n').filter_map(|line| Some(line.strip_suffix('\n')?.into())).collect()
}

fn start_client(directory: &Path, servers: &[String]) -> Process {
    let mut command = child::command();
    command.current_dir(directory).env("SERVERS", servers.join(",")).stdout(std::process::Stdio::null());
    Process::start(command)
}

/// Waits until the consumer has processed every event that is confirmed by now, and `more` further ones.
fn check_progress(directory: &Path, client: &mut Process, more: u64) -> u64 {
    let confirmed =
        [0, 1].map(|producer| lines(&directory.join(format!("producer-{producer}"))).len() as u64);
    let mut order = Order::default();
    wait_until("the confirmed events are processed", || {
        assert_eq!(client.child.try_wait().unwrap(), None, "the client has failed");
        for line in lines(&directory.join("consumer")).iter().skip(order.seq.try_into().unwrap()) {
            let [_token, seq, payload] = line.splitn(3, ' ').collect::<Vec<_>>()[..] else {
                panic!("{line}")
            };
            order.check(seq.parse().unwrap(), payload);
        }
        thread::sleep(Duration::from_millis(10));
        order.numbers[0] >= confirmed[0] + more && order.numbers[1] >= confirmed[1]
    });
    order.seq
}

#[test]
fn each_confirmed_event_is_processed_once_while_server_and_client_are_killed() {
    child::enter(client_main);
    let (root, address) = (tempfile::tempdir().unwrap(), format!("{}:3000", own_ip()));
    let mut server = Process::start(command(&root.path().join("outbox"), &address));
    let mut client = start_client(root.path(), &[address]);
    let kills = size(20, 200);
    for round in 0..kills {
        // Some kills hit the recovery.
        if round % 4 > 0 {
            check_progress(root.path(), &mut client, 1 + round % 7);
        }
        for process in [&mut server, &mut client] {
            thread::sleep(Duration::from_micros(round * 997 % 20_000));
            process.kill();
            process.restart();
        }
    }
    eprintln!("{} events, {kills} kills of each", check_progress(root.path(), &mut client, 5));
}

#[test]
fn a_server_reports_an_invalid_end_of_its_log_and_a_corrupt_segment() {
    let root = tempfile::tempdir().unwrap();
    let [directory, log] = ["outbox", "log"].map(|name| root.path().join(name));
    let (mut server, mut client) = start_alone(root.path());
    client.publish(0, 1);
    server.kill();
    let segment = directory.join("events/seg-00000000000000000001.wal");
    let mut bytes = fs::read(&segment).unwrap();
    *bytes.iter_mut().rfind(|byte| **byte != 0).unwrap() ^= 0xff;
    fs::write(&segment, bytes).unwrap();

    let mut command = command(&directory, &client.servers[0]);
    command.stderr(File::create(&log).unwrap());
    let mut server = Process::start(command);
    client.publish(0, 1);
    server.kill();
    fs::write(&segment, "").unwrap();
    server.restart();
    wait_until("the server has ended", || server.child.try_wait().unwrap().is_some());
    let log = fs::read_to_string(log).unwrap();
    assert!(log.contains("dropped_bytes") && log.contains("from a backup"), "{log}");
}

#[test]
fn each_confirmed_event_is_processed_once_while_leaders_are_killed() {
    child::enter(client_main);
    let (root, ips) = (tempfile::tempdir().unwrap(), [own_ip(), own_ip(), own_ip()]);
    let (secret, addresses) = (root.path().join("secret"), ips.map(|ip| format!("{ip}:3000")));
    fs::write(&secret, "sixteen or more bytes").unwrap();
    let founders = [0, 1, 2].map(|id| format!("{id}={}:7000", ips[id])).join(",");
    let mut servers = [0, 1, 2].map(|id| {
        let mut command = command(&root.path().join(id.to_string()), &addresses[id]);
        command.args([
            format!("--node={id}"),
            format!("--peer-ip={}", ips[id]),
            format!("--founders={founders}"),
        ]);
        command.arg("--secret-file").arg(&secret);
        Process::start(command)
    });
    let mut client = start_client(root.path(), &addresses);
    let (mut observer, kills) =
        (Client { servers: addresses.into(), timeout: Duration::from_secs(1) }, size(4, 50));
    for _ in 0..kills {
        check_progress(root.path(), &mut client, 10);
        let leader = loop {
            let metrics = observer.insist("GET /metrics", "", b"").1.text();
            if let Some(id) = metrics.lines().find_map(|line| line.strip_prefix("outbox_leader ")) {
                break &mut servers[id.parse::<usize>().unwrap()];
            }
        };
        leader.kill();
        // The others write snapshots in the meantime, so the old leader needs one.
        check_progress(root.path(), &mut client, 30);
        leader.restart();
    }
    eprintln!("{} events, {kills} kills of the leader", check_progress(root.path(), &mut client, 5));
}
