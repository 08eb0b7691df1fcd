//! The files that a container has before its program writes any: `/dev`, `/etc`, time zones, the program's binary,
//! those of `procfs`, and the machine's files that executables see.
//!
//! Their paths begin with a slash, unlike those of the disk. Only `/dev/shm` can be changed.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::Arc;

use super::files::NAME_SERVER;
use super::process::BINARY;
use super::{Device, FileId, Kernel, MemoryFile, Node};
use crate::wire::{FileType, Identity, RootDirectory, Stat, inode_by_name};

#[derive(Debug)]
pub enum Entry {
    Directory(Vec<String>),
    File(Vec<u8>),
    Device(Device),
    Symlink(Vec<u8>),
    /// Another name for the open file of a descriptor.
    Descriptor(FileId),
    /// A file or directory of the machine.
    Machine(PathBuf),
    /// The same, after a look at the machine for an executable, which sees links and times as they are.
    Shared(PathBuf, Stat),
    Memory(Arc<MemoryFile>),
}

/// The state of a root directory. Its paths have the form of the disk's.
#[derive(Debug)]
pub struct Root {
    pub directory: Arc<RootDirectory>,
    /// See [`NodeConfig::marks`](crate::wire::NodeConfig::marks).
    pub marks: BTreeMap<Vec<u8>, bool>,
    /// The entries that were looked up on the machine.
    pub entries: BTreeMap<Vec<u8>, Stat>,
}

/// The files of `/etc` that replace those of a root directory.
pub const NETWORK_FILES: [&str; 3] = ["hostname", "hosts", "resolv.conf"];
/// The directories that are never on the disk.
pub const MOUNTS: [&str; 3] = ["dev", "proc", "sys"];
pub const SHARED_MEMORY: &[u8] = b"/dev/shm/";
const TIME_ZONES: &str = "/usr/share/zoneinfo";

impl Entry {
    pub(super) fn directory<T: ToString>(names: impl IntoIterator<Item = T>) -> Self {
        Self::Directory(names.into_iter().map(|name| name.to_string()).collect())
    }

    fn in_memory(memory: &Arc<MemoryFile>) -> Option<Self> {
        Some(match memory.status().file_type {
            // Each path through a directory looks it up, so only `SharedMemory::names` lists it.
            FileType::Directory => Self::Directory(Vec::new()),
            FileType::Symlink => {
                let mut target = vec![0; libc::PATH_MAX as usize];
                let length = memory.file.read_at(&mut target, 0).ok()?;
                Self::Symlink(target[..length].to_vec())
            }
            _ => Self::Memory(Arc::clone(memory)),
        })
    }

    pub(super) fn text(text: impl Into<String>) -> Self {
        Self::File(text.into().into_bytes())
    }
}

impl Node {
    /// Records that an entry of the root was copied up. Returns the files that are open in the root at this path. The
    /// caller releases them.
    pub fn mark_copied(&mut self, path: &[u8], is_directory: bool) -> Vec<FileId> {
        let root = self.root.as_mut().expect("only a node with a root directory copies entries up");
        let is_new = root.marks.insert(path.to_vec(), is_directory).is_none();
        if is_new { self.files.retain_files_of_root(path) } else { Vec::new() }
    }

    /// Whether the image begins at this path of the disk.
    pub fn is_mount(&self, path: &[u8]) -> bool {
        MOUNTS.iter().any(|mount| mount.as_bytes() == path) || self.shares.iter().any(|it| it[1..] == *path)
    }

    /// Whether executables see the machine's file at an absolute path.
    pub fn is_shared(&self, path: &[u8]) -> bool {
        self.shares.iter().any(|share| is_within(path, share))
    }

    /// The next components of the shares below an absolute path.
    pub fn shares_below(&self, path: &[u8]) -> impl Iterator<Item = &[u8]> {
        let rests = self.shares.iter().filter_map(move |share| share.strip_prefix(path)?.strip_prefix(b"/"));
        rests.filter_map(|rest| rest.split(|byte| *byte == b'/').next())
    }
}

impl Kernel {
    /// The entry at a path that has neither `.`, `..` nor a symbolic link inside.
    pub fn image_entry(&mut self, path: &[u8]) -> Option<Entry> {
        let has_root = self.node.root.is_some();
        if (!has_root && is_within(path, TIME_ZONES.as_bytes())) || self.node.is_shared(path) {
            return Some(Entry::Machine(OsStr::from_bytes(path).into()));
        }
        if path.starts_with(SHARED_MEMORY) {
            return Entry::in_memory(self.node.shared_memory.files.get(path)?);
        }
        let below: Vec<_> =
            self.node.shares_below(path).map(String::from_utf8_lossy).map(String::from).collect();
        let is_synthetic = !has_root || MOUNTS.iter().any(|it| is_within(&path[1..], it.as_bytes()));
        let mut names = match is_synthetic.then(|| self.synthetic_entry(path)).flatten() {
            Some(Entry::Directory(names)) => names,
            None if !below.is_empty() => Vec::new(),
            other => return other,
        };
        names.extend(below);
        Some(Entry::Directory(names))
    }

