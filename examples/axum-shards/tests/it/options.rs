//! The timeouts and limits of `ServeOptions`.

use std::io::{self, ErrorKind, Read, Write};
use std::sync::{Arc, Barrier};
use std::time::{Duration, Instant};

use axum::Router;
use axum::body::{Body, Bytes};
use axum::routing::{get, post};
use http_body_util::Channel;
use hyper::HeaderMap;
use hyper::body::Frame;
use samestep_provider_adapters::ServeOptions;
use samestep_test_support::wait_until;

use crate::client::{Http2, body, connect, echo_socket, read_head, request};
use crate::frames::{
    DATA, PING, RST_STREAM, WINDOW_UPDATE, frame, get_frame, http2_connection, http2_request, read_frame,
};
use crate::gate::Gate;
use crate::server::{Server, check, echo, evict, hosts};

const SHORT: Duration = Duration::from_millis(100);

/// Only the option under test can end a connection.
fn patient() -> ServeOptions {
    ServeOptions::new().head_timeout(Duration::MAX)
}

#[test]
fn a_connection_beyond_the_limit_waits_for_a_slot() {
    check(&echo().route("/", get(async || "served")), Some(&patient().connections_max(2)), |server| {
        let (_silent, websocket) = (connect(server.address), echo_socket(server.address));
        let waiting = request(server.address, "/");
        std::thread::sleep(SHORT);
        waiting.set_nonblocking(true).unwrap();
        assert_eq!(waiting.peek(&mut [0]).unwrap_err().kind(), ErrorKind::WouldBlock);
        waiting.set_nonblocking(false).unwrap();
        drop(websocket);
        assert_eq!(body(waiting), "served");
    });
}

#[test]
fn the_head_timeout_closes_silent_and_kept_connections() {
    check(&Router::new(), Some(&ServeOptions::new().head_timeout(SHORT)), |server| {
        for head in ["", "GET / HT", "GET / HTTP/1.1\r\nHost: a\r\n\r\n"] {
            let mut stream = connect(server.address);
            // The default would close it after 30 s.
            stream.set_read_timeout(Some(Duration::from_secs(25))).unwrap();
            let _ = stream.write_all(head.as_bytes());
            let end = io::read_to_string(stream).map_err(|error| error.kind());
            assert_ne!(end, Err(ErrorKind::WouldBlock), "after {head:?}");
        }
    });
}

/// All requests arrive while the thread is blocked, and their timers are due before it reads them.
#[test]
fn the_head_timeout_spares_requests_behind_a_blocking_handler() {
    const HEAD: &[u8] = b"GET / HTTP/1.1\r\nHost: a\r\n\r\n";
    let timeout = Duration::from_secs(2);
    let barrier = Arc::new(Barrier::new(2));
    let in_handler = Arc::clone(&barrier);
    let block = async move || (0..2).for_each(|_| _ = in_handler.wait());
    let router = Router::new().route("/", get(async || ())).route("/block", get(block));
    check(&router, Some(&ServeOptions::new().head_timeout(timeout)), |server| {
        let started = Instant::now();
        let open = |number| {
            let mut stream = connect(server.address);
            if number % 2 == 0 {
                stream.write_all(HEAD).unwrap();
                read_head(&mut stream);
            }
            stream
        };
        let mut streams: Vec<_> = (0..200).map(open).collect();
        let _blocker = request(server.address, "/block");
        barrier.wait();
        for stream in &mut streams {
            let _ = stream.write_all(HEAD);
        }
        let is_punctual = started.elapsed() < timeout;
        std::thread::sleep(timeout * 3 / 2);
        barrier.wait();
        let lost = streams.iter_mut().filter_map(|stream| stream.read_exact(&mut [0]).err()).count();
        assert!(lost == 0 || !is_punctual, "{lost} requests were lost");
    });
}

