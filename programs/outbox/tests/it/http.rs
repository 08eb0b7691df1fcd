//! The HTTP interface, for a plain client and for a browser.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;

use samestep_test_support::browser::Browser;
use samestep_test_support::{require, wait_until};
use serde_json::json;

use crate::client::{ACK, PUBLISH, SUBSCRIBE};
use crate::server::{ADMIN, start_alone};

#[test]
fn a_browser_gets_whole_payloads_and_resumes_across_a_restart() {
    let mut browser = require!(Browser::start());
    let directory = tempfile::tempdir().unwrap();
    let (mut server, client) = start_alone(directory.path());
    let page = format!("http://{}/metrics", client.servers[0]);
    browser.call("Page.navigate", &json!({ "url": page }));
    wait_until("the page is loaded", || browser.evaluate("location.href") == page);
    browser.evaluate(
        "window.got = [];
        new EventSource('/topics/orders/subscribers/billing').onmessage = ({ data }) => {
            const { text, base64 } = JSON.parse(data);
            got.push([...(base64 ? Uint8Array.from(atob(base64), c => c.charCodeAt()) : new TextEncoder().encode(text))]);
        }; 0",
    );
    let before: [&[u8]; 4] =
        [b"plain", b"", b"a\n\nid: 00\nevent: forged\ndata: b\n\n", b"\r\r\n \0 \xe2\x80\xa8"];
    let after: [&[u8]; 2] = [&(0..=255).collect::<Vec<u8>>(), b"\xef\xbb\xbflast"];
    let mut expected = Vec::new();
    for payloads in [&before[..], &after] {
        wait_until("the server listens", || TcpStream::connect(&client.servers[0]).is_ok());
        for payload in payloads {
            assert_eq!(client.send(PUBLISH, "", payload).unwrap().0, 201);
            expected.push(payload);
        }
        wait_until("the events arrive", || {
            browser.evaluate("got.length").as_u64() >= Some(expected.len() as u64)
        });
        // Nothing is acknowledged, so only `Last-Event-ID` prevents repeats.
        assert_eq!(browser.evaluate("got"), json!(expected));
        server.kill();
        server.restart();
    }
}

