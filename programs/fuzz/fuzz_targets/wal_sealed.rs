//! Uses arbitrary bytes as the files of a log, with corrected checksums, so that the code after the checksum tests is
//! reached.
#![no_main]

use libfuzzer_sys::fuzz_target;

#[path = "../../../crates/integration-tests/tests/wal/any_files.rs"]
#[expect(dead_code, reason = "the other target takes checksums as they are")]
mod any_files;
#[path = "../../../crates/wal/tests/support/mod.rs"]
mod support;

fuzz_target!(|data: &[u8]| any_files::survive(data, any_files::Checksums::Fixed));
