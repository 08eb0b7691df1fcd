//! Reads and writes of streams.

use std::io::ErrorKind;
use std::task::{Poll, Waker};

use super::connection::{Connection, EndId, SegmentKind, Side, TcpState, Writing};
use crate::kernel::fault_log::FaultFamily;
use crate::kernel::{Kernel, Wait};
use crate::net::link::LinkFault;
use crate::net::tcp::sender::Sender;
use crate::net::{NetDue, Network};
use crate::random::choice::ChoiceFamily;

impl Network {
    /// Passes arrived bytes to `take`, which gets at least one byte and returns the number it took, at most `len_max`.
    /// Returns 0 at the end of the stream, or if `len_max` is 0.
    ///
    /// If no bytes have arrived, registers the waker that `waker` returns. If it returns `None`, the caller must call
    /// [`Self::wait_to_read`].
    ///
    /// # Errors
    ///
    /// The error that the end failed with; `NotConnected` if it was closed.
    pub(crate) fn read<E: From<NetDue>>(
        &mut self,
        kernel: &mut Kernel<E>,
        end: EndId,
        len_max: usize,
        take: impl FnOnce(&[u8]) -> usize,
        waker: impl FnOnce() -> Option<Waker>,
    ) -> Poll<Result<usize, ErrorKind>> {
        let Some(mut connection) = self.connections.get_mut(end.connection) else {
            return Poll::Ready(Err(ErrorKind::NotConnected));
        };
        let mut most = match readable(connection, end.side, len_max) {
            Poll::Ready(Ok(most)) if most > 0 => most,
            Poll::Pending => {
                if let Some(waker) = waker() {
                    kernel.progress.wait_for_data(connection.end(end.side).node);
                    connection.wait_to_read(kernel, end.side, waker);
                }
                return Poll::Pending;
            }
            over @ Poll::Ready(_) => return over,
        };
        if self.settings.chaos.is_on {
            most = match self.read_faults(kernel, end, most) {
                Ok(most) => most,
                Err(kind) => return Poll::Ready(Err(kind)),
            };
            connection = self.connections.get_mut(end.connection).expect("the connection must still exist");
        }
        let writer = end.side.other();
        let flow = connection.flow_mut(writer);
        let count = take(&flow.readable()[..most]);
        flow.advance(count);
        if connection.end(writer).writer.is_some() {
            self.send_window_update(kernel, end.other());
        }
        Poll::Ready(Ok(count))
    }

    /// Wakes `waker` when there may be bytes to read, or when an attempt to connect has ended.
    pub(crate) fn wait_to_read<E>(&mut self, kernel: &mut Kernel<E>, end: EndId, waker: Waker) {
        match self.connections.get_mut(end.connection) {
            Some(connection) if connection.end(end.side).is_owned => {
                connection.wait_to_read(kernel, end.side, waker);
            }
            _ => kernel.wake(Some(waker)),
        }
    }

    /// The error that `end` has failed with. The wait has no event, so it changes no run in which the end does not fail.
    pub(crate) fn poll_failure<E>(
        &mut self,
        kernel: &mut Kernel<E>,
        end: EndId,
        waker: Waker,
    ) -> Poll<ErrorKind> {
        let Some(connection) = self.connections.get_mut(end.connection) else { return Poll::Pending };
        let (state, flow) = connection.receiver_and_flow(end.side.other());
        kernel.discard(if flow.has_ended { state.reader.replace(waker) } else { Some(waker) });
        if let TcpState::Failed(kind) = state.tcp_state { Poll::Ready(kind) } else { Poll::Pending }
    }

    /// Applies faults to a read of `count` bytes, and returns how many it may still return.
    fn read_faults<E: From<NetDue>>(
        &mut self,
        kernel: &mut Kernel<E>,
        end: EndId,
        count: usize,
    ) -> Result<usize, ErrorKind> {
        let connection = self.connections.get(end.connection).expect("the connection must exist");
        if connection.is_stable || connection.end(end.side).keeps_input {
            return Ok(count);
        }
        let state = connection.end(end.side);
        let (node, link, number) = (state.node, state.link, connection.number);
        let link_in = connection.end(end.side.other()).link;
        self.roll_close(kernel, end)?;
        self.roll_clog(kernel, end.other(), link);
        let chaos = &self.settings.chaos;
        let site = link_in.site(LinkFault::PartialRead);
        let most = part_of(kernel, site, chaos.partial_read, chaos.partial_read_max, count);
        if most < count {
            kernel.fault(FaultFamily::PartialRead, Some(node), || {
                format!("connection {number}: {most} of {count} bytes")
            });
        }
        Ok(most)
    }

