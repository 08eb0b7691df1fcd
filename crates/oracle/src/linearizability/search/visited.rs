//! The configurations that a search has reached.

/// The result of ordering some calls. The future of a search depends on nothing else.
#[derive(Clone)]
pub(super) struct Configuration {
    /// The number of returns that are past. Their calls are all ordered.
    pub(super) position: usize,
    /// The id of the object's state.
    pub(super) state: usize,
    /// The slots of the open calls that are ordered.
    pub(super) ordered: Bits,
    /// The pending calls that are ordered.
    pub(super) used: Bits,
}

/// A set of numbers below a fixed bound.
#[derive(Clone)]
pub(super) struct Bits(Vec<u64>);

impl Bits {
    pub(super) fn new(bound: usize) -> Self {
        Self(vec![0; bound.div_ceil(64)])
    }

    pub(super) fn contains(&self, number: usize) -> bool {
        self.0[number / 64] & (1 << (number % 64)) != 0
    }

    pub(super) fn toggle(&mut self, number: usize) {
        self.0[number / 64] ^= 1 << (number % 64);
    }
}

/// A hash table of configurations, with chaining. Ids count the insertions from 0.
pub(super) struct Visited {
    /// For each bucket, the id of its newest configuration. The length is a power of two.
    buckets: Vec<Option<usize>>,
    rows: Vec<Row>,
    /// The words of each row's `ordered`, and then of its `used`.
    words: Vec<u64>,
}

struct Row {
    position: usize,
    state: usize,
    hash: usize,
    /// The next older row of the bucket.
    next: Option<usize>,
}

impl Visited {
    pub(super) fn new() -> Self {
        Self { buckets: vec![None; 64], rows: Vec::new(), words: Vec::new() }
    }

    /// Inserts `new` and returns its id, unless a known configuration dominates it. That one is equal, except that it
    /// may have used only some of the pending calls. So it permits every continuation that `new` permits.
    ///
    /// Adds to `steps` in proportion to the time and memory that this takes.
    pub(super) fn insert(&mut self, new: &Configuration, steps: &mut u64) -> Option<usize> {
        let width = new.ordered.0.len() + new.used.0.len();
        let hash = hash(new);
        let bucket = hash % self.buckets.len();
        let mut compared = 0;
        let is_dominated = std::iter::successors(self.buckets[bucket], |&id| self.rows[id].next).any(|id| {
            let row = &self.rows[id];
            if (row.hash, row.position, row.state) != (hash, new.position, new.state) {
                return false;
            }
            compared += 1;
            let (ordered, used) = self.words[id * width..][..width].split_at(new.ordered.0.len());
            used.iter().zip(&new.used.0).all(|(old, new)| old & !new == 0) && ordered == new.ordered.0
        });
        *steps += compared / COMPARISONS_PER_STEP;
        if is_dominated {
            return None;
        }
        *steps += width as u64;
        let id = self.rows.len();
        let next = self.buckets[bucket].replace(id);
        self.rows.push(Row { position: new.position, state: new.state, hash, next });
        self.words.extend(&new.ordered.0);
        self.words.extend(&new.used.0);
        if self.rows.len() > self.buckets.len() {
            self.grow();
        }
        Some(id)
    }

    /// Overwrites `target` with the configuration `id`.
    pub(super) fn load(&self, id: usize, target: &mut Configuration) {
        let width = target.ordered.0.len() + target.used.0.len();
        let (ordered, used) = self.words[id * width..][..width].split_at(target.ordered.0.len());
        target.position = self.rows[id].position;
        target.state = self.rows[id].state;
        target.ordered.0.copy_from_slice(ordered);
        target.used.0.copy_from_slice(used);
    }

    fn grow(&mut self) {
        let len = 2 * self.buckets.len();
        self.buckets = vec![None; len];
        for (id, row) in self.rows.iter_mut().enumerate() {
            row.next = self.buckets[row.hash % len].replace(id);
        }
    }
}

/// Omits `used`, so that a configuration shares its bucket with those that dominate it.
#[expect(clippy::cast_possible_truncation, reason = "any bits of a hash will do")]
fn hash(configuration: &Configuration) -> usize {
    let numbers = [configuration.position as u64, configuration.state as u64];
    let mix = |hash: u64, word: &u64| {
        let product = (hash ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        product ^ (product >> 32)
    };
    numbers.iter().chain(&configuration.ordered.0).fold(0, mix) as usize
}

const COMPARISONS_PER_STEP: u64 = 8;
