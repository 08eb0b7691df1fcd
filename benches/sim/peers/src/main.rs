//! Runs the work of our simulator's benchmarks on other simulators. Takes a row and a size, and prints the number of
//! operations and the nanoseconds.

mod moonpool;
mod on_turmoil;
#[path = "../../src/sleeps.rs"]
mod sleeps;
#[path = "../../src/store.rs"]
mod store;

use samestep_bench_harness::Sample;

use on_turmoil::Latency;

fn main() {
    let mut arguments = std::env::args().skip(1);
    let (row, size) = (arguments.next().unwrap_or_default(), arguments.next().unwrap_or_default());
    let size = size.parse().expect("a size");
    let sample = Sample::measure(|| match row.as_str() {
        "moonpool-requests" => moonpool::requests(size),
        "moonpool-built-requests" => moonpool::built_requests(size),
        "moonpool-timers" => moonpool::timers(size),
        "moonpool-kv" => moonpool::kv(size),
        "turmoil-requests" => on_turmoil::requests(size, Latency::Least),
        "turmoil-default-requests" => on_turmoil::requests(size, Latency::Default),
        "turmoil-timers" => on_turmoil::timers(size),
        "turmoil-kv" => on_turmoil::kv(size),
        _ => panic!("no row {row:?}"),
    });
    println!("{sample}");
}
