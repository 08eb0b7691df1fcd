//! Access to the entries of `/proc/PID`. See proc(5), and "Ptrace access mode checking" in ptrace(2).

use super::{Capability, Ids, Process, RunningFile};
use crate::kernel::Kernel;
use crate::wire::{Errno, Mount, Owner, Stat};

impl Kernel {
    /// Adds the owner and the permissions to the status of the image's entry at `path`, if the node has users.
    pub fn with_permissions(&self, path: &[u8], stat: Stat) -> Stat {
        if !self.node.identity.has_users || stat.mount == Mount::Disk {
            return stat;
        }
        let Some((process, name)) = self.inspected(path) else {
            return Stat { owner: Some(Owner::ROOT), ..stat };
        };
        let owner = match name {
            // A process can always reach its own descriptors.
            "fd" if process.id == self.process.id => process.credentials.for_files().ids,
            "" | "task" => process.credentials.effective(),
            _ if process.credentials.is_undumpable => Owner::ROOT,
            _ => process.credentials.effective(),
        };
        let mode =
            if matches!(name, "auxv" | "environ" | "fd") { stat.mode & libc::S_IRWXU } else { stat.mode };
        Stat { mode, owner: Some(owner), ..stat }
    }

    /// `EACCES` if only a debugger may open or follow the entry at `path`, and the running process may not be one.
    pub fn check_inspection(&self, path: &[u8]) -> Result<(), Errno> {
        let Some((
            process,
            "auxv" | "cwd" | "environ" | "exe" | "fd" | "maps" | "root" | RunningFile::REMOVED,
        )) = self.inspected(path)
        else {
            return Ok(());
        };
        // The mode of that directory protects its list.
        if path.ends_with(b"/fd") {
            return Ok(());
        }
        let own = &self.process.credentials;
        let other = &process.credentials;
        let agree = |own: Ids, other: Ids| [other.real, other.effective, other.saved] == [own.file_system; 3];
        let is_peer = agree(own.user, other.user)
            && agree(own.group, other.group)
            && !other.is_undumpable
            && other.capabilities.permitted & !own.capabilities.effective == 0;
        // Nodes have no `CAP_SYS_PTRACE`, but start scripts expect root to recognize their daemons.
        let is_root = own.user.effective == 0 && own.has(Capability::DacOverride);
        if is_peer || is_root || process.id == self.process.id { Ok(()) } else { Err(libc::EACCES) }
    }

    /// The target of the link at `path`, if it is the `exe` of a removed file.
    pub fn target_of_removed(&self, path: &[u8]) -> Option<Vec<u8>> {
        let (process, name) = self.inspected(path)?;
        (name == "exe" && process.running.as_ref()?.is_removed).then(|| RunningFile::REMOVED.into())
    }

    /// The process of a path in `/proc/PID` or `/proc/PID/task/TID`, and the name of the entry there.
    fn inspected<'a>(&self, path: &'a [u8]) -> Option<(&Process, &'a str)> {
        let parts: Vec<&str> = str::from_utf8(path.strip_prefix(b"/proc/")?).ok()?.split('/').collect();
        let id: u32 = parts[0].parse().ok()?;
        let name = match parts[1..] {
            ["task", _, name, ..] | [name, ..] => name,
            [] => "",
        };
        Some((self.processes().find(|process| process.id == id)?, name))
    }
}