/// The server has one slot, so an answer shows that the stalled client has lost it.
#[test]
fn the_idle_timeout_evicts_stalled_clients() {
    let router = Router::new()
        .route("/", get(async || "free"))
        .route("/upload", post(async |_: Bytes| ()))
        .route("/download", get(async || vec![7_u8; 64 << 20]));
    check(&router, Some(&patient().idle_timeout(SHORT * 5).connections_max(1)), |server| {
        let wait_for_slot = || assert_eq!(body(request(server.address, "/")), "free");
        for head in
            ["POST /upload HTTP/1.0\r\nContent-Length: 9\r\n\r\nhalf", "GET /download HTTP/1.0\r\n\r\n"]
        {
            let mut stalled = connect(server.address);
            stalled.write_all(head.as_bytes()).unwrap();
            wait_for_slot();
            let end = io::copy(&mut stalled, &mut io::sink());
            assert_eq!(end.map_err(|error| error.kind()), Err(ErrorKind::ConnectionReset), "after {head:?}");
        }

        let mut pinging = http2_request(server.address, 0);
        wait_until("the server has reset the connection", || {
            pinging.write_all(&frame(PING, 0, 0, &[0; 8])).is_err()
        });
    });
}

#[test]
fn the_idle_timeout_closes_an_idle_http2_connection() {
    check(&echo(), Some(&patient().idle_timeout(SHORT * 5)), |server| {
        let mut client = Http2::connect(server.address);
        client.get("/");
        client.wait_for_close();

        let mut client = Http2::connect(server.address);
        let websocket = client.websocket("/echo");
        client.pause(SHORT * 15);
        assert_eq!(client.get("/").status(), 404);
        drop(websocket);
        client.wait_for_close();
    });
}

/// The client's window takes the short reply, and the beginning of the long one.
#[test]
fn the_idle_timeout_resets_a_stalled_http2_stream_alone() {
    let gate = Gate::new();
    let router = gate.router().route("/", get(async || vec![7_u8; 1 << 20]));
    check(&router, Some(&patient().idle_timeout(SHORT * 5)), |server| {
        let mut stream = http2_request(server.address, 100);
        stream.write_all(&get_frame(3, "/gate")).unwrap();
        gate.wait_for_handler();
        while read_frame(&mut stream) != (RST_STREAM, 1, 4) {}
        gate.release();
        while read_frame(&mut stream) != (DATA, 3, "done".len()) {}
    });
}

/// The client's window takes all but the last byte.
#[test]
fn the_idle_timeout_resets_an_http2_stream_that_stalls_at_its_end() {
    fn streamed(trailers: Option<HeaderMap>) -> Body {
        let (mut sender, body) = Channel::<Bytes>::new(2);
        sender.try_send(Frame::data(vec![7; 20_001].into())).unwrap();
        if let Some(trailers) = trailers {
            sender.try_send(Frame::trailers(trailers)).unwrap();
        }
        Body::new(body)
    }
    let bodies: [fn() -> Body; 3] =
        [|| vec![7; 20_001].into(), || streamed(None), || streamed(Some(HeaderMap::new()))];
    for body in bodies {
        let gate = Gate::new();
        let router = gate.router().route("/", get(move || async move { body() }));
        check(&router, Some(&patient().idle_timeout(SHORT * 5)), |server| {
            let mut stream = http2_request(server.address, 20_000);
            stream.write_all(&get_frame(3, "/gate")).unwrap();
            gate.wait_for_handler();
            while read_frame(&mut stream) != (RST_STREAM, 1, 4) {}
            gate.release();
            while read_frame(&mut stream) != (DATA, 3, "done".len()) {}

            let mut client = Http2::connect(server.address);
            let reply = client.get("/");
            assert_eq!(client.body(reply).unwrap().len(), 20_001);
        });
    }
}

/// For two timeouts, the client reads so slowly that most streams get no turn.
#[test]
fn the_idle_timeout_spares_http2_streams_that_wait_for_their_turn() {
    const LENGTH: usize = 40_000;
    const STEP: u32 = 32 * 1024;
    let timeout = SHORT * 20;
    let router = Router::new().route("/", get(async || vec![7_u8; LENGTH]));
    check(&router, Some(&patient().idle_timeout(timeout)), |server| {
        let mut stream = http2_connection(server.address, 1 << 20);
        let requests: Vec<_> = (0..30).map(|number| get_frame(2 * number + 1, "/")).collect();
        stream.write_all(&requests.concat()).unwrap();
        let mut received = 0;
        for step in 1.. {
            while received < step * STEP as usize {
                let (kind, _, length) = read_frame(&mut stream);
                assert_ne!(kind, RST_STREAM);
                received += if kind == DATA { length } else { 0 };
                if received == requests.len() * LENGTH {
                    return;
                }
            }
            if step <= 8 {
                std::thread::sleep(timeout / 4);
            }
            stream.write_all(&frame(WINDOW_UPDATE, 0, 0, &STEP.to_be_bytes())).unwrap();
        }
    });
}

