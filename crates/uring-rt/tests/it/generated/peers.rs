//! The model of a socket or pipe, whose peer is outside of the runtime.
//!
//! The peer sends consecutive numbers. The reads that end return them in order, however many were dropped. The peer
//! receives no byte that a write did not offer.

use std::cell::RefCell;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::rc::Rc;

use rustix::net::{RecvFlags, SendFlags};
use samestep_provider_traits::{NetworkProvider, Providers, TcpListener, TcpStream, UdpSocket};
use samestep_uring_rt::{UringChild, UringListener, UringPipe, UringProviders, UringSocket, UringStream};

use super::decoy::target_of;
use super::programs::{Call, Operation};
use crate::machine::{ANY_PORT, connection};

#[derive(Clone, Copy, Debug)]
pub(super) enum Transport {
    Tcp,
    Udp,
    Listener,
    Pipe,
}

pub(super) struct Connection {
    handle: Option<Handle>,
    target: PathBuf,
    /// The end of the peer. A listener has one for each client.
    peers: Vec<OwnedFd>,
    /// The number of bytes, datagrams or connections that the peer has sent.
    sent: u8,
    received: Rc<RefCell<Vec<u8>>>,
    /// The length of each write. Its bytes are its index.
    writes: Vec<usize>,
    _child: Option<UringChild>,
}

enum Handle {
    Tcp(UringStream),
    /// With the address of the peer.
    Udp(UringSocket, SocketAddr),
    Listener(UringListener),
    Pipe(UringPipe),
}

impl Transport {
    pub(super) const ALL: &[Self] = &[Self::Tcp, Self::Tcp, Self::Udp, Self::Listener, Self::Pipe];
}

impl Connection {
    pub(super) async fn open(world: &UringProviders, transport: Transport) -> Self {
        let name = |fd: BorrowedFd<'_>| Ok(target_of(&fd));
        let (target, handle, peers, child) = match transport {
            Transport::Tcp => {
                let (stream, peer) = connection(world).await;
                (stream.with_fd(name), Handle::Tcp(stream), vec![peer.into()], None)
            }
            Transport::Udp => {
                let socket = world.network().bind_udp(ANY_PORT).await.unwrap();
                let peer = std::net::UdpSocket::bind(ANY_PORT).unwrap();
                peer.connect(socket.local_addr().unwrap()).unwrap();
                (
                    socket.with_fd(name),
                    Handle::Udp(socket, peer.local_addr().unwrap()),
                    vec![peer.into()],
                    None,
                )
            }
            Transport::Listener => {
                let listener = world.network().bind(ANY_PORT).await.unwrap();
                (listener.with_fd(name), Handle::Listener(listener), Vec::new(), None)
            }
            Transport::Pipe => {
                let (input, peer) = std::os::unix::net::UnixStream::pair().unwrap();
                let mut command = Command::new("cat");
                command.stdin(OwnedFd::from(input)).stdout(Stdio::piped());
                let mut child = world.process().spawn(&mut command).unwrap();
                let target = std::fs::read_link(format!("/proc/{}/fd/1", child.id()));
                (target, Handle::Pipe(child.stdout.take().unwrap()), vec![peer.into()], Some(child))
            }
        };
        let (handle, target, received) = (Some(handle), target.unwrap(), Rc::default());
        Self { handle, target, peers, sent: 0, received, writes: Vec::new(), _child: child }
    }

    pub(super) fn drop_handle(&mut self) {
        self.handle = None;
    }

    pub(super) fn target(&self) -> &Path {
        &self.target
    }

    /// Returns the counterpart of a file's operation. For those that change a file's length, the peer sends instead.
    pub(super) fn call(&mut self, operation: Operation) -> Option<Call> {
        match operation {
            Operation::Read(size) => self.read(size + 1),
            Operation::Write(size) => self.write([1, 3000, 40_000][size]),
            Operation::SetLen(_) | Operation::Deallocate(_) | Operation::Allocate(_) => self.send_from_peer(),
            Operation::WriteAndSync(_) | Operation::Sync | Operation::Close => self.end(operation),
        }
    }

