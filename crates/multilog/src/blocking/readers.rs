//! Reads for tasks, which must not block.

use std::sync::Arc;

use samestep_wal::openraft_log::{AnyError, Readers, any};

use super::MultiLog;
use super::backend::Files;
use super::threads::block_on;
use crate::driver::{Backend, Driver};
use crate::state::Limits;

impl MultiLog {
    /// Runs `read` on one of the threads that all logs share.
    pub(crate) async fn on_reader<T: Send + 'static>(
        &self,
        read: impl AsyncFnOnce(&Driver<Files>) -> T + Send + 'static,
    ) -> Result<T, AnyError> {
        self.driver().backend.check_owner().map_err(any)?;
        let readers = if let Some(readers) = self.owner.readers.get() {
            readers
        } else {
            let started = Readers::start("multilog-read").map_err(any)?;
            self.owner.readers.get_or_init(|| started)
        };
        let driver = Arc::clone(&self.owner.driver);
        readers.run(move || block_on(read(&driver))).await
    }

    pub(crate) fn limits(&self) -> Limits {
        self.driver().state().limits()
    }
}