    /// Sends bytes from the front of `bytes`, and returns how many: at least one, unless `bytes` is empty. If the
    /// window is full, wakes `waker` when there is space.
    ///
    /// # Errors
    ///
    /// `BrokenPipe` if the stream was ended, the error that the end failed with, or `NotConnected` if it was closed.
    #[cold]
    pub(crate) fn write<E: From<NetDue>>(
        &mut self,
        kernel: &mut Kernel<E>,
        end: EndId,
        bytes: &[u8],
        waker: impl FnOnce() -> Waker,
    ) -> Poll<Result<usize, ErrorKind>> {
        let written = self.try_write(kernel, end, bytes);
        if written.is_pending()
            && let Some(connection) = self.connections.get_mut(end.connection)
        {
            connection.wait_to_write(kernel, end.side, waker());
        }
        written
    }

    /// Like [`Self::write`], but registers no waker. A waker that is already registered stays.
    #[inline(never)]
    pub(crate) fn try_write<E: From<NetDue>>(
        &mut self,
        kernel: &mut Kernel<E>,
        end: EndId,
        bytes: &[u8],
    ) -> Poll<Result<usize, ErrorKind>> {
        self.try_write_inline(kernel, end, bytes)
    }

    /// Like [`Self::try_write`], but inlined into the caller of most writes.
    #[expect(clippy::inline_always, reason = "a few instructions that run for every message")]
    #[inline(always)]
    pub(crate) fn try_write_inline<E: From<NetDue>>(
        &mut self,
        kernel: &mut Kernel<E>,
        end: EndId,
        bytes: &[u8],
    ) -> Poll<Result<usize, ErrorKind>> {
        let Some(mut connection) = self.connections.get_mut(end.connection) else {
            return Poll::Ready(Err(ErrorKind::NotConnected));
        };
        let gets_updates = self.is_undisturbed || {
            let return_link = &self.links[connection.end(end.side).link_in];
            !return_link.is_closed() && !return_link.is_held
        };
        let len_max = match window_space(connection, end.side, gets_updates, self.settings.limits.window) {
            Err(kind) => return Poll::Ready(Err(kind)),
            Ok(_) if bytes.is_empty() => return Poll::Ready(Ok(0)),
            Ok(0) => return Poll::Pending,
            Ok(len_max) => len_max,
        };
        let mut count = len_max.min(bytes.len());
        if self.settings.chaos.is_on || self.send_faults.is_some() {
            if self.send_faults.is_some() && self.send_with_fault(kernel, end, &bytes[..count]) {
                return Poll::Ready(Ok(count));
            }
            count = match self.write_faults(kernel, end, count) {
                Ok(count) => count,
                Err(kind) => return Poll::Ready(Err(kind)),
            };
            connection = self.connections.get_mut(end.connection).expect("the connection must still exist");
        }
        let sender = Sender {
            links: &mut self.links,
            settings: &self.settings,
            messages_sent: &mut self.messages_sent,
        };
        sender.send(kernel, connection, end, SegmentKind::Data, &bytes[..count]);
        Poll::Ready(Ok(count))
    }

    /// Applies faults to a write of `count` bytes, and returns how many it may still accept.
    fn write_faults<E: From<NetDue>>(
        &mut self,
        kernel: &mut Kernel<E>,
        end: EndId,
        count: usize,
    ) -> Result<usize, ErrorKind> {
        let connection = self.connections.get(end.connection).expect("the connection must exist");
        let state = connection.end(end.side);
        let (node, link, number) = (state.node, state.link, connection.number);
        self.roll_partition(kernel, link);
        let connection = self.connections.get(end.connection).expect("the connection must still exist");
        if connection.is_stable {
            return Ok(count);
        }
        self.roll_close(kernel, end)?;
        self.roll_clog(kernel, end, link);
        let chaos = &self.settings.chaos;
        let site = link.site(LinkFault::PartialWrite);
        let most = part_of(kernel, site, chaos.partial_write, chaos.partial_write_max, count);
        if most < count {
            kernel.fault(FaultFamily::PartialWrite, Some(node), || {
                format!("connection {number}: {most} of {count} bytes")
            });
        }
        Ok(most)
    }

    /// Ends the stream to the peer, after all written bytes.
    ///
    /// # Errors
    ///
    /// The error that the end failed with; `NotConnected` if it was closed.
    pub(crate) fn shutdown<E: From<NetDue>>(
        &mut self,
        kernel: &mut Kernel<E>,
        end: EndId,
    ) -> Result<(), ErrorKind> {
        let connection = self.connections.get(end.connection).ok_or(ErrorKind::NotConnected)?;
        match connection.end(end.side) {
            state if !state.is_owned => Err(ErrorKind::NotConnected),
            state => {
                if let TcpState::Failed(kind) = state.tcp_state {
                    return Err(kind);
                }
                self.send_fin(kernel, end);
                Ok(())
            }
        }
    }

