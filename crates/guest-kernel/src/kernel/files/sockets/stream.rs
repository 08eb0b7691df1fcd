//! The bytes of TCP and Unix connections.

use std::collections::VecDeque;
use std::ops::Range;

use super::info::TcpState;
use super::{Address, Family, Received, Socket, State};
use crate::kernel::files::{FileId, Files, Kind, ready, take_bytes};
use crate::wire::{Errno, Handle, Operation, Outcome};

/// One end. It holds the bytes that it will read.
#[derive(Debug)]
pub(super) struct Connection {
    pub(super) peer_address: Address,
    peer: Peer,
    pub(super) received: VecDeque<u8>,
    /// Number of bytes that were read.
    taken: usize,
    /// The parts of `received` beyond which no read goes.
    messages: VecDeque<Message>,
    /// Why no more bytes will come.
    end: Option<End>,
    can_read: bool,
    can_write: bool,
    /// Whether this end has ended its stream before the peer.
    has_shut_down_first: bool,
}

/// A packet of `SOCK_SEQPACKET`, or the bytes that came with the files of `SCM_RIGHTS`.
#[derive(Debug)]
struct Message {
    /// Offsets from the start of the stream.
    bytes: Range<usize>,
    files: Vec<FileId>,
}

#[derive(Debug)]
enum Peer {
    Local(FileId),
    Remote(Remote),
    /// A socket of this kernel that was closed.
    Closed,
}

#[derive(Debug)]
struct Remote {
    handle: Handle,
    /// Whether the node has a request for more bytes.
    is_receiving: bool,
    /// Bytes that the node has not sent yet.
    unsent: usize,
    /// Whether a call waits for `unsent` to shrink, and is counted in `Network::full_connections`.
    is_full: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    Finished,
    Reset,
    /// A reset by the simulator's keep-alive, which the program did not ask for.
    KeepAlive,
}

impl Connection {
    pub(super) fn local(peer: FileId, peer_address: Address) -> Self {
        Self::new(Peer::Local(peer), peer_address)
    }

    pub(super) fn remote(handle: Handle, peer_address: Address) -> Self {
        Self::new(
            Peer::Remote(Remote { handle, is_receiving: false, unsent: 0, is_full: false }),
            peer_address,
        )
    }

    fn new(peer: Peer, peer_address: Address) -> Self {
        let (received, messages) = (VecDeque::new(), VecDeque::new());
        Self {
            peer_address,
            peer,
            received,
            taken: 0,
            messages,
            end: None,
            can_read: true,
            can_write: true,
            has_shut_down_first: false,
        }
    }

    /// Makes the last `count` bytes a message, unless they are one.
    fn last_message(&mut self, count: usize) -> &mut Message {
        let end = self.taken + self.received.len();
        if self.messages.back().is_none_or(|message| message.bytes.end != end) {
            self.messages.push_back(Message { bytes: end - count..end, files: Vec::new() });
        }
        self.messages.back_mut().expect("a message was just added")
    }

    /// Reads the next bytes, up to the end of the next message. The rest of a packet is dropped.
    fn take(&mut self, buffer: &mut [u8], is_peek: bool, has_boundaries: bool) -> Received {
        let limit = self.messages.front().map_or(usize::MAX, |message| message.bytes.end - self.taken);
        let free_space = buffer.len().min(limit);
        let count = take_bytes(&mut self.received, &mut buffer[..free_space], is_peek);
        let length = if has_boundaries && !self.messages.is_empty() { limit } else { count };
        let mut files = Vec::new();
        if !is_peek {
            self.received.drain(..length - count);
            self.taken += length;
            if self.messages.front().is_some_and(|message| message.bytes.start < self.taken) {
                files = self.messages.pop_front().map_or(files, |message| message.files);
            }
        }
        Received { count, length, files, ..Received::default() }
    }

    /// The files that were passed to this end, and not received.
    pub(super) fn into_files(self) -> impl Iterator<Item = FileId> {
        self.messages.into_iter().flat_map(|message| message.files)
    }

