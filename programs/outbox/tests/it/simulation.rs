//! One node and three, under all faults and with a careless operator.

use std::error::Error;
use std::time::Duration;
use std::{env, fs, thread};

use programs_support::{PAUSE, TIMEOUT};
use samestep_guest::Program;
use samestep_sim::{Chaos, Check, SimProviders};

use crate::client::{Client, Order};
use crate::operator::careless_server;

/// Per producer. Together they fill several segments.
const EVENTS: u64 = 12;

const CHAOS_SECONDS: u64 = 15;

/// The arguments are the servers. The one in `OPERATED` may be lost.
fn clients() {
    let mut client = Client { servers: env::args().skip(1).collect(), timeout: 2 * TIMEOUT };
    let mut order = Order::default();
    thread::scope(|scope| {
        for producer in 0..2 {
            client.servers.rotate_left(1);
            let mut client = client.clone();
            scope.spawn(move || {
                for number in 1..=EVENTS {
                    client.publish(producer, number);
                    thread::sleep(Duration::from_millis(1000 * CHAOS_SECONDS / EVENTS));
                }
            });
        }
        client.servers.rotate_left(1);
        client.consume(String::new(), |_, seq, payload| {
            order.check(seq, payload);
            seq < 2 * EVENTS
        });
    });
    // Every node must catch up, and know of the acknowledgement and of no further event.
    for server in client.servers.into_iter().filter(|server| env::var("OPERATED").as_ref() != Ok(server)) {
        let mut client = Client { servers: vec![server], timeout: client.timeout };
        let is_current = |metrics: String| {
            let has = |name, value| {
                metrics
                    .contains(&format!("outbox_{name}{{topic=\"orders\",subscriber=\"billing\"}} {value}\n"))
            };
            has("acknowledged", 2 * EVENTS) && has("lag", 0)
        };
        while !is_current(client.insist("GET /metrics", "", b"").1.text()) {
            thread::sleep(PAUSE);
        }
    }
}

async fn run(program: Program, providers: SimProviders) -> Result<(), Box<dyn Error>> {
    Ok(program.fail_on_panic().linux_keep_alive().run(providers).await?)
}

/// The operator works on the node with the number `operated`.
fn check(nodes: usize, operated: Option<usize>) {
    programs_support::require_guests!();
    let directory = tempfile::tempdir().unwrap();
    let secret = directory.path().join("secret");
    fs::write(&secret, "sixteen or more bytes").unwrap();
    let report = Check::new().seeds(4).without_regressions().report(|test| {
        let secret = secret.clone();
        let servers = test.node("outbox", nodes, move |node| {
            let main =
                if operated == Some(node.number()) { careless_server } else { samestep_outbox::cli::main };
            let mut server = Program::new(main).args([
                "serve",
                "--directory=outbox",
                "--listen=0.0.0.0:80",
                "--segment-bytes=8192",
            ]);
            if nodes > 1 {
                let founders: Vec<_> = (0..nodes).map(|id| format!("{id}=outbox-{id}:7000")).collect();
                server = server
                    .copy(&secret, "/etc/secret")
                    .arg("--secret-file=/etc/secret")
                    .arg("--peer-ip=0.0.0.0");
                server = server
                    .arg(format!("--node={}", node.number()))
                    .arg(format!("--founders={}", founders.join(",")));
            }
            run(server, node.providers())
        });
        servers.restarts(Duration::from_secs(1));
        test.client("clients", move |node| {
            let servers = node.servers().map(|server| format!("{}:80", server.name));
            let operated = operated.map(|number| format!("outbox-{number}:80")).unwrap_or_default();
            run(servers.fold(Program::new(clients).env("OPERATED", operated), Program::arg), node.providers())
        });
        test.chaos(Chaos::datacenter().for_secs(CHAOS_SECONDS));
    });
    assert!(report.is_ok(), "{}", report.text());
    eprintln!("{}", report.text());
}

#[test]
fn one_node_delivers_each_event_once() {
    check(1, None);
}

#[test]
fn three_nodes_deliver_each_event_once() {
    check(3, None);
}

#[test]
fn a_node_that_is_emptied_and_restored_loses_no_event() {
    check(3, Some(0));
}
