//! The configuration in a replay line: the date of its run, the number of the engine, and a hash of the test's definition.
//!
//! Every line runs on today's engine. The number only shows whether that engine wrote the line. Releases before 0.2.0
//! have bits of their hash in its place.

use super::date::Date;

/// The configuration in a new line, for the test whose description has this `hash`.
pub(crate) fn config(hash: u64, date: Date) -> u64 {
    with_date(ENGINE << HASH_BITS | hash & ((1 << HASH_BITS) - 1), date)
}

/// The date of a line, if it has one.
pub(crate) fn date_of(config: u64) -> Option<Date> {
    Date::from_digits((config >> 32) as u32)
}

/// Whether another engine wrote a line. The answer does not depend on the test, which may have changed too.
pub(crate) fn is_older(config: u64) -> bool {
    date_of(config).is_none() || (config & BELOW_DATE) >> HASH_BITS != ENGINE
}

/// Gives the configuration of a new line the date of a `saved` one, if that has a date.
pub(crate) fn with_date_of(config: u64, saved: Option<u64>) -> u64 {
    saved.and_then(date_of).map_or(config, |date| with_date(config, date))
}

fn with_date(config: u64, date: Date) -> u64 {
    u64::from(date.to_digits()) << 32 | config & BELOW_DATE
}

/// Raise it once in each release that changes a run of sim or of guest. It has three hexadecimal digits in a line.
const ENGINE: u64 = 10;
const HASH_BITS: u32 = 20;
const BELOW_DATE: u64 = 0xffff_ffff;