    pub(super) fn handle(&self) -> Option<Handle> {
        if let Peer::Remote(remote) = &self.peer { Some(remote.handle) } else { None }
    }

    pub(super) fn awaits_node(&self) -> bool {
        matches!(&self.peer, Peer::Remote(remote) if remote.is_receiving || remote.unsent > 0)
    }

    pub(super) fn unsent_bytes(&self) -> usize {
        if let Peer::Remote(remote) = &self.peer { remote.unsent } else { 0 }
    }

    pub(super) fn tcp_state(&self) -> TcpState {
        match (self.end, self.can_write) {
            (None, true) => TcpState::Established,
            (None, false) => TcpState::FinWait2,
            (Some(End::Finished), true) => TcpState::CloseWait,
            (Some(_), _) => TcpState::Close,
        }
    }

    /// Whether a close would end the connection in order, and this end would have sent the first FIN.
    pub(super) fn closes_first(&self) -> bool {
        self.received.is_empty()
            && self.end.is_none_or(|end| end == End::Finished && self.has_shut_down_first)
    }

    /// Whether TCP has closed the connection: after a reset, or on loopback after the end of both streams.
    pub(super) fn is_closed(&self) -> bool {
        match self.end {
            Some(End::Reset | End::KeepAlive) => true,
            Some(End::Finished) => !self.can_write && self.handle().is_none(),
            None => false,
        }
    }
}

impl Files {
    pub(super) fn read_stream(
        &mut self,
        id: FileId,
        buffer: &mut [u8],
        is_peek: bool,
    ) -> Result<Received, Errno> {
        // As on Linux, a writer is notified of free space only if it had none.
        let was_full = match self.connection(id).peer {
            Peer::Local(peer) => self.find_socket(peer).is_some_and(|writer| self.is_full(writer)),
            _ => false,
        };
        let socket = self.existing_socket(id);
        let Socket { state: State::Connected(connection), error, options, .. } = socket else {
            return Err(libc::ENOTCONN);
        };
        if connection.received.is_empty() && connection.can_read && !buffer.is_empty() {
            // After the peer's orderly end, an error belongs to the writer.
            if let Some(error) = error.take_if(|_| connection.end != Some(End::Finished)) {
                if connection.end == Some(End::KeepAlive) && !options.limits_reads() {
                    self.network.warnings.push(KEEP_ALIVE_WARNING);
                }
                return Err(error);
            }
            if connection.end.is_none() {
                return Err(libc::EAGAIN);
            }
        }
        let received = connection.take(buffer, is_peek, options.has_boundaries);
        match connection.peer {
            Peer::Local(peer) if was_full => self.touch(peer),
            Peer::Remote(_) => self.request_bytes(id),
            _ => {}
        }
        Ok(received)
    }

    /// Passes files along with the last `count` bytes that a Unix stream has written.
    pub fn attach_files(&mut self, id: FileId, count: usize, files: &[FileId]) {
        if let Peer::Local(peer) = self.connection(id).peer {
            for file in files {
                self.retain(*file);
            }
            self.connection(peer).last_message(count).files.extend(files);
        }
    }

    pub(super) fn write_stream(&mut self, id: FileId, bytes: &[u8]) -> Result<usize, Errno> {
        let free_space = self.find_socket(id).map_or(0, |socket| self.free_space(socket));
        let socket = self.existing_socket(id);
        let Socket { state: State::Connected(connection), error, family, options, .. } = socket else {
            return Err(libc::ENOTCONN);
        };
        if let Some(error) = error.take() {
            return Err(error);
        }
        if !connection.can_write {
            return Err(libc::EPIPE);
        }
        let count = bytes.len().min(free_space);
        let is_packet = options.has_boundaries && !bytes.is_empty();
        if is_packet && bytes.len() > options.send_bytes() {
            return Err(libc::EMSGSIZE);
        }
        if count < bytes.len() && (count == 0 || is_packet) {
            return Err(libc::EAGAIN);
        }
        match &mut connection.peer {
            Peer::Remote(remote) => {
                remote.unsent += count;
                let handle = remote.handle;
                self.requests.send(handle, &bytes[..count]);
                self.set_full(id, count == free_space);
            }
            &mut Peer::Local(peer) => {
                self.connection(peer).received.extend(&bytes[..count]);
                if is_packet {
                    self.connection(peer).last_message(count);
                }
                self.touch(peer);
            }
            Peer::Closed if *family == Family::Unix => return Err(libc::EPIPE),
            // TCP takes the bytes, and the closed peer answers them with a reset.
            Peer::Closed if count > 0 => {
                (connection.can_write, *error) = (false, Some(libc::EPIPE));
                self.touch(id);
            }
            Peer::Closed => {}
        }
        Ok(count)
    }

