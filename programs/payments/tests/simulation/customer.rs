//! A customer who pays for each order once, and then checks the charges.

use std::io::{self, Write};
use std::net::TcpStream;
use std::thread::sleep;
use std::time::Duration;

pub(crate) fn main() {
    let is_confirmed: Vec<bool> = (0..ORDERS).map(pay).collect();
    for (order, is_confirmed) in is_confirmed.into_iter().enumerate() {
        let charges = count_charges(order);
        assert!(charges <= 1, "order {order} was charged {charges} times");
        assert!(charges == 1 || !is_confirmed, "the charge of order {order} was confirmed, and is lost");
    }
}

/// Sends one request and never repeats it, so a second charge is the service's fault.
fn pay(order: usize) -> bool {
    sleep(PAUSE);
    request("POST", order).is_some()
}

fn count_charges(order: usize) -> u32 {
    loop {
        match request("GET", order).and_then(|body| body.parse().ok()) {
            Some(count) => break count,
            None => sleep(PAUSE),
        }
    }
}

/// Waits until the service accepts a connection. Returns the body of a response with the status 200.
fn request(method: &str, order: usize) -> Option<String> {
    let mut stream = loop {
        match TcpStream::connect("payments:8080") {
            Ok(stream) => break stream,
            Err(_) => sleep(PAUSE),
        }
    };
    stream.set_read_timeout(Some(Duration::from_secs(10))).ok()?;
    stream.write_all(format!("{method} /orders/{order}/charges HTTP/1.0\r\n\r\n").as_bytes()).ok()?;
    let response = io::read_to_string(stream).ok()?;
    Some(response.strip_prefix("HTTP/1.0 200 ")?.split_once("\r\n\r\n")?.1.to_owned())
}

const ORDERS: usize = 40;
const PAUSE: Duration = Duration::from_millis(200);