/// The body that waits at the gate fills the window of the connection.
#[test]
fn the_idle_timeout_spares_an_upload_behind_an_unread_one() {
    let gate = Gate::new();
    let late = gate.clone();
    let hold = async move |_unread: Body| late.pass().await;
    let router = Router::new().route("/hold", post(hold)).route("/", post(async |_: Bytes| "stored"));
    check(&router, Some(&patient().idle_timeout(SHORT * 5)), |server| {
        let mut client = Http2::connect(server.address);
        let _held = client.post("/hold", vec![7; 4 << 20]);
        client.pause(SHORT * 5);
        let waiting = client.post("/", vec![7; 1 << 20]);
        client.pause(SHORT * 15);
        gate.release();
        assert_eq!(client.body(client.run(waiting).unwrap()).unwrap(), "stored");
    });
}

/// The handler drops its socket while messages wait for a window that the client never opens.
#[test]
fn the_idle_timeout_evicts_the_client_of_a_dropped_websocket_over_http2() {
    check(&evict(), Some(&patient().idle_timeout(SHORT * 5)), |server| {
        let mut client = Http2::connect(server.address);
        let _unread = client.websocket("/evict");
        client.wait_for_close();
    });
}

#[test]
fn a_long_http2_response_arrives_whole_with_an_idle_timeout() {
    let bytes = || (0..=250).collect::<Vec<u8>>().repeat(4000);
    let router = Router::new().route("/", get(async move || bytes()));
    check(&router, Some(&patient().idle_timeout(Duration::MAX)), |server| {
        let mut client = Http2::connect(server.address);
        let reply = client.get("/");
        assert!(client.body(reply).unwrap() == bytes());
    });
}

#[test]
fn the_idle_timeout_spares_handlers_streams_and_websockets() {
    let gate = Gate::new();
    let late = gate.clone();
    let stream = async move || {
        let (mut sender, body) = Channel::<Bytes, io::Error>::new(1);
        tokio::spawn(async move { sender.send_data(late.pass().await.into()).await });
        Body::new(body)
    };
    let router = gate.router().merge(echo()).route("/stream", get(stream));
    let timeout = SHORT * 5;
    check(&router, Some(&patient().idle_timeout(timeout)), |server| {
        let mut websocket = echo_socket(server.address);
        let replies = ["/gate", "/stream"].map(|path| {
            let reply = request(server.address, path);
            gate.wait_for_handler();
            reply
        });
        std::thread::sleep(timeout * 3);
        for _ in &replies {
            gate.release();
        }
        assert_eq!(replies.map(body), ["done", "done"]);
        websocket.send("late".into()).unwrap();
        assert_eq!(websocket.read().unwrap(), "late".into());
    });
}

#[test]
fn the_shutdown_timeout_resets_an_endless_response_and_reports_it() {
    let endless = async || {
        let (sender, body) = Channel::<Bytes, io::Error>::new(1);
        std::mem::forget(sender);
        Body::new(body)
    };
    for host in hosts() {
        let options = patient().shutdown_timeout(SHORT);
        let server = Server::start(host, &echo().route("/", get(endless)), Some(&options));
        let (mut reply, _websocket) = (request(server.address, "/"), echo_socket(server.address));
        read_head(&mut reply);
        let error = server.join().unwrap_err();
        assert_eq!(error.kind(), ErrorKind::TimedOut);
        assert!(error.to_string().contains("100ms interrupted requests on 1 of the connections"), "{error}");
        assert_eq!(reply.read(&mut [0]).unwrap_err().kind(), ErrorKind::ConnectionReset);
    }
}

#[test]
#[should_panic = "idle_timeout must be at least 1ms, not 0ns"]
fn a_timeout_of_zero_is_refused() {
    let _ = ServeOptions::new().idle_timeout(Duration::ZERO);
}
