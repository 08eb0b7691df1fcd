//! Calls about the ids and the capabilities of a process.

use crate::linux::kernel::{Capability, Credentials, Ids};
use crate::linux::process::with_kernel;
use crate::linux::sys::calls::arguments::Ptr;
use crate::linux::wire::Errno;

/// Defines the calls for the user ids, or for the group ids.
macro_rules! calls {
    ($kind:expr, $real:ident, $effective:ident, $get_all:ident, $set:ident, $set_two:ident, $set_all:ident, $set_fs:ident) => {
        pub(crate) fn $real() -> Result<u32, Errno> {
            Ok($kind.ids().real)
        }

        pub(crate) fn $effective() -> Result<u32, Errno> {
            Ok($kind.ids().effective)
        }

        pub(crate) fn $get_all(real: Ptr<u32>, effective: Ptr<u32>, saved: Ptr<u32>) -> Result<(), Errno> {
            let ids = $kind.ids();
            real.write(ids.real)?;
            effective.write(ids.effective)?;
            saved.write(ids.saved)
        }

        pub(crate) fn $set(id: u32) -> Result<(), Errno> {
            $kind.set(id)
        }

        pub(crate) fn $set_two(real: u32, effective: u32) -> Result<(), Errno> {
            $kind.set_two(real, effective)
        }

        pub(crate) fn $set_all(real: u32, effective: u32, saved: u32) -> Result<(), Errno> {
            $kind.set_all(real, effective, saved)
        }

        pub(crate) fn $set_fs(id: u32) -> Result<u32, Errno> {
            Ok($kind.set_file_system(id))
        }
    };
}
calls!(Kind::User, getuid, geteuid, getresuid, setuid, setreuid, setresuid, setfsuid);
calls!(Kind::Group, getgid, getegid, getresgid, setgid, setregid, setresgid, setfsgid);

pub(crate) fn getgroups(capacity: i32, groups: Ptr<u32>) -> Result<usize, Errno> {
    let own = with_credentials(|own| own.groups.clone());
    match usize::try_from(capacity) {
        Ok(0) => {}
        Ok(capacity) if capacity >= own.len() => {
            own.iter().enumerate().try_for_each(|(index, group)| groups.at(index).write(*group))?;
        }
        _ => return Err(libc::EINVAL),
    }
    Ok(own.len())
}

pub(crate) fn setgroups(count: u32, groups: Ptr<u32>) -> Result<(), Errno> {
    if !Kind::Group.is_privileged() {
        return Err(libc::EPERM);
    }
    if count > GROUPS_MAX {
        return Err(libc::EINVAL);
    }
    let mut groups = groups.read_array(count as usize)?;
    groups.sort_unstable();
    with_credentials(|own| own.groups = groups);
    Ok(())
}

/// `header` has the version of the call, and a process. `sets` has the low halves of three sets, and then the high ones.
pub(crate) fn capget(header: Ptr<u32>, sets: Ptr<[u32; 6]>) -> Result<(), Errno> {
    if let Err(errno) = check_version(header) {
        return sets.optional().map_or(Ok(()), |_| Err(errno));
    }
    let Some(sets) = sets.optional() else { return Ok(()) };
    let id = header.at(1).read()?;
    let own = with_kernel(|kernel| {
        kernel
            .find_process(if id == 0 { kernel.process.id } else { id })
            .map(|it| it.credentials.capabilities)
    });
    let own = own.ok_or(libc::ESRCH)?;
    sets.write([own.effective as u32, own.permitted as u32, own.inheritable as u32, 0, 0, 0])
}