    pub(super) fn shut_down_stream(&mut self, id: FileId, reading: bool, writing: bool) -> Result<(), Errno> {
        let is_unix = self.existing_socket(id).family == Family::Unix;
        let connection = self.connection(id);
        if connection.is_closed() && !is_unix {
            return Err(libc::ENOTCONN);
        }
        let ends = writing && connection.can_write;
        connection.has_shut_down_first |= ends && connection.end.is_none();
        connection.can_read &= !reading;
        connection.can_write &= !writing;
        match connection.peer {
            Peer::Remote(Remote { handle, .. }) if ends => self.requests.push(handle, Operation::Shutdown),
            Peer::Local(peer) => {
                let other = self.connection(peer);
                other.end = other.end.or(writing.then_some(End::Finished));
                other.can_write &= !(reading && is_unix);
                self.touch(peer);
            }
            _ => {}
        }
        Ok(())
    }

    /// Closes an end. The peer sees a reset if `resets`, or if bytes were not read.
    pub(super) fn close_stream(&mut self, connection: &Connection, resets: bool) {
        let resets = resets || !connection.received.is_empty();
        match &connection.peer {
            Peer::Remote(remote) => {
                self.network.full_connections -= usize::from(remote.is_full);
                if resets { self.requests.reset(remote.handle) } else { self.requests.close(remote.handle) }
            }
            &Peer::Local(peer) => {
                let is_unix = self.existing_socket(peer).family == Family::Unix;
                let other = self.connection(peer);
                other.peer = Peer::Closed;
                other.can_write &= !is_unix;
                if resets {
                    self.fail_stream(peer, End::Reset, libc::ECONNRESET);
                } else if other.end.replace(End::Finished).is_some() && !is_unix {
                    // TCP has sent the end of its stream already, so the peer gets no packet.
                    return;
                }
                self.touch(peer);
            }
            Peer::Closed => {}
        }
    }

    /// Resets the connections that a closing would reset. The node closes the others when the program has ended.
    pub fn reset_connections(&mut self) {
        for file in self.open.values() {
            if let Kind::Socket(socket) = &file.kind
                && let State::Connected(connection) = &socket.state
                && let Some(handle) = connection.handle()
                && (socket.options.resets_at_close() || !connection.received.is_empty())
            {
                self.requests.reset(handle);
            }
        }
    }

    /// `EAGAIN` while the node has bytes of this socket to send. The socket is ready for writing after the last one.
    pub fn drain(&mut self, id: FileId) -> Result<(), Errno> {
        let State::Connected(Connection { peer: Peer::Remote(Remote { unsent: 1.., .. }), .. }) =
            self.socket(id)?.state
        else {
            return Ok(());
        };
        self.set_full(id, true);
        Err(libc::EAGAIN)
    }

    /// Whether a call may wait until the node has sent bytes.
    pub fn awaits_sends(&self) -> bool {
        self.network.full_connections > 0
    }

    /// Asks the node for the next bytes of a connection, if it has space for them.
    pub(super) fn request_bytes(&mut self, id: FileId) {
        let Socket { state: State::Connected(connection), options, .. } = self.existing_socket(id) else {
            return;
        };
        if let Peer::Remote(remote) = &mut connection.peer
            && !remote.is_receiving
            && connection.end.is_none()
            && connection.received.len() < options.receive_bytes()
        {
            remote.is_receiving = true;
            let handle = remote.handle;
            self.requests.push(handle, Operation::Receive);
        }
    }

