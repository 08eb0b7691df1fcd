//! Detects that an open file was removed or replaced. Its syncs still succeed, but no later open finds its records.

use std::io;

/// The check that follows each sync of one file.
#[derive(Clone, Copy, Debug)]
pub(super) struct LinkCheck {
    /// Some file systems report 0 links for every file.
    is_enabled: bool,
}

impl LinkCheck {
    /// `links` is the link count of a file that was just opened by its name.
    pub(super) fn new(links: Option<u64>) -> Self {
        Self { is_enabled: matches!(links, Some(1..)) }
    }

    /// Fails if the file has lost its last link.
    pub(super) fn verify(self, links: Option<u64>) -> io::Result<()> {
        if self.is_enabled && links == Some(0) { Err(io::Error::other(REMOVED)) } else { Ok(()) }
    }
}

const REMOVED: &str = "the file was removed or replaced while the log was open, so its new records are lost: \
                       keep other programs out of the log's directory";

#[cfg(test)]
mod tests {
    use super::LinkCheck;

    #[test]
    fn only_the_loss_of_the_last_link_fails() {
        assert!(LinkCheck::new(Some(1)).verify(Some(0)).is_err());
        for (at_open, later) in [(Some(2), Some(1)), (Some(0), Some(0)), (None, None), (Some(1), None)] {
            assert!(LinkCheck::new(at_open).verify(later).is_ok(), "{at_open:?}, {later:?}");
        }
    }
}
