//! Requests of a program to its test.

use std::thread;
use std::time::{Duration, Instant};

use samestep_guest::{Program, request};
use samestep_memory_providers::MemoryWorld;
use samestep_provider_traits::{Providers, TimeProvider};
use samestep_test_support::require;

use crate::node::{failure, support};

fn ask_from_two_threads() {
    let start = Instant::now();
    let slow = thread::spawn(move || (request(&[9]), start.elapsed().as_secs()));
    assert_eq!((request(&[2]), start.elapsed().as_secs()), (vec![2; 200_000], 2));
    assert_eq!(slow.join().unwrap(), (vec![9; 900_000], 9));
}

#[test]
fn each_thread_waits_for_its_own_response() {
    require!(support());
    let result = MemoryWorld::new(1).block_on(|providers| {
        let time = providers.time().clone();
        let respond = move |bytes: Vec<u8>| {
            let time = time.clone();
            async move {
                time.sleep(Duration::from_secs(bytes[0].into())).await;
                bytes.repeat(usize::from(bytes[0]) * 100_000)
            }
        };
        Program::new(ask_from_two_threads).on_request(respond).run(providers)
    });
    result.unwrap();
}

#[test]
fn a_request_without_a_responder_names_the_option() {
    require!(support());
    let error = failure(|| drop(request(b"anyone?"))).to_string();
    assert!(error.contains("`Program::on_request`"), "{error}");
}
