//! One end of the pipes between a process and its node.
//!
//! A socket would do, but Linux takes half as long again to pass a message through it.

use std::io;
use std::os::fd::OwnedFd;

use rustix::buffer::spare_capacity;
use rustix::io::{read, retry_on_intr, write};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Sends and receives whole messages, each after its length. The two ends take turns.
#[derive(Debug)]
pub(crate) struct Link {
    ends: PipeEnds,
    /// The last frame, whose memory the next one reuses.
    frame: Vec<u8>,
}

/// The reading end of one pipe, and the writing end of the other.
pub(crate) type PipeEnds = [OwnedFd; 2];

impl Link {
    /// Creates a link, and the descriptors of its other end.
    pub(crate) fn pair() -> io::Result<(Self, PipeEnds)> {
        let ((our_reader, their_writer), (their_reader, our_writer)) = (io::pipe()?, io::pipe()?);
        Ok((Self::new([our_reader.into(), our_writer.into()]), [their_reader.into(), their_writer.into()]))
    }

    pub(crate) fn new(ends: PipeEnds) -> Self {
        Self { ends, frame: Vec::new() }
    }

    /// Frees the memory of the last frame.
    pub(crate) fn shrink(&mut self) {
        self.frame = Vec::new();
    }

    pub(crate) fn send(&mut self, message: &impl Serialize) -> io::Result<()> {
        self.frame.clear();
        self.frame.extend_from_slice(&[0; LENGTH_BYTES]);
        postcard::to_extend(message, &mut self.frame).map_err(io::Error::other)?;
        let length = (self.frame.len() - LENGTH_BYTES).to_le_bytes();
        self.frame[..LENGTH_BYTES].copy_from_slice(&length);
        let mut rest = &self.frame[..];
        while !rest.is_empty() {
            rest = &rest[retry_on_intr(|| write(&self.ends[1], rest))?..];
        }
        Ok(())
    }

    /// Wakes the other end during a long turn. This needs no reply, so it changes no run.
    pub(crate) fn send_heartbeat(&self) {
        let _closed = write(&self.ends[1], &HEARTBEAT);
    }

    /// Blocks the thread until a message is here.
    ///
    /// # Errors
    ///
    /// [`UnexpectedEof`](io::ErrorKind::UnexpectedEof) if the other end is closed.
    pub(crate) fn receive<T: DeserializeOwned>(&mut self) -> io::Result<T> {
        self.receive_while(|| true)
    }

    /// Like [`Self::receive`], but fails if `goes_on` returns `false` at a [heartbeat](Self::send_heartbeat).
    pub(crate) fn receive_while<T: DeserializeOwned>(
        &mut self,
        mut goes_on: impl FnMut() -> bool,
    ) -> io::Result<T> {
        self.frame.clear();
        loop {
            self.frame.reserve(READ_BYTES);
            if retry_on_intr(|| read(&self.ends[0], spare_capacity(&mut self.frame)))? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            while self.frame.starts_with(&HEARTBEAT) {
                self.frame.drain(..LENGTH_BYTES);
                if !goes_on() {
                    return Err(io::ErrorKind::Interrupted.into());
                }
            }
            // The length has no limit: in one turn, each of many threads may write a whole file.
            if let Some((length, message)) = self.frame.split_first_chunk()
                && message.len() >= usize::from_le_bytes(*length)
            {
                return postcard::from_bytes(message)
                    .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error));
            }
        }
    }
}

/// The capacity of a pipe.
const READ_BYTES: usize = 64 * 1024;
const LENGTH_BYTES: usize = size_of::<u64>();
/// No message is empty.
const HEARTBEAT: [u8; LENGTH_BYTES] = [0; LENGTH_BYTES];

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;
    use std::thread;

    use super::Link;
    use crate::linux::wire::Operation;

    /// As many bytes as 100 threads write to files at the same time.
    #[test]
    fn the_bytes_of_many_threads_fit_a_message() {
        let (mut near, far) = Link::pair().unwrap();
        let message = Operation::Send { bytes: vec![7; 100 << 20] };
        thread::scope(|scope| {
            scope.spawn(|| near.send(&message).unwrap());
            assert_eq!(Link::new(far).receive::<Operation>().unwrap(), message);
        });
    }

    #[test]
    fn a_length_beyond_the_message_is_an_end_of_file() {
        let (mut near, far) = Link::pair().unwrap();
        rustix::io::write(&far[1], &u64::MAX.to_le_bytes()).unwrap();
        drop(far);
        assert_eq!(near.receive::<Operation>().unwrap_err().kind(), ErrorKind::UnexpectedEof);
    }
}
