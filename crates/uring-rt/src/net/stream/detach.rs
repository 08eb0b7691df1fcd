//! Takes the socket out of a stream, for another thread or runtime.

use std::net::TcpStream;
use std::rc::Rc;

use super::State;
use crate::net::cancelled;
use crate::sys::Sink;

impl State {
    /// Ends the operations in flight. Returns the socket and the bytes that were received in advance.
    pub(super) async fn detach(self: &Rc<Self>) -> Option<(TcpStream, Vec<u8>)> {
        self.push_held();
        self.until_sends(|| !self.has_bytes_in_flight()).await;
        let cancel = || {
            self.cancel_receive();
            self.cancel_writable();
        };
        cancel();
        cancelled(&self.core, self.until_quiet(), cancel).await;
        if self.receiving.has_failed() || self.check_no_gap().is_err() {
            return None;
        }
        self.push_held();
        let fd = self.fd.take()?.into_owned().expect("no operation may keep a quiet socket open");
        let mut unread = Vec::with_capacity(self.receiving.unread_bytes());
        Sink::over(&mut unread, |sink| Some(self.take_chunks(sink)))?.ok()?;
        self.notify_all();
        Some((fd.into(), unread))
    }
}
