//! A blocking client without timeouts, of a server on another node.

use std::cell::RefCell;
use std::io::{Read, Write};
use std::rc::Rc;
use std::time::Duration;

use samestep_provider_traits::{TaskProvider, TcpListener, TcpStream};
use samestep_sim::{Chaos, SimContext, SimTcpStream, Test};
use samestep_test_support::require;
use samestep_workloads::oracle::{
    Answer, Log, LogOperation, LogOutcome, RegisterOperation, RegisterOutcome, Registers,
};
use samestep_workloads::{AsyncClient, Client, Fallible, Workload};

use crate::{assert_finds, assert_passes, guest_support};

type Records = Rc<RefCell<Vec<u8>>>;

/// Each request is a record of 8 bytes, or zeros to read. The response has the log's length and bytes.
async fn serve(node: SimContext, records: Records) -> Fallible {
    let listener = node.listen(80).await?;
    loop {
        let (stream, _) = listener.accept().await?;
        node.task().spawn("connection", respond(stream, Rc::clone(&records)));
    }
}

async fn respond(stream: SimTcpStream, records: Records) -> Fallible {
    loop {
        let (result, record) = stream.read_exact(vec![0; 8]).await;
        result?;
        match u64::from_le_bytes(record[..].try_into()?) {
            0 => {}
            IGNORED_RECORD => continue,
            _ => records.borrow_mut().extend(record),
        }
        let response = [&(records.borrow().len() as u64).to_le_bytes()[..], &records.borrow()].concat();
        stream.write_all(response).await.0?;
    }
}

struct Connection(std::net::TcpStream);

impl Client<Log> for Connection {
    fn open(name: &str) -> Fallible<Self> {
        assert!(std::env::var_os("PANIC").is_none(), "the adapter has a bug");
        let port = std::env::var("PORT").map_or(Ok(80), |port| port.parse())?;
        Ok(Self(std::net::TcpStream::connect((name, port))?))
    }

    fn call(&mut self, operation: LogOperation) -> Fallible<Answer<LogOutcome>> {
        let record = if let LogOperation::Append(record) = operation { record } else { 0 };
        self.0.write_all(&record.to_le_bytes())?;
        let count = self.read_number()? / 8;
        let mut records =
            (0..count).map(|offset| Ok((offset, self.read_number()?))).collect::<Fallible<Vec<_>>>()?;
        Ok(Answer::Done(match operation {
            LogOperation::Append(_) => LogOutcome::Appended(Some(count - 1)),
            LogOperation::Read { from } => {
                records.retain(|(offset, _)| *offset >= from);
                LogOutcome::Records(records)
            }
        }))
    }
}

impl Connection {
    fn read_number(&mut self) -> Fallible<u64> {
        let mut bytes = [0; 8];
        self.0.read_exact(&mut bytes)?;
        Ok(u64::from_le_bytes(bytes))
    }
}

fn define(test: &mut Test, workload: Workload<Log>, is_durable: bool) {
    let durable = Records::default();
    test.node("log", 1, move |node| {
        serve(node, if is_durable { Rc::clone(&durable) } else { Records::default() })
    });
    workload.pause(Duration::from_millis(200)).on_servers::<Connection>(test, "log");
}

#[test]
fn a_client_survives_crashes_and_finds_their_losses() {
    require!(guest_support());
    let with_chaos = |test: &mut Test, is_durable| {
        define(test, Workload::new(Log::new()), is_durable);
        test.chaos(Chaos::datacenter().for_secs(3));
    };
    assert_passes(4, |test| with_chaos(test, true));
    assert_finds(16, "are lost", |test| with_chaos(test, false));
}

#[test]
fn a_call_that_never_returns_has_an_unknown_outcome() {
    require!(guest_support());
    assert_passes(1, |test| {
        let workload = Workload::new(Log::new()).clients(1);
        let recording = workload.recording();
        define(test, workload, true);
        test.at_end("the client has continued", move |_| {
            let recording = recording.borrow();
            let mut calls = recording.calls().iter().filter(|call| call.client() == 0);
            let blocked =
                calls.find(|call| *call.operation() == LogOperation::Append(IGNORED_RECORD)).unwrap();
            *blocked.answer() == Answer::Unknown && calls.any(|call| matches!(call.answer(), Answer::Done(_)))
        });
    });
}

#[test]
fn mistakes_in_the_adapter_are_named() {
    require!(guest_support());
    let cases =
        [("PANIC", "the adapter has a bug"), ("PORT", "not ready after 1s: log fails: Connection refused")];
    for (variable, failure) in cases {
        assert_finds(1, failure, |test| {
            let workload = Workload::new(Log::new()).recovery_limit(Duration::from_secs(1));
            define(test, workload.program(move |program| program.env(variable, "81")), true);
        });
    }
}

/// The server never answers this append.
const IGNORED_RECORD: u64 = 5;

/// Refuses each append.
struct Locked(u64);

impl Client<Log> for Locked {
    fn open(_: &str) -> Fallible<Self> {
        Ok(Self(0))
    }

    fn call(&mut self, operation: LogOperation) -> Fallible<Answer<LogOutcome>> {
        self.0 += 1;
        Ok(match operation {
            LogOperation::Append(_) => samestep_workloads::refused(format!("lock {} is held", self.0)),
            LogOperation::Read { .. } => Answer::Done(LogOutcome::Records(Vec::new())),
        })
    }
}

/// Refuses each write.
struct LockedKeys;

impl AsyncClient<Registers> for LockedKeys {
    async fn open(_: &SimContext, _: &str) -> Fallible<Self> {
        Ok(Self)
    }

    async fn call(
        &mut self,
        (key, operation): (u64, RegisterOperation<u64>),
    ) -> Fallible<Answer<RegisterOutcome<u64>>> {
        Ok(match operation {
            RegisterOperation::Read => Answer::Done(RegisterOutcome::Value(None)),
            _ => samestep_workloads::refused(format!("key {key} is locked")),
        })
    }
}

#[test]
fn an_outage_names_the_refused_call_its_key_and_the_reason() {
    let idle = |test: &mut Test| {
        test.node("db", 1, |node| async move {
            node.shutdown().requested().await;
            Ok(())
        });
    };
    let failure = assert_finds(1, "\n    the last refused call: (", |test| {
        idle(test);
        Workload::new(Registers::new()).on_servers_async::<LockedKeys>(test, "db");
    });
    let (_, first) = failure.split_once("the first refusal of key ").expect(&failure);
    let key = first.split(' ').next().unwrap();
    assert!(first.ends_with(&format!("because \"key {key} is locked\"")), "{failure}");

    require!(guest_support());
    let failure = assert_finds(1, "the last refused call: Append(", |test| {
        idle(test);
        Workload::new(Log::new()).on_servers::<Locked>(test, "db");
    });
    assert!(failure.contains(", because \"lock "), "{failure}");
}
