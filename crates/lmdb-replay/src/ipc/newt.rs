//! Frames of the streams between Urbit's processes: a byte 0x00, the length of the jam as a little-endian `u32`, and
//! the jam. The length is at least 1.

use std::io::{self, Read, Write};

/// Splits a byte stream from another process of Urbit into frames. Each frame contains one jam, an encoded noun.
#[derive(Debug)]
pub struct Decoder {
    /// Received bytes that [`Self::poll_frame`] has not returned yet.
    bytes: Vec<u8>,
    /// The offset of the next frame in `bytes`.
    start: usize,
    frame_bytes_max: u32,
}

impl Decoder {
    /// Creates a decoder that accepts jams of at most `frame_bytes_max` bytes.
    pub fn new(frame_bytes_max: u32) -> Self {
        Self { bytes: Vec::new(), start: 0, frame_bytes_max }
    }

    /// Adds received bytes, in chunks of any size.
    pub fn handle_bytes(&mut self, bytes: &[u8]) {
        self.bytes.drain(..self.start);
        self.start = 0;
        self.bytes.extend_from_slice(bytes);
    }

    /// Returns the jam of the next frame, or `None` if the frame is not complete yet. The jam can end with zero bytes,
    /// because some writers pad it.
    ///
    /// # Errors
    ///
    /// [`FrameError`] if the next bytes are not a frame. After that, no further frame can be read.
    pub fn poll_frame(&mut self) -> Result<Option<&[u8]>, FrameError> {
        let rest = &self.bytes[self.start..];
        let Some((mark, rest)) = rest.split_first() else { return Ok(None) };
        if *mark != MARK {
            return Err(FrameError::Mark { found: *mark });
        }
        let Some((length, rest)) = rest.split_first_chunk::<4>() else { return Ok(None) };
        let length = u32::from_le_bytes(*length);
        if length == 0 {
            return Err(FrameError::Empty);
        }
        if length > self.frame_bytes_max {
            return Err(FrameError::TooLong { bytes: length, frame_bytes_max: self.frame_bytes_max });
        }
        let length = length as usize;
        if rest.len() < length {
            return Ok(None);
        }
        let from = self.start + HEADER_BYTES;
        self.start = from + length;
        Ok(Some(&self.bytes[from..self.start]))
    }

    /// Whether all received bytes belong to frames that were returned.
    pub fn is_empty(&self) -> bool {
        self.start == self.bytes.len()
    }

    /// Reads the next frame from `reader`. Returns `None` at the end of the stream.
    ///
    /// # Errors
    ///
    /// [`FrameError::Cut`] if the stream ended inside a frame, or another [`FrameError`].
    pub fn read_frame(&mut self, reader: &mut impl Read) -> Result<Option<Vec<u8>>, FrameError> {
        let mut portion = [0; PORTION_BYTES];
        loop {
            if let Some(jam) = self.poll_frame()? {
                return Ok(Some(jam.to_vec()));
            }
            match reader.read(&mut portion) {
                Ok(0) if self.is_empty() => return Ok(None),
                Ok(0) => return Err(FrameError::Cut),
                Ok(count) => self.handle_bytes(&portion[..count]),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error.into()),
            }
        }
    }
}

/// Puts a jam (an encoded noun) into a frame, and returns the bytes of the frame.
///
/// # Errors
///
/// [`FrameError::Empty`] if `jam` is empty, [`FrameError::TooLong`] if it is 4 GiB or longer.
pub fn encode(jam: &[u8]) -> Result<Vec<u8>, FrameError> {
    let too_long = FrameError::TooLong { bytes: u32::MAX, frame_bytes_max: u32::MAX };
    let length = u32::try_from(jam.len()).map_err(|_| too_long)?;
    if length == 0 {
        return Err(FrameError::Empty);
    }
    Ok([&[MARK], &length.to_le_bytes()[..], jam].concat())
}

/// Writes a jam (an encoded noun) to `writer` as one frame, and flushes `writer`.
///
/// # Errors
///
/// The errors of [`encode`], and [`FrameError::Io`].
pub fn write_frame(writer: &mut impl Write, jam: &[u8]) -> Result<(), FrameError> {
    writer.write_all(&encode(jam)?)?;
    Ok(writer.flush()?)
}

/// Why a frame could not be read or written.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum FrameError {
    /// The next byte does not begin a frame. The usual cause is a program that wrote text into the stream.
    #[error(
        "a frame must begin with byte 0x00, but the stream has {found:#04x}: check that nothing prints text into the stream"
    )]
    Mark {
        /// The byte that was found. A frame begins with 0.
        found: u8,
    },
    /// The length of a frame is 0, so it contains no jam.
    #[error("a frame is empty, but must contain at least 1 byte")]
    Empty,
    /// A frame is longer than the limit of the decoder, or than 4 GiB.
    #[error(
        "a frame has {bytes} bytes, but the limit is {frame_bytes_max}: raise `frame_bytes_max` if the sender is trusted"
    )]
    TooLong {
        /// The length of the jam in the frame, in bytes.
        bytes: u32,
        /// The maximum length, in bytes.
        frame_bytes_max: u32,
    },
    /// The stream ends inside a frame.
    #[error("the stream ended inside a frame: the other process ended too early")]
    Cut,
    /// The stream failed.
    #[error("the stream to the other process cannot be read or written")]
    Io(#[from] io::Error),
}

const MARK: u8 = 0;
const HEADER_BYTES: usize = 5;
const PORTION_BYTES: usize = 8 * 1024;
