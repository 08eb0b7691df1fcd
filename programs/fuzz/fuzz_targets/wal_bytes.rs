//! Verifies, opens and reads arbitrary bytes as the files of a log. They give findings and errors, and never a panic.
#![no_main]

use libfuzzer_sys::fuzz_target;

#[path = "../../../crates/integration-tests/tests/wal/any_files.rs"]
mod any_files;
#[path = "../../../crates/wal/tests/support/mod.rs"]
mod support;

fuzz_target!(|data: &[u8]| any_files::survive(data, any_files::Checksums::AsTheyAre));
