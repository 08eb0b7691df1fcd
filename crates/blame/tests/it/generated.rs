//! Generated programs call every source below. A few of the values reach the output, and the search must name exactly the
//! lines of those. The compiler's `line!` is the judge.

use std::collections::{HashMap, HashSet};
use std::fs::{self, File};
use std::hash::{BuildHasher as _, RandomState};
use std::io::Read as _;
use std::sync::mpsc;
use std::time::{Duration, Instant, SystemTime};
use std::{env, process, thread};

use samestep_blame::Kind::{
    self, Clock, CpuCount, DirectoryOrder, Generator, HashSeed, ProcessId, RandomBytes,
};
use samestep_test_support::size;

use crate::raw::{getentropy, getrandom_by_number, time};
use crate::subject::{VARIABLE, lines_in, search_each};

/// A call that obtains a value.
struct Plant {
    line: u32,
    kind: Kind,
    call: fn() -> String,
}

macro_rules! plant {
    ($kind:expr, $value:expr) => {
        Plant { line: line!(), kind: $kind, call: || format!("{:?}", $value) }
    };
}

#[collapse_debuginfo(yes)]
macro_rules! read_device {
    () => {{
        let mut bytes = [0; 8];
        File::open("/dev/urandom").unwrap().read_exact(&mut bytes).unwrap();
        bytes
    }};
}

/// Each kind occurs on several lines, so that a harmless use can precede the one that matters.
fn plants() -> Vec<Plant> {
    let variable = || Kind::Variable(VARIABLE.to_owned());
    vec![
        plant!(HashSeed, (0..16).collect::<HashSet<u8>>()),
        plant!(HashSeed, HashMap::from([(1, 1), (2, 2), (3, 3), (4, 4)])),
        plant!(HashSeed, RandomState::new().hash_one(1)),
        plant!(RandomBytes, getrandom_by_number!()),
        plant!(RandomBytes, getentropy!()),
        plant!(RandomBytes, read_device!()),
        plant!(Generator, rand::random::<u64>()),
        plant!(Generator, rand::random_range(150..300)),
        plant!(Generator, fastrand::u64(..)),
        plant!(Generator, tempfile::tempdir().unwrap().path()),
        plant!(Clock, SystemTime::now()),
        plant!(Clock, SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs()),
        plant!(Clock, Instant::now()),
        plant!(Clock, time!()),
        plant!(variable(), env::var(VARIABLE)),
        plant!(variable(), env::var_os(VARIABLE).is_some()),
        plant!(CpuCount, thread::available_parallelism()),
        plant!(CpuCount, 1000 / thread::available_parallelism().unwrap()),
        plant!(DirectoryOrder, fs::read_dir(SOURCES).unwrap().collect::<Vec<_>>()),
        plant!(DirectoryOrder, fs::read_dir(SOURCES).unwrap().next()),
        plant!(ProcessId, process::id()),
        plant!(ProcessId, process::id() % 1000),
    ]
}

/// The indices of the plants that reach the output. Consecutive seeds cover all plants.
fn harmful(seed: u64) -> Vec<usize> {
    let count = plants().len();
    (0..count).filter(|index| *index as u64 % ROUND == seed % ROUND).collect()
}

fn program(seed: u64) -> String {
    let mut random = fastrand::Rng::with_seed(seed);
    let mut plants: Vec<_> = plants().into_iter().enumerate().collect();
    random.shuffle(&mut plants);
    let mut output = use_sources_correctly();
    for (index, Plant { call, .. }) in plants {
        // Each kind has a plant on either thread, and the plants change threads in each round.
        let is_on_thread = (index as u64 + seed / ROUND) % 2 == 1;
        let value = if is_on_thread { thread::spawn(call).join().unwrap() } else { call() };
        if harmful(seed).contains(&index) {
            output += &value;
            output += if random.bool() { "\n" } else { " " };
        }
    }
    output
}

/// These results are equal in all real runs, but would change if only one of their calls were varied.
fn use_sources_correctly() -> String {
    let start = Instant::now();
    let is_monotonic = Instant::now() >= start;
    let (_sender, receiver) = mpsc::channel::<()>();
    let has_timed_out = receiver.recv_timeout(PAUSE).is_err() && start.elapsed() >= PAUSE;
    let first = (env::var(VARIABLE), thread::available_parallelism().ok(), process::id());
    let is_stable = first == (env::var(VARIABLE), thread::available_parallelism().ok(), process::id());
    format!("{is_monotonic} {has_timed_out} {is_stable}\n")
}

#[test]
fn each_planted_source_is_named_among_harmless_ones() {
    for (seed, findings) in search_each(0..size(ROUND, 8 * ROUND), program) {
        let plants = plants();
        let expected: Vec<_> =
            harmful(seed).into_iter().map(|it| (plants[it].line, plants[it].kind.clone())).collect();
        assert_eq!(lines_in(file!(), &findings), expected, "seed {seed}: {:#?}", findings.lines());
    }
}

/// Number of seeds that make each plant harmful once.
const ROUND: u64 = 4;
const PAUSE: Duration = Duration::from_micros(200);
const SOURCES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src");
