//! Two transfers lock the same two accounts in different orders.

use std::sync::{Arc, Mutex};
use std::thread;

use samestep_sim::Test;

use crate::{is_found, is_sound};

struct Account {
    number: u32,
    balance: Mutex<u32>,
}

fn transfer<const IS_ORDERED: bool>(from: &Account, to: &Account) -> String {
    let [first, second] = if IS_ORDERED && to.number < from.number { [to, from] } else { [from, to] };
    let first_balance = first.balance.lock().unwrap();
    let receipt = format!("10 from account {} to account {}", from.number, to.number);
    let second_balance = second.balance.lock().unwrap();
    let [mut paid, mut received] = if first.number == from.number {
        [first_balance, second_balance]
    } else {
        [second_balance, first_balance]
    };
    *paid -= 10;
    *received += 10;
    receipt
}

fn bank<const IS_ORDERED: bool>() {
    let accounts = [1, 2].map(|number| Arc::new(Account { number, balance: Mutex::new(100) }));
    let transfers = [[0, 1], [1, 0]].map(|indices| {
        let [from, to] = indices.map(|index| Arc::clone(&accounts[index]));
        thread::spawn(move || (0..3).for_each(|_| println!("{}", transfer::<IS_ORDERED>(&from, &to))))
    });
    for transfer in transfers {
        transfer.join().unwrap();
    }
}

fn define<const IS_ORDERED: bool>(test: &mut Test) {
    test.client("bank", |context| samestep_guest::run(context.providers(), bank::<IS_ORDERED>));
}

#[test]
fn two_orders_of_locks_are_found() {
    is_found("waits for lock 2 in mutex::lock", define::<false>);
}

#[test]
fn one_order_of_locks_is_sound() {
    is_sound(define::<true>);
}