pub(crate) fn capset(header: Ptr<u32>, sets: Ptr<[u32; 6]>) -> Result<(), Errno> {
    check_version(header)?;
    let words = sets.read()?;
    let [effective, permitted, inheritable] =
        [0, 1, 2].map(|it| u64::from(words[it + 3]) << 32 | u64::from(words[it]));
    with_credentials(|Credentials { capabilities: own, .. }| {
        if permitted & !own.permitted != 0
            || effective & !permitted != 0
            || inheritable & !(own.inheritable | own.permitted) != 0
        {
            return Err(libc::EPERM);
        }
        own.effective = effective;
        own.permitted = permitted;
        own.inheritable = inheritable;
        own.ambient &= permitted & inheritable;
        Ok(())
    })
}

/// Answers the options of prctl(2) about capabilities, on a node with several users.
pub(crate) fn control(option: i32, first: u64, second: u64) -> Option<Result<i32, Errno>> {
    with_kernel(|kernel| kernel.node.identity.has_users).then_some(())?;
    with_credentials(|own| own.control(option, first, second))
}

#[derive(Clone, Copy)]
enum Kind {
    User,
    Group,
}

impl Kind {
    fn ids(self) -> Ids {
        with_credentials(|own| match self {
            Self::User => own.user,
            Self::Group => own.group,
        })
    }

    fn is_privileged(self) -> bool {
        with_credentials(|own| match self {
            Self::User => own.has(Capability::SetUid),
            Self::Group => own.has(Capability::SetGid),
        })
    }

    fn store(self, ids: Ids) {
        with_credentials(|own| match self {
            Self::User => own.set_user(ids),
            Self::Group => own.set_group(ids),
        });
    }

    fn set(self, id: u32) -> Result<(), Errno> {
        let old = self.ids();
        match id {
            Ids::UNCHANGED => Err(libc::EINVAL),
            _ if self.is_privileged() => self.set_all(id, id, id),
            _ if id == old.real || id == old.saved => self.set_all(Ids::UNCHANGED, id, Ids::UNCHANGED),
            _ => Err(libc::EPERM),
        }
    }

    fn set_two(self, real: u32, effective: u32) -> Result<(), Errno> {
        let old = self.ids();
        if !self.is_privileged() && ![Ids::UNCHANGED, old.real, old.effective].contains(&real) {
            return Err(libc::EPERM);
        }
        let effective_after = if effective == Ids::UNCHANGED { old.effective } else { effective };
        let keeps_saved = real == Ids::UNCHANGED && [Ids::UNCHANGED, old.real].contains(&effective);
        self.set_all(real, effective, if keeps_saved { Ids::UNCHANGED } else { effective_after })
    }

    fn set_all(self, real: u32, effective: u32, saved: u32) -> Result<(), Errno> {
        let old = self.ids();
        let is_own = |id: &u32| *id == Ids::UNCHANGED || old.has(*id);
        if !self.is_privileged() && ![real, effective, saved].iter().all(is_own) {
            return Err(libc::EPERM);
        }
        let or = |new: u32, old: u32| if new == Ids::UNCHANGED { old } else { new };
        self.store(Ids {
            real: or(real, old.real),
            saved: or(saved, old.saved),
            ..Ids::all(or(effective, old.effective))
        });
        Ok(())
    }

    /// Returns the old id, also if the change is refused.
    fn set_file_system(self, id: u32) -> u32 {
        let old = self.ids();
        if id != Ids::UNCHANGED && (self.is_privileged() || old.has(id)) {
            self.store(Ids { file_system: id, ..old });
        }
        old.file_system
    }
}

/// Names the supported version in `header`, if that has another one.
fn check_version(header: Ptr<u32>) -> Result<(), Errno> {
    const VERSION: u32 = 0x2008_0522;
    if header.read()? == VERSION { Ok(()) } else { header.write(VERSION).and(Err(libc::EINVAL)) }
}

fn with_credentials<R>(f: impl FnOnce(&mut Credentials) -> R) -> R {
    with_kernel(|kernel| f(&mut kernel.process.credentials))
}

/// `NGROUPS_MAX` of Linux.
const GROUPS_MAX: u32 = 65_536;
