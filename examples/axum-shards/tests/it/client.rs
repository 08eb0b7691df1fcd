//! Blocking clients.

use std::io::{self, Write};
use std::net::{SocketAddr, TcpStream};

use samestep_test_support::HANG_TIMEOUT;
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
        assert!(socket.read().unwrap() == message);
    }
    socket
}
