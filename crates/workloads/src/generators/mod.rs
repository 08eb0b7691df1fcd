//! The operations of each workload. Generators have no I/O and no clock.

mod bank;
mod keys;
mod log;
mod registers;
mod set;
mod transactions;

use samestep_oracle::Checker;
use samestep_provider_traits::RandomProvider;
use samestep_sim::{SimRandomProvider, Test};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// A checker that has a [`Workload`](crate::Workload). Keys and values are numbers, and each value is written once.
///
/// | Checker | Operations | Final reads |
/// |---|---|---|
/// | [`Set`](samestep_oracle::Set) | adds and reads; in half of the runs also removes of confirmed elements | the set |
/// | [`Log`](samestep_oracle::Log) | appends, and reads from the start or near the end | the log |
/// | [`Registers`](samestep_oracle::Registers) | reads and writes; in half of the runs also compare-and-sets. No write or compare-and-set has `None` | each key |
/// | [`Transactions`](samestep_oracle::Transactions) | 1 to 4 reads and appends | each key |
/// | [`Bank`](samestep_oracle::Bank) | the creation of 2 to 8 accounts, transfers and reads | all balances |
///
/// Each run draws its share of reads, and whether 1, 3 or 8 keys are in use at a time. After 2 or 16 writes, a new key
/// replaces the old one. Other crates cannot implement this trait.
pub trait Model:
    Checker<Operation: Serialize + DeserializeOwned, Outcome: Serialize + DeserializeOwned> + Sealed + 'static
{
}

#[expect(unnameable_types, reason = "other crates must not implement `Model`")]
pub trait Sealed: Checker + Sized {
    /// The start of the names of the workload's nodes.
    const NAME: &str;

    /// Adapts the checker to a recording that ends with current reads of all data.
    fn with_final_reads(self) -> Self {
        self
    }

    /// Whether a call that is done has changed the system.
    fn is_write(operation: &Self::Operation, outcome: &Self::Outcome) -> bool;

    fn kind(operation: &Self::Operation) -> Kind;

    /// The keys that an operation uses. Empty if the model has only one object.
    fn keys(_: &Self::Operation) -> Vec<u64> {
        Vec::new()
    }

    /// The value that an operation writes, for a model whose operations write at most one.
    const WRITTEN: Option<Written<Self::Operation>> = None;

    /// A value that the operation writes for the first time, if it has one.
    fn new_value(_: &mut Self::Operation) -> Option<&mut u64> {
        None
    }

    /// Draws the mix of operations for one run.
    fn generator(&self, test: &mut Test) -> Box<dyn Generator<Self>>;
}

pub(crate) type Written<O> = fn(&O) -> Option<u64>;

#[expect(unnameable_types, reason = "a part of the sealed trait")]
pub trait Generator<M: Checker> {
    /// The operation that prepares the system, or shows that it is ready. It may be repeated.
    fn first(&self) -> M::Operation;

    fn next(&mut self, random: &SimRandomProvider) -> M::Operation;

    fn handle_done(&mut self, _: &M::Operation, _: &M::Outcome) {}

    /// Handles a broken connection, after which a server may have lost data.
    fn handle_outage(&mut self) {}

    /// A write that overwrites nothing, so that it hides no loss.
    fn last_write(&mut self, random: &SimRandomProvider) -> M::Operation;

    /// A read that shows the last confirmed write, if the system is not behind.
    fn recent_read(&self) -> M::Operation {
        self.final_reads().pop().expect("a model must have a read")
    }

    /// Operations that read all data.
    fn final_reads(&self) -> Vec<M::Operation>;
}

/// A class of operations that share their code in an adapter. A run must get each one done.
#[expect(unnameable_types, reason = "a part of the sealed trait")]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Kind {
    pub(crate) name: &'static str,
    /// Whether an adapter may refuse all operations of this kind.
    pub(crate) is_optional: bool,
}

impl Kind {
    const fn required(name: &'static str) -> Self {
        Self { name, is_optional: false }
    }

    const fn optional(name: &'static str) -> Self {
        Self { name, is_optional: true }
    }
}

/// The share of reads among the operations of one run.
#[derive(Clone, Copy)]
struct Reads(f64);

impl Reads {
    fn draw(test: &mut Test, shares: [f64; 3]) -> Self {
        Self(one_of(test, shares))
    }

    fn is_next(self, random: &SimRandomProvider) -> bool {
        random.random_bool(self.0)
    }
}

/// The numbers from 1 on, each once.
#[derive(Default)]
struct Values(u64);

impl Values {
    const fn next(&mut self) -> u64 {
        self.0 += 1;
        self.0
    }
}

/// Draws a setting of the run. Shrinking prefers the first one.
pub(crate) fn one_of<T: Copy, const N: usize>(test: &mut Test, settings: [T; N]) -> T {
    settings[usize::try_from(test.pick(N as u64)).expect("a number below `N` must fit")]
}
