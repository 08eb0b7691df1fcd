//! The executable, with real sockets, files and kills.
#![cfg(target_os = "linux")]

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

use samestep_test_support::{HANG_TIMEOUT, wait_until};

use crate::request;

#[test]
fn twenty_kills_under_load_lose_no_confirmed_write() {
    let dir = tempfile::tempdir().unwrap();
    // Each client sets its 16 keys to 1, 2, 3 and so on, and stores the last number that was confirmed for all.
    let confirmed = [const { AtomicU64::new(0) }; 4];
    let total = || confirmed.iter().map(|number| number.load(Ordering::Relaxed)).sum::<u64>();
    for kills in 0..=20 {
        let server = Server::start(dir.path());
        for (client, confirmed) in confirmed.iter().enumerate() {
            let (mut reader, confirmed) = (server.connect(), confirmed.load(Ordering::Relaxed));
            for key in keys(client) {
                let found = reader.call(&["GET", &key]).unwrap().parse().unwrap_or(0);
                assert!((confirmed..=confirmed + 1).contains(&found), "{key} is {found}, not {confirmed}");
            }
        }
        thread::scope(|scope| {
            for (client, confirmed) in confirmed.iter().enumerate() {
                let connection = server.connect();
                scope.spawn(move || count_up(connection, client, confirmed));
            }
            let enough = total() + 20 + 3 * kills;
            wait_until("the clients have written enough", || total() >= enough);
            drop(server);
        });
    }
    let first_segment = dir.path().join("shard-1-of-2/seg-00000000000000000001.wal");
    assert!(first_segment.parent().unwrap().exists() && !first_segment.exists(), "the log must be compacted");
}

fn count_up(mut client: Client, number: usize, confirmed: &AtomicU64) -> io::Result<()> {
    loop {
        let next = confirmed.load(Ordering::Relaxed) + 1;
        let sets = keys(number).flat_map(|key| request(&["SET", &key, &next.to_string()]));
        client.0.get_mut().write_all(&sets.collect::<Vec<_>>())?;
        for _ in keys(number) {
            assert_eq!(client.reply()?, "+OK");
        }
        confirmed.store(next, Ordering::Relaxed);
    }
}

fn keys(client: usize) -> impl Iterator<Item = String> {
    (0..16).map(move |key| format!("{client}-{key}"))
}

#[test]
fn a_pipeline_is_answered_in_order_until_a_request_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path());
    let (mut client, mut requests, mut expected) = (server.connect(), Vec::new(), Vec::new());
    for key in keys(0) {
        let calls: [(&[&str], &str); 6] = [
            (&["SET", &key, &key], "+OK"),
            (&["GET", &key], &key),
            (&["PING"], "+PONG"),
            (&["DEL", &key], ":1"),
            (&["DEL", &key], ":0"),
            (&["GET", &key], "$-1"),
        ];
        requests.extend(calls.iter().flat_map(|(words, _)| request(words)));
        expected.extend(calls.map(|(_, reply)| reply.to_owned()));
    }
    requests.extend(request(&["SET", "large", &"x".repeat(8 << 20)]));
    expected.push("-ERR a request may have at most 1 MiB and 64 words".to_owned());
    client.0.get_mut().write_all(&requests).unwrap();
    assert_eq!(std::iter::from_fn(|| client.reply().ok()).collect::<Vec<_>>(), expected);

    let (mut client, value) = (server.connect(), "x".repeat(1_000_000));
    assert_eq!(client.call(&["SET", "large", &value]).unwrap(), "+OK");
    assert!(client.call(&["GET", "large"]).unwrap() == value);

    assert_eq!(client.call(&["HELLO", "3"]).unwrap(), "%1");
    assert_eq!([client.reply().unwrap(), client.reply().unwrap()], ["proto", ":3"]);
    assert_eq!(client.call(&["GET", "missing"]).unwrap(), "_");
}

/// Both directions have far more bytes than the buffers of the sockets.
#[test]
fn a_client_may_send_a_long_pipeline_before_it_reads() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path());
    let (mut client, value) = (server.connect(), "x".repeat(100_000));
    client.call(&["SET", "key", &value]).unwrap();
    let pair = [request(&["GET", "key"]), request(&["ECHO", &value])].concat();
    client.0.get_mut().write_all(&pair.repeat(400)).unwrap();
    assert!((0..800).all(|_| client.reply().unwrap() == value));

    let mut endless = std::iter::repeat_with(|| client.0.get_mut().write_all(&pair));
    let error =
        endless.by_ref().take(4000).find_map(Result::err).expect("the server must end the connection");
    assert_ne!(error.kind(), io::ErrorKind::WouldBlock);
}

