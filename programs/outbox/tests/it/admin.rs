//! The token of the administrative routes, and an operator's mistakes.

use std::fs;
use std::path::Path;
use std::process::Command;

use samestep_test_support::wait_until;

use crate::client::{PUBLISH, SUBSCRIBE};
use crate::server::{ADMIN, Process, TOKEN, command, own_ip, start_alone};

#[test]
fn administrative_requests_need_the_token() {
    let directory = tempfile::tempdir().unwrap();
    let (_server, mut client) = start_alone(directory.path());
    client.publish(1, 1);
    client.insist(SUBSCRIBE, "", b"");
    let requests = [
        ("GET /admin/backup", 200),
        ("GET /admin/topics/orders/events", 200),
        ("PUT /admin/members", 409),
        ("POST /admin/hand-over", 409),
        ("GET /producers", 200),
        ("DELETE /producers/1", 204),
        ("DELETE /topics/orders/subscribers/billing", 204),
    ];
    for (request, expected) in requests {
        let status = |headers| client.send(request, headers, b"").unwrap().0;
        for wrong in ["", "Authorization: Bearer \r\n", "Authorization: Bearer the-token-of-the-test\r\n"] {
            assert_eq!(status(wrong), 401, "{request} {wrong}");
        }
        assert_eq!(status(ADMIN), expected, "{request}");
    }
}

#[test]
fn commands_explain_mistakes_and_escape_text() {
    let directory = tempfile::tempdir().unwrap();
    let (_server, mut client) = start_alone(directory.path());
    client.insist(PUBLISH, "", b"a\x1b[2J\n\\n");
    fs::write(directory.path().join("short"), "short").unwrap();
    let cases = [
        ("peek misspelt", 0, "lists the topics"),
        ("peek orders", 0, r"a\u{1b}[2J\n\\n"),
        ("topics --admin-token-file short", 1, "16 to 4096"),
        ("topics --admin-token-file /dev/zero", 1, "exceeds the limit"),
        ("members", 1, "no node of a cluster"),
        ("set-members 1=a:1,1=b:1", 2, "the id 1 appears twice"),
        ("set-members 1=a", 2, "is not HOST:PORT"),
        ("set-members 1=0.0.0.0:7000", 2, "names no host"),
        ("unsubscribe --topic billing --subscriber orders", 1, "has no subscriber orders"),
        ("retire-producer 9", 1, "knows no producer 9"),
        ("backup token", 1, "is no earlier backup"),
        ("backup -", 1, "cannot go to standard output"),
        ("restore token --directory new", 1, "cannot be used"),
    ];
    for (arguments, code, message) in cases {
        let (found, text) = run(directory.path(), &client.servers[0], arguments);
        assert!(found == Some(code) && text.contains(message), "{arguments}: {text}");
    }
}

#[test]
fn a_lone_founder_explains_its_missing_members_and_a_second_one_its_peer_port() {
    let (directory, ip) = (tempfile::tempdir().unwrap(), own_ip());
    for name in ["secret", "token"] {
        fs::write(directory.path().join(name), TOKEN).unwrap();
    }
    let founder = |name: &str, port: u16| {
        let arguments = format!(
            "--node 1 --secret-file secret --admin-token-file token --peer-ip {ip} --peer-port 7001 \
             --founders 1={ip}:7001,2={ip}:7002"
        );
        let mut command = command(Path::new(name), &format!("{ip}:{port}"));
        command.args(arguments.split(' ')).current_dir(&directory);
        command
    };
    let _first = Process::start(founder("first", 3000));
    let members = |arguments| run(directory.path(), &format!("{ip}:3000"), arguments);
    wait_until("`members` names the missing founder", || members("members").1.contains("the founder node 2"));
    assert_eq!(members("members --json"), (Some(0), "[]\n".into()));

    let refusal = String::from_utf8(founder("second", 3001).output().unwrap().stderr).unwrap();
    assert!(refusal.contains(&format!("listen for other nodes on {ip}:7001")), "{refusal}");
}

/// The exit code and all output of a command.
fn run(directory: &Path, server: &str, arguments: &str) -> (Option<i32>, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_samestep-outbox"));
    command.args(arguments.split(' ')).current_dir(directory);
    command.env("SAMESTEP_OUTBOX_SERVER", server).env("SAMESTEP_OUTBOX_ADMIN_TOKEN_FILE", "token");
    let output = command.output().unwrap();
    (output.status.code(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}
