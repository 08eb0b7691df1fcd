//! Searches in real processes. Each test starts its own binary as the program under test.
#![cfg(all(target_os = "linux", target_env = "gnu", target_arch = "x86_64"))]
#![expect(clippy::unwrap_used, reason = "a test may panic")]
#![expect(clippy::disallowed_types, clippy::disallowed_methods, reason = "the programs have planted sources")]

mod classes;
mod generated;
mod raw;
mod subject;
