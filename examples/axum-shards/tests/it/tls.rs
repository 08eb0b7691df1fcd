//! TLS.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;

use axum::routing::get;
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::{ClientConfig, ClientConnection, RootCertStore, ServerConfig, StreamOwned};
use samestep_provider_adapters::ServeOptions;

use crate::client::{connect, request};
use crate::server::{check, echo};

#[allow(deprecated, reason = "the only provider of these tests is ring")]
fn configs() -> (ServerConfig, ClientConfig) {
    let certified = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    let key = PrivatePkcs8KeyDer::from(certified.signing_key.serialize_der());
    let mut roots = RootCertStore::empty();
    roots.add(certified.cert.der().clone()).unwrap();
    let chain = vec![certified.cert.der().clone()];
    let server = ServerConfig::builder().with_no_client_auth().with_single_cert(chain, key.into()).unwrap();
    (server, ClientConfig::builder().with_root_certificates(roots).with_no_client_auth())
}

fn handshake(
    address: SocketAddr,
    config: &ClientConfig,
    protocol: &str,
) -> StreamOwned<ClientConnection, TcpStream> {
    let mut config = config.clone();
    config.alpn_protocols = vec![protocol.into()];
    let mut connection = ClientConnection::new(Arc::new(config), "localhost".try_into().unwrap()).unwrap();
    let mut stream = connect(address);
    connection.complete_io(&mut stream).unwrap();
    assert_eq!(connection.alpn_protocol(), Some(protocol.as_bytes()));
    StreamOwned::new(connection, stream)
}

#[test]
fn requests_and_websockets_use_tls() {
    const LENGTH: usize = 1 << 20;
    let (config, client) = configs();
    let router = echo().route("/", get(async || "7".repeat(LENGTH)));
    check(&router, Some(&ServeOptions::new().tls(config)), |server| {
        let mut stream = handshake(server.address, &client, "http/1.1");
        stream.write_all(b"GET / HTTP/1.0\r\n\r\n").unwrap();
        // This read fails if the server closes without `close_notify`.
        let reply = io::read_to_string(stream).unwrap();
        assert_eq!(reply.split_once("\r\n\r\n").unwrap().1.len(), LENGTH);

        let stream = handshake(server.address, &client, "http/1.1");
        let (mut socket, _) = tungstenite::client("wss://localhost/echo", stream).unwrap();
        let message = tungstenite::Message::binary(vec![7; LENGTH]);
        socket.send(message.clone()).unwrap();
        assert_eq!(socket.read().unwrap(), message);

        let mut stream = handshake(server.address, &client, "h2");
        stream.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").unwrap();
        let mut frame_head = [0; 9];
        stream.read_exact(&mut frame_head).unwrap();
        assert_eq!(frame_head[3], 4, "the first frame has the settings");
    });
}

#[test]
fn failed_and_stalled_handshakes_block_neither_others_nor_the_shutdown() {
    let (config, client) = configs();
    let options = ServeOptions::new().tls(config).head_timeout(std::time::Duration::MAX);
    check(&echo(), Some(&options), |server| {
        let mut stalled = connect(server.address);
        let mut reply = Vec::new();
        let _ = request(server.address, "/").read_to_end(&mut reply);
        assert!(!reply.starts_with(b"HTTP"));
        handshake(server.address, &client, "h2");
        server.stop();
        assert_eq!(stalled.read(&mut [0]).unwrap(), 0);
    });
}