    /// Schedules the window update that wakes the waiting writer of `flow`. If the link back to the writer is closed or
    /// held, the update is sent when the link opens.
    pub(crate) fn send_window_update<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, flow: EndId) {
        let Some(connection) = self.connections.get_mut(flow.connection) else { return };
        let return_link = connection.end(flow.side.other()).link;
        let link = &mut self.links[return_link];
        let state = connection.flow_mut(flow.side);
        if state.window.is_some() || link.is_closed() || link.is_held {
            return;
        }
        let nanos = link.transit(&mut kernel.choices, &self.settings, kernel.now, 0);
        state.window = Some(kernel.schedule(nanos, NetDue::Window(flow).into()));
    }

    /// Wakes the writer, because there is space.
    pub(crate) fn window_opened<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, flow: EndId) {
        let Some(connection) = self.connections.get_mut(flow.connection) else { return };
        connection.flow_mut(flow.side).window = None;
        let link = &self.links[connection.end(flow.side.other()).link];
        // If the link was closed in the meantime, the update is sent again when the link opens.
        if !link.is_closed() && !link.is_held {
            kernel.wake(connection.end_mut(flow.side).writer.take());
        }
    }
}

impl Connection {
    /// Wakes `waker` when the end at `side` has something to read, or when its attempt to connect has ended. The end
    /// must have an owner.
    #[expect(clippy::inline_always, reason = "a few instructions that run for every message")]
    #[inline(always)]
    fn wait_to_read<E>(&mut self, kernel: &mut Kernel<E>, side: Side, waker: Waker) {
        let connection = self.number;
        let state = self.end_mut(side);
        kernel.wait(match state.tcp_state {
            TcpState::Connecting => Wait::Connect { connection },
            _ => Wait::Read { connection },
        });
        kernel.discard(state.reader.replace(waker));
    }

    /// Wakes `waker` when the end at `side` can write. The end must have an owner.
    fn wait_to_write<E>(&mut self, kernel: &mut Kernel<E>, side: Side, waker: Waker) {
        kernel.wait(Wait::Write { connection: self.number });
        kernel.discard(self.end_mut(side).writer.replace(waker));
    }
}

/// The number of bytes that the end at `side` can read now, at most `len_max`; 0 at the end of the stream.
fn readable(connection: &Connection, side: Side, len_max: usize) -> Poll<Result<usize, ErrorKind>> {
    let state = connection.end(side);
    if !state.is_owned {
        return Poll::Ready(Err(ErrorKind::NotConnected));
    }
    if len_max == 0 {
        return Poll::Ready(Ok(0));
    }
    let flow = connection.flow(side.other());
    let has_input = flow.arrived > 0 || flow.has_ended;
    if let TcpState::Failed(kind) = state.tcp_state
        && !(state.keeps_input && has_input)
    {
        return Poll::Ready(Err(kind));
    }
    if !has_input {
        return Poll::Pending;
    }
    Poll::Ready(Ok(flow.arrived.min(len_max)))
}

/// The free space in the window of the flow that the end at `side` writes. `gets_updates` is whether window updates
/// from the reader arrive.
fn window_space(
    connection: &mut Connection,
    side: Side,
    gets_updates: bool,
    window: usize,
) -> Result<usize, ErrorKind> {
    let state = connection.end(side);
    if !state.is_owned {
        return Err(ErrorKind::NotConnected);
    }
    if let TcpState::Failed(kind) = state.tcp_state {
        return Err(kind);
    }
    let flow = connection.flow_mut(side);
    if flow.writing != Writing::On {
        return Err(ErrorKind::BrokenPipe);
    }
    // While the writer does not wait, it gets window updates without delay. Over a closed link, it gets none.
    if gets_updates {
        flow.credited = flow.read_offset;
    }
    let outstanding = usize::try_from(flow.outstanding()).unwrap_or(usize::MAX);
    Ok(window.saturating_sub(outstanding))
}

/// The number of bytes, out of `count`, that an operation moves. If `chance` makes it partial, that is 1 to `most`.
fn part_of<E>(
    kernel: &mut Kernel<E>,
    site: u32,
    chance: crate::random::choice::Chance,
    most: u64,
    count: usize,
) -> usize {
    if count < 2 || !kernel.choices.happens(ChoiceFamily::Network, site, chance) {
        return count;
    }
    let most = usize::try_from(most).unwrap_or(usize::MAX).min(count - 1);
    let fewer = kernel.choices.pick(ChoiceFamily::Network, site, most as u64);
    // The default outcome is the longest part.
    most - usize::try_from(fewer).expect("a length must fit into a `usize`")
}
