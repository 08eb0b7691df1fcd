//! A mirror of the replay types of [`samestep_lmdb_log`], kept for compatibility.
//!
//! These types drive a [`Machine`](crate::Machine) from any source of events. They are also exported at the crate's
//! root and in [`play`](crate::play), whose replay of a pier returns a [`Replay`].
//!
//! In new code, use [`samestep_lmdb_log::Replay`]. [`AsStateMachine`](crate::machine::AsStateMachine) adapts a
//! `Machine` to it.

#[doc(inline)]
pub use crate::play::{Replay, ReplayError, ReplayOptions};
