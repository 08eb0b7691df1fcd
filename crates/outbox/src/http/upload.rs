//! Reads the bodies of requests within a limit of memory.

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes, HttpBody};
use axum::http::StatusCode;
use futures_util::StreamExt;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout};

use super::Failure;

/// The memory for large bodies, in bytes.
#[derive(Clone)]
pub(super) struct Uploads(Arc<Semaphore>);

/// A whole body.
pub(super) struct Upload {
    pub(super) bytes: Bytes,
    _permit: Option<OwnedSemaphorePermit>,
}

impl Uploads {
    pub(super) fn new() -> Self {
        Self(Arc::new(Semaphore::new(TOTAL_BYTES_MAX)))
    }

    /// Reads `body`. A large one first waits for memory for all of it, so that uploads cannot deadlock each other.
    pub(super) async fn read(&self, body: Body, bytes_max: usize) -> Result<Upload, Failure> {
        let announced = body.size_hint().upper().and_then(|bytes| usize::try_from(bytes).ok());
        let too_large = || {
            Failure(StatusCode::PAYLOAD_TOO_LARGE, format!("the body exceeds the limit of {bytes_max} bytes"))
        };
        let expected = announced.unwrap_or(bytes_max);
        if expected > bytes_max {
            // Many clients read no answer before they have sent their body, and a close would reset their connection.
            let rest = body.into_data_stream().take_while(|chunk| std::future::ready(chunk.is_ok()));
            tokio::spawn(timeout(PATIENCE_WHEN_FULL, rest.count()));
            return Err(too_large());
        }
        let (mut chunks, mut bytes, mut permit) = (body.into_data_stream(), Vec::new(), None);
        // The time and the length at the last progress.
        let mut progress = (Instant::now(), 0);
        loop {
            match timeout(PATIENCE_WHEN_FULL, chunks.next()).await {
                Ok(None) => return Ok(Upload { bytes: bytes.into(), _permit: permit }),
                Ok(Some(Ok(chunk))) if bytes.len() + chunk.len() > bytes_max => return Err(too_large()),
                Ok(Some(Ok(chunk))) => bytes.extend_from_slice(&chunk),
                Ok(Some(Err(_))) => {
                    return Err(Failure(
                        StatusCode::BAD_REQUEST,
                        "the body is incomplete: repeat the request".into(),
                    ));
                }
                Err(_silent) => {}
            }
            if bytes.len() - progress.1 > STEP_BYTES {
                if permit.is_none() {
                    let count = u32::try_from(expected).expect("the limit must be below 4 GiB");
                    permit = Arc::clone(&self.0).acquire_many_owned(count).await.ok();
                    bytes.reserve_exact(expected.saturating_sub(bytes.len()));
                }
                progress = (Instant::now(), bytes.len());
            }
            // A waiting upload takes all free permits.
            let is_in_the_way = permit.is_some() && self.0.available_permits() == 0;
            if progress.0.elapsed() >= if is_in_the_way { PATIENCE_WHEN_FULL } else { PATIENCE } {
                return Err(Failure(
                    StatusCode::REQUEST_TIMEOUT,
                    "the body has stalled: repeat the request".into(),
                ));
            }
        }
    }
}

const TOTAL_BYTES_MAX: usize = 64 << 20;
/// A body of up to this size needs no permit. A larger one must grow by as much within the patience.
const STEP_BYTES: usize = 16 << 10;
const PATIENCE: Duration = Duration::from_secs(60);
const PATIENCE_WHEN_FULL: Duration = Duration::from_secs(2);