    fn read(&self, len: usize) -> Option<Call> {
        let received = Rc::clone(&self.received);
        let note = move |count: io::Result<usize>, bytes: &[u8]| {
            received.borrow_mut().extend(&bytes[..unless_ended(count).unwrap_or(0)]);
        };
        Some(match self.handle.as_ref()? {
            Handle::Tcp(stream) => then(stream.read(vec![0; len]), move |(count, bytes)| note(count, &bytes)),
            Handle::Udp(socket, _) => then(socket.recv_from(vec![0; len]), move |(outcome, bytes)| {
                note(outcome.map(|(count, _)| count), &bytes);
            }),
            Handle::Listener(listener) => then(listener.accept(), move |accepted| {
                let Some((stream, _)) = unless_ended(accepted) else { return };
                let mut number = [0];
                let count = stream.with_fd(|fd| Ok(rustix::io::read(fd, &mut number)?));
                note(count, &number);
            }),
            Handle::Pipe(pipe) => {
                let pipe = pipe.clone();
                then(async move { pipe.read(vec![0; len]).await }, move |(count, bytes)| note(count, &bytes))
            }
        })
    }

    fn write(&mut self, len: usize) -> Option<Call> {
        let bytes = vec![u8::try_from(self.writes.len()).unwrap(); len];
        self.writes.push(len);
        let check = |(count, _)| _ = unless_ended(count);
        match self.handle.as_ref()? {
            Handle::Tcp(stream) => Some(then(stream.write(bytes), check)),
            Handle::Udp(socket, peer) => Some(then(socket.send_to(bytes, *peer), check)),
            Handle::Listener(_) | Handle::Pipe(_) => None,
        }
    }

    fn end(&mut self, operation: Operation) -> Option<Call> {
        let check = |result| _ = unless_ended(result);
        if let Some(Handle::Tcp(stream)) = &self.handle {
            return Some(match operation {
                Operation::Sync => then(stream.shutdown(), check),
                Operation::WriteAndSync(0) => then(stream.clone().reset(), check),
                Operation::WriteAndSync(_) => {
                    // A detach takes the bytes that the stream has received in advance.
                    let received = Rc::clone(&self.received);
                    then(stream.detach(), move |socket| {
                        received.borrow_mut().extend(socket.into_iter().flat_map(|(_, bytes)| bytes));
                    })
                }
                _ => then(stream.clone().close(), check),
            });
        }
        match self.handle.take_if(|_| matches!(operation, Operation::Close))? {
            Handle::Udp(socket, _) => Some(then(socket.close(), check)),
            Handle::Listener(listener) => Some(then(listener.close(), check)),
            Handle::Tcp(_) | Handle::Pipe(_) => None,
        }
    }

    fn send_from_peer(&mut self) -> Option<Call> {
        if let Handle::Listener(listener) = self.handle.as_ref()? {
            self.peers.push(std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap().into());
        }
        let sent = rustix::net::send(self.peers.last()?, &[self.sent], SendFlags::NOSIGNAL);
        self.sent += u8::from(sent.is_ok());
        None
    }

    pub(super) fn judge(mut self) {
        let received = self.received.take();
        assert!(
            received.iter().copied().eq((0..self.sent).take(received.len())),
            "the reads returned {received:?}"
        );
        let mut bytes = vec![0; 1 << 16];
        for peer in &self.peers {
            while let Ok((count @ 1.., _)) = rustix::net::recv(peer.as_fd(), &mut bytes, RecvFlags::DONTWAIT)
            {
                for run in bytes[..count].chunk_by(u8::eq) {
                    let left = self.writes.get_mut(usize::from(run[0])).expect("no write had this byte");
                    *left =
                        left.checked_sub(run.len()).expect("the peer received the bytes of a write twice");
                }
            }
        }
    }
}

fn then<T>(future: impl Future<Output = T> + 'static, check: impl FnOnce(T) + 'static) -> Call {
    Box::pin(async { check(future.await) })
}

/// The only expected errors are those of a connection that has ended.
fn unless_ended<T>(result: io::Result<T>) -> Option<T> {
    use ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, NotConnected};
    match result {
        Err(error)
            if [BrokenPipe, ConnectionAborted, ConnectionReset, NotConnected].contains(&error.kind()) =>
        {
            None
        }
        // A reset cancels a send in flight.
        Err(error) if error.raw_os_error() == Some(libc::ECANCELED) => None,
        result => Some(result.unwrap()),
    }
}