#[test]
fn bad_requests_get_a_clear_status_and_change_nothing() {
    let (directory, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let [(_server, client, tokens), (_other, _, foreign)] = [&directory, &other].map(|directory| {
        let (server, mut client) = start_alone(directory.path());
        (1..=3).for_each(|number| client.publish(1, number));
        let (_, mut events) = client.insist(SUBSCRIBE, "", b"");
        (server, client, [(); 3].map(|()| events.event().unwrap().0))
    });
    let status = |request, headers, body| client.send(request, headers, body).unwrap().0;
    let acknowledgement = format!("{}\n", tokens[1]);
    assert_eq!(status(ACK, "", acknowledgement.as_bytes()), 204);
    let state = || {
        let text = client.send("GET /metrics", "", b"").unwrap().1.text();
        let is_stable = |line: &&str| !line.contains("outbox_connect") && !line.contains("outbox_disk");
        text.lines().filter(is_stable).collect::<Vec<_>>().join("\n")
    };
    let (before, large) = (state(), vec![0; (1 << 20) + 1]);
    let repeat = format!("{:1500}", "1 2");
    let stranger = |token| format!("GET /topics/orders/subscribers/new?after={token}");
    let cases: [(&str, &str, &[u8], u16, &str); 18] = [
        (PUBLISH, "Idempotency-Key: 1:2\r\n", b"other", 422, "used number 2 for other events"),
        (PUBLISH, "Idempotency-Key: 1:2\r\n", repeat.as_bytes(), 200, ""),
        ("DELETE /producers/x", ADMIN, b"", 400, "must be a number"),
        (PUBLISH, "Content-Encoding: gzip\r\n", b"\x1f\x8b", 415, "without that header"),
        (PUBLISH, "", &large, 413, "limit of 1048576 bytes"),
        (PUBLISH, "Idempotency-Key: seven\r\n", b"", 400, "such as 7:1"),
        (PUBLISH, "Idempotency-Key: 1:0\r\n", b"", 400, "number from 1"),
        (PUBLISH, "Idempotency-Key: 1:8\r\nIdempotency-Key: 1:9\r\n", b"", 400, "appear once"),
        ("POST /topics/a%0A%1Bb", "", b"", 400, r#""a\n\u{1b}b" is invalid"#),
        ("POST /topics/%FF", "", b"", 400, "UTF-8"),
        ("GET /topics/orders/subscribers/a%22b", "", b"", 400, "is invalid"),
        ("HEAD /topics/orders/subscribers/new", "", b"", 405, ""),
        (&stranger("zz"), "", b"", 400, "malformed"),
        (&stranger(&foreign[2]), "", b"", 409, "no event with this token"),
        (&stranger(&tokens[0]), "", b"", 410, "events up to 2 are acknowledged"),
        (ACK, "", foreign[2].as_bytes(), 409, "no event with this token"),
        (ACK, "", &large[..999], 413, "limit of 256 bytes"),
        ("POST /topics/orders/subscribers/new/ack", "", tokens[2].as_bytes(), 404, "not subscribed"),
    ];
    for (request, headers, body, expected, message) in cases {
        let (status, text) =
            client.send(request, headers, body).map(|(status, body)| (status, body.text())).unwrap();
        assert!(status == expected && text.contains(message), "{request} {headers}: {status} {text}");
        assert_eq!(state(), before, "{request} {headers}");
    }
    let producers = || client.send("GET /producers", ADMIN, b"").unwrap().1.text();
    assert_eq!(producers(), "[{\"number\":3,\"producer\":1}]\n");
    assert_eq!(status("DELETE /producers/1", ADMIN, b""), 204);
    assert_eq!(producers(), "[]\n");
    assert_eq!(status(PUBLISH, "", &large[1..]), 201);
    assert_eq!(status("DELETE /topics/orders/subscribers/billing", ADMIN, b""), 204);
    assert!(state().contains("\noutbox_backlog_bytes 0\n"));
}

#[test]
fn a_page_of_another_origin_changes_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let (_server, client) = start_alone(directory.path());
    let status = |request: &str, headers: &str| {
        let mut stream = TcpStream::connect(&client.servers[0]).unwrap();
        write!(stream, "{request} HTTP/1.1\r\nHost: shop.test:8443\r\n{ADMIN}{headers}\r\n\r\n").unwrap();
        BufReader::new(stream).lines().next().unwrap().unwrap()[9..12].to_owned()
    };
    let changes = [
        PUBLISH,
        "POST /topics/%6frders",
        "POST /topics/orders/batch",
        SUBSCRIBE,
        ACK,
        "DELETE /topics/orders/subscribers/billing",
        "DELETE /producers/1",
        "POST /admin/topics/orders/subscribers/billing/skip",
        "PUT /admin/members",
        "POST /admin/hand-over",
    ];
    for (headers, is_refused) in [
        ("Sec-Fetch-Site: cross-site", true),
        ("Sec-Fetch-Site: same-site\r\nOrigin: http://shop.test:8443", true),
        ("Origin: http://other.test:8443", true),
        ("Origin: http://shop.test:8080", true),
        ("Origin: null", true),
        // A proxy has changed the host.
        ("Sec-Fetch-Site: same-origin\r\nOrigin: https://www.shop.test", false),
        ("Sec-Fetch-Site: none", false),
        ("Origin: http://shop.test:8443", false),
    ] {
        for request in changes {
            assert_eq!(status(request, headers) == "403", is_refused, "{request} {headers}");
        }
        assert_eq!(status("GET /metrics", headers), "200");
    }
}

#[test]
fn a_name_that_points_at_the_loopback_port_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    let (_server, client) = start_alone(directory.path());
    let port = client.servers[0].rsplit(':').next().unwrap();
    for (host, status) in [
        (format!("shop.test:{port}"), "403"),
        (format!("localhost.shop.test:{port}"), "403"),
        (format!("localhost:{port}"), "200"),
        (format!("127.0.0.1:{port}"), "200"),
        (format!("[::1]:{port}"), "200"),
        ("shop.test".to_owned(), "200"),
    ] {
        let mut stream = TcpStream::connect(&client.servers[0]).unwrap();
        write!(stream, "{SUBSCRIBE} HTTP/1.0\r\nHost: {host}\r\n\r\n").unwrap();
        let line = BufReader::new(stream).lines().next().unwrap().unwrap();
        assert!(line.contains(status), "{host}: {line}");
    }
}

#[test]
fn an_event_stream_forbids_proxies_to_buffer_it() {
    let directory = tempfile::tempdir().unwrap();
    let (_server, client) = start_alone(directory.path());
    let mut stream = TcpStream::connect(&client.servers[0]).unwrap();
    write!(stream, "{SUBSCRIBE} HTTP/1.0\r\n\r\n").unwrap();
    let mut head = BufReader::new(stream).lines().map(Result::unwrap).take_while(|line| !line.is_empty());
    assert!(head.any(|line| line == "x-accel-buffering: no"));
}

#[test]
fn a_body_that_is_announced_too_large_is_refused_before_it_arrives() {
    let directory = tempfile::tempdir().unwrap();
    let (_server, client) = start_alone(directory.path());
    let mut stream = TcpStream::connect(&client.servers[0]).unwrap();
    write!(stream, "{PUBLISH} HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1048577\r\n\r\n").unwrap();
    let line = BufReader::new(stream).lines().next().unwrap().unwrap();
    assert!(line.contains("413"), "{line}");
}
