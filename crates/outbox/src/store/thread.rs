//! The thread that owns a store. All disk writes happen here, so no task blocks.

use std::path::PathBuf;
use std::sync::mpsc;
use std::thread::{self, JoinHandle};

use tokio::sync::oneshot;

use super::Store;
use crate::command::{Issuer, Request};
use crate::error::Error;

/// Sends work to the thread.
#[derive(Clone, Debug)]
pub(crate) struct StoreHandle(mpsc::Sender<Job>);

/// Dropping it ends the thread after the work that was sent, and waits for that.
#[derive(Debug)]
pub(crate) struct StoreThread {
    pub(crate) handle: StoreHandle,
    thread: Option<JoinHandle<()>>,
}

enum Job {
    /// Consecutive requests share a sync.
    Request(Request),
    Call(Box<dyn FnOnce(&mut Store) + Send>),
    Stop,
}

impl StoreThread {
    /// Opens a store on a new thread. Also returns the metadata of its snapshot.
    #[expect(clippy::disallowed_methods, reason = "the outbox is a driver, and drivers may start threads")]
    pub(crate) async fn open(
        directory: PathBuf,
        segment_bytes: u64,
        is_replica: bool,
        issuer: Issuer,
    ) -> Result<(Self, Vec<u8>), Error> {
        let (sender, jobs) = mpsc::channel();
        // The thread opens the store, because that blocks, and reports the result here.
        let (report, opened) = oneshot::channel();
        let thread = thread::Builder::new().name("samestep-outbox".into()).spawn(move || {
            match Store::open(directory, segment_bytes, is_replica) {
                Ok((store, metadata)) => {
                    let _caller_may_be_gone = report.send(Ok(metadata));
                    serve(store, &jobs, issuer);
                }
                Err(error) => drop(report.send(Err(error))),
            }
        });
        let thread = Some(thread.map_err(|error| Error::io("start a thread", error))?);
        let this = Self { handle: StoreHandle(sender), thread };
        Ok((this, opened.await.unwrap_or(Err(Error::Closed))?))
    }

    /// Forgets the thread, in a forked child that lacks it.
    pub(crate) fn abandon(&mut self) {
        std::mem::forget(self.thread.take());
        // The parent's thread may have held a lock of the channel.
        std::mem::forget(std::mem::replace(&mut self.handle.0, mpsc::channel().0));
    }
}

impl Drop for StoreThread {
    fn drop(&mut self) {
        let _thread_may_be_gone = self.handle.0.send(Job::Stop);
        let _may_have_panicked = self.thread.take().map(JoinHandle::join);
    }
}

impl StoreHandle {
    /// If the thread is gone, drops the request, which its caller notices.
    pub(crate) fn submit(&self, request: Request) {
        let _thread_may_be_gone = self.0.send(Job::Request(request));
    }

    pub(crate) async fn call<T: Send + 'static>(
        &self,
        call: impl FnOnce(&mut Store) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let (reply, outcome) = oneshot::channel();
        let _thread_may_be_gone = self.0.send(Job::Call(Box::new(|store| drop(reply.send(call(store))))));
        outcome.await.unwrap_or(Err(Error::Closed))
    }

    /// Like [`Self::call`], for a call that does not matter once the thread is gone.
    #[cfg(feature = "openraft")]
    pub(crate) async fn run(&self, call: impl FnOnce(&mut Store) + Send + 'static) {
        let call = |store: &mut Store| {
            call(store);
            Ok(())
        };
        let _thread_may_be_gone = self.call(call).await;
    }
}

fn serve(mut store: Store, jobs: &mpsc::Receiver<Job>, issuer: Issuer) {
    loop {
        let mut group = Vec::new();
        let mut next = jobs.recv().ok().or(Some(Job::Stop));
        // The requests hold permits, so the group is bounded.
        while let Some(Job::Request(request)) = next {
            group.push(request);
            next = jobs.try_recv().ok();
        }
        if !group.is_empty() {
            store.serve(group, issuer);
            if store.wants_checkpoint()
                && let Err(error) = store.checkpoint_embedded()
            {
                tracing::warn!(error = error.chain(), "outbox cannot write a snapshot, so its log grows");
            }
        }
        if let Err(error) = store.contain_corruption() {
            tracing::warn!(
                error = error.chain(),
                "outbox cannot seal a corrupt segment, so it may not open again"
            );
        }
        match next {
            Some(Job::Call(call)) => call(&mut store),
            // Each subscription keeps the outbox alive, so none is left to notice this failure.
            Some(_) => return store.fail(Error::Closed),
            None => {}
        }
    }
}
