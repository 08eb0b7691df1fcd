//! Seeds, forked by name.

use std::fmt;
use std::num::ParseIntError;
use std::str::FromStr;

use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The number from which all randomness in a run is derived. Runs with equal seeds draw equal random values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Seed(u64);

impl Seed {
    /// Creates a seed from any number. All numbers are equally good.
    pub const fn new(value: u64) -> Self {
        Self(value)
    }

    /// The seed as a number.
    pub const fn get(self) -> u64 {
        self.0
    }

    /// Derives the seed for one part of the program, which is called `name`.
    ///
    /// The result is XXH3-64 of `name`, keyed with this seed, and depends on nothing else. So if one part draws more
    /// random values than before, the other parts still draw the same ones.
    pub fn fork(self, name: &str) -> Self {
        Self(xxh3_64_with_seed(name.as_bytes(), self.0))
    }
}

impl fmt::Display for Seed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl FromStr for Seed {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        text.parse().map(Self)
    }
}

#[cfg(test)]
mod tests {
    use super::Seed;

    #[test]
    fn forks_depend_on_seed_and_name_alone() {
        let seed = Seed::new(7);
        assert_eq!(seed.fork("disk"), Seed::new(7).fork("disk"));
        assert_ne!(seed.fork("disk"), seed.fork("net"));
        assert_ne!(seed.fork("disk"), Seed::new(8).fork("disk"));
        assert_ne!(seed.fork(""), seed);
    }
}
