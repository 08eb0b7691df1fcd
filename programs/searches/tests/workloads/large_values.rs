//! Large values on narrow links, and the kinds of calls that a workload reports.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use samestep_provider_traits::{TaskProvider, TcpListener, TcpStream, TimeProvider};
use samestep_sim::{Chaos, SimContext, SimTcpStream, Test};
use samestep_workloads::oracle::{Answer, RegisterOperation, RegisterOutcome, Registers};
use samestep_workloads::{AsyncClient, Fallible, Workload, padded};

use crate::{assert_finds, search};

#[test]
fn a_fixed_timer_starves_large_writes() {
    let failure = assert_finds(48, "\"write of a large value\" starves", |test| define(test, 700, true));
    assert!(failure.contains("links between servers carry 8 Mbit/s"), "{failure}");
}

#[test]
fn a_longer_timer_or_small_values_pass() {
    for (millis, has_large_values) in [(1_500, true), (700, false)] {
        let report = search(48).report(|test| define(test, millis, has_large_values));
        let text = report.text();
        assert!(report.is_ok() && text.contains("\"read at a server\" 0."), "{text}");
        assert_eq!(text.contains("\"write of a large value\""), has_large_values, "{text}");
    }
}

/// Both servers share one map, which no fault loses. A write counts only if the other server has had it in `millis`.
fn define(test: &mut Test, millis: u64, has_large_values: bool) {
    let map = Rc::default();
    let _servers =
        test.node("kv", 2, move |node| serve(node, Rc::clone(&map), Duration::from_millis(millis)));
    let workload = Workload::new(Registers::new()).pause(Duration::from_millis(200));
    let workload = if has_large_values { workload.value_bytes(1_000_000) } else { workload };
    workload.on_servers_async::<Connection>(test, "kv");
    test.chaos(Chaos::swarm().for_secs(12));
}

async fn serve(node: SimContext, map: Rc<RefCell<BTreeMap<String, u64>>>, limit: Duration) -> Fallible {
    let listener = node.listen(80).await?;
    loop {
        let Ok((stream, _)) = listener.accept().await else { continue };
        let (server, map) = (node.clone(), Rc::clone(&map));
        drop(node.task().spawn("client", async move {
            let (client, peer) = (Connection(stream), format!("kv-{}", 1 - server.number()));
            while let Ok(request) = client.receive().await {
                let reply = match request.split_once(' ') {
                    None => map.borrow().get(&request).map_or_default(u64::to_string),
                    Some(("copy", _)) => String::new(),
                    Some((key, value)) => {
                        let copy = async {
                            Connection::open(&server, &peer).await?.ask(format!("copy {value}")).await
                        };
                        server.time().timeout(limit, copy).await??;
                        map.borrow_mut().insert(key.to_owned(), value.parse()?);
                        String::new()
                    }
                };
                client.0.write_all((reply + "\n").into_bytes()).await.0?;
            }
            Fallible::Ok(())
        }));
    }
}

struct Connection(SimTcpStream);

impl Connection {
    async fn ask(&self, request: String) -> Fallible<String> {
        self.0.write_all((request + "\n").into_bytes()).await.0?;
        self.receive().await
    }

    async fn receive(&self) -> Fallible<String> {
        let mut line = Vec::new();
        while line.pop_if(|last| *last == b'\n').is_none() {
            let (count, bytes) = self.0.read(Vec::with_capacity(1 << 16)).await;
            (count? > 0).then_some(()).ok_or("the connection is closed")?;
            line.extend(bytes);
        }
        Ok(String::from_utf8(line)?)
    }
}

impl AsyncClient<Registers> for Connection {
    async fn open(node: &SimContext, name: &str) -> Fallible<Self> {
        Ok(Self(node.connect(&format!("{name}:80")).await?))
    }

    async fn call(
        &mut self,
        (key, operation): (u64, RegisterOperation<u64>),
    ) -> Fallible<Answer<RegisterOutcome<u64>>> {
        Ok(match operation {
            RegisterOperation::Read => {
                Answer::Done(RegisterOutcome::Value(self.ask(key.to_string()).await?.parse().ok()))
            }
            RegisterOperation::Write(Some(value)) => {
                self.ask(format!("{key} {}", padded(value))).await?;
                Answer::Done(RegisterOutcome::Done)
            }
            _ => Answer::Refused,
        })
    }
}
