//! No Compose example passes if its server only answers with errors.

use std::process::Command;

use samestep_test_support::{Capability, Missing, require};

use crate::project::Project;

/// Answers each request to a port with an error of that port's protocol.
const SERVER: &str = r#"
import socket, sys
port = int(sys.argv[1])
errors = {6379: b"-ERR broken\r\n", 5432: b"E\0\0\0\x0dMbroken\0\0"}
listener = socket.create_server(("", port))
while True:
    with listener.accept()[0] as connection:
        connection.recv(4096)
        connection.sendall(errors.get(port, b"HTTP/1.0 503 No\r\nContent-Length: 6\r\n\r\nbroken"))
        while connection.recv(4096):
            pass
"#;

/// A copy of an example, whose `broken.yaml` replaces each of `servers` by [`SERVER`] on a port.
fn broken(example: &str, servers: &[(&str, u16)]) -> Result<Project, Missing> {
    let python = Command::new("python3").arg("-V").output();
    python.map_err(|error| Capability::Server.missing(format!("python3: {error}")))?;
    let project = Project::copy_of(example)?;
    let services = servers.iter().map(|(name, port)| {
        format!(
            "{name}: {{entrypoint: python3 /broken.py {port}, volumes: [./broken.py:/broken.py:ro], \
             healthcheck: {{test: 'true', interval: 10s}}}}"
        )
    });
    project.write("broken.py", SERVER);
    project.write("broken.yaml", &format!("services: {{{}}}", services.collect::<Vec<_>>().join(", ")));
    Ok(project)
}

#[track_caller]
fn assert_fails(project: &Project, file: &str, cause: &str) {
    project.expect(&format!("up -f {file} -f broken.yaml"), 1, cause);
}

#[test]
fn a_broken_shop_fails() {
    let project = require!(broken("../examples/compose-orders", &[("db", 6379)]));
    assert_fails(&project, "compose.yaml", "PUT still fails after the faults: 503");
}

#[test]
fn a_broken_bank_fails() {
    let project = require!(broken("../examples/compose-deposits", &[("db", 5432), ("queue", 6379)]));
    // The job would fail before the client starts.
    let file = project.read("compose.yaml").replace("command: python3 /app/stores.py", "command: echo");
    project.write("compose.yaml", &file);
    assert_fails(&project, "compose.yaml", "pay_in still fails after the faults: status 503: Redis replied");
}

#[test]
fn a_broken_queue_fails() {
    let project = require!(broken("../examples/compose-histories", &[("redis", 6379)]));
    assert_fails(&project, "queue.yaml", "enqueue still fails after the faults: Redis replied '-ERR broken");
}

#[test]
fn a_broken_store_of_leases_fails() {
    let project = require!(broken("../examples/compose-histories", &[("redis", 6379)]));
    assert_fails(&project, "lease.yaml", "no call is confirmed");
}

#[test]
fn a_broken_primary_fails() {
    let project = require!(broken("../examples/compose-histories", &[("primary", 5432), ("standby", 5432)]));
    assert_fails(&project, "session.yaml", "edit still fails after the faults: PostgreSQL replied");
}

#[test]
fn a_broken_etcd_fails() {
    let project =
        require!(broken("../examples/compose-upgrade", &[("etcd1", 2379), ("etcd2", 2379), ("etcd3", 2379)]));
    project.write(".env", "OLD=/bin/true\nNEW=/bin/false");
    assert_fails(&project, "compose.yaml", "write still fails after the faults: status 503");
}
