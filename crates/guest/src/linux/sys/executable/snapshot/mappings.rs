//! The memory of one host that a fork does not copy: shared mappings, and those with `MADV_WIPEONFORK`.
//!
//! Linux lists them, so no call of the kernel must record them, and none can be forgotten.

use std::ops::Range;
use std::{fs, io};

use super::backup::{Backup, Extent, holes};
use crate::linux::counters;
use crate::linux::process::PAGE_BYTES;
use crate::linux::sys::heap;
use crate::linux::sys::machine::memory::forward_to_host;

/// The name of the only shared memory that programs cannot change.
pub(super) const SITE_TABLE: &str = "/memfd:samestep-guest-sites";

#[derive(Default)]
pub(super) struct Mappings {
    /// The shared mappings that this host has saved, with their pages.
    shared: Vec<(Mapping, Vec<Extent>)>,
    wiped: Vec<Range<u64>>,
}

/// A part of a file in memory. Shared anonymous memory is such a file too.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Part {
    pub(super) inode: u64,
    pub(super) offsets: Range<u64>,
}

/// An entry of `/proc/self/smaps`.
#[derive(Debug, PartialEq, Eq)]
struct Mapping {
    addresses: Range<u64>,
    protection: i32,
    part: Part,
    name: String,
    /// Whether a write to it reaches other processes, now or after an mprotect(2).
    is_shared: bool,
    is_wiped: bool,
    is_swapped: bool,
}

impl Mappings {
    /// Saves the shared memory that is not in `saved` yet, and adds it there.
    pub(super) fn save(backup: &Backup, saved: &mut Vec<Part>) -> io::Result<Self> {
        let text = fs::read("/proc/self/smaps")?;
        let all = parse(&String::from_utf8_lossy(&text));
        let mut mappings = Self::default();
        for mapping in all.ok_or_else(|| io::Error::other("/proc/self/smaps has an unknown format"))? {
            let Part { inode, offsets } = &mapping.part;
            let covers = |it: &Part| {
                it.inode == *inode && it.offsets.start <= offsets.start && offsets.end <= it.offsets.end
            };
            let is_heap = heap::has(std::ptr::without_provenance_mut(mapping.addresses.start as usize));
            if mapping.is_wiped {
                advise(&mapping.addresses, libc::MADV_KEEPONFORK)?;
                mappings.wiped.push(mapping.addresses);
            } else if mapping.is_shared
                && !is_heap
                && !mapping.name.starts_with(SITE_TABLE)
                // The test process takes the counts, and clears them.
                && !mapping.name.strip_prefix("/memfd:").is_some_and(|name| name.starts_with(counters::NAME))
                && !saved.iter().any(covers)
            {
                saved.push(mapping.part.clone());
                let pages = mapping.save(backup)?;
                mappings.shared.push((mapping, pages));
            }
        }
        Ok(mappings)
    }

    pub(super) fn restore(&self, backup: &Backup) -> io::Result<()> {
        self.shared.iter().try_for_each(|(mapping, pages)| {
            mapping.with_access(|| {
                holes(mapping.addresses.clone(), pages)
                    .try_for_each(|hole| advise(&hole, libc::MADV_REMOVE))?;
                // SAFETY: the mapping is writable, and only keepers have it now.
                pages.iter().try_for_each(|extent| unsafe { backup.restore_memory(extent) })
            })
        })
    }

    /// Call this in a live copy. Its own forks are those of the program.
    pub(super) fn wipe_on_fork_again(&self) -> io::Result<()> {
        self.wiped.iter().try_for_each(|addresses| advise(addresses, libc::MADV_WIPEONFORK))
    }
}

impl Mapping {
    /// Saves the pages that exist. A read of the others would allocate them.
    fn save(&self, backup: &Backup) -> io::Result<Vec<Extent>> {
        if !self.name.starts_with("/memfd:") && !self.name.starts_with("/dev/zero") {
            return Err(io::Error::other(format!("a program can write to {} of this machine", self.name)));
        }
        // mincore(2) would report such pages as holes.
        if self.is_swapped {
            return Err(io::Error::other("shared memory of a program is swapped out"));
        }
        self.with_access(|| {
            let mut extents = Vec::new();
            for start in self.addresses.clone().step_by(WINDOW_PAGES * PAGE_BYTES as usize) {
                let mut states = [0_u8; WINDOW_PAGES];
                let length = (self.addresses.end - start).min(WINDOW_PAGES as u64 * PAGE_BYTES);
                call(
                    libc::SYS_mincore,
                    &(start..start + length),
                    states.as_mut_ptr().expose_provenance() as u64,
                )?;
                let mut address = start;
                for run in states.chunk_by(|one, next| one & 1 == next & 1) {
                    let pages = address..address + run.len() as u64 * PAGE_BYTES;
                    address = pages.end;
                    if run[0] & 1 == 1 {
                        // SAFETY: the pages exist, and no other process runs.
                        extents.push(unsafe { backup.save_memory(pages) }?);
                    }
                }
            }
            Ok(extents)
        })
    }

    fn with_access<T>(&self, body: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let protect =
            |protection: i32| call(libc::SYS_mprotect, &self.addresses, protection.cast_unsigned().into());
        protect(self.protection | libc::PROT_READ | libc::PROT_WRITE)?;
        let result = body()?;
        protect(self.protection)?;
        Ok(result)
    }
}

/// See proc_pid_smaps(5). The flags are the last line of each entry.
fn parse(text: &str) -> Option<Vec<Mapping>> {
    let (mut mappings, mut lines) = (Vec::new(), text.lines());
    let number = |text| u64::from_str_radix(text, 16).ok();
    while let Some(first) = lines.next() {
        let mut fields = first.splitn(6, ' ');
        let (start, end) = fields.next()?.split_once('-')?;
        let addresses = number(start)?..number(end)?;
        let bits =
            [libc::PROT_READ, libc::PROT_WRITE, libc::PROT_EXEC].into_iter().zip(fields.next()?.chars());
        let offset = number(fields.next()?)?;
        let inode = fields.nth(1)?.parse().ok()?;
        let swap = lines.find_map(|line| line.strip_prefix("Swap:"))?;
        let flags = lines.find_map(|line| line.strip_prefix("VmFlags:"))?;
        let has = |flag| flags.split(' ').any(|it| it == flag);
        mappings.push(Mapping {
            protection: bits.filter(|(_, letter)| *letter != '-').map(|(bit, _)| bit).sum(),
            part: Part { inode, offsets: offset..offset + (addresses.end - addresses.start) },
            addresses,
            name: fields.next().unwrap_or_default().trim_start().to_owned(),
            is_shared: has("sh") && has("mw"),
            is_wiped: has("wf"),
            is_swapped: swap.trim() != "0 kB",
        });
    }
    Some(mappings)
}

fn advise(addresses: &Range<u64>, advice: i32) -> io::Result<()> {
    call(libc::SYS_madvise, addresses, advice.cast_unsigned().into())
}

fn call(number: i64, addresses: &Range<u64>, argument: u64) -> io::Result<()> {
    // SAFETY: the calls of this file concern mappings of the program, which does not run. Only mincore(2) writes to the
    // kernel's memory, and its buffer has a byte for each page.
    let result =
        unsafe { forward_to_host(number, &[addresses.start, addresses.end - addresses.start, argument]) };
    result.map(drop).map_err(io::Error::from_raw_os_error)
}

const WINDOW_PAGES: usize = 4096;
