//! Blocking clients.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use axum::body::{Body, Bytes};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::client::conn::http2::{SendRequest, handshake};
use hyper::ext::Protocol;
use hyper::http::request::Builder;
use hyper::upgrade::Upgraded;
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use samestep_test_support::{HANG_TIMEOUT, wait_until};
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;
use tungstenite::{Message, WebSocket};

pub(crate) fn connect(address: SocketAddr) -> TcpStream {
    let stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(HANG_TIMEOUT)).unwrap();
    stream
}

/// Sends a request whose reply ends with the connection.
pub(crate) fn request(address: SocketAddr, path: &str) -> TcpStream {
    let mut stream = connect(address);
    stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).unwrap();
    stream
}

/// Reads a reply with status 200, and returns its body.
pub(crate) fn body(stream: TcpStream) -> String {
    let reply = io::read_to_string(stream).unwrap();
    assert!(reply.starts_with("HTTP/1.0 200 "), "{reply}");
    reply.split_once("\r\n\r\n").unwrap().1.to_owned()
}

/// Opens a WebSocket to `/echo`, and checks the echo of a short and a long message.
pub(crate) fn echo_socket(address: SocketAddr) -> WebSocket<TcpStream> {
    let (mut socket, _) = tungstenite::client(format!("ws://{address}/echo"), connect(address)).unwrap();
    for message in [Message::text("hello"), Message::binary((0..=250).collect::<Vec<u8>>().repeat(2000))] {
        socket.send(message.clone()).unwrap();
        assert_eq!(socket.read().unwrap(), message);
    }
    socket
}

/// Reads the head of a reply, and no byte more.
pub(crate) fn read_head(stream: &mut TcpStream) -> String {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        let mut byte = [0];
        stream.read_exact(&mut byte).unwrap();
        head.push(byte[0].into());
    }
    head
}

/// An HTTP/2 connection. It makes progress only during the calls of its methods.
pub(crate) struct Http2 {
    runtime: Runtime,
    sender: SendRequest<Body>,
    connection: JoinHandle<hyper::Result<()>>,
}

impl Http2 {
    pub(crate) fn connect(address: SocketAddr) -> Self {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let (sender, connection) = runtime.block_on(async {
            let io = TokioIo::new(tokio::net::TcpStream::connect(address).await.unwrap());
            handshake(TokioExecutor::new(), io).await.unwrap()
        });
        Self { sender, connection: runtime.spawn(connection), runtime }
    }

    /// Returns when the head of the reply has arrived.
    pub(crate) fn get(&mut self, path: &str) -> Response<Incoming> {
        self.send(Request::get(format!("http://a{path}")))
    }

    pub(crate) fn post(
        &mut self,
        path: &str,
        body: Vec<u8>,
    ) -> impl Future<Output = hyper::Result<Response<Incoming>>> + use<> {
        self.sender.send_request(Request::post(format!("http://a{path}")).body(body.into()).unwrap())
    }

    pub(crate) fn websocket(&mut self, path: &str) -> Upgraded {
        let request = Request::connect(format!("http://a{path}")).header("sec-websocket-version", "13");
        let reply = self.send(request.extension(Protocol::from_static("websocket")));
        assert_eq!(reply.status(), 200);
        self.run(hyper::upgrade::on(reply)).unwrap()
    }

    pub(crate) fn body(&self, reply: Response<Incoming>) -> hyper::Result<Bytes> {
        Ok(self.run(reply.into_body().collect())?.to_bytes())
    }

    /// Answers the server's pings for `duration`, and reads no body.
    pub(crate) fn pause(&self, duration: Duration) {
        self.run(async { tokio::time::sleep(duration).await });
    }

    pub(crate) fn wait_for_close(&self) {
        wait_until("the server has closed the connection", || {
            self.pause(Duration::from_millis(1));
            self.connection.is_finished()
        });
    }

    fn send(&mut self, request: Builder) -> Response<Incoming> {
        let reply = self.sender.send_request(request.body(Body::empty()).unwrap());
        self.run(reply).unwrap()
    }

    pub(crate) fn run<T>(&self, future: impl Future<Output = T>) -> T {
        self.runtime.block_on(async { tokio::time::timeout(HANG_TIMEOUT, future).await.unwrap() })
    }
}
