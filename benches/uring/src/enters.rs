//! The number of `io_uring_enter` calls per operation, as counted by the runtime.

use samestep_bench_harness::Sample;

/// Adds the figure to `sample`, from the counts before and after it. Adds nothing if a count is missing.
pub(crate) fn with_enters(sample: Sample, before: Option<u64>, after: Option<u64>) -> Sample {
    let (Some(before), Some(after)) = (before, after) else { return sample };
    let enters = (after - before) as f64 / sample.operations as f64;
    sample.with(ENTERS, enters)
}

/// Name of the figure.
pub(crate) const ENTERS: &str = "enters";
