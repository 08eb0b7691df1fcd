//! The packets of gdb's remote protocol. The appendix "GDB Remote Serial Protocol" of gdb's manual defines them.

use std::fmt::Write as _;
use std::fs::File;
use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};

/// A reliable stream to gdb, so no checksum is tested and no packet is repeated.
#[derive(Debug)]
pub(super) struct Connection {
    input: BufReader<File>,
    output: File,
    pub(super) acknowledges: bool,
    /// Whether Ctrl-C has crossed a stop on its way.
    has_interrupt: bool,
}

impl Connection {
    pub(super) fn new(input: File, output: File) -> Self {
        Self { input: BufReader::new(input), output, acknowledges: true, has_interrupt: false }
    }

    /// Waits for the next packet, and returns its contents.
    pub(super) fn receive(&mut self) -> io::Result<String> {
        let mut contents = Vec::new();
        self.input.read_until(b'$', &mut contents)?;
        self.has_interrupt |= contents.contains(&INTERRUPT);
        contents.clear();
        self.input.by_ref().take(PACKET_BYTES_MAX as u64 + 1).read_until(b'#', &mut contents)?;
        if contents.pop() != Some(b'#') {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        self.input.read_exact(&mut [0; 2])?;
        if self.acknowledges {
            self.output.write_all(b"+")?;
        }
        Ok(String::from_utf8_lossy(&contents).into_owned())
    }

    pub(super) fn send(&mut self, contents: impl AsRef<[u8]>) -> io::Result<()> {
        let mut packet = vec![b'$'];
        for &byte in contents.as_ref() {
            if b"$#}*".contains(&byte) {
                packet.extend([b'}', byte ^ 0x20]);
            } else {
                packet.push(byte);
            }
        }
        let checksum = packet[1..].iter().fold(0_u8, |sum, byte| sum.wrapping_add(*byte));
        write!(packet, "#{checksum:02x}")?;
        self.output.write_all(&packet)
    }

    /// Shows text in gdb's console. gdb must be waiting for a stop.
    pub(super) fn print(&mut self, text: &str) -> io::Result<()> {
        text.split_inclusive('\n').try_for_each(|line| self.send(format!("O{}", hex(line.as_bytes()))))
    }

    /// Whether the user has pressed Ctrl-C since the last call. gdb must be waiting for a stop, so it sends nothing else.
    pub(super) fn take_interrupt(&mut self) -> io::Result<bool> {
        if !self.input.buffer().is_empty() || rustix::io::ioctl_fionread(self.input.get_ref())? > 0 {
            let bytes = self.input.fill_buf()?;
            self.has_interrupt |= bytes.contains(&INTERRUPT);
            let count = bytes.len();
            self.input.consume(count);
        }
        Ok(std::mem::take(&mut self.has_interrupt))
    }
}

pub(super) fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        let _ = write!(text, "{byte:02x}");
        text
    })
}

/// Parses two hexadecimal numbers with a comma between them.
pub(super) fn pair(text: &str) -> Option<(u64, usize)> {
    let (first, second) = text.split_once(',')?;
    u64::from_str_radix(first, 16).ok().zip(usize::from_str_radix(second, 16).ok())
}

/// The reply to a request for a part of a document. `range` has the form of [`pair`].
pub(super) fn part(document: &str, range: &str) -> Option<Vec<u8>> {
    let (offset, length) = pair(range)?;
    let rest = document.as_bytes().get(usize::try_from(offset).ok()?..)?;
    Some(if rest.len() > length { [b"m", &rest[..length]].concat() } else { [b"l", rest].concat() })
}

pub(super) const PACKET_BYTES_MAX: usize = 0x4000;
const INTERRUPT: u8 = 3;
