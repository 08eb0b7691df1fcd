//! The parts of a snapshot of Vere's memory that can be read without Vere.

pub(super) mod event;
pub(super) mod heap;
pub(super) mod image;
