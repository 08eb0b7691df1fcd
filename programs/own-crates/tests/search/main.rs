//! Searches of our own crates under the swarm. Each test makes a few runs; set `SIM_TIME` for a long search.

mod emission;
mod lmdb_log;
mod serve;
mod store;
mod uring;
mod wal;

use samestep_sim::{Check, Test};

fn search(seeds: usize, define: fn(&mut Test)) {
    Check::new().seeds(seeds).without_regressions().run(define);
}
