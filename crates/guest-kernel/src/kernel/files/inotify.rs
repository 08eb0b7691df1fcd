//! inotify(7): events about the changes that the program makes to files.

use std::collections::{BTreeMap, VecDeque};

use super::{FileId, Files, Kind};
use crate::wire::{Errno, FileType, Stat};

#[derive(Debug, Default)]
pub(super) struct Inotify {
    watches: BTreeMap<i32, Watch>,
    added: i32,
    /// Each is a `struct inotify_event` with its name.
    events: VecDeque<Vec<u8>>,
}

#[derive(Debug)]
struct Watch {
    path: Vec<u8>,
    inode: u64,
    mask: u32,
}

impl Files {
    pub fn open_inotify(&mut self) -> FileId {
        let id = self.add(Kind::Inotify(Inotify::default()));
        self.inotify_instances.insert(id);
        id
    }

    /// Whether events may have a reader. Only then is it worth a request for the file of a change.
    pub fn is_watching(&self) -> bool {
        !self.inotify_instances.is_empty()
    }

    pub fn add_watch(&mut self, id: FileId, path: Vec<u8>, inode: u64, mask: u32) -> Result<i32, Errno> {
        let inotify = self.inotify(id)?;
        if let Some((number, watch)) = inotify.watches.iter_mut().find(|(_, watch)| watch.inode == inode) {
            if mask & libc::IN_MASK_CREATE != 0 {
                return Err(libc::EEXIST);
            }
            watch.mask = mask | if mask & libc::IN_MASK_ADD == 0 { 0 } else { watch.mask };
            return Ok(*number);
        }
        inotify.added += 1;
        inotify.watches.insert(inotify.added, Watch { path, inode, mask });
        Ok(inotify.added)
    }

    pub fn remove_watch(&mut self, id: FileId, number: i32) -> Result<(), Errno> {
        let inotify = self.inotify(id)?;
        inotify.watches.remove(&number).ok_or(libc::EINVAL)?;
        inotify.push(number, libc::IN_IGNORED, 0, b"");
        self.touch(id);
        Ok(())
    }

    /// Reports an event about the file at `path` to the watches of its directory and of the file itself. `cookie`
    /// joins the two halves of a rename.
    pub fn notify(&mut self, path: &[u8], stat: Stat, event: u32, cookie: u32) {
        if !self.is_watching() {
            return;
        }
        let slash = path.iter().rposition(|byte| *byte == b'/');
        let (parent, name) = slash.map_or((&b""[..], path), |slash| (&path[..slash], &path[slash + 1..]));
        if event & OF_FILE_ONLY == 0 && !name.is_empty() {
            self.deliver(|watch| watch.path == parent, stat, event, cookie, name);
        }
        if event & OF_DIRECTORY_ONLY == 0 {
            self.notify_file(stat, event);
        }
    }

    /// Reports an event to the watches of the file alone.
    pub fn notify_file(&mut self, stat: Stat, event: u32) {
        self.deliver(|watch| watch.inode == stat.inode, stat, event, 0, b"");
    }

    /// Reports that a file has lost a name, by a removal or by a rename over it. `stat` is from before that.
    pub fn notify_unlinked(&mut self, stat: Stat) {
        let is_directory = stat.file_type == FileType::Directory;
        if !is_directory {
            self.notify_file(stat, libc::IN_ATTRIB);
        }
        if is_directory || stat.links <= 1 {
            self.notify_file(stat, libc::IN_DELETE_SELF);
        }
    }

    fn deliver(
        &mut self,
        is_meant: impl Fn(&Watch) -> bool,
        stat: Stat,
        event: u32,
        cookie: u32,
        name: &[u8],
    ) {
        let is_marked = stat.file_type == FileType::Directory && event & OF_FILE_ONLY == 0;
        let bits = event | if is_marked { libc::IN_ISDIR } else { 0 };
        for id in self.inotify_instances.clone() {
            let Ok(inotify) = self.inotify(id) else { continue };
            let Some((&number, &Watch { mask, .. })) =
                inotify.watches.iter().find(|(_, watch)| is_meant(watch))
            else {
                continue;
            };
            let is_wanted = mask & event != 0;
            if is_wanted {
                inotify.push(number, bits, cookie, name);
            }
            if event == libc::IN_DELETE_SELF || (is_wanted && mask & libc::IN_ONESHOT != 0) {
                inotify.watches.remove(&number);
                inotify.push(number, libc::IN_IGNORED, 0, b"");
            }
            self.touch(id);
        }
    }

    fn inotify(&mut self, id: FileId) -> Result<&mut Inotify, Errno> {
        if let Kind::Inotify(inotify) = &mut self.file(id).kind { Ok(inotify) } else { Err(libc::EINVAL) }
    }
}

impl Inotify {
    pub(super) fn read(&mut self, buffer: &mut [u8]) -> Result<usize, Errno> {
        let mut count = 0;
        while let Some(event) = self.events.front()
            && let Some(target) = buffer.get_mut(count..count + event.len())
        {
            target.copy_from_slice(event);
            count += event.len();
            self.events.pop_front();
        }
        match count {
            0 if self.events.is_empty() => Err(libc::EAGAIN),
            0 => Err(libc::EINVAL),
            count => Ok(count),
        }
    }

    pub(super) fn has_events(&self) -> bool {
        !self.events.is_empty()
    }

    pub(super) fn available(&self) -> usize {
        self.events.iter().map(Vec::len).sum()
    }

    pub(super) fn paths(&mut self) -> impl Iterator<Item = &mut Vec<u8>> {
        self.watches.values_mut().map(|watch| &mut watch.path)
    }

    /// Adds an event, unless it equals the last one.
    fn push(&mut self, watch: i32, bits: u32, cookie: u32, name: &[u8]) {
        let is_full = self.events.len() >= EVENTS_MAX;
        let (watch, bits, cookie, name) =
            if is_full { (-1, libc::IN_Q_OVERFLOW, 0, &b""[..]) } else { (watch, bits, cookie, name) };
        let padded = if name.is_empty() { 0 } else { (name.len() + 1).next_multiple_of(HEAD_BYTES) };
        let length = u32::try_from(padded).expect("a name must have at most 255 bytes");
        let mut event = [watch.cast_unsigned(), bits, cookie, length].map(u32::to_ne_bytes).concat();
        event.extend_from_slice(name);
        event.resize(HEAD_BYTES + padded, 0);
        if self.events.back() != Some(&event) {
            self.events.push_back(event);
        }
    }
}

const OF_FILE_ONLY: u32 = libc::IN_DELETE_SELF | libc::IN_MOVE_SELF;
const OF_DIRECTORY_ONLY: u32 = libc::IN_CREATE | libc::IN_DELETE | libc::IN_MOVE;
const HEAD_BYTES: usize = size_of::<libc::inotify_event>();
/// `fs.inotify.max_queued_events` of Linux.
const EVENTS_MAX: usize = 16_384;
