//! An ordinary shop program, with sockets and files of the standard library, on nodes that crash.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::thread;
use std::time::Duration;

use samestep_sim::{Chaos, FaultFamily, Test};
use samestep_test_support::{require, size};

use crate::{search, support};

/// Writes each order into a file, and then confirms it. `list` returns all orders.
fn keep_shop() -> io::Result<()> {
    let mut orders = File::options().append(true).create(true).open("orders")?;
    File::open(".")?.sync_all()?;
    let listener = TcpListener::bind("0.0.0.0:80")?;
    loop {
        let (stream, _) = listener.accept()?;
        // A customer whose connection broke asks again.
        let _served = serve(&stream, &mut orders);
    }
}

fn serve(mut stream: &TcpStream, orders: &mut File) -> io::Result<()> {
    stream.set_read_timeout(Some(Duration::from_secs(1)))?;
    let mut order = String::new();
    BufReader::new(stream).read_line(&mut order)?;
    if order == "list\n" {
        return stream.write_all(&fs::read("orders")?);
    }
    // A crash may have torn the last line. This order must not continue it.
    orders.write_all(format!("\n{order}").as_bytes())?;
    orders.sync_data()?;
    stream.write_all(b"confirmed")
}

/// Repeats the request until it succeeds, and returns the shop's answer.
fn ask(request: &str) -> String {
    let attempt = || -> io::Result<String> {
        let mut stream = TcpStream::connect("shop:80")?;
        stream.set_read_timeout(Some(Duration::from_secs(2)))?;
        writeln!(stream, "{request}")?;
        io::read_to_string(stream)
    };
    loop {
        match attempt() {
            Ok(answer) if !answer.is_empty() => return answer,
            _ => thread::sleep(Duration::from_millis(500)),
        }
    }
}

fn customer() {
    for number in 0..10 {
        assert_eq!(ask(&format!("{number} pears")), "confirmed");
        thread::sleep(Duration::from_secs(1));
    }
    let orders = ask("list");
    for number in 0..10 {
        let order = format!("{number} pears");
        assert!(
            orders.lines().any(|line| line == order),
            "{order:?} was confirmed, but is missing in {orders:?}"
        );
    }
}

fn crashes(test: &mut Test) {
    let _shop = test.node("shop", 1, |context| samestep_guest::run(context.providers(), keep_shop));
    test.client("customer", |context| samestep_guest::run(context.providers(), customer));
    test.chaos(Chaos::swarm().for_secs(10));
}

#[test]
fn confirmed_orders_survive_crashes() {
    require!(support());
    let report = search(size(8, 32)).check_every(1).report(crashes);
    assert!(report.is_ok(), "{}", report.text());
    assert!(report.acted(FaultFamily::Crash) > 0, "{}", report.text());
}
