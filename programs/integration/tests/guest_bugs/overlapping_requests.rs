//! Two handlers check the stock, and then take from it under the same lock again. No fault is on, and no handler waits
//! in between. So one must stall at the lock until the other request arrives.

use std::io::{BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Mutex;
use std::thread;
use std::time::{Duration, Instant};

use samestep_sim::Test;

use crate::{is_found, is_sound};

static SOLD: Mutex<Vec<u8>> = Mutex::new(Vec::new());

fn sell<const CHECKS_AGAIN: bool>(seat: u8) {
    if !SOLD.lock().unwrap().contains(&seat) {
        let mut sold = SOLD.lock().unwrap();
        if !sold.contains(&seat) {
            sold.push(seat);
        } else if !CHECKS_AGAIN {
            eprintln!("seat {seat} is sold twice");
            std::process::exit(1);
        }
    }
}

fn box_office<const CHECKS_AGAIN: bool>() {
    SOLD.lock().unwrap().reserve(SEATS.into());
    let listener = TcpListener::bind("0.0.0.0:80").unwrap();
    thread::scope(|scope| {
        for stream in listener.incoming().take(2) {
            scope.spawn(|| {
                BufReader::new(stream.unwrap()).bytes().for_each(|seat| sell::<CHECKS_AGAIN>(seat.unwrap()));
            });
        }
    });
}

/// Asks for one seat at each full second.
fn customer() {
    let start = Instant::now();
    thread::sleep(Duration::from_millis(500));
    let mut stream = TcpStream::connect("office:80").unwrap();
    for seat in 1..=SEATS {
        thread::sleep(Duration::from_secs(seat.into()).saturating_sub(start.elapsed()));
        stream.write_all(&[seat]).unwrap();
    }
}

fn define<const CHECKS_AGAIN: bool>(test: &mut Test) {
    test.client("office", |context| samestep_guest::run(context.providers(), box_office::<CHECKS_AGAIN>));
    test.clients("customer", 2, |context| samestep_guest::run(context.providers(), customer));
}

const SEATS: u8 = 8;

#[test]
fn overlapping_requests_are_found_with_the_line_of_the_preemption() {
    is_found("is preempted in sell", define::<false>);
}

#[test]
fn a_second_check_is_sound() {
    is_sound(define::<true>);
}
