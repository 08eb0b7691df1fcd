//! State machines that read a log, without I/O: scans and cursors.

pub(crate) mod chunk;
pub(crate) mod cursor;
pub(crate) mod prune_watermark;
pub(crate) mod scan;
pub(crate) mod segment_index;
pub(crate) mod sidecar;
pub(crate) mod span;
pub(crate) mod tail_cache;
pub(crate) mod truncations;
pub(crate) mod view_cache;
