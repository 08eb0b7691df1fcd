//! The operations on a cluster as a whole, and the readiness of a node.

mod founding;
mod handover;
mod members;
mod naming;
mod readiness;
