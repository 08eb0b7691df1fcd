//! The lanes of an ordinary program on a simulated node.
//!
//! The program uses much that makes real runs differ: threads, clocks, random bytes, sockets and files.
//! Sleeps order its threads. Preemptions would not do, because each build has other allocations and atomic operations.

#![expect(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "the simulated kernel answers these calls"
)]

#[cfg(target_os = "linux")]
mod shards;

/// uring-rt is empty on other systems, where these lanes skip.
#[cfg(not(target_os = "linux"))]
mod shards {
    pub(super) fn main(_count: u16) -> std::io::Result<()> {
        Err(std::io::ErrorKind::Unsupported.into())
    }
}

use std::cell::RefCell;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::rc::Rc;
use std::time::{Duration, Instant, SystemTime};
use std::{process, thread};

use samestep_guest::Program;
use samestep_lanes_scenario::{Random, Scenario};
use samestep_memory_providers::MemoryWorld;
use samestep_replay_traits::{LaneContext, LaneError, Transcript};

pub(crate) const SHOP: Random = Random(Scenario {
    name: "guest/shop",
    about: "a program with clocks, random bytes, sockets and a file, before and after a power cut",
    run: |context, transcript| run_twice(|| shop(false), context, transcript),
});

/// A second thread makes the guest search this binary for atomic operations, which takes most of the lane's time.
pub(crate) const SHOP_FULL: Random = Random(Scenario {
    name: "guest/shop-full",
    about: "the program of guest/shop, with a thread for each customer",
    run: |context, transcript| run_twice(|| shop(true), context, transcript),
});

pub(crate) const RING: Random = Random(Scenario {
    name: "guest/ring",
    about: "uring-rt on the io_uring of a node, with sockets and a file, before and after a power cut",
    run: |context, transcript| run_twice(|| shards::main(1), context, transcript),
});

pub(crate) const RING_FULL: Random = Random(Scenario {
    name: "guest/ring-full",
    about: "the program of guest/ring, with two shards",
    run: |context, transcript| run_twice(|| shards::main(2), context, transcript),
});

fn run_twice(
    main: fn() -> io::Result<()>,
    context: &LaneContext,
    transcript: &mut Transcript,
) -> Result<(), LaneError> {
    samestep_guest::check_support().map_err(|error| LaneError::skipped(error.to_string()))?;
    let mut world = MemoryWorld::new(context.seed().get());
    for _boot in 0..2 {
        let lines = Rc::new(RefCell::new(Vec::new()));
        let output = Rc::clone(&lines);
        let program = Program::new(main).arg(context.seed().get().to_string()).io_uring();
        let program = program.on_line(move |line| output.borrow_mut().push(line.to_owned()));
        world.block_on(|providers| program.run(providers))?;
        lines.take().iter().for_each(|line| transcript.line(line));
        world = world.power_cut();
    }
    Ok(())
}

/// Customers connect at random times. The shop appends each order to a file, and syncs all but the last.
fn shop(has_threads: bool) -> io::Result<()> {
    let mut delays = [0; CUSTOMERS];
    File::open("/dev/urandom")?.read_exact(&mut delays)?;
    let (start, date) = (Instant::now(), SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default());
    let mut out = io::stdout();
    writeln!(out, "process {} starts at {} s", process::id(), date.as_secs())?;
    writeln!(out, "old orders: {:?}", fs::read_to_string("orders").unwrap_or_default())?;
    let mut orders = File::options().create(true).append(true).open("orders")?;
    File::open(".")?.sync_all()?;
    let listener = TcpListener::bind("127.0.0.1:80")?;
    let (customers, mut threads) = ((0..).zip(delays), Vec::new());
    if has_threads {
        threads.extend(customers.clone().map(|(id, delay)| thread::spawn(move || order(id, delay))));
    }
    for (id, delay) in customers {
        if !has_threads {
            order(id, delay)?;
        }
        let mut line = String::new();
        BufReader::new(listener.accept()?.0).read_line(&mut line)?;
        orders.sync_data()?;
        orders.write_all(line.as_bytes())?;
        writeln!(out, "after {} s: {}", start.elapsed().as_secs(), line.trim_end())?;
    }
    threads.into_iter().try_for_each(|customer| customer.join().expect("a customer must not panic"))
}

/// No two customers connect in the same second.
fn order(id: u64, delay: u8) -> io::Result<()> {
    thread::sleep(Duration::from_secs(u64::from(delay) * CUSTOMERS as u64 + id));
    TcpStream::connect("127.0.0.1:80")?.write_all(format!("order of customer {id}\n").as_bytes())
}

const CUSTOMERS: usize = 8;
