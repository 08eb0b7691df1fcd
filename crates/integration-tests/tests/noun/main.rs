//! Tests of the public interface.
#![expect(clippy::unwrap_used, reason = "a test that cannot continue must fail")]

mod alloc;
mod any;
mod deep;
mod machine;
mod nouns;
mod public;
mod vectors;
