//! Overwrites bytes of a valid log. It is then refused, or has its contents after one of its calls, and never causes
//! a panic.
#![no_main]
#![expect(clippy::unwrap_used, reason = "the log that is patched is good")]

use libfuzzer_sys::fuzz_target;

#[path = "../../../crates/wal/tests/support/model.rs"]
#[expect(dead_code, reason = "the tests of crashes use more of it")]
mod model;
#[path = "../../../crates/integration-tests/tests/wal/patched.rs"]
mod patched;
#[path = "../../../crates/wal/tests/support/sample.rs"]
#[expect(dead_code, reason = "other corruption is tested elsewhere")]
mod sample;
#[path = "../../../crates/wal/tests/support/mod.rs"]
mod support;

fuzz_target!(|data: &[u8]| patched::survive(data));
