//! Small safe types that all other directories share, such as clocks, histograms, slots and kernel features.

pub(crate) mod affinity;
pub(crate) mod arena_info;
pub(crate) mod atomics;
pub(crate) mod budget;
pub(crate) mod clock;
pub(crate) mod contain;
pub(crate) mod features;
pub(crate) mod histogram;
pub(crate) mod latency_sampling;
pub(crate) mod preempt_flags;
pub(crate) mod slots;
pub(crate) mod wait_reason;
