//! The limits that all clients of a server share: descriptors, and the memory of requests that wait.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use samestep_provider_traits::{TcpListener, TcpStream, TimeProvider};

use crate::Error;

/// One client's share of the limits. It can move to another thread.
#[derive(Debug, Default)]
pub struct Permit {
    /// The sum of `input_bytes` over all clients.
    total_bytes: Arc<AtomicUsize>,
    input_bytes: usize,
}

/// Passes each new connection to `start`, unless `clients_max` permits exist. It never returns.
pub async fn accept<L: TcpListener>(
    time: &impl TimeProvider,
    listener: L,
    clients_max: usize,
    mut start: impl AsyncFnMut(L::Stream, Permit),
) {
    let total_bytes = Arc::default();
    loop {
        match listener.accept().await {
            Ok((stream, _)) if Arc::strong_count(&total_bytes) > clients_max => {
                let _may_have_left = stream.write_all("-ERR max number of clients reached\r\n").await;
                let _frees_the_descriptor = stream.close().await;
            }
            Ok((stream, _)) => {
                start(stream, Permit { total_bytes: Arc::clone(&total_bytes), input_bytes: 0 }).await;
            }
            // For example, the system has no free descriptor for a moment.
            Err(_) => time.sleep(Duration::from_millis(100)).await,
        }
    }
}

/// Raises the limit of open files, and returns the number of clients that fit beside the descriptors that `reserve`
/// wants for that limit.
#[cfg(target_os = "linux")]
pub fn clients_max(reserve: impl FnOnce(usize) -> usize) -> Result<usize, Error> {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

    let hard = getrlimit(Resource::Nofile).maximum;
    let _may_be_refused = setrlimit(Resource::Nofile, Rlimit { current: hard, maximum: hard });
    let limit = usize::try_from(getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX))?;
    let reserved = reserve(limit);
    let spare = limit.checked_sub(reserved).filter(|spare| *spare > 0);
    Ok(spare
        .ok_or(format!("the limit of open files is {limit}: raise it above {reserved} with ulimit -n"))?)
}

impl Permit {
    /// Accounts for the size of this client's input. After an error, the connection must end.
    pub(crate) fn hold(&mut self, bytes: usize) -> Result<(), Error> {
        // An ordinary request is free, so that the shards share no cache line, and no greedy client can get it refused.
        let bytes = bytes.saturating_sub(FREE_BYTES);
        let before = std::mem::replace(&mut self.input_bytes, bytes);
        if bytes < before {
            self.total_bytes.fetch_sub(before - bytes, Ordering::Relaxed);
        } else if bytes > before {
            let others = self.total_bytes.fetch_add(bytes - before, Ordering::Relaxed) - before;
            // A client gets at most half of what the others have left.
            if 2 * bytes + others > TOTAL_BYTES_MAX {
                return Err("the client sends too many requests before it reads a reply".into());
            }
        }
        Ok(())
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.total_bytes.fetch_sub(self.input_bytes, Ordering::Relaxed);
    }
}

const FREE_BYTES: usize = 32 << 10;
const TOTAL_BYTES_MAX: usize = 512 << 20;
