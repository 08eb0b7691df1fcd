//! Embedded stores. Each element of the set is a key, whose value is padding.

mod fjall;

use std::hash::{BuildHasher, RandomState};

use samestep_sim::Test;
use samestep_workloads::oracle::Set;
use samestep_workloads::{Client, Fallible, Workload};

pub(crate) use self::fjall::{Fjall2, Fjall3};
use crate::run::{CHAOS_TIME, Settings};

pub(crate) fn define<C: Client<Set> + Clone + Send>(test: &mut Test, settings: Settings) {
    settings.add_faults(test, CHAOS_TIME);
    Workload::new(Set::new()).embedded::<C>(test, "store");
}

pub(crate) fn decode(key: &[u8]) -> Fallible<u64> {
    Ok(u64::from_be_bytes(key.try_into()?))
}

/// A value of up to 4 KiB. Short ones are more frequent.
pub(crate) fn padding() -> Vec<u8> {
    vec![b'.'; 1 + random(1 << random(13))]
}

/// A number below `bound` from the program's seed.
fn random(bound: usize) -> usize {
    RandomState::new().hash_one(()) as usize % bound
}
