//! The ids and capabilities of a process, and the access that they grant. See credentials(7) and capabilities(7).

use crate::kernel::Kernel;
use crate::wire::{Errno, FileType, Owner, Stat, User};

#[derive(Clone, Debug, Default)]
pub struct Credentials {
    pub user: Ids,
    pub group: Ids,
    /// The supplementary groups.
    pub groups: Vec<u32>,
    pub capabilities: Capabilities,
    /// Whether its memory may have secrets of another user. See `PR_SET_DUMPABLE`.
    pub is_undumpable: bool,
}

/// The user ids or the group ids of a process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Ids {
    pub real: u32,
    pub effective: u32,
    pub saved: u32,
    pub file_system: u32,
}

/// Each set has a bit per capability.
#[derive(Clone, Copy, Debug, Default)]
pub struct Capabilities {
    pub effective: u64,
    pub permitted: u64,
    pub inheritable: u64,
    pub bounding: u64,
    pub ambient: u64,
    pub securebits: i32,
    /// `PR_SET_NO_NEW_PRIVS`.
    pub ignore_set_id_bits: bool,
}

/// The capabilities that have an effect on a node, by their numbers.
#[derive(Clone, Copy, Debug)]
pub enum Capability {
    Chown = 0,
    DacOverride = 1,
    Fowner = 3,
    Fsetid = 4,
    Kill = 5,
    SetGid = 6,
    SetUid = 7,
    SetPcap = 8,
    SysChroot = 18,
}

impl Ids {
    /// In an argument, this id asks for no change.
    pub const UNCHANGED: u32 = u32::MAX;

    pub fn all(id: u32) -> Self {
        Self { real: id, effective: id, saved: id, file_system: id }
    }

    fn acts_like(self, other: Self) -> bool {
        (self.effective, self.file_system) == (other.effective, other.file_system)
    }

    /// Whether a process without privileges may switch to `id`.
    pub fn has(self, id: u32) -> bool {
        [self.real, self.effective, self.saved].contains(&id)
    }
}

impl Credentials {
    pub fn new(user: &User) -> Self {
        let all = if user.is_privileged { ROOT_CAPABILITIES } else { 0 };
        Self {
            user: Ids::all(user.ids.user),
            group: Ids::all(user.ids.group),
            groups: user.groups.clone(),
            is_undumpable: false,
            capabilities: Capabilities {
                effective: all,
                permitted: all,
                bounding: ROOT_CAPABILITIES,
                ..<_>::default()
            },
        }
    }

    pub fn has(&self, capability: Capability) -> bool {
        self.capabilities.effective & 1 << capability as u32 != 0
    }

    /// The user for access to files.
    pub fn for_files(&self) -> User {
        let ids = Owner { user: self.user.file_system, group: self.group.file_system };
        User {
            ids,
            groups: self.groups.clone(),
            is_privileged: self.has(Capability::DacOverride),
            may_search: false,
        }
    }

    /// The user that access(2) checks.
    pub fn real(&self) -> User {
        let ids = Owner { user: self.user.real, group: self.group.real };
        User { ids, groups: self.groups.clone(), is_privileged: ids.user == 0, may_search: false }
    }

    pub fn effective(&self) -> Owner {
        Owner { user: self.user.effective, group: self.group.effective }
    }

    pub fn set_group(&mut self, new: Ids) {
        self.is_undumpable |= !new.acts_like(self.group);
        self.group = new;
    }

    /// Sets the user ids. A process that leaves root loses its capabilities.
    pub fn set_user(&mut self, new: Ids) {
        let (old, capabilities) = (std::mem::replace(&mut self.user, new), &mut self.capabilities);
        self.is_undumpable |= !new.acts_like(old);
        if capabilities.is_secured(libc::SECBIT_NO_SETUID_FIXUP) {
            return;
        }
        if old.has(0) && !new.has(0) {
            capabilities.ambient = 0;
            if !capabilities.is_secured(libc::SECBIT_KEEP_CAPS) {
                capabilities.permitted = 0;
            }
        }
        for (old, new, affected) in
            [(old.effective, new.effective, u64::MAX), (old.file_system, new.file_system, FILE_CAPABILITIES)]
        {
            if old == 0 && new != 0 {
                capabilities.effective &= !affected;
            } else if old != 0 && new == 0 {
                capabilities.effective |= affected;
            }
        }
        capabilities.effective &= capabilities.permitted;
    }

    /// Applies execve(2) of a file with this mode and owner.
    pub fn execute(&mut self, mode: u32, owner: Owner) {
        let mode = if self.capabilities.ignore_set_id_bits { 0 } else { mode };
        for (ids, bits, id) in [
            (&mut self.user, libc::S_ISUID, owner.user),
            (&mut self.group, libc::S_ISGID | libc::S_IXGRP, owner.group),
        ] {
            *ids = Ids { real: ids.real, ..Ids::all(if mode & bits == bits { id } else { ids.effective }) };
        }
        let is_set_id = [self.user, self.group].iter().any(|ids| ids.effective != ids.real);
        self.is_undumpable = is_set_id;
        let sets = &mut self.capabilities;
        if is_set_id {
            sets.ambient = 0;
        }
        let is_root = self.user.has(0) && !sets.is_secured(libc::SECBIT_NOROOT);
        let granted = if is_root { sets.bounding | sets.inheritable } else { 0 };
        sets.permitted =
            sets.ambient | if sets.ignore_set_id_bits { granted & sets.permitted } else { granted };
        sets.effective = if self.user.effective == 0 { sets.permitted } else { sets.ambient };
        sets.securebits &= !libc::SECBIT_KEEP_CAPS;
    }

    pub fn may_signal(&self, receiver: &Self) -> bool {
        let own = [self.user.real, self.user.effective];
        self.has(Capability::Kill) || own.contains(&receiver.user.real) || own.contains(&receiver.user.saved)
    }
}

impl Kernel {
    pub fn owner_of(&self, stat: Stat) -> Owner {
        stat.owner.unwrap_or(self.node.identity.owner)
    }

    /// `EACCES` unless `user` has the permissions `wanted`, which are those of access(2).
    pub fn check_access_of(&self, user: &User, stat: Stat, wanted: i32) -> Result<(), Errno> {
        let owner = self.owner_of(stat);
        let granted = if user.is_privileged {
            if stat.file_type == FileType::Directory || stat.mode & 0o111 != 0 { 0o7 } else { 0o6 }
        } else if owner.user == user.ids.user {
            stat.mode >> 6
        } else if user.is_in_group(owner.group) {
            stat.mode >> 3
        } else {
            stat.mode
        };
        if wanted.cast_unsigned() & !granted == 0 { Ok(()) } else { Err(libc::EACCES) }
    }

    /// Whether the running process may change the mode and the times of a file.
    pub fn owns(&self, stat: Stat) -> bool {
        let credentials = &self.process.credentials;
        credentials.has(Capability::Fowner) || credentials.user.file_system == self.owner_of(stat).user
    }

    /// The real user of a process, or that of the running one if the process is gone.
    pub fn user_of(&self, process: u32) -> u32 {
        self.processes().find(|it| it.id == process).unwrap_or(&self.process).credentials.user.real
    }
}

/// Docker's default set, without `CAP_NET_RAW` and `CAP_MKNOD`.
const ROOT_CAPABILITIES: u64 = 0xA004_05FB;
/// The capabilities that are dropped or raised when the file system user id changes from or to 0.
const FILE_CAPABILITIES: u64 = 0x1F;
