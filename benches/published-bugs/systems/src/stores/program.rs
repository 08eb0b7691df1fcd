//! The program that runs on the store's node.

use std::hash::{BuildHasher, RandomState};
use std::time::Duration;
use std::{env, process, thread};

use crate::Fallible;

pub(crate) const LOST_COMMIT: &str = "a confirmed transaction is lost";
pub(crate) const LOST_READ: &str = "a value that was read is lost";
pub(super) const COMMITTED: &str = "committed";
const READ: &str = "read";

/// A store of byte strings.
pub(crate) trait Store: Sized + Sync + 'static {
    fn open(directory: &str) -> Fallible<Self>;

    fn get(&self, key: &str) -> Fallible<Option<Vec<u8>>>;

    /// Replaces the values of `keys` in one serializable and durable transaction. Returns the new values.
    fn update(&self, keys: &[&str], change: impl Fn(Option<&[u8]>) -> Vec<u8>) -> Fallible<Vec<Vec<u8>>>;
}

/// The highest value of each counter that the program has printed.
#[derive(Default)]
pub(super) struct Observed {
    committed: [u64; COUNTERS.len()],
    read: [u64; COUNTERS.len()],
}

impl Observed {
    /// Adds a line such as `read b 7`. Ignores all other output.
    pub(super) fn add_line(&mut self, line: &str) {
        let (values, name, value) = match line.split(' ').collect::<Vec<_>>()[..] {
            [COMMITTED, name, value] => (&mut self.committed, name, value),
            [READ, name, value] => (&mut self.read, name, value),
            _ => return,
        };
        if let (Some(index), Ok(value)) = (COUNTERS.iter().position(|other| *other == name), value.parse()) {
            values[index] = values[index].max(value);
        }
    }

    pub(super) fn to_lines(&self) -> Vec<String> {
        let lines = |(index, name)| {
            [
                format!("{COMMITTED} {name} {}", self.committed[index]),
                format!("{READ} {name} {}", self.read[index]),
            ]
        };
        COUNTERS.into_iter().enumerate().flat_map(lines).collect()
    }

    /// Number of transactions that are known to be committed.
    pub(super) fn transactions(&self) -> u64 {
        self.committed.iter().sum()
    }
}

pub(super) fn main<S: Store>() {
    let mut observed = Observed::default();
    env::args().for_each(|line| observed.add_line(&line));
    let store = recover::<S>(&observed).unwrap_or_else(|error| fail(&error));
    thread::scope(|scope| {
        for _ in 0..THREADS {
            scope.spawn(|| work(&store).unwrap_or_else(|error| fail(&error)));
        }
    });
}

fn fail(error: &impl ToString) -> ! {
    eprintln!("{}", error.to_string());
    process::exit(1)
}

/// Opens the store, and checks durability and atomicity.
fn recover<S: Store>(observed: &Observed) -> Fallible<S> {
    let store = S::open("store").map_err(|error| match observed.transactions() {
        0 => format!("the store does not open after its interrupted creation: {error}"),
        count => format!("the store does not open after {count} confirmed transactions: {error}"),
    })?;
    let mut sum = 0;
    for (index, name) in COUNTERS.into_iter().enumerate() {
        let value = decode(store.get(name)?.as_deref());
        for (seen, guarantee) in [(observed.committed, LOST_COMMIT), (observed.read, LOST_READ)] {
            if value < seen[index] {
                return Err(format!(
                    "{guarantee}: counter {name} was {}, and is {value} after the restart",
                    seen[index]
                )
                .into());
            }
        }
        sum += value;
    }
    let total = decode(store.get(TOTAL)?.as_deref());
    if sum != total {
        return Err(format!(
            "a transaction is not atomic: the counters sum to {sum}, but their total is {total}"
        )
        .into());
    }
    Ok(store)
}

/// Reads a random counter, or increments it together with the total. Ends only with an error.
fn work(store: &impl Store) -> Fallible {
    loop {
        let name = COUNTERS[random(COUNTERS.len())];
        if random(OPERATIONS_PER_TRANSACTION) == 0 {
            let values = store.update(&[name, TOTAL], |old| encode(decode(old) + 1))?;
            println!("{COMMITTED} {name} {}", decode(Some(&values[0])));
        } else {
            println!("{READ} {name} {}", decode(store.get(name)?.as_deref()));
        }
        thread::sleep(PAUSE_MAX.mul_f64(random(1000) as f64 / 1000.0));
    }
}

/// Pads a number to a random length.
fn encode(number: u64) -> Vec<u8> {
    let padding = random(1 << random(PADDING_BITS_MAX + 1));
    [number.to_be_bytes().to_vec(), vec![b'.'; padding]].concat()
}

fn decode(value: Option<&[u8]>) -> u64 {
    value.map_or(0, |bytes| {
        u64::from_be_bytes(*bytes.first_chunk().expect("a value must have 8 bytes or more"))
    })
}

/// A number below `bound` from the program's seed.
fn random(bound: usize) -> usize {
    RandomState::new().hash_one(()) as usize % bound
}

const COUNTERS: [&str; 2] = ["a", "b"];
/// The key of the sum of all counters.
const TOTAL: &str = "total";
const THREADS: usize = 3;
const OPERATIONS_PER_TRANSACTION: usize = 4;
const PAUSE_MAX: Duration = Duration::from_millis(50);
/// Values have up to 4 KiB of padding. Short ones are more frequent.
const PADDING_BITS_MAX: usize = 12;
