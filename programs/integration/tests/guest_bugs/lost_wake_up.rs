//! A cook looks for orders, and then waits for the next one. An order between the two does not wake the cook.

use std::sync::{Condvar, Mutex, mpsc};
use std::thread;

use samestep_sim::Test;

use crate::{is_found, is_sound};

static ORDERS: Mutex<Vec<String>> = Mutex::new(Vec::new());
static ADDED: Condvar = Condvar::new();

/// Waits for the next orders.
fn next_orders<const HOLDS_LOCK: bool>() -> Vec<String> {
    if HOLDS_LOCK {
        let orders = ADDED.wait_while(ORDERS.lock().unwrap(), |orders| orders.is_empty());
        return orders.unwrap().drain(..).collect();
    }
    if ORDERS.lock().unwrap().is_empty() {
        println!("no orders");
        drop(ADDED.wait(ORDERS.lock().unwrap()).unwrap());
    }
    ORDERS.lock().unwrap().drain(..).collect()
}

fn kitchen<const HOLDS_LOCK: bool>() {
    let (plates, served) = mpsc::channel();
    let cook = move || {
        while next_orders::<HOLDS_LOCK>().into_iter().all(|order| plates.send(order).is_ok()) {}
    };
    let _cook = thread::Builder::new().name("cook".to_owned()).spawn(cook).unwrap();
    for dish in ["soup", "stew", "salad"] {
        ORDERS.lock().unwrap().push(dish.to_owned());
        ADDED.notify_one();
        assert_eq!(served.recv().as_deref(), Ok(dish));
    }
}

fn define<const HOLDS_LOCK: bool>(test: &mut Test) {
    test.client("kitchen", |context| samestep_guest::run(context.providers(), kitchen::<HOLDS_LOCK>));
}

#[test]
fn a_lost_wake_up_is_found() {
    is_found("\"cook\" waits for lock", define::<false>);
}

#[test]
fn checking_under_the_lock_is_sound() {
    is_sound(define::<true>);
}
