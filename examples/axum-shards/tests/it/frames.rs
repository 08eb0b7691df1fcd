//! HTTP/2 frame by frame, for clients that a library would not let misbehave.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

use crate::client::connect;

pub(crate) const DATA: u8 = 0;
pub(crate) const HEADERS: u8 = 1;
pub(crate) const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
pub(crate) const PING: u8 = 6;
pub(crate) const WINDOW_UPDATE: u8 = 8;

pub(crate) fn frame(kind: u8, flags: u8, stream: u8, payload: &[u8]) -> Vec<u8> {
    [&[0, 0, u8::try_from(payload.len()).unwrap(), kind, flags, 0, 0, 0, stream], payload].concat()
}

pub(crate) fn get_frame(stream: u8, path: &str) -> Vec<u8> {
    // Entries of HPACK's static table: the method GET, the scheme http, and the name of the path.
    let fields = [&[0x82, 0x86, 0x04, u8::try_from(path.len()).unwrap()], path.as_bytes()].concat();
    let end_of_stream_and_headers = 5;
    frame(HEADERS, end_of_stream_and_headers, stream, &fields)
}

/// Lets the server send `window` bytes per stream, and 64 KiB in all.
pub(crate) fn http2_connection(address: SocketAddr, window: u32) -> TcpStream {
    let initial_window_size = [[0, 4].as_slice(), &window.to_be_bytes()].concat();
    let mut stream = connect(address);
    let preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
    stream.write_all(&[preface, frame(SETTINGS, 0, 0, &initial_window_size)].concat()).unwrap();
    stream
}

/// Sends `GET /`, and lets the server send `window` bytes of the response, up to 16 MiB.
pub(crate) fn http2_request(address: SocketAddr, window: u32) -> TcpStream {
    let mut stream = http2_connection(address, window);
    let frames = [frame(WINDOW_UPDATE, 0, 0, &(16_u32 << 20).to_be_bytes()), get_frame(1, "/")];
    stream.write_all(&frames.concat()).unwrap();
    stream
}

/// Returns the kind, the stream and the length of the next frame.
pub(crate) fn read_frame(stream: &mut TcpStream) -> (u8, u8, usize) {
    let mut head = [0; 9];
    stream.read_exact(&mut head).unwrap();
    let length = u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize;
    stream.read_exact(&mut vec![0; length]).unwrap();
    (head[3], head[8], length)
}
