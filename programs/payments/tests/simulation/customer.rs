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
    // Without this order, a service that confirms nothing would pass.
    retry(|attempt| request("POST", ORDERS + attempt));
}

/// Sends one request and never repeats it, so a second charge is the service's fault.
fn pay(order: usize) -> bool {
    sleep(PAUSE);
    request("POST", order).is_ok()
}

fn count_charges(order: usize) -> u32 {
    retry(|_| request("GET", order)?.parse().map_err(io::Error::other))
}

/// Waits until the service accepts a connection. Returns the body of a response with the status 200.
fn request(method: &str, order: usize) -> io::Result<String> {
    let mut stream = retry(|_| TcpStream::connect("payments:8080"));
    stream.set_read_timeout(Some(Duration::from_secs(10)))?;
    stream.write_all(format!("{method} /orders/{order}/charges HTTP/1.0\r\n\r\n").as_bytes())?;
    let response = io::read_to_string(stream)?;
    match response.split_once("\r\n\r\n") {
        Some((head, body)) if head.starts_with("HTTP/1.0 200 ") => Ok(body.to_owned()),
        _ => Err(io::Error::other(response)),
    }
}

/// Gives the service at least 90 s to recover. `action` gets the number of the attempt.
fn retry<T>(action: impl Fn(usize) -> io::Result<T>) -> T {
    for attempt in 0..RETRIES_MAX {
        if let Ok(result) = action(attempt) {
            return result;
        }
        sleep(PAUSE);
    }
    action(RETRIES_MAX).expect("the service still fails after the faults")
}

const ORDERS: usize = 40;
const RETRIES_MAX: usize = 450;
const PAUSE: Duration = Duration::from_millis(200);
