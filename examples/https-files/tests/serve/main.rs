//! The server as users run it: a process, a directory, a certificate, and TLS clients.
#![cfg(target_os = "linux")]

mod client;

use std::fs;
use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::Arc;

use rustix::process::{Pid, Signal, kill_process};
use rustls::{ClientConfig, RootCertStore};
use tempfile::TempDir;

use crate::client::Client;

struct Server {
    process: Child,
    stdout: BufReader<ChildStdout>,
    address: SocketAddr,
    config: Arc<ClientConfig>,
    dir: TempDir,
}

impl Server {
    /// Starts a server with two shards and at most `descriptors_max` descriptors.
    fn start(descriptors_max: u32) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().join("public");
        fs::create_dir(&root).unwrap();
        let (certificate, key) = (dir.path().join("certificate.pem"), dir.path().join("key.pem"));
        let own = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
        // Some editors save files in this form.
        fs::write(&certificate, format!("\u{feff}{}", own.cert.pem().replace('\n', "\r\n"))).unwrap();
        fs::write(&key, own.signing_key.serialize_pem()).unwrap();
        let mut trusted = RootCertStore::empty();
        trusted.add(own.cert.der().clone()).unwrap();
        #[allow(deprecated, reason = "the same provider as the server's")]
        let provider = rustls::crypto::ring::default_provider();
        let config = ClientConfig::builder_with_provider(Arc::new(provider))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(trusted)
            .with_no_client_auth();

        // The shell sets the limit and then replaces itself with the server.
        let mut command = Command::new("sh");
        command.args(["-c", r#"ulimit -n "$0" && exec "$@""#, &descriptors_max.to_string()]);
        command.arg(env!("CARGO_BIN_EXE_https-files")).args(["--shards", "2", "--listen", "127.0.0.1:0"]);
        command.arg("--certificate").arg(&certificate).arg("--key").arg(&key).arg(&root);
        let mut process = command.stdout(Stdio::piped()).spawn().unwrap();
        let mut stdout = BufReader::new(process.stdout.take().unwrap());
        let mut line = String::new();
        stdout.read_line(&mut line).unwrap();
        let address = line.split("https://").nth(1).and_then(|rest| rest.split(' ').next()).unwrap();
        let address = address.parse().unwrap();
        Self { process, stdout, address, config: Arc::new(config), dir }
    }

    /// Starts a server with the same directory and address. Returns it with the first line that it prints.
    fn another(&self) -> (Child, String) {
        let file = |name: &str| self.dir.path().join(name);
        let mut command = Command::new(env!("CARGO_BIN_EXE_https-files"));
        command.args(["--shards", "2", "--listen", &self.address.to_string(), "--certificate"]);
        command.arg(file("certificate.pem")).arg("--key").arg(file("key.pem")).arg(file("public"));
        let mut process = command.stdout(Stdio::piped()).spawn().unwrap();
        let mut line = String::new();
        BufReader::new(process.stdout.take().unwrap()).read_line(&mut line).unwrap();
        (process, line)
    }

    fn write(&self, path: impl AsRef<Path>, bytes: impl AsRef<[u8]>) {
        let path = self.dir.path().join("public").join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, bytes).unwrap();
    }

    fn client(&self) -> Client {
        Client::connect(self.address, &self.config)
    }

    fn ask_to_stop(&self) {
        kill_process(Pid::from_child(&self.process), Signal::TERM).unwrap();
    }

    /// Checks that the server ends by itself and successfully.
    fn ended(mut self) {
        let mut line = String::new();
        self.stdout.read_line(&mut line).unwrap();
        assert_eq!(line, "all connections have ended\n");
        assert!(self.process.wait().unwrap().success());
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // Already ended, unless the test failed.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Bytes in which no two groups of four are equal.
fn large(len: u32) -> Vec<u8> {
    (0..len / 4).flat_map(u32::to_le_bytes).collect()
}

#[test]
fn files_are_served_to_many_clients() {
    let server = Server::start(1024);
    let large = large(3_000_000);
    server.write("large", &large);
    server.write("index.html", "home");
    server.write("docs/a b.txt", "text");
    let mut clients: Vec<Client> = (0..20).map(|_| server.client()).collect();
    for client in &mut clients {
        assert_eq!(client.get("/docs/a%20b.txt"), (200, b"text".to_vec()));
    }
    for client in clients.iter_mut().take(4) {
        let (status, body) = client.get("/large");
        assert!(status == 200 && body == large);
    }
    let client = &mut clients[0];
    assert_eq!(client.get("/"), (200, b"home".to_vec()));
    let head = client.request("HEAD", "/large");
    assert_eq!((head.status, head.len), (200, large.len()));
    let head = client.request("GET", "/");
    assert!(head.headers.contains("content-type: text/html"), "{}", head.headers);
    client.body(&head);
    let long = format!("/{}", "a".repeat(300));
    for path in ["/missing", "/index.html/a", "/docs", &long] {
        assert_eq!(client.get(path).0, 404, "{path}");
    }
    // The private key is in the directory above the served one.
    for path in ["/../key.pem", "/%2e%2e/key.pem", "/docs/../../key.pem", "/%00", "/%f"] {
        assert_eq!(client.get(path).0, 400, "{path}");
    }
    let head = client.request("POST", "/");
    client.body(&head);
    assert_eq!(head.status, 405);
    server.ask_to_stop();
    server.ended();
}

/// Otherwise, each of the two would get a part of the clients.
#[test]
fn a_second_server_does_not_share_the_address() {
    let server = Server::start(1024);
    let (mut second, line) = server.another();
    // Already ended, unless it serves.
    let _ = second.kill();
    assert!(!second.wait().unwrap().success());
    assert_eq!(line, "");
}

/// The kernel keeps the sockets of a killed process for some milliseconds.
#[test]
fn a_killed_server_can_be_restarted_at_once() {
    let mut server = Server::start(1024);
    for _ in 0..3 {
        assert_eq!(server.client().get("/missing").0, 404);
        server.process.kill().unwrap();
        server.process.wait().unwrap();
        let (process, line) = server.another();
        server.process = process;
        assert!(line.starts_with("serving "), "{line}");
    }
}

/// After a stop request, the server closes idle connections and finishes running responses.
#[test]
fn shutdown_truncates_no_response() {
    let server = Server::start(1024);
    // Larger than the buffers of both ends.
    let large = large(40_000_000);
    server.write("large", &large);
    let (mut idle, mut busy) = (server.client(), server.client());
    assert_eq!(idle.get("/missing").0, 404);
    let head = busy.request("GET", "/large");
    server.ask_to_stop();
    assert!(idle.has_ended());
    assert!(busy.body(&head) == large);
    assert!(busy.has_ended());
    server.ended();
}

/// A server without free descriptors closes idle connections and serves waiting clients.
#[test]
fn the_server_recovers_from_descriptor_exhaustion() {
    let server = Server::start(64);
    server.write("file", "text");
    let mut idle = Vec::new();
    while idle.len() < 200 {
        let mut client = server.client();
        match client.get("/file") {
            (200, body) => assert_eq!(body, b"text"),
            // No descriptor was free to open the file, so the client is asked to retry.
            (status, _) => assert_eq!(status, 503),
        }
        idle.push(client);
    }
    assert!(idle.swap_remove(0).has_ended(), "the first was closed for the others");
    server.ask_to_stop();
    server.ended();
}
