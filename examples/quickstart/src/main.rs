//! The program of the guide's first test in Rust, word for word, below these lines. `tests/readme.rs` compares the two.

#![forbid(unsafe_code)]
#![expect(clippy::disallowed_methods, reason = "the programs use std like any other program")]

use std::fs::File;
use std::io::{self, Write};
use std::net::{TcpListener, TcpStream};
use std::{thread, time::Duration};

/// An ordinary service. It counts its visitors in a file.
fn counter() -> io::Result<()> {
    let mut visits = File::options().create(true).append(true).open("visits")?;
    File::open(".")?.sync_all()?;
    let listener = TcpListener::bind("0.0.0.0:80")?;
    loop {
        let (mut visitor, _) = listener.accept()?;
        visits.write_all(b"+")?;
        visits.sync_data()?; // Without this line, the test finds the crash that loses a visit.
        let _visitor_may_be_gone = writeln!(visitor, "{}", visits.metadata()?.len());
    }
}

/// Another ordinary program. The count must never go back, and a visit must succeed after the faults.
fn visitor() {
    let mut last = 0;
    for attempt in 0.. {
        let answer = TcpStream::connect("counter:80").and_then(|counter| {
            counter.set_read_timeout(Some(Duration::from_secs(2)))?;
            io::read_to_string(counter)
        });
        let line = answer.as_deref().unwrap_or_default().strip_suffix('\n');
        if let Some(Ok(count)) = line.map(str::parse::<u64>) {
            assert!(count > last, "visit {count} came after visit {last}");
            last = count;
            if attempt >= 20 {
                return;
            }
        }
        assert!(attempt < 200, "visits still fail after the faults: {answer:?}");
        thread::sleep(Duration::from_millis(500));
    }
}

fn main() {
    samestep_sim::check(|test| {
        let _server = test.node("counter", 1, |node| samestep_guest::run(node.providers(), counter));
        test.client("visitor", |node| samestep_guest::run(node.providers(), visitor));
        test.chaos(samestep_sim::Chaos::datacenter().for_secs(10)); // crashes, torn writes, a network that fails
    });
}
