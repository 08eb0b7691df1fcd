//! The example as a process.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use samestep_test_support::wait_until;
use tungstenite::Message;

use crate::client::{body, echo_socket, request};

struct KillOnDrop(Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

#[test]
fn two_shards_serve_and_close_their_websockets() {
    let mut command = Command::new(env!("CARGO_BIN_EXE_samestep-axum-shards"));
    command.args(["--listen", "127.0.0.1:0", "--shards", "2"]).stdout(Stdio::piped());
    let mut server = KillOnDrop(command.spawn().unwrap());
    let line = BufReader::new(server.0.stdout.take().unwrap()).lines().nth(1).unwrap().unwrap();
    let address = line.split_once("http://").unwrap().1.parse().unwrap();

    let mut greetings = BTreeSet::new();
    wait_until("both shards have answered", || {
        greetings.insert(body(request(address, "/")));
        greetings.len() == 2
    });
    assert_eq!(Vec::from_iter(greetings), ["shard 0 greets 127.0.0.1\n", "shard 1 greets 127.0.0.1\n"]);

    let mut socket = echo_socket(address);
    kill_process(Pid::from_child(&server.0), Signal::TERM).unwrap();
    let Message::Close(Some(frame)) = socket.read().unwrap() else {
        panic!("the server sent no close frame")
    };
    assert_eq!(u16::from(frame.code), 1001);
    assert!(server.0.wait().unwrap().success());
}
