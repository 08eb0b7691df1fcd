//! A shop that can sell more than it has, with the checks of samestep-sim.

use std::fs::File;
use std::io::{self, Read};

use samestep_sim::{
    assert_always, assert_always_less_than, assert_sometimes, assert_sometimes_all, assert_sometimes_each,
    mark_progress,
};

fn main() -> io::Result<()> {
    let mut orders = [0; 4];
    File::open("/dev/urandom")?.read_exact(&mut orders)?;
    let sold: u8 = orders.iter().map(|order| order % 3).sum();
    mark_progress("sales");
    assert_always_less_than!(sold, 9, "orders are small");
    assert_sometimes_all!("a part is sold", [sold > 0, sold < 5]);
    assert_sometimes_each!("each amount is sold", [sold]);
    assert_always!(sold <= 5, "the stock suffices", r#"{{"stock": 5}}"#);
    if sold > 100 {
        assert_sometimes!(sold > 200, "a bulk order arrives");
    }
    Ok(())
}
