//! Tests of the public interface.

#[cfg(feature = "vere")]
mod genuine;
#[cfg(feature = "ipc")]
mod ipc;
#[cfg(feature = "vere")]
mod kernel;
#[cfg(feature = "vere")]
mod play;
#[cfg(feature = "vere")]
mod vere;
