//! Requests, handlers and the shutdown of `serve`.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::ConnectInfo;
use axum::routing::get;
use http_body_util::Channel;
use samestep_provider_adapters::ServeOptions;
use samestep_test_support::wait_until;
use tokio::io::AsyncReadExt;
use tokio::sync::{Mutex, mpsc};

use crate::client::{Http2, body, connect, request};
use crate::frames::{DATA, HEADERS, WINDOW_UPDATE, frame, http2_request, read_frame};
use crate::gate::Gate;
use crate::server::{BEYOND_GRACE, Host, Server, check, drivers, hosts};

#[test]
fn handlers_use_tokio_over_both_protocols() {
    let handler = async || {
        tokio::time::sleep(Duration::from_millis(1)).await;
        tokio::spawn(async { "spawned" }).await.unwrap()
    };
    check(&Router::new().route("/", get(handler)), None, |server| {
        assert_eq!(body(request(server.address, "/")), "spawned");
        let mut client = Http2::connect(server.address);
        let reply = client.get("/");
        assert_eq!(client.body(reply).unwrap(), "spawned");
    });
}

#[test]
fn handlers_get_the_address_of_the_peer() {
    let handler = async |ConnectInfo(peer): ConnectInfo<SocketAddr>| peer.to_string();
    for options in [None, Some(&ServeOptions::new())] {
        check(&Router::new().route("/", get(handler)), options, |server| {
            let stream = request(server.address, "/");
            assert_eq!(stream.local_addr().unwrap().to_string(), body(stream));
        });
    }
}

#[test]
fn a_handler_on_a_ready_channel_lets_others_run() {
    for host in [hosts(), vec![Host::ShardInTokio]].concat() {
        let [is_busy, is_released] = [(); 2].map(|()| Arc::new(AtomicBool::new(false)));
        let (was_busy, release) = (Arc::clone(&is_busy), Arc::clone(&is_released));
        let busy = async move || {
            let (sender, mut receiver) = mpsc::channel(1);
            is_busy.store(true, SeqCst);
            while !is_released.swap(false, SeqCst) {
                sender.send(()).await.unwrap();
                receiver.recv().await;
            }
            "released"
        };
        let release = async move || release.store(true, SeqCst);
        let router = Router::new().route("/busy", get(busy)).route("/release", get(release));
        let server = Server::start(host, &router, None);
        let release = || {
            wait_until("the handler is busy", || was_busy.swap(false, SeqCst));
            body(request(server.address, "/release"));
        };

        let over_http1 = request(server.address, "/busy");
        release();
        assert_eq!(body(over_http1), "released");

        std::thread::scope(|scope| {
            scope.spawn(release);
            let mut client = Http2::connect(server.address);
            let reply = client.get("/busy");
            assert_eq!(client.body(reply).unwrap(), "released");
        });
        server.join().unwrap();
    }
}

/// The first server opens the connection, and has ended before the second one starts.
#[test]
fn a_pooled_connection_outlives_its_server() {
    for host in drivers() {
        let database = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = database.local_addr().unwrap();
        let pool = Arc::new(Mutex::new(None));
        let query = async move || {
            let mut pool = pool.lock().await;
            if pool.is_none() {
                *pool = Some(tokio::net::TcpStream::connect(address).await.unwrap());
            }
            format!("{:?}", pool.as_mut().unwrap().read_u8().await)
        };
        let router = Router::new().route("/", get(query));
        let mut upstream = None;
        for row in [1, 2] {
            let server = Server::start(host, &router, None);
            let reply = request(server.address, "/");
            upstream.get_or_insert_with(|| database.accept().unwrap().0).write_all(&[row]).unwrap();
            assert_eq!(body(reply), format!("Ok({row})"));
            server.join().unwrap();
        }
    }
}

#[test]
fn a_shutdown_waits_for_requests_in_flight_only() {
    let gate = Gate::new();
    check(&gate.router(), None, |server| {
        let (mut silent, in_flight) = (connect(server.address), request(server.address, "/gate"));
        gate.wait_for_handler();
        server.stop();
        wait_until("the listener is closed", || TcpStream::connect(server.address).is_err());
        assert_eq!(silent.read(&mut [0]).unwrap(), 0);
        gate.release();
        assert_eq!(body(in_flight), "done");
    });
}

/// The whole response fits into the kernel's buffers. The client reads late, and then sends window updates.
#[test]
fn a_late_http2_reader_gets_its_whole_response_at_the_shutdown() {
    const LENGTH: usize = 1 << 20;
    check(&Router::new().route("/", get(async || vec![7_u8; LENGTH])), None, |server| {
        let mut stream = http2_request(server.address, u32::MAX / 2);
        while read_frame(&mut stream).0 != HEADERS {}
        server.stop();
        std::thread::sleep(BEYOND_GRACE);
        let mut received = 0;
        while received < LENGTH {
            if let (DATA, _, length) = read_frame(&mut stream) {
                received += length;
                stream.write_all(&frame(WINDOW_UPDATE, 0, 0, &1_u32.to_be_bytes())).unwrap();
            }
        }
    });
}

#[test]
fn a_reply_reaches_a_client_whose_body_no_handler_reads() {
    const LENGTH: usize = 16 << 20;
    check(&Router::new().route("/", get(async || "early")), None, |server| {
        let mut stream = connect(server.address);
        let head = format!("GET / HTTP/1.0\r\nContent-Length: {LENGTH}\r\n\r\n");
        stream.write_all(&[head.into_bytes(), vec![7; LENGTH]].concat()).unwrap();
        assert_eq!(body(stream), "early");
    });
}

#[test]
fn silent_clients_do_not_block_the_shutdown() {
    for host in hosts() {
        let server =
            Server::start(host, &Router::new(), Some(&ServeOptions::new().head_timeout(Duration::MAX)));
        let mut half_a_head = connect(server.address);
        half_a_head.write_all(b"GET / HT").unwrap();
        let mut silent = Http2::connect(server.address);
        silent.get("/");
        server.join().unwrap();
    }
}

#[test]
fn a_reply_reaches_a_client_that_has_pipelined_further_requests() {
    check(&Router::new().route("/", get(async || "whole")), None, |server| {
        let mut stream = connect(server.address);
        let requests = "GET / HTTP/1.1\r\nConnection: close\r\n\r\n".repeat(800);
        stream.write_all(requests.as_bytes()).unwrap();
        assert!(io::read_to_string(stream).unwrap().ends_with("whole"));
    });
}

/// An HTTP/1.0 reply ends with its connection, so only a reset shows that it is incomplete.
#[test]
fn a_body_that_fails_resets_the_connection() {
    let failing = async || {
        let (mut sender, body) = Channel::<Bytes, io::Error>::new(1);
        tokio::spawn(async move {
            sender.send_data("half".into()).await.unwrap();
            sender.abort(ErrorKind::Other.into());
        });
        Body::new(body)
    };
    check(&Router::new().route("/", get(failing)), None, |server| {
        let reply = io::read_to_string(request(server.address, "/"));
        assert_eq!(reply.map_err(|error| error.kind()), Err(ErrorKind::ConnectionReset));
    });
}
