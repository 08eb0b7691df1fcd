//! A lease server with a bug, which the simulator finds and explains: `cargo run -p samestep-sim --example lease`.
//!
//! The server checks that the writer holds the lease, waits for its journal, and applies the write. It does not check
//! again after the wait. With the argument `fixed` it does, and the test passes.

mod server;

use std::env;

use samestep_sim::{Check, Test};

fn main() {
    let is_fixed = env::args().nth(1).is_some_and(|argument| argument == "fixed");
    Check::new().stop_at_first_failure().run(|test: &mut Test| server::define(test, is_fixed));
    println!("64 seeds passed");
}
