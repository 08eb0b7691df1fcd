//! A shop confirms orders that it has written but not synced.

use std::fs::{self, File};
use std::io::{self, Write};

use samestep_sim::{Chaos, Test};

use crate::requests::{ask_until_answered, serve};
use crate::{is_found, is_sound};

fn shop<const SYNCS: bool>() -> io::Result<()> {
    let mut orders = File::options().append(true).create(true).open("orders")?;
    File::open(".")?.sync_all()?;
    serve(|request| match request {
        ["order", goods] => {
            writeln!(orders, "{goods}")?;
            if SYNCS {
                orders.sync_data()?;
            }
            Ok("confirmed".to_owned())
        }
        _ => Ok(fs::read_to_string("orders")?.replace('\n', " ")),
    })
}

fn customer() {
    for goods in ["pears", "plums", "figs", "dates"] {
        ask_until_answered("shop:80", &format!("order {goods}"));
        std::thread::sleep(std::time::Duration::from_secs(1));
        let orders = ask_until_answered("shop:80", "list");
        assert!(orders.contains(goods), "{goods} were confirmed, and the orders are {orders:?}");
    }
}

fn define<const SYNCS: bool>(test: &mut Test) {
    let _shop = test.node("shop", 1, |context| samestep_guest::run(context.providers(), shop::<SYNCS>));
    test.client("customer", |context| samestep_guest::run(context.providers(), customer));
    test.chaos(Chaos::swarm().for_secs(10));
}

#[test]
fn a_missing_sync_is_found() {
    is_found("were confirmed", define::<false>);
}

#[test]
fn a_shop_that_syncs_is_sound() {
    is_sound(define::<true>);
}
