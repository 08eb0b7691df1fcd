//! A file or socket that takes each descriptor number as soon as it is free. No operation may ever touch it.

use std::io::{ErrorKind, Read, Write};
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::os::unix::fs::FileExt;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

pub(super) struct Decoy {
    original: OwnedFd,
    /// The other end, if the decoy is a socket.
    peer: Option<UnixStream>,
    copies: Vec<OwnedFd>,
    /// The highest descriptor that the program has used.
    fd_max: RawFd,
}

impl Decoy {
    pub(super) fn file(root: &Path) -> Self {
        let file = tempfile::tempfile_in(root).unwrap();
        file.write_all_at(&CONTENTS, 0).unwrap();
        Self { original: file.into(), peer: None, copies: Vec::new(), fd_max: 0 }
    }

    pub(super) fn socket() -> Self {
        let (socket, mut peer) = UnixStream::pair().unwrap();
        peer.write_all(&CONTENTS).unwrap();
        Self { original: socket.into(), peer: Some(peer), copies: Vec::new(), fd_max: 0 }
    }

    /// Call this after the program has opened descriptors.
    pub(super) fn watch_open_descriptors(&mut self) {
        self.fd_max = open_descriptors().map(|(fd, _)| fd).max().unwrap();
    }

    pub(super) fn take_free_numbers(&mut self) {
        let copies = std::iter::repeat_with(|| self.original.try_clone().unwrap());
        self.copies.extend(copies.take_while(|copy| copy.as_raw_fd() <= self.fd_max));
    }

    pub(super) fn assert_untouched(self) {
        for copy in &self.copies {
            assert_eq!(target_of(copy), target_of(&self.original), "an operation closed the decoy");
        }
        let mut contents = Vec::new();
        if let Some(mut peer) = self.peer {
            peer.set_nonblocking(true).unwrap();
            let received = peer.read(&mut [0]).map_err(|error| error.kind());
            assert_eq!(
                received,
                Err(ErrorKind::WouldBlock),
                "an operation sent to the decoy, or shut it down"
            );
            peer.shutdown(std::net::Shutdown::Write).unwrap();
        }
        std::fs::File::from(self.original).read_to_end(&mut contents).unwrap();
        assert!(
            contents == CONTENTS,
            "an operation changed the decoy, which has {} bytes now",
            contents.len()
        );
    }
}

/// The name under which `/proc` lists the target of a descriptor.
pub(super) fn target_of(fd: &impl AsRawFd) -> PathBuf {
    std::fs::read_link(format!("/proc/self/fd/{}", fd.as_raw_fd())).unwrap()
}

pub(super) fn open_descriptors() -> impl Iterator<Item = (RawFd, PathBuf)> {
    std::fs::read_dir("/proc/self/fd").unwrap().filter_map(|entry| {
        let entry = entry.ok()?;
        Some((entry.file_name().to_str()?.parse().ok()?, std::fs::read_link(entry.path()).ok()?))
    })
}

/// No program writes this byte. The length differs from each length that a program sets.
static CONTENTS: [u8; 9000] = [0xff; 9000];
