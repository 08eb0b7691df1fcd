//! Transactions of up to four steps on five lists. A list is replaced by a new one after 32 appends.

use samestep_bench_harness::Rng;
use samestep_oracle::{Isolation, ListOperation, Transactions};

use super::{Row, System, record, time_check};

const ACTIVE_KEYS: u64 = 5;
const APPENDS_PER_KEY_MAX: u64 = 32;

pub fn rows() -> Vec<Row> {
    vec![
        row(Isolation::Snapshot, None),
        row(Isolation::StrictSerializable, None),
        row(Isolation::StrictSerializable, Some(100)),
    ]
}

fn row(isolation: Isolation, reads_per_stale_read: Option<usize>) -> Row {
    let measure = move |calls| {
        let mut store = Store {
            lists: vec![Vec::new(); ACTIVE_KEYS as usize],
            active: (0..ACTIVE_KEYS).map(|key| (key, 0)).collect(),
            reads: 0,
            reads_per_stale_read,
        };
        let recording = record(&mut store, 10, calls);
        time_check(&Transactions::new(isolation), &recording, reads_per_stale_read.is_none())
    };
    let variant = if reads_per_stale_read.is_some() { "1 % stale reads" } else { "valid" };
    Row { name: format!("transactions: {isolation}, {variant}"), measure: Box::new(measure) }
}

struct Store {
    lists: Vec<Vec<u64>>,
    /// The keys in use, each with its number of appends.
    active: Vec<(u64, u64)>,
    reads: usize,
    /// A stale read misses the last element of its list.
    reads_per_stale_read: Option<usize>,
}

impl Store {
    fn step(&mut self, rng: &mut Rng) -> ListOperation {
        let (key, appends) = &mut self.active[rng.below(ACTIVE_KEYS) as usize];
        if rng.below(2) == 0 {
            return ListOperation::Read(*key);
        }
        if *appends == APPENDS_PER_KEY_MAX {
            *key = self.lists.len() as u64;
            *appends = 0;
            self.lists.push(Vec::new());
        }
        *appends += 1;
        ListOperation::Append(*key, *appends)
    }

    fn read(&mut self, key: u64) -> Vec<u64> {
        let mut list = self.lists[key as usize].clone();
        self.reads += 1;
        if self.reads_per_stale_read.is_some_and(|period| self.reads.is_multiple_of(period)) {
            list.pop();
        }
        list
    }
}

impl System for Store {
    type Operation = Vec<ListOperation>;
    type Outcome = Vec<Vec<u64>>;

    fn operation(&mut self, _: usize, rng: &mut Rng) -> Self::Operation {
        (0..=rng.below(4)).map(|_| self.step(rng)).collect()
    }

    fn apply(&mut self, steps: &Self::Operation, _: bool) -> Self::Outcome {
        let mut reads = Vec::new();
        for step in steps {
            match *step {
                ListOperation::Append(key, value) => self.lists[key as usize].push(value),
                ListOperation::Read(key) => reads.push(self.read(key)),
            }
        }
        reads
    }
}
