//! The facts that a program can find out about its machine and its user.

use serde::{Deserialize, Serialize};

use super::{Owner, inode_by_name};

/// The defaults are constants, so that a seed has the same run on every host.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "the settings are independent of each other")]
pub struct Identity {
    /// The name of the first program's user and group.
    pub user_name: String,
    /// Their ids. They own each file that has no other owner.
    pub owner: Owner,
    /// Whether processes can have other users, so that the disk stores owners.
    pub has_users: bool,
    /// Whether the files of shared directories belong to root instead.
    pub root_owns_shares: bool,
    /// From 1 to [`Self::CPUS_MAX`].
    pub cpu_count: u32,
    pub kernel_release: String,
    /// The id of the first process. The default is high, so that programs do not treat it specially.
    pub first_process: u32,
    /// Whether process 1 is outside of the kernel, and passes its signals on to the first process.
    pub has_init: bool,
    /// Whether a Compose file describes the node, so that advice names its keys.
    pub is_service: bool,
    /// Qualifies the host name in `/etc/hosts`.
    pub domain_name: Option<String>,
    /// See `Program::directory_order`.
    pub directory_order: u64,
    /// See `Program::address_layout`.
    pub address_layout: u64,
    /// The bytes that the container's cgroup shows as its limits of memory and of swap.
    pub memory_limit: Option<[u64; 2]>,
}

impl Default for Identity {
    fn default() -> Self {
        Self {
            user_name: "user".to_owned(),
            owner: Owner { user: 1000, group: 1000 },
            has_users: false,
            root_owns_shares: false,
            cpu_count: 2,
            kernel_release: "6.1.0".to_owned(),
            first_process: 1000,
            has_init: false,
            is_service: false,
            domain_name: None,
            directory_order: 0,
            address_layout: 0,
            memory_limit: None,
        }
    }
}

impl Identity {
    /// An affinity mask has one word.
    pub const CPUS_MAX: u32 = u64::BITS;

    /// The memory of the machine, as programs see it. A JVM ignores a limit that is not below it.
    pub fn memory_bytes(&self) -> u64 {
        self.memory_limit.map_or(0, |[bytes, _]| bytes.saturating_mul(2)).max(4 << 30)
    }

    /// The affinity mask with all CPUs.
    pub fn all_cpus(&self) -> u64 {
        u64::MAX >> (Self::CPUS_MAX - self.cpu_count)
    }

    /// The distance by which the parts of an executable move: whole pages, below 64 GiB. It is 0 for the seed 0.
    pub fn address_gap(&self) -> u64 {
        (self.address_layout.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 40) << 12
    }

    /// Puts the sorted entries of a directory into the order of this machine.
    pub fn arrange<T>(&self, entries: &mut [(Vec<u8>, T)]) {
        match self.directory_order {
            0 => {}
            1 => entries.reverse(),
            // As in ext4, a new entry does not change the order of the others.
            seed => entries
                .sort_by_cached_key(|(name, _)| inode_by_name(&[&name[..], &seed.to_le_bytes()].concat())),
        }
    }
}