    pub(in crate::kernel::files) fn handle_stream_outcome(
        &mut self,
        id: FileId,
        handle: Handle,
        outcome: Outcome,
    ) {
        if let Outcome::Connected(result) = outcome {
            return self.connected_remote(id, handle, result);
        }
        let connection = self.connection(id);
        let Peer::Remote(remote) = &mut connection.peer else { return };
        remote.is_receiving &= matches!(outcome, Outcome::Sent(_));
        match outcome {
            Outcome::Received(Ok(bytes)) if bytes.is_empty() => connection.end = Some(End::Finished),
            Outcome::Received(Ok(bytes)) => {
                connection.received.extend(bytes.as_slice());
                self.request_bytes(id);
            }
            Outcome::Received(Err(error)) => self.fail_stream(id, End::Reset, error),
            Outcome::KeepAliveExpired => self.fail_stream(id, End::KeepAlive, libc::ECONNRESET),
            Outcome::Sent(Ok(count)) => {
                remote.unsent = remote.unsent.saturating_sub(count);
                self.set_full(id, false);
            }
            Outcome::Sent(Err(error)) => {
                (remote.unsent, connection.can_write) = (0, false);
                self.set_full(id, false);
                self.existing_socket(id).error = Some(error);
            }
            _ => {}
        }
    }

    pub(super) fn stream_readiness(&self, socket: &Socket, connection: &Connection) -> u32 {
        let has_ended = connection.end.is_some() || !connection.can_read;
        let has_space = match &connection.peer {
            Peer::Remote(remote) => !remote.is_full,
            _ => !self.is_full(socket),
        };
        ready::when(!connection.received.is_empty(), ready::IN)
            | ready::when(has_ended, ready::IN | ready::RDHUP)
            | ready::when(has_space || !connection.can_write, ready::OUT)
            | ready::when(has_ended && !connection.can_write, ready::HUP)
    }

    /// Whether a write may have to wait. A packet needs space for all its bytes.
    fn is_full(&self, socket: &Socket) -> bool {
        self.free_space(socket) < if socket.options.has_boundaries { socket.options.send_bytes() } else { 1 }
    }

    /// Bytes that a write can take now.
    fn free_space(&self, socket: &Socket) -> usize {
        let State::Connected(connection) = &socket.state else { return 0 };
        let own = socket.options.send_bytes();
        match &connection.peer {
            Peer::Remote(remote) => own.saturating_sub(remote.unsent),
            Peer::Closed => own,
            Peer::Local(peer) => match self.find_socket(*peer) {
                Some(Socket { state: State::Connected(other), options, .. }) => {
                    let has_one_buffer = socket.family == Family::Unix && !options.has_boundaries;
                    let theirs = if has_one_buffer { 0 } else { options.receive_bytes() };
                    (own + theirs).saturating_sub(other.received.len())
                }
                _ => 0,
            },
        }
    }

    fn fail_stream(&mut self, id: FileId, end: End, error: Errno) {
        let connection = self.connection(id);
        (connection.end, connection.can_write) = (Some(end), false);
        self.existing_socket(id).error = Some(error);
    }

    fn set_full(&mut self, id: FileId, is_full: bool) {
        let Peer::Remote(remote) = &mut self.connection(id).peer else { return };
        let was_full = std::mem::replace(&mut remote.is_full, is_full && remote.unsent > 0);
        let is_full = remote.is_full;
        self.network.full_connections += usize::from(is_full);
        self.network.full_connections -= usize::from(was_full);
    }

    fn connection(&mut self, id: FileId) -> &mut Connection {
        match &mut self.existing_socket(id).state {
            State::Connected(connection) => connection,
            _ => unreachable!("a socket must stay connected while it has a peer"),
        }
    }
}

const KEEP_ALIVE_WARNING: &str = "only the simulator's keep-alive ended a read whose peer was gone; on Linux it waits \
    forever. Set a timeout or SO_KEEPALIVE, and test it with `Program::linux_keep_alive`";
