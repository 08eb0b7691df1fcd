//! Tests of the public interface.
#![expect(clippy::disallowed_methods, reason = "the tests start processes and compare their ids")]

mod arguments;
mod boot;
mod comparators;
mod corruption;
mod crafted_pages;
mod driver;
mod epochs;
mod foreign_keys;
mod golden;
mod judge;
mod killed_reader;
mod links;
mod live_copy;
mod live_read;
mod locks;
mod mismatches;
mod other_platforms;
mod other_tables;
#[cfg(target_os = "linux")]
mod power;
mod read_errors;
