//! The work below HTTP: a limit on the silence of a client, and a close without a reset.

use std::task::{Context, Poll, Waker};
use std::time::Duration;

use samestep_provider_traits::{TcpStream, TimeProvider};

use super::GRACE;
use super::activity::Activity;

/// Lets TCP end the connection if the client acknowledges nothing for `timeout`, whether or not bytes wait for it.
pub(super) fn limit_silence(stream: &impl TcpStream, timeout: Duration) {
    stream.set_keep_alive(Some(timeout));
    stream.set_user_timeout(timeout);
}

/// Whether the client has sent bytes after the last request, such as pipelined requests. Discards the first of them.
pub(super) fn has_unread_bytes(stream: &impl TcpStream) -> bool {
    // For a shorter buffer, uring-rt does not ask the kernel at once.
    let mut buf = Vec::with_capacity(DISCARD_BYTES);
    let received = stream.poll_recv(&mut Context::from_waker(Waker::noop()), &mut buf);
    matches!(received, Some(Poll::Ready(Ok(1..))))
}

/// A lingering close: ends the sending side, and discards bytes until the client closes or stays silent.
///
/// A closed socket answers each byte with a reset, which destroys the response that the client has not read yet. An
/// HTTP/2 client sends window updates while it reads. An HTTP/1 client may still send a body that no handler wanted.
pub(super) async fn linger(stream: &impl TcpStream, activity: &Activity, time: &impl TimeProvider) {
    let silence_max = if activity.is_http2() {
        let unread_bytes_max = activity.response_bytes().min(BUFFERED_BYTES_MAX);
        GRACE + Duration::from_secs(unread_bytes_max / SLOW_BYTES_PER_SECOND)
    } else {
        GRACE
    };
    let discard = async {
        let _ = stream.shutdown().await;
        let mut buf = Vec::with_capacity(DISCARD_BYTES);
        while let Ok((Ok(1..), used)) = time.timeout(silence_max, stream.read(buf)).await {
            buf = used;
        }
    };
    let _ = time.timeout(silence_max.max(UPLOAD_TIME_MAX), discard).await;
}

/// About the sum of Linux's largest default buffers for sending and receiving.
const BUFFERED_BYTES_MAX: u64 = 8 << 20;
/// The slowest client that gets the end of an HTTP/2 response for certain.
const SLOW_BYTES_PER_SECOND: u64 = 32 * 1024;
/// The time for which an unwanted body is discarded.
const UPLOAD_TIME_MAX: Duration = Duration::from_secs(30);
const DISCARD_BYTES: usize = 4096;
