//! Metrics, task lists, stall reports and placement.

mod exposition;
mod latencies;
mod metrics;
mod placement;
mod stalls;
mod tasks;
