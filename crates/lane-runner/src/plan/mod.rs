//! The runs to make: their number, order and variation.

pub(crate) mod capabilities;
mod covering;
pub(crate) mod factor;
pub(crate) mod node;
pub(crate) mod schedule;
pub(crate) mod shard;
pub(crate) mod variation;