/// The requests of redis-cli, redis-py, ioredis and go-redis, from their connect to their close.
#[test]
fn the_requests_that_clients_send_by_themselves_are_answered() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path());
    let mut client = server.connect();
    assert!(client.call(&["info"]).unwrap().contains("loading:0"));
    client.0.get_mut().write_all(b"\r\n").unwrap();
    for (words, expected) in [
        ("ECHO end", "end"),
        ("CLIENT SETNAME shop", "+OK"),
        ("client setinfo LIB-NAME ioredis", "+OK"),
        ("SELECT 0", "+OK"),
        ("SELECT 1", "-ERR"),
        ("HELLO 3 AUTH user password", "-ERR"),
        ("MULTI", "+OK"),
        ("SET key 1", "-ERR"),
        ("EXEC", "-EXECABORT"),
        ("GET key", "$-1"),
        ("QUIT", "+OK"),
    ] {
        let reply = client.call(&words.split(' ').collect::<Vec<_>>()).unwrap();
        assert_eq!(reply.split(' ').next(), Some(expected), "{words}");
    }
    assert_eq!(client.reply().unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
}

#[test]
fn idle_clients_leave_descriptors_for_the_logs() {
    let dir = tempfile::tempdir().unwrap();
    let (plain, mut limited) = (command(dir.path(), "2"), Command::new("sh"));
    limited
        .args(["-c", r#"ulimit -n 128 && exec "$@""#, "sh"])
        .arg(plain.get_program())
        .args(plain.get_args());
    let server = Server::of(limited);
    let mut clients: Vec<_> = (0..150).map(|_| server.connect()).collect();
    assert_eq!(clients[149].reply().unwrap(), "-ERR max number of clients reached");
    for key in 0..50 {
        assert_eq!(clients[0].call(&["SET", &key.to_string(), &"x".repeat(4000)]).unwrap(), "+OK");
    }
    clients.clear();
    wait_until("a new client is served", || server.connect().call(&["PING"]).is_ok_and(|it| it == "+PONG"));
}

#[test]
fn a_directory_is_refused_with_another_number_of_shards_or_a_second_server() {
    let dir = tempfile::tempdir().unwrap();
    let _server = Server::start(dir.path());
    for (shards, expected) in [("1", "cannot be 1"), ("3", "cannot be 3"), ("2", "already open")] {
        let output = command(dir.path(), shards).output().unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && error.contains(expected), "{error}");
    }
    assert_eq!(dir.path().read_dir().unwrap().count(), 4, "two logs and their reserves");
}

fn command(dir: &Path, shards: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_durable-kv"));
    command.arg(dir).args(["--listen", "127.0.0.1:0", "--segment-bytes", "16384", "--shards", shards]);
    command
}

/// A server with two shards. Dropping it sends SIGKILL.
struct Server {
    child: Child,
    address: String,
}

impl Server {
    fn start(dir: &Path) -> Self {
        Self::of(command(dir, "2"))
    }

    fn of(mut command: Command) -> Self {
        let (mut child, mut line) = (command.stdout(Stdio::piped()).spawn().unwrap(), String::new());
        BufReader::new(child.stdout.take().unwrap()).read_line(&mut line).unwrap();
        Self { child, address: line.trim().strip_prefix("listening on ").unwrap().to_owned() }
    }

    fn connect(&self) -> Client {
        let stream = TcpStream::connect(&self.address).unwrap();
        stream.set_read_timeout(Some(HANG_TIMEOUT)).unwrap();
        stream.set_write_timeout(Some(HANG_TIMEOUT)).unwrap();
        Client(BufReader::new(stream))
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }
}

struct Client(BufReader<TcpStream>);

impl Client {
    fn call(&mut self, words: &[&str]) -> io::Result<String> {
        self.0.get_mut().write_all(&request(words))?;
        self.reply()
    }

    /// Returns the content of a bulk string, or the line of any other reply.
    fn reply(&mut self) -> io::Result<String> {
        let mut line = String::new();
        self.0.read_line(&mut line)?;
        let line = line.strip_suffix("\r\n").ok_or(io::ErrorKind::UnexpectedEof)?;
        let Some(Ok(len)) = line.strip_prefix('$').map(str::parse::<usize>) else {
            return Ok(line.to_owned());
        };
        let mut value = vec![0; len + 2];
        self.0.read_exact(&mut value)?;
        Ok(String::from_utf8_lossy(&value[..len]).into_owned())
    }
}
