//! Reports of a stalled event loop.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use samestep_provider_traits::Providers;
use samestep_uring_rt::{Latency, Runtime, Shares, StallDetection, StallReport, TaskGroup};

use crate::machine::{Machine, builders};

/// Computes until `stop` is set, which it checks rarely. Panics after some minutes at most.
#[inline(never)]
fn compute_for_long(stop: &AtomicBool) -> u64 {
    let mut number = 88_172_645_463_325_252_u64;
    for _ in 0..2_000_000 {
        let mut left = 50_000;
        while left > 0 {
            number ^= number << 13;
            number ^= number >> 7;
            number ^= number << 17;
            left -= 1;
        }
        if stop.load(Ordering::Relaxed) {
            return number;
        }
    }
    panic!("no report in {number} steps")
}

/// Sends the first report that finds `task` in [`compute_for_long`] to the channel, and sets the flag. On a busy
/// machine there are other reports, too: any code stalls while its thread is preempted.
fn detection(task: &'static str) -> (StallDetection, mpsc::Receiver<StallReport>, Arc<AtomicBool>) {
    let (reports, for_reports) = mpsc::channel();
    let stop = Arc::new(AtomicBool::new(false));
    let stops = Arc::clone(&stop);
    let start = compute_for_long as *const () as usize;
    let detection = StallDetection::longer_than(Duration::from_millis(20)).reports_per_minute(u32::MAX);
    let detection = detection.on_stall(move |report| {
        let is_inside = report.stack.iter().any(|frame| (start..start + 4096).contains(&frame.address));
        let is_task = report.task.as_ref().is_some_and(|(name, _)| name == task);
        if is_inside && is_task && !stops.swap(true, Ordering::Relaxed) {
            reports.send(report.clone()).unwrap();
        }
    });
    (detection, for_reports, stop)
}

#[test]
fn stalled_task_is_reported_with_its_stack() {
    for builder in builders() {
        let root = tempfile::tempdir().unwrap();
        let (detection, reports, stop) = detection("spins");
        let runtime: Runtime = builder.stall_detection(detection).build().unwrap();
        let world = runtime.providers(root.path(), 1).unwrap();
        let tasks = world.task().clone();
        let bulk = tasks.create_queue("bulk", TaskGroup::ROOT, Shares::default(), Latency::NotImportant);
        runtime.block_on(async {
            let spins = tasks.spawn_into(bulk, "spins", async move { compute_for_long(&stop) });
            assert_ne!(spins.await.unwrap(), 0);
        });
        let report = reports.recv().unwrap();
        assert_eq!(report.task, Some(("spins".into(), "bulk".into())), "{report}");
        assert!(report.lasts >= Duration::from_millis(20), "{report}");
        let start = compute_for_long as *const () as usize;
        let this = std::env::current_exe().unwrap();
        let (file, offset) = report.stack[0].file.clone().unwrap();
        assert!(file == this.to_str().unwrap() && offset < start, "{report}");
        if cfg!(feature = "stall-symbols") {
            let is_named = |name: &String| name.contains("compute_for_long");
            assert!(report.stack.iter().flat_map(|frame| &frame.functions).any(is_named), "{report}");
        }
        assert!(runtime.stats().stalls > 0);
        runtime.shutdown().unwrap();
    }
}

/// The future of `block_on` is reported, too, and continues after the signal.
#[test]
fn stalled_block_on_future_is_reported() {
    for builder in builders() {
        let (detection, reports, stop) = detection("program");
        let runtime: Runtime = builder.stall_detection(detection).build().unwrap();
        assert_ne!(runtime.block_on(async { compute_for_long(&stop) }), 0);
        assert_eq!(reports.recv().unwrap().task, Some(("program".into(), "default".into())));
    }
}

/// A signal that already has a handler is refused.
#[test]
fn a_signal_that_is_handled_is_refused() {
    // Rust's own handler reports stack overflows.
    let segmentation_fault = 11;
    let detection = StallDetection::longer_than(Duration::from_secs(1)).signal(segmentation_fault);
    let refused = Machine::Threads.builder().stall_detection(detection).build().unwrap_err();
    let source = std::error::Error::source(&refused).unwrap().to_string();
    assert_eq!(source, "signal 11 already has a handler: choose another with `StallDetection::signal`");
}
