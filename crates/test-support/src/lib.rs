//! Code that the tests of this workspace share. The crate is not published.
//!
//! - [`skip`] and [`require!`] are the only way for a test to pass without running.
//! - [`is_long`], [`size`] and [`sizes`] choose between a sample and all cases.
//! - [`wait_until`] and [`HANG_TIMEOUT`] replace sleeps and deadlines.

#![deny(unsafe_code)]

#[cfg(feature = "browser")]
pub mod browser;
pub mod c;
pub mod child;
#[cfg(all(feature = "docker", target_os = "linux", target_arch = "x86_64"))]
pub mod docker;
#[cfg(unix)]
#[expect(unsafe_code, reason = "std cannot fork")]
pub mod fork;
pub mod histories;
#[cfg(all(feature = "kernel", target_os = "linux"))]
pub mod kernel;
#[cfg(feature = "lmdb")]
pub mod lmdb;
mod long;
mod mount;
mod network;
pub mod piers;
#[cfg(all(feature = "power", target_os = "linux"))]
pub mod power;
mod skip;
mod wait;

pub use long::{is_long, size, sizes};
pub use mount::Mount;
pub use network::dual_stack;
pub use skip::{Capability, Missing, skip};
pub use wait::{HANG_TIMEOUT, wait_until};

/// The value of an environment variable. An unset variable is empty.
#[expect(clippy::disallowed_methods, reason = "the environment selects the mode of the tests")]
fn variable(name: &str) -> String {
    std::env::var_os(name).unwrap_or_default().to_string_lossy().into_owned()
}
