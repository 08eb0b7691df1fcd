//! A client repeats a payment after a timeout, although the till may have received it.

use std::collections::HashSet;
use std::io;
use std::thread;
use std::time::Duration;

use samestep_sim::{Attrition, Chaos, Test};

use crate::requests::{ask_until_answered, serve};
use crate::{is_found, is_sound};

fn till<const KNOWS_PAYMENTS: bool>() -> io::Result<()> {
    let (mut total, mut known) = (0, HashSet::new());
    serve(|request| {
        if let ["POST", "/payments", id, amount] = request
            && (known.insert((*id).to_owned()) || !KNOWS_PAYMENTS)
        {
            total += amount.parse::<u32>().expect("an amount");
        }
        Ok(total.to_string())
    })
}

fn customer() {
    for id in 0..10 {
        ask_until_answered("till:80", &format!("POST /payments {id} 10"));
        thread::sleep(Duration::from_secs(1));
    }
    let total = ask_until_answered("till:80", "GET /total");
    assert_eq!(total, "100", "10 payments of 10");
}

fn define<const KNOWS_PAYMENTS: bool>(test: &mut Test) {
    let _till =
        test.node("till", 1, |context| samestep_guest::run(context.providers(), till::<KNOWS_PAYMENTS>));
    test.client("customer", |context| samestep_guest::run(context.providers(), customer));
    // The till keeps its total in memory, so it must not crash.
    test.chaos(Chaos::swarm().for_secs(10).attrition(Attrition::default().crash(0).graceful(0)));
}

#[test]
fn a_doubled_retry_is_found() {
    is_found("10 payments of 10", define::<false>);
}

#[test]
fn deduplicating_payments_is_sound() {
    is_sound(define::<true>);
}
