//! The options of prctl(2) about capabilities. See capabilities(7).

use super::credentials::{Capabilities, Capability, Credentials};
use crate::wire::Errno;

impl Credentials {
    /// Answers prctl(2). `None` if the option is about something else.
    pub fn control(&mut self, option: i32, first: u64, second: u64) -> Option<Result<i32, Errno>> {
        let is_privileged = self.has(Capability::SetPcap);
        let own = &mut self.capabilities;
        let changed = match option {
            libc::PR_CAPBSET_READ => return Some(bit(first).map(|bit| (own.bounding & bit != 0).into())),
            libc::PR_GET_KEEPCAPS => return Some(Ok(own.is_secured(libc::SECBIT_KEEP_CAPS).into())),
            libc::PR_GET_SECUREBITS => return Some(Ok(own.securebits)),
            libc::PR_GET_NO_NEW_PRIVS => return Some(Ok(own.ignore_set_id_bits.into())),
            libc::PR_GET_DUMPABLE => return Some(Ok((!self.is_undumpable).into())),
            libc::PR_CAP_AMBIENT => return Some(own.control_ambient(first, second)),
            libc::PR_CAPBSET_DROP | libc::PR_SET_SECUREBITS if !is_privileged => Err(libc::EPERM),
            libc::PR_CAPBSET_DROP => bit(first).map(|bit| own.bounding &= !bit),
            libc::PR_SET_SECUREBITS => own.set_securebits(first),
            libc::PR_SET_KEEPCAPS => flag(first).and_then(|keeps| own.set_keeps(keeps)),
            libc::PR_SET_DUMPABLE => flag(first).map(|is_dumpable| self.is_undumpable = !is_dumpable),
            libc::PR_SET_NO_NEW_PRIVS => {
                own.ignore_set_id_bits = true;
                Ok(())
            }
            _ => return None,
        };
        Some(changed.map(|()| 0))
    }
}

impl Capabilities {
    pub(super) fn is_secured(&self, securebit: i32) -> bool {
        self.securebits & securebit != 0
    }

    fn control_ambient(&mut self, operation: u64, capability: u64) -> Result<i32, Errno> {
        let bit = bit(capability)?;
        let may_raise = self.permitted & self.inheritable & bit != 0
            && !self.is_secured(libc::SECBIT_NO_CAP_AMBIENT_RAISE);
        match i32::try_from(operation) {
            Ok(libc::PR_CAP_AMBIENT_IS_SET) => return Ok((self.ambient & bit != 0).into()),
            Ok(libc::PR_CAP_AMBIENT_RAISE) if may_raise => self.ambient |= bit,
            Ok(libc::PR_CAP_AMBIENT_RAISE) => return Err(libc::EPERM),
            Ok(libc::PR_CAP_AMBIENT_LOWER) => self.ambient &= !bit,
            Ok(libc::PR_CAP_AMBIENT_CLEAR_ALL) if capability == 0 => self.ambient = 0,
            _ => return Err(libc::EINVAL),
        }
        Ok(0)
    }

    fn set_securebits(&mut self, new: u64) -> Result<(), Errno> {
        let new = i32::from(u8::try_from(new).map_err(|_| libc::EPERM)?);
        let locks = self.securebits & LOCKS;
        if (self.securebits ^ new) & (locks | locks >> 1) != 0 {
            return Err(libc::EPERM);
        }
        self.securebits = new;
        Ok(())
    }

    fn set_keeps(&mut self, keeps: bool) -> Result<(), Errno> {
        if self.is_secured(libc::SECBIT_KEEP_CAPS_LOCKED) {
            return Err(libc::EPERM);
        }
        self.securebits &= !libc::SECBIT_KEEP_CAPS;
        self.securebits |= if keeps { libc::SECBIT_KEEP_CAPS } else { 0 };
        Ok(())
    }
}

fn bit(capability: u64) -> Result<u64, Errno> {
    if capability <= CAPABILITY_MAX { Ok(1 << capability) } else { Err(libc::EINVAL) }
}

fn flag(value: u64) -> Result<bool, Errno> {
    if value <= 1 { Ok(value == 1) } else { Err(libc::EINVAL) }
}

/// `CAP_LAST_CAP` of Linux.
const CAPABILITY_MAX: u64 = 40;
/// Each of these securebits locks itself and the next lower one.
const LOCKS: i32 = 0b1010_1010;
