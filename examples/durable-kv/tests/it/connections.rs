//! The connections of an executable. The example replicated-kv includes this file, so both servers pass these tests.
#![cfg(target_os = "linux")]

use std::io::{self, Write};
use std::process::Command;

use samestep_test_support::wait_until;

use crate::client::{Server, request};
use crate::lone_server as command;

#[test]
fn a_pipeline_is_answered_in_order_until_a_request_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(command(dir.path()));
    let (mut client, mut requests, mut expected) = (server.connect(), Vec::new(), Vec::new());
    for key in (0..16).map(|key| key.to_string()) {
        let calls: [(&[&str], &str); 6] = [
            (&["SET", &key, &key], "+OK"),
            (&["GET", &key], &key),
            (&["PING"], "+PONG"),
            (&["DEL", &key], ":1"),
            (&["DEL", &key], ":0"),
            (&["GET", &key], "$-1"),
        ];
        requests.extend(calls.iter().flat_map(|(words, _)| request(words)));
        expected.extend(calls.map(|(_, reply)| reply.to_owned()));
    }
    requests.extend(request(&["SET", "large", &"x".repeat(8 << 20)]));
    expected.push("-ERR a request may have at most 1 MiB and 1025 words".to_owned());
    client.0.get_mut().write_all(&requests).unwrap();
    assert_eq!(std::iter::from_fn(|| client.reply().ok()).collect::<Vec<_>>(), expected);

    let (mut client, value) = (server.connect(), "x".repeat(1_000_000));
    assert_eq!(client.call(&["SET", "large", &value]).unwrap(), "+OK");
    assert_eq!(client.call(&["GET", "large"]).unwrap(), value);

    assert_eq!(client.call(&["HELLO", "3"]).unwrap(), "%1");
    assert_eq!([client.reply().unwrap(), client.reply().unwrap()], ["proto", ":3"]);
    assert_eq!(client.call(&["GET", "missing"]).unwrap(), "_");
}

/// Both directions have far more bytes than the buffers of the sockets.
#[test]
fn a_client_may_send_a_long_pipeline_before_it_reads() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(command(dir.path()));
    let (mut client, value) = (server.connect(), "x".repeat(100_000));
    client.call(&["SET", "key", &value]).unwrap();
    let pair = [request(&["GET", "key"]), request(&["ECHO", &value])].concat();
    client.0.get_mut().write_all(&pair.repeat(400)).unwrap();
    assert!((0..800).all(|_| client.reply().unwrap() == value));

    let mut endless = std::iter::repeat_with(|| client.0.get_mut().write_all(&pair));
    let error =
        endless.by_ref().take(4000).find_map(Result::err).expect("the server must end the connection");
    assert_ne!(error.kind(), io::ErrorKind::WouldBlock);
}

/// The requests of redis-cli, redis-py, ioredis and go-redis, from their connect to their close.
#[test]
fn the_requests_that_clients_send_by_themselves_are_answered() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(command(dir.path()));
    let mut client = server.connect();
    assert!(client.call(&["info"]).unwrap().contains("loading:0"));
    client.0.get_mut().write_all(b"\r\n").unwrap();
    for (words, expected) in [
        ("ECHO end", "end"),
        ("CLIENT SETNAME shop", "+OK"),
        ("client setinfo LIB-NAME ioredis", "+OK"),
        ("GET", "-ERR"),
        ("SET key value NX", "-ERR"),
        ("FLUSHALL", "-ERR"),
        ("SELECT 0", "+OK"),
        ("SELECT 1", "-ERR"),
        ("HELLO 3 AUTH user password", "-ERR"),
        ("MULTI", "+OK"),
        ("SET key 1", "-ERR"),
        ("EXEC", "-EXECABORT"),
        ("GET key", "$-1"),
        ("QUIT", "+OK"),
    ] {
        let reply = client.call(&words.split(' ').collect::<Vec<_>>()).unwrap();
        assert_eq!(reply.split(' ').next(), Some(expected), "{words}");
    }
    assert_eq!(client.reply().unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
}

#[test]
fn idle_clients_leave_descriptors_for_the_files() {
    let dir = tempfile::tempdir().unwrap();
    let (plain, mut limited) = (command(dir.path()), Command::new("sh"));
    limited
        .args(["-c", r#"ulimit -n 256 && exec "$@""#, "sh"])
        .arg(plain.get_program())
        .args(plain.get_args());
    let server = Server::start(limited);
    let mut clients: Vec<_> = (0..300).map(|_| server.connect()).collect();
    assert_eq!(clients[299].reply().unwrap(), "-ERR max number of clients reached");
    // The log needs new segments for these.
    for _ in 0..20 {
        assert_eq!(clients[0].call(&["SET", "key", &"x".repeat(1_000_000)]).unwrap(), "+OK");
    }
    clients.clear();
    wait_until("a new client is served", || server.connect().call(&["PING"]).is_ok_and(|it| it == "+PONG"));
}

#[test]
fn replies_that_nobody_reads_share_their_value() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(command(dir.path()));
    server.connect().call(&["SET", "key", &"x".repeat(1_000_000)]).unwrap();
    let before = server.resident_mib();
    let mut clients: Vec<_> = (0..64).map(|_| server.connect()).collect();
    for client in &mut clients {
        client.0.get_mut().write_all(&request(&["GET", "key"]).repeat(32)).unwrap();
        client.reply().unwrap();
    }
    assert!(server.resident_mib() < before + 32, "{before} MiB grew to {}", server.resident_mib());
}
