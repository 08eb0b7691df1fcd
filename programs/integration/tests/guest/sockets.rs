//! The generated socket calls of guest's conformance tests, with the ends on two nodes of sim. Linux judges the results.

#[path = "../../../../crates/guest/tests/it/conformance/generated/sockets/script.rs"]
#[expect(dead_code, reason = "only TCP has a connection between nodes")]
mod script;

use std::cell::RefCell;
use std::io::{Read, Write};
use std::net::{IpAddr, Ipv4Addr, TcpListener, TcpStream};
use std::rc::Rc;
use std::thread;
use std::time::Duration;

use samestep_guest::Program;
use samestep_provider_traits::SeededRandom;
use samestep_sim::SimWorld;
use samestep_test_support::{child, require, size};

use self::script::{Kind, Place, Side};

#[test]
fn connections_between_nodes_end_as_on_linux() {
    child::enter(|| perform(Place::Linux));
    require!(crate::support());
    for first in (0..size(1, 40)).map(|batch| (batch * BATCH).to_string()) {
        let output = child::command().env(FIRST_SEED, &first).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        let linux = by_sequence(String::from_utf8(output.stdout).unwrap().lines());
        let mains: [fn(); 2] = [
            || perform(Place::Apart(Side::Client, ADDRESSES)),
            || perform(Place::Apart(Side::Server, ADDRESSES)),
        ];
        let nodes = by_sequence(simulate(mains, &first).iter().map(String::as_str));
        for (linux, nodes) in linux.iter().zip(&nodes) {
            assert!(linux == nodes && !linux.is_empty(), "Linux: {linux:#?}\nnodes: {nodes:#?}");
        }
    }
}

#[test]
fn a_reset_discards_the_bytes_that_wait_at_the_sender() {
    require!(crate::support());
    let client = || {
        thread::sleep(Duration::from_secs(1));
        let mut stream = TcpStream::connect((ADDRESSES[1], 80)).unwrap();
        stream.write_all(b"never read").unwrap();
        thread::sleep(Duration::from_secs(1));
        let mut reply = Vec::new();
        let end = stream.read_to_end(&mut reply).map_err(|error| error.kind());
        println!("{end:?}, whole: {}", reply.len() == REPLY_BYTES);
    };
    let server = || {
        let (mut stream, _) = TcpListener::bind((ADDRESSES[1], 80)).unwrap().accept().unwrap();
        stream.peek(&mut [0]).unwrap();
        stream.write_all(&vec![0; REPLY_BYTES]).unwrap();
    };
    assert_eq!(simulate([client, server], "0"), ["Err(ConnectionReset), whole: false"]);
}

#[test]
fn data_to_a_closed_socket_discards_the_bytes_that_wait_there() {
    require!(crate::support());
    let client = || {
        thread::sleep(Duration::from_secs(1));
        let mut stream = TcpStream::connect((ADDRESSES[1], 80)).unwrap();
        thread::sleep(Duration::from_secs(1));
        stream.write_all(b"too late").unwrap();
        thread::sleep(Duration::from_secs(1));
        let mut reply = Vec::new();
        let end = stream.read_to_end(&mut reply).map_err(|error| error.kind());
        println!("{end:?}, whole: {}", reply.len() == REPLY_BYTES);
    };
    let server = || {
        let (mut stream, _) = TcpListener::bind((ADDRESSES[1], 80)).unwrap().accept().unwrap();
        stream.write_all(&vec![0; REPLY_BYTES]).unwrap();
    };
    assert_eq!(simulate([client, server], "0"), ["Err(ConnectionReset), whole: false"]);
}

/// The lines of the client, and then those of the server.
fn simulate(mains: [fn(); 2], first_seed: &str) -> Vec<String> {
    let world = SimWorld::new();
    let sides = Side::BOTH.map(|side| {
        let node = world.add_node(&format!("{side:?}").to_lowercase(), ADDRESSES[side as usize]);
        let lines = Rc::new(RefCell::new(Vec::new()));
        let program = Program::new(mains[side as usize]).env(FIRST_SEED, first_seed).on_line({
            let lines = Rc::clone(&lines);
            move |line| lines.borrow_mut().push(line.to_owned())
        });
        (world.spawn(Some(node), "program", program.run(world.providers(node))), lines)
    });
    let finish = |(mut task, lines): (_, Rc<RefCell<Vec<String>>>)| {
        let result: Result<(), samestep_guest::RunError> = world.block_on(&mut task).unwrap().unwrap();
        result.unwrap();
        lines.take()
    };
    sides.into_iter().flat_map(finish).collect()
}

fn perform(place: Place) {
    let first: usize = std::env::var(FIRST_SEED).unwrap().parse().unwrap();
    for index in 0..BATCH {
        let steps = script::draw(&SeededRandom::new((first + index) as u64), &[Kind::Tcp], true);
        script::perform(&steps, place, index, &mut |step, text| {
            println!("{MARK}{index} {step:02} {:?}: {text}", steps[step]);
        });
    }
}

/// The lines of each sequence, in the order of its steps.
fn by_sequence<'a>(lines: impl Iterator<Item = &'a str>) -> Vec<Vec<String>> {
    let mut sequences = vec![Vec::new(); BATCH];
    for (index, line) in lines.filter_map(|line| line.split_once(MARK)?.1.split_once(' ')) {
        sequences[index.parse::<usize>().unwrap()].push(line.to_owned());
    }
    for lines in &mut sequences {
        lines.sort();
    }
    sequences
}

const REPLY_BYTES: usize = 1_000_000;
const ADDRESSES: [IpAddr; 2] =
    [IpAddr::V4(Ipv4Addr::new(10, 0, 0, 1)), IpAddr::V4(Ipv4Addr::new(10, 0, 0, 2))];
const BATCH: usize = 500;
const FIRST_SEED: &str = "FIRST_SEED";
const MARK: &str = "=> ";
