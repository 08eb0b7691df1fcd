//! The owners of files, and the users of processes.

use serde::{Deserialize, Serialize};

/// A user id and a group id.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Owner {
    pub user: u32,
    pub group: u32,
}

impl Owner {
    pub const ROOT: Self = Self { user: 0, group: 0 };
}

/// The credentials with which a program starts, or accesses a file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    pub ids: Owner,
    /// The supplementary groups.
    pub groups: Vec<u32>,
    /// Whether the permissions of files do not apply.
    pub is_privileged: bool,
    /// Whether the disk lets the user search each directory, because the kernel has checked that.
    pub may_search: bool,
}

impl User {
    pub const ROOT: Self =
        Self { ids: Owner::ROOT, groups: Vec::new(), is_privileged: true, may_search: false };

    pub fn is_in_group(&self, group: u32) -> bool {
        self.ids.group == group || self.groups.contains(&group)
    }
}
