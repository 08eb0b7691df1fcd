//! The timeouts that watch the [`Activity`] of a connection or of an HTTP/2 stream.

use std::future::pending;
use std::pin::Pin;
use std::time::Duration;

use hyper::rt::{Sleep, Timer};
use samestep_provider_traits::{TcpStream, TimeProvider};

use super::activity::Activity;
use super::tcp::limit_silence;
use super::{FRAME_BYTES, GRACE};
use crate::hyper::{HyperSleep, HyperTimer};

/// hyper's timer for the heads of HTTP/1. It adds [`catch_up`] to each deadline.
pub(super) struct HeadTimer<T> {
    pub(super) timer: HyperTimer<T>,
    pub(super) head_timeout: Duration,
}

#[expect(clippy::disallowed_types, reason = "hyper's timer trait uses `Instant`")]
impl<T: TimeProvider> Timer for HeadTimer<T> {
    fn sleep(&self, duration: Duration) -> Pin<Box<dyn Sleep>> {
        self.sleep_until(self.now() + duration)
    }

    fn sleep_until(&self, deadline: std::time::Instant) -> Pin<Box<dyn Sleep>> {
        let deadline = self.timer.provider_time(deadline);
        let time = T::clone(&self.timer.time);
        let head_timeout = self.head_timeout;
        Box::pin(HyperSleep::new(async move {
            time.sleep_until(deadline).await;
            catch_up(&time, head_timeout).await;
        }))
    }

    fn now(&self) -> std::time::Instant {
        self.timer.now()
    }
}

/// Completes if the first request is late. hyper's timeout begins only when bytes have shown the protocol.
pub(super) async fn silence(time: &impl TimeProvider, head_timeout: Duration, activity: &Activity) {
    time.sleep(head_timeout).await;
    if !activity.has_request() {
        catch_up(time, head_timeout).await;
    }
    if activity.has_request() {
        pending::<()>().await;
    }
}

/// Lets the thread read the requests that have arrived before the end of `head_timeout`.
///
/// After a handler has blocked the thread, timers can fire before the waiting bytes are read. Each further handler that
/// blocks uses up only one of the steps.
async fn catch_up(time: &impl TimeProvider, head_timeout: Duration) {
    for _ in 0..CATCH_UP_STEPS {
        time.sleep((head_timeout / 4).min(CATCH_UP_MAX) / CATCH_UP_STEPS).await;
    }
}

/// Completes when the connection has waited for its client for `timeout`.
pub(super) async fn idle_connection(
    time: &impl TimeProvider,
    timeout: Option<Duration>,
    stream: &impl TcpStream,
    activity: &Activity,
) {
    let Some(timeout) = timeout else { return pending().await };
    time.sleep(timeout / IDLE_SAMPLES).await;
    // Short connections are spared these system calls.
    limit_silence(stream, timeout);
    while activity.sample_idle() <= IDLE_SAMPLES {
        time.sleep(timeout / IDLE_SAMPLES).await;
    }
}

/// Completes when an HTTP/2 stream has waited for its client for `timeout`. This takes one sample more than
/// [`idle_connection`], so that a client which has stalled as a whole loses its connection at once.
pub(super) async fn idle_stream(time: &impl TimeProvider, timeout: Option<Duration>, activity: &Activity) {
    let Some(timeout) = timeout else { return pending().await };
    let mut bytes_before = activity.body_bytes();
    loop {
        time.sleep(timeout / IDLE_SAMPLES).await;
        // The streams share one window and one socket, so this one may only be waiting for its turn.
        if activity.body_bytes() - bytes_before >= FRAME_BYTES as u64 {
            bytes_before = activity.body_bytes();
            activity.restart_idle();
        }
        if activity.sample_idle() > IDLE_SAMPLES + 1 {
            return;
        }
    }
}

/// Completes when no request was in flight for [`GRACE`]. hyper would wait for tunnels, for the rest of a head, and for
/// a client that ignores the `GOAWAY` of HTTP/2.
pub(super) async fn drained(time: &impl TimeProvider, activity: &Activity) {
    loop {
        let was_in_flight = activity.is_in_flight();
        time.sleep(if was_in_flight { DRAIN_INTERVAL } else { GRACE }).await;
        if !was_in_flight && !activity.is_in_flight() {
            return;
        }
    }
}

const CATCH_UP_MAX: Duration = Duration::from_secs(1);
const CATCH_UP_STEPS: u32 = 16;
/// The number of times that an activity is sampled per idle timeout.
const IDLE_SAMPLES: u32 = 4;
/// The time between two checks for requests in flight, during a shutdown.
const DRAIN_INTERVAL: Duration = Duration::from_millis(100);
