//! The signals of an operator.

use std::fs;
use std::net::TcpListener;
use std::process::{Child, Command, Stdio};

use samestep_test_support::wait_until;

use crate::client::PUBLISH;
use crate::server::{TOKEN, start_alone};

fn send(signal: &str, child: &Child) {
    let script = format!("kill -s {signal} {}", child.id());
    assert!(Command::new("sh").args(["-c", &script]).status().unwrap().success());
}

#[test]
fn the_server_survives_sighup_and_ends_cleanly_on_sigterm() {
    let directory = tempfile::tempdir().unwrap();
    let (mut server, client) = start_alone(directory.path());
    send("HUP", &server.child);
    assert_eq!(client.send(PUBLISH, "", b"a").unwrap().0, 201);
    send("TERM", &server.child);
    assert_eq!(server.child.wait().unwrap().code(), Some(0));
}

#[test]
fn an_interrupted_backup_leaves_no_file() {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("token"), TOKEN).unwrap();
    let file_count = || fs::read_dir(&directory).unwrap().count();
    let silent_server = TcpListener::bind("127.0.0.1:0").unwrap();
    for signal in ["TERM", "INT"] {
        let backup = Command::new(env!("CARGO_BIN_EXE_samestep-outbox"))
            .args(["backup", "orders.backup", "--admin-token-file", "token"])
            .env("SAMESTEP_OUTBOX_SERVER", silent_server.local_addr().unwrap().to_string())
            .current_dir(&directory)
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        wait_until("the partial file exists", || file_count() == 2);
        send(signal, &backup);
        let output = backup.wait_with_output().unwrap();
        assert_eq!((output.status.code(), file_count()), (Some(1), 1), "{output:?}");
    }
}
