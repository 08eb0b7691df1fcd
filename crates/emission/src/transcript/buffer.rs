//! A buffer of lines.

use super::head::{HEAD_BYTES, Head};

/// Appends bytes into space that was reserved before.
///
/// Space is reserved once per line, so that each write is a plain copy. Short pieces, which make up most of a line, are
/// copied without a function call. Lines accumulate and are hashed together, because XXH64 is slow for short inputs.
#[derive(Clone, Debug, Default)]
pub(super) struct LineBuffer {
    bytes: Vec<u8>,
    /// Start of the last line.
    start: usize,
    len: usize,
}

impl LineBuffer {
    /// Begins a line with a head and at most `bytes_max` further bytes.
    #[inline]
    pub(super) fn begin(&mut self, bytes_max: usize) {
        self.start = self.len;
        let needed = self.len + HEAD_BYTES + bytes_max;
        if self.bytes.len() < needed {
            self.bytes.resize(needed.next_power_of_two(), 0);
        }
    }

    /// Removes all lines.
    pub(super) fn clear(&mut self) {
        (self.start, self.len) = (0, 0);
    }

    /// # Panics
    ///
    /// Here and below: if the line exceeds the length passed to [`Self::begin`].
    #[inline]
    pub(super) fn put_byte(&mut self, byte: u8) {
        self.bytes[self.len] = byte;
        self.len += 1;
    }

    #[inline]
    pub(super) fn put(&mut self, bytes: &[u8]) {
        let end = self.len + bytes.len();
        copy(&mut self.bytes[self.len..end], bytes);
        self.len = end;
    }

    /// Appends the front of a line. `write` fills it and returns its length. Call it at most once per line, first.
    #[inline]
    pub(super) fn put_head(&mut self, write: impl FnOnce(&mut Head) -> usize) {
        let head = self.bytes[self.len..].first_chunk_mut().expect("`begin` must reserve the line's head");
        self.len += write(head);
    }

    /// All lines in the buffer.
    #[inline]
    pub(super) fn as_bytes(&self) -> &[u8] {
        &self.bytes[..self.len]
    }

    /// The last line.
    #[inline]
    pub(super) fn last(&self) -> &[u8] {
        &self.bytes[self.start..self.len]
    }
}

/// Copies `from` to `to`, which has the same length. Up to 64 bytes take two copies of a fixed size, which may overlap.
#[inline]
fn copy(to: &mut [u8], from: &[u8]) {
    match from.len() {
        65.. => to.copy_from_slice(from),
        33.. => copy_ends::<32>(to, from),
        16.. => copy_ends::<16>(to, from),
        8.. => copy_ends::<8>(to, from),
        4.. => copy_ends::<4>(to, from),
        2.. => copy_ends::<2>(to, from),
        1 => to[0] = from[0],
        0 => {}
    }
}

/// Copies the first and the last `N` bytes. They cover everything if there are at most `2 * N` bytes.
#[inline]
fn copy_ends<const N: usize>(to: &mut [u8], from: &[u8]) {
    let behind = from.len() - N;
    to[..N].copy_from_slice(&from[..N]);
    to[behind..].copy_from_slice(&from[behind..]);
}

#[cfg(test)]
mod tests {
    use super::LineBuffer;

    #[test]
    fn pieces_of_all_lengths_are_concatenated() {
        let text: Vec<u8> = (0..=255).collect();
        for len in 0..=140 {
            let mut buffer = LineBuffer::default();
            let mut all = Vec::new();
            for _ in 0..2 {
                buffer.begin(2 * len + 2);
                buffer.put_head(|head| {
                    head[..5].copy_from_slice(b"ab___");
                    2
                });
                buffer.put(&text[..len]);
                buffer.put_byte(b'|');
                buffer.put(&text[100..100 + len]);
                buffer.put_byte(b'\n');
                let line = [b"ab", &text[..len], b"|", &text[100..100 + len], b"\n"].concat();
                all.extend_from_slice(&line);
                assert_eq!((buffer.last(), buffer.as_bytes()), (&line[..], &all[..]));
            }
            buffer.clear();
            assert_eq!((buffer.last(), buffer.as_bytes()), (&b""[..], &b""[..]));
        }
    }
}