    /// The bytes of a file in `/etc`.
    pub fn system_file(&mut self, path: &[u8]) -> Option<Vec<u8>> {
        if let Entry::File(bytes) = self.synthetic_entry(path)? { Some(bytes) } else { None }
    }

    fn synthetic_entry(&mut self, path: &[u8]) -> Option<Entry> {
        let name = &self.node.name;
        // If the program starts as root, it can become the default user or `nobody`.
        let is_root = self.node.identity.owner.user == 0;
        let nobody = if is_root { "nobody:x:65534:65534::/:/bin/false\n" } else { "" };
        // Distributions differ in the name.
        let nogroup = if is_root { "nogroup:x:65534:\nnobody:x:65534:\n" } else { "" };
        let Identity { user_name, owner, .. } =
            if is_root { &Identity::default() } else { &self.node.identity };
        let user_id = owner.user;
        Some(match str::from_utf8(path).ok()? {
            "/dev" => Entry::directory([
                "fd", "full", "null", "random", "shm", "stderr", "stdin", "stdout", "urandom", "zero",
            ]),
            // `SharedMemory::names` lists it.
            "/dev/shm" => Entry::Directory(Vec::new()),
            "/dev/null" => Entry::Device(Device::Null),
            "/dev/zero" => Entry::Device(Device::Zero),
            "/dev/full" => Entry::Device(Device::Full),
            "/dev/random" | "/dev/urandom" => Entry::Device(Device::Random),
            "/dev/fd" => Entry::Symlink(b"/proc/self/fd".into()),
            "/dev/stdin" => Entry::Symlink(b"/proc/self/fd/0".into()),
            "/dev/stdout" => Entry::Symlink(b"/proc/self/fd/1".into()),
            "/dev/stderr" => Entry::Symlink(b"/proc/self/fd/2".into()),
            "/etc" => Entry::directory([
                "group",
                "hostname",
                "hosts",
                "localtime",
                "machine-id",
                "nsswitch.conf",
                "os-release",
                "passwd",
                "resolv.conf",
                "timezone",
            ]),
            "/etc/group" => Entry::text(format!("root:x:0:\n{user_name}:x:{user_id}:\n{nogroup}")),
            "/etc/passwd" => Entry::text(format!(
                "root:x:0:0::/root:/bin/sh\n{user_name}:x:{user_id}:{user_id}::/:/bin/sh\n{nobody}"
            )),
            "/etc/hostname" => Entry::text(format!("{name}\n")),
            "/etc/hosts" => {
                // Without a network, the name still resolves, as on Debian.
                let address = self.node.address.unwrap_or([127, 0, 1, 1].into());
                let qualified =
                    self.node.identity.domain_name.as_ref().map(|domain| format!("{name}.{domain} "));
                let qualified = qualified.unwrap_or_default();
                Entry::text(format!("127.0.0.1\tlocalhost\n::1\tlocalhost\n{address}\t{qualified}{name}\n"))
            }
            "/etc/machine-id" => Entry::text(format!("{:032x}\n", inode_by_name(name.as_bytes()))),
            "/etc/nsswitch.conf" => Entry::text("passwd: files\ngroup: files\nhosts: files dns\n"),
            "/etc/os-release" => {
                Entry::text("NAME=\"Linux\"\nID=linux\nVERSION_ID=\"1\"\nPRETTY_NAME=\"Linux\"\n")
            }
            "/etc/resolv.conf" => Entry::text(format!("nameserver {}\n", NAME_SERVER.ip())),
            "/etc/timezone" => Entry::text("UTC\n"),
            "/etc/localtime" => Entry::File(utc()),
            "/usr" => Entry::directory(["bin", "share"]),
            "/usr/bin" => Entry::directory(["program"]),
            "/usr/share" => Entry::directory(["zoneinfo"]),
            BINARY => Entry::Machine("/proc/self/exe".into()),
            path => return self.procfs_entry(path),
        })
    }
}

fn is_within(path: &[u8], top: &[u8]) -> bool {
    path.strip_prefix(top).is_some_and(|rest| matches!(rest, [] | [b'/', ..]))
}

/// UTC as a TZif file (RFC 8536): a header and a block for each of versions 1 and 2, and the rule.
fn utc() -> Vec<u8> {
    // No transitions, one type, four bytes of names.
    let counts = [0_u32, 0, 0, 0, 1, 4].map(u32::to_be_bytes).concat();
    let block = [&b"TZif2"[..], &[0; 15], &counts, &[0; 6], b"UTC\0"].concat();
    [&block[..], &block, b"\nUTC0\n"].concat()
}
