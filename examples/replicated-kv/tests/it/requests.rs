//! The requests that durable-kv lacks, on a cluster of one node.
#![cfg(target_os = "linux")]

use std::io::Write;

use samestep_test_support::wait_until;

use crate::client::{Client, Server, request};
use crate::lone_server;

/// Sends all requests in one packet. Each is followed by its replies, of which an error has only its code.
fn check(client: &mut Client, cases: &[(&str, &[&str])]) {
    let requests = cases.iter().flat_map(|(words, _)| request(&words.split(' ').collect::<Vec<_>>()));
    client.0.get_mut().write_all(&requests.collect::<Vec<_>>()).unwrap();
    for (words, replies) in cases {
        for expected in *replies {
            let reply = client.reply().unwrap();
            assert_eq!(if reply.starts_with('-') { &reply[..4] } else { &reply }, *expected, "{words}");
        }
    }
}

#[test]
fn a_subscriber_can_ping_and_change_its_subscriptions() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(lone_server(dir.path()));
    let (mut subscriber, mut writer) = (server.connect(), server.connect());
    check(
        &mut subscriber,
        &[
            ("UNSUBSCRIBE", &["unsubscribe $-1 :0"]),
            ("SUBSCRIBE b a", &["subscribe b :1", "subscribe a :2"]),
            ("SUBSCRIBE a", &["subscribe a :2"]),
            ("PSUBSCRIBE user:*", &["psubscribe user:* :3"]),
            ("PSUBSCRIBE a?*", &["-ERR"]),
            ("PING", &["pong "]),
            ("PING text", &["pong text"]),
            ("GET a", &["-ERR"]),
        ],
    );
    let changes = ["SET b 1", "SET user:7 2", "SET ab 3", "SET a 4", "SET user 5", "SET b 6"];
    check(&mut writer, &changes.map(|write| (write, &["+OK"][..])));
    writer.call(&["DEL", "a"]).unwrap();
    for expected in ["message b 1", "pmessage user:* user:7 2", "message a 4", "message b 6", "message a $-1"]
    {
        assert_eq!(subscriber.reply().unwrap(), expected);
    }
    check(&mut subscriber, &[("UNSUBSCRIBE", &["unsubscribe a :2", "unsubscribe b :1"])]);
    check(&mut writer, &[("SET a 7", &["+OK"]), ("SET user: 8", &["+OK"])]);
    assert_eq!(subscriber.reply().unwrap(), "pmessage user:* user: 8");
    check(
        &mut subscriber,
        &[
            ("PUNSUBSCRIBE user:*", &["punsubscribe user:* :0"]),
            ("PING", &["+PONG"]),
            ("HELLO 3", &["%1", "proto", ":3"]),
            ("SUBSCRIBE a", &["subscribe a :1"]),
            ("GET a", &["7"]),
            ("CLIENT SETINFO LIB-NAME ioredis", &["+OK"]),
        ],
    );
    writer.call(&["DEL", "a"]).unwrap();
    assert_eq!(subscriber.reply().unwrap(), "message a ");
}

/// A client renews all its subscriptions in one request after it has reconnected.
#[test]
fn one_request_can_name_all_subscriptions() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(lone_server(dir.path()));
    let mut words = vec!["a"; 1025];
    words[0] = "SUBSCRIBE";
    assert_eq!(server.connect().call(&words).unwrap(), "subscribe a :1");
}

#[test]
fn subscribers_that_do_not_read_share_a_large_value() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(lone_server(dir.path()));
    let (mut writer, value) = (server.connect(), "x".repeat(1_000_000));
    let mut subscribers: Vec<_> = (0..100).map(|_| server.connect()).collect();
    for subscriber in &mut subscribers {
        subscriber.call(&["SUBSCRIBE", "a"]).unwrap();
    }
    let before = server.resident_mib();
    for _ in 0..8 {
        writer.call(&["SET", "a", &value]).unwrap();
    }
    assert!(server.resident_mib() < before + 80, "{before} MiB grew to {}", server.resident_mib());
}

#[test]
fn a_key_expires_unless_a_later_write_has_no_lifetime() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(lone_server(dir.path()));
    let mut client = server.connect();
    check(
        &mut client,
        &[
            ("SET kept 1 PX 1", &["+OK"]),
            ("SET kept 2", &["+OK"]),
            ("SET late 3 PX 18446744073709551615", &["+OK"]),
            ("SET soon 4 px 2", &["+OK"]),
            ("SET kept 5 EX 0", &["-ERR"]),
            ("SET kept 5 EX 18446744073709551615", &["-ERR"]),
        ],
    );
    wait_until("the key expires", || client.call(&["GET", "soon"]).unwrap() == "$-1");
    check(&mut client, &[("GET kept", &["2"]), ("GET late", &["3"])]);
}
