//! The least that three nodes must do: one message to each follower, one direct durable write on each node, and the
//! first answer. There is no checksum, encryption, state or Raft. Node 1 leads, and all callers form one group.

use std::fs::File;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, poll};
use rustix::fs::OFlags;

use super::{Kind, Node, Order, answer, next_order};
use crate::Result;
use crate::clients::VALUE;
use crate::load::{Laps, Timing};
use crate::row::{Call, Row};

/// A file that is written in a circle, and the buffer of its next write.
struct Log {
    file: File,
    offset: usize,
    buffer: &'static mut [u8],
}

struct Leader {
    log: Log,
    /// Each follower, with the number of groups that it has not answered.
    followers: Vec<(TcpStream, usize)>,
}

pub(super) fn run(node: &Node) -> Result<()> {
    let flags = (OFlags::DIRECT | OFlags::DSYNC).bits().cast_signed();
    let file = File::options()
        .write(true)
        .create_new(true)
        .custom_flags(flags)
        .open(node.dir.join(node.id.to_string()))?;
    let buffer = vec![7; BUFFER_BYTES + BLOCK_BYTES].leak();
    let start = buffer.as_ptr().align_offset(BLOCK_BYTES);
    let mut log = Log { file, offset: 0, buffer: &mut buffer[start..start + BUFFER_BYTES] };
    (0..FILE_BYTES / BUFFER_BYTES).try_for_each(|_| log.write(BUFFER_BYTES))?;
    if node.id > 1 {
        return follow(TcpListener::bind(node.address(node.id))?.accept()?.0, log);
    }
    let mut leader = Leader { log, followers: Vec::new() };
    while leader.followers.len() < 2 {
        match TcpStream::connect(node.address(leader.followers.len() as u16 + 2)) {
            Ok(stream) => leader.followers.push((stream.set_nodelay(true).map(|()| stream)?, 0)),
            Err(_) => std::thread::sleep(Duration::from_millis(10)),
        }
    }
    if node.kind == Kind::FloorServer {
        return leader.serve(&TcpListener::bind(node.address(1))?);
    }
    loop {
        let Order::Run(row, millis) = next_order() else {
            answer(true);
            continue;
        };
        let (row, began) = (row.parse::<Row>()?, Instant::now());
        let mut laps = Laps::until(began + Duration::from_millis(millis));
        while leader
            .replicate(if row.call == Call::Read { 0 } else { row.size * row.callers })
            .map(|()| laps.lap())?
        {}
        answer(Timing::of(vec![laps], row.callers, began.elapsed()));
    }
}

impl Log {
    fn write(&mut self, len: usize) -> Result<()> {
        let len = len.next_multiple_of(BLOCK_BYTES);
        let offset = if self.offset + len > FILE_BYTES { 0 } else { self.offset };
        self.offset = offset + len;
        Ok(self.file.write_all_at(&self.buffer[..len], offset as u64)?)
    }
}

/// Writes all groups that have arrived together, and answers each with a byte.
fn follow(mut leader: TcpStream, mut log: Log) -> Result<()> {
    leader.set_nodelay(true)?;
    let mut len = 0;
    // The kill of the leader can reset the connection.
    while let Ok(count @ 1..) = leader.read(&mut log.buffer[len..]) {
        len += count;
        let (mut end, mut groups) = (0, 0);
        while let Some((header, rest)) = log.buffer[end..len].split_first_chunk()
            && let bytes = u32::from_le_bytes(*header) as usize
            && bytes <= rest.len()
        {
            end += HEADER_BYTES + bytes;
            groups += 1;
        }
        if end > groups * HEADER_BYTES {
            log.write(end)?;
        }
        if groups > 0 {
            leader.write_all(&vec![0; groups])?;
            log.buffer.copy_within(end..len, 0);
            len -= end;
        }
    }
    Ok(())
}

impl Leader {
    /// The group is in the buffer, after its header. A group without bytes is the round trip of a read.
    fn replicate(&mut self, bytes: usize) -> Result<()> {
        self.log.buffer[..HEADER_BYTES].copy_from_slice(&u32::try_from(bytes)?.to_le_bytes());
        for (follower, unanswered) in &mut self.followers {
            follower
                .write_all(self.log.buffer.get(..HEADER_BYTES + bytes).ok_or("the group is too large")?)?;
            *unanswered += 1;
        }
        if bytes > 0 {
            self.log.write(HEADER_BYTES + bytes)?;
        }
        while self.followers.iter().all(|(_, unanswered)| *unanswered > 0) {
            for number in
                readable(self.followers.iter().map(|(follower, _)| PollFd::new(follower, PollFlags::IN)))?
            {
                let (follower, unanswered) = &mut self.followers[number];
                *unanswered -= follower.read(&mut [0; 256])?;
            }
        }
        Ok(())
    }

    /// Answers `SET` and `GET`. Each pipeline of the benchmark arrives whole, and has a star only at each request's start.
    fn serve(mut self, listener: &TcpListener) -> Result<()> {
        let value = [format!("${}\r\n", VALUE.len()).as_bytes(), &VALUE, b"\r\n"].concat();
        let mut clients: Vec<TcpStream> = Vec::new();
        loop {
            let sockets = clients.iter().map(|client| PollFd::new(client, PollFlags::IN));
            let (mut ready, mut bytes) =
                (readable(sockets.chain([PollFd::new(listener, PollFlags::IN)]))?, 0);
            if ready.pop_if(|number| *number == clients.len()).is_some() {
                let (client, _) = listener.accept()?;
                clients.push(client.set_nodelay(true).map(|()| client)?);
            }
            let mut replies = Vec::new();
            for number in ready {
                let buffer = &mut self.log.buffer[HEADER_BYTES + bytes..];
                let len = clients[number].read(buffer)?;
                let (is_set, count) =
                    (buffer.starts_with(b"*3"), buffer[..len].iter().filter(|byte| **byte == b'*').count());
                replies.push((number, if is_set { b"+OK\r\n".repeat(count) } else { value.repeat(count) }));
                bytes += if is_set { len } else { 0 };
            }
            self.replicate(bytes)?;
            for (number, reply) in replies.into_iter().rev() {
                if reply.is_empty() {
                    clients.remove(number);
                } else {
                    clients[number].write_all(&reply)?;
                }
            }
        }
    }
}

/// Waits until a socket is readable, and returns the positions of all that are.
fn readable<'a>(sockets: impl Iterator<Item = PollFd<'a>>) -> Result<Vec<usize>> {
    let mut sockets: Vec<_> = sockets.collect();
    poll(&mut sockets, None)?;
    Ok((0..sockets.len()).filter(|number| !sockets[*number].revents().is_empty()).collect())
}

const HEADER_BYTES: usize = 4;
const BLOCK_BYTES: usize = 4096;
const BUFFER_BYTES: usize = 16 << 20;
const FILE_BYTES: usize = 64 << 20;
