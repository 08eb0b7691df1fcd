//! Upgraded connections.

use std::io::{Read, Write};
use std::sync::mpsc;
use std::time::Duration;

use axum::Router;
use axum::extract::WebSocketUpgrade;
use axum::extract::ws::Message;
use axum::routing::{any, get};
use hyper_util::rt::TokioIo;
use samestep_provider_adapters::ServeOptions;
use samestep_test_support::HANG_TIMEOUT;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tungstenite::WebSocket;
use tungstenite::protocol::Role;

use crate::client::{Http2, body, connect, echo_socket, read_head, request};
use crate::gate::Gate;
use crate::server::{BEYOND_GRACE, Host, Server, check, echo, evict};

#[test]
fn a_websocket_is_closed_by_its_client_or_after_the_shutdown() {
    check(&echo(), None, |server| {
        let mut closed = echo_socket(server.address);
        closed.close(None).unwrap();
        while closed.read().is_ok() {}
        assert_eq!(closed.get_mut().read(&mut [0]).unwrap(), 0);

        let mut open = echo_socket(server.address);
        server.stop();
        assert_eq!(open.get_mut().read(&mut [0]).unwrap(), 0);
    });
}

#[test]
fn a_websocket_needs_no_io_driver_in_the_callers_runtime() {
    let server = Server::start(Host::ShardInTokio, &echo(), None);
    echo_socket(server.address);
    server.join().unwrap();
}

/// The messages are in hyper's buffer, in the runtime's and in the kernel's when the socket moves.
#[test]
fn messages_that_are_sent_before_the_upgrade_arrive_in_order() {
    let gate = Gate::new();
    let delayed = gate.clone();
    let router = echo().layer(axum::middleware::map_request(move |request: axum::extract::Request| {
        let gate = delayed.clone();
        async move {
            gate.pass().await;
            request
        }
    }));
    check(&router, None, |server| {
        let mut stream = connect(server.address);
        let head = "GET /echo HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
                    Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n";
        stream.write_all(head.as_bytes()).unwrap();
        gate.wait_for_handler();
        let mut socket = WebSocket::from_raw_socket(stream, Role::Client, None);
        let messages = || (0..100).map(|number| tungstenite::Message::binary(vec![number; 300]));
        for message in messages() {
            socket.send(message).unwrap();
            std::thread::sleep(Duration::from_millis(1));
        }
        gate.release();
        assert!(read_head(socket.get_mut()).starts_with("HTTP/1.1 101 "));
        for message in messages() {
            assert_eq!(socket.read().unwrap(), message);
        }
    });
}

/// The server has one slot, so an answer shows that it is free.
#[test]
fn a_dropped_websocket_is_closed_though_its_client_does_not_read() {
    let router = evict().route("/", get(async || "free"));
    check(&router, Some(&ServeOptions::new().connections_max(1)), |server| {
        let _stalled = tungstenite::client("ws://a/evict", connect(server.address)).unwrap();
        assert_eq!(body(request(server.address, "/")), "free");
    });
}

/// The handler drops its socket when the client's buffers are full.
#[test]
fn a_late_reader_gets_each_message_that_was_sent_before_the_drop() {
    let (report, reports) = mpsc::channel();
    let fill = async move |upgrade: WebSocketUpgrade| {
        upgrade.on_upgrade(async move |mut socket| {
            let (limit, update) = (Duration::from_millis(200), Message::binary(vec![7; 8000]));
            let mut sent = 0;
            while let Ok(Ok(())) = tokio::time::timeout(limit, socket.send(update.clone())).await {
                sent += 1;
            }
            report.send(sent).unwrap();
        })
    };
    check(&Router::new().route("/", any(fill)), None, |server| {
        let (mut socket, _) = tungstenite::client("ws://a/", connect(server.address)).unwrap();
        let sent = reports.recv_timeout(HANG_TIMEOUT).unwrap();
        std::thread::sleep(BEYOND_GRACE);
        let received = std::iter::from_fn(|| socket.read().ok()).count();
        assert!(received >= sent, "{received} of {sent} messages arrived");
    });
}

#[test]
fn a_websocket_over_http2_echoes() {
    check(&echo(), None, |server| {
        let mut client = Http2::connect(server.address);
        let mut tunnel = TokioIo::new(client.websocket("/echo"));
        let mut echoed = [0; 4];
        client.run(tunnel.write_all(b"\x81\x82\0\0\0\0hi")).unwrap();
        client.run(tunnel.read_exact(&mut echoed)).unwrap();
        assert_eq!(&echoed, b"\x81\x02hi");
    });
}

/// The response is one part that exceeds the client's window, so hyper drops its body long before its end.
#[test]
fn a_websocket_over_http2_ends_at_the_shutdown_after_the_other_requests() {
    const LENGTH: usize = 8 << 20;
    check(&echo().route("/long", get(async || vec![7_u8; LENGTH])), None, |server| {
        let mut client = Http2::connect(server.address);
        let long = client.get("/long");
        let _websocket = client.websocket("/echo");
        server.stop();
        client.pause(BEYOND_GRACE);
        assert_eq!(client.body(long).unwrap().len(), LENGTH);
        client.wait_for_close();
    });
}
