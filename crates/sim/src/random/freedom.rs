//! The answers that a run draws if its nodes are [containers](crate::Test::container_nodes).
//!
//! They are no faults, so they belong to the family of the setup, which is never muted. A draw of 0 gives the plain
//! answer.

use crate::random::choice::{ChoiceFamily, Choices};

/// A question to which Linux has several answers.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Freedom {
    DirectoryOrder,
    InodeReuse,
    AddressOrder,
}

impl Freedom {
    pub(crate) const ALL: [Self; 3] = [Self::DirectoryOrder, Self::InodeReuse, Self::AddressOrder];

    pub(crate) fn pick(self, choices: &mut Choices, bound: u64) -> u64 {
        choices.pick(ChoiceFamily::Setup, self.site(), bound)
    }

    pub(crate) const fn site(self) -> u32 {
        super::setup_sites::FREEDOMS + self as u32
    }

    /// Describes an answer that is not the plain one.
    pub(crate) const fn text(self) -> &'static str {
        match self {
            Self::DirectoryOrder => "directories list their entries in the order of a hash, as on ext4",
            Self::InodeReuse => "new files reuse the inode numbers of removed ones, as on ext4",
            Self::AddressOrder => "a lookup returns the addresses of a name in another order, as in Docker",
        }
    }
}
