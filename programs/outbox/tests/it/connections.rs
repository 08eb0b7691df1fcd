//! More connections than a server's limit of open files allows.

use std::fs;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::path::Path;
use std::process::Command;

use samestep_test_support::{HANG_TIMEOUT, wait_until};

use crate::client::{Client, SUBSCRIBE};
use crate::server::{Process, command, own_ip};

/// The only node of a cluster, under the limit of open files that `ulimit` gets as `limit`.
fn node(directory: &Path, ip: Ipv4Addr, limit: &str) -> Command {
    fs::write(directory.join("secret"), "sixteen or more bytes").unwrap();
    let server = command(&directory.join("outbox"), &format!("{ip}:3000"));
    let mut shell = Command::new("sh");
    shell.args(["-c", &format!("ulimit {limit} && exec \"$@\""), "sh"]).arg(server.get_program());
    shell.args(server.get_args()).current_dir(directory);
    shell.args([
        "--node=1",
        "--secret-file=secret",
        &format!("--peer-ip={ip}"),
        &format!("--founders=1={ip}:7000"),
    ]);
    shell
}

fn start(directory: &Path, limit: &str) -> (Process, Client, Ipv4Addr) {
    let ip = own_ip();
    let server = Process::start(node(directory, ip, limit));
    wait_until("the server listens", || TcpStream::connect((ip, 3000)).is_ok());
    let mut client = Client { servers: vec![format!("{ip}:3000")], timeout: HANG_TIMEOUT };
    wait_until("the node is ready", || {
        client.send("GET /ready", "", b"").is_ok_and(|(status, _)| status == 200)
    });
    client.publish(1, 1);
    (server, client, ip)
}

fn gauge(client: &Client, name: &str) -> Option<u64> {
    let text = client.send("GET /metrics", "", b"").ok()?.1.text();
    text.lines().find_map(|line| line.strip_prefix(&format!("outbox_{name} "))?.parse().ok())
}

#[test]
fn a_node_refuses_the_excess_of_clients_and_keeps_its_files() {
    let directory = tempfile::tempdir().unwrap();
    let (mut server, mut client, ip) = start(directory.path(), "-n 256");
    assert_eq!(gauge(&client, "connections_max"), Some(64));
    let mut producer = TcpStream::connect((ip, 3000)).unwrap();
    let idle: Vec<_> =
        [3000, 7000].repeat(300).into_iter().map(|port| TcpStream::connect((ip, port)).unwrap()).collect();

    let mut refusal = String::new();
    TcpStream::connect((ip, 3000)).unwrap().read_to_string(&mut refusal).unwrap();
    assert!(refusal.starts_with("HTTP/1.1 503") && refusal.contains("limit of 64 connections"), "{refusal}");
    // These events need new segments and snapshots.
    let request = format!("POST /topics/orders HTTP/1.1\r\ncontent-length: 8000\r\n\r\n{:8000}", "");
    let last = request.replacen("\r\n", "\r\nconnection: close\r\n", 1);
    let mut responses = String::new();
    producer.write_all((request.repeat(9) + &last).as_bytes()).unwrap();
    producer.read_to_string(&mut responses).unwrap();
    assert!(responses.contains("HTTP/1.1 201") && !responses.contains("stopped"), "{responses}");

    drop(idle);
    wait_until("the server accepts clients again", || {
        gauge(&client, "connections").is_some_and(|count| count < 9)
    });
    client.publish(1, 2);
    server.kill();
}

#[test]
fn streams_leave_connections_for_other_requests() {
    let directory = tempfile::tempdir().unwrap();
    let (_server, mut client, _) = start(directory.path(), "-n 208");
    let subscriber = client.clone();
    let subscribe = |number: usize| {
        let (_, mut stream) = subscriber.send(&format!("{SUBSCRIBE}-{number}"), "", b"").unwrap();
        stream.event().map(|_| stream)
    };
    let mut streams = Vec::new();
    wait_until("12 streams are open", || {
        streams.extend(subscribe(streams.len()));
        streams.len() == 12
    });
    let refusal = subscribe(12).map(drop).unwrap_err().to_string();
    assert!(refusal.contains("limit of 12 streams"), "{refusal}");
    client.publish(1, 2);
    streams.pop();
    wait_until("the server accepts a stream again", || subscribe(12).is_ok());
}

#[test]
fn a_replaced_stream_loses_its_connection_even_if_its_client_does_not_read() {
    let directory = tempfile::tempdir().unwrap();
    let (_server, client, ip) = start(directory.path(), "-n 256");
    let mut stalled = TcpStream::connect((ip, 3000)).unwrap();
    stalled.write_all(format!("{SUBSCRIBE} HTTP/1.1\r\n\r\n").as_bytes()).unwrap();
    stalled.read_exact(&mut [0; 12]).unwrap();
    // JSON needs six bytes for each zero, so this is far more than the sockets hold.
    for _ in 0..8 {
        assert_eq!(client.send("POST /topics/orders", "", &vec![0; 1 << 19]).unwrap().0, 201);
    }
    drop(client.send(SUBSCRIBE, "", b"").unwrap());
    wait_until("only the request for the metrics is connected", || gauge(&client, "connections") == Some(1));
}

#[test]
fn a_server_raises_its_soft_limit_and_refuses_a_hard_one_that_is_too_low() {
    let directory = tempfile::tempdir().unwrap();
    let output = node(directory.path(), own_ip(), "-n 200").output().unwrap();
    let text = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.code() == Some(1) && text.contains("is 200, but the server needs 208"), "{text}");
    let (_server, client, _) = start(directory.path(), "-n 300 && ulimit -S -n 100");
    assert_eq!(gauge(&client, "connections_max"), Some(300 - 192));
}

#[test]
fn a_long_head_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    let (_server, mut client, ip) = start(directory.path(), "-n 256");
    let (mut stream, mut response) = (TcpStream::connect((ip, 3000)).unwrap(), String::new());
    // The server reads all of it, so it closes the connection without a reset.
    let mut head = b"GET /ready HTTP/1.1\r\nlong: ".to_vec();
    head.resize(64 << 10, b'a');
    stream.write_all(&head).unwrap();
    stream.read_to_string(&mut response).unwrap();
    assert!(response.starts_with("HTTP/1.1 431"), "{response}");
    client.publish(1, 2);
}
