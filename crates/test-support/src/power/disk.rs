//! The states that a power cut may leave of a real directory, by the rules of POSIX.
//!
//! The content of a file is durable after a sync of that file, and an entry after a sync of its directory. A power cut
//! keeps any of the other changes, in any order. A rename is one change, and so is the new content of a file.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::{DirEntryExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::rc::Rc;

/// Follows a directory and everything below it.
pub(super) struct Disk {
    path: PathBuf,
    root: Inode,
    /// The state that a process sees.
    current: State,
    durable: State,
    /// Open files keep the file system from reusing their inodes.
    open: BTreeMap<Inode, File>,
}

/// The files and directories below a root, each after its parent.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Image(Vec<(String, Node)>);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Node {
    Directory,
    File(Rc<[u8]>),
    /// A hard link to this earlier path.
    Link(String),
}

#[derive(Clone, Default)]
struct State {
    directories: BTreeMap<Inode, BTreeMap<String, Inode>>,
    files: BTreeMap<Inode, Rc<[u8]>>,
}

/// A difference between the current and the durable state.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Part {
    Content(Inode),
    Entry(Inode, String),
}

type Inode = u64;

impl Disk {
    /// Starts to follow `path`, whose content counts as durable.
    pub(super) fn of(path: &Path) -> Self {
        let root = fs::metadata(path).unwrap().ino();
        let (current, durable) = Default::default();
        let mut disk = Self { path: path.to_owned(), root, current, durable, open: BTreeMap::new() };
        disk.scan();
        disk.durable = disk.current.clone();
        disk
    }

    /// Reads the current state.
    pub(super) fn scan(&mut self) {
        self.visit(&self.path.clone(), true).unwrap();
    }

    /// Reads the current state of one file or directory. That suffices for its sync.
    pub(super) fn scan_one(&mut self, path: &Path) {
        let _may_be_removed = self.visit(path, false);
    }

    /// Makes the scanned state of `inode` durable.
    pub(super) fn sync(&mut self, inode: Inode) {
        if let Some(entries) = self.current.directories.get(&inode) {
            self.durable.directories.insert(inode, entries.clone());
        } else if let Some(bytes) = self.current.files.get(&inode) {
            self.durable.files.insert(inode, Rc::clone(bytes));
        }
    }

    /// Whether a sync of `inode` would have an effect.
    pub(super) fn is_dirty(&self, inode: Inode) -> bool {
        self.current.directories.get(&inode) != self.durable.directories.get(&inode)
            || self.current.files.get(&inode) != self.durable.files.get(&inode)
    }

    /// The state after a kill.
    pub(super) fn current(&self) -> Image {
        self.image(&|_| true)
    }

    /// The state after a power cut that keeps no unsynced change.
    pub(super) fn durable(&self) -> Image {
        self.image(&|_| false)
    }

    /// The states after a power cut that keeps no unsynced change, one, all but one, or all.
    pub(super) fn images(&self) -> BTreeSet<Image> {
        let mut images = BTreeSet::from([self.durable(), self.current()]);
        for change in self.changes() {
            images.insert(self.image(&|part| change.contains(part)));
            images.insert(self.image(&|part| !change.contains(part)));
        }
        images
    }

    /// Unless `is_deep`, skips the entries that are known already.
    fn visit(&mut self, path: &Path, is_deep: bool) -> io::Result<Inode> {
        let mut file = File::open(path)?;
        let metadata = file.metadata()?;
        let inode = metadata.ino();
        if metadata.is_dir() {
            let mut entries = BTreeMap::new();
            for entry in fs::read_dir(path)? {
                let entry = entry?;
                let is_known = !is_deep && self.open.contains_key(&entry.ino());
                match if is_known { Ok(entry.ino()) } else { self.visit(&entry.path(), is_deep) } {
                    // Another thread of the process has removed it.
                    Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                    child => drop(entries.insert(entry.file_name().into_string().unwrap(), child?)),
                }
            }
            self.current.directories.insert(inode, entries);
            self.durable.directories.entry(inode).or_default();
        } else {
            let mut bytes = Vec::new();
            file.read_to_end(&mut bytes)?;
            if self.current.files.get(&inode).is_none_or(|known| **known != *bytes) {
                self.current.files.insert(inode, bytes.into());
            }
            self.durable.files.entry(inode).or_default();
        }
        self.open.entry(inode).or_insert(file);
        Ok(inode)
    }

    /// The unsynced changes. A rename has two parts.
    fn changes(&self) -> Vec<Vec<Part>> {
        let files = self.current.files.keys().filter(|inode| self.is_dirty(**inode));
        let mut changes: Vec<_> = files.map(|inode| vec![Part::Content(*inode)]).collect();
        // The entries that an inode has gained or lost.
        let mut moves = BTreeMap::<Inode, Vec<Part>>::new();
        for (&directory, current) in &self.current.directories {
            let durable = &self.durable.directories[&directory];
            let gained = current.iter().filter(|(name, inode)| durable.get(*name) != Some(inode));
            let lost = durable.iter().filter(|(name, _)| !current.contains_key(*name));
            for (name, inode) in gained.chain(lost) {
                moves.entry(*inode).or_default().push(Part::Entry(directory, name.clone()));
            }
        }
        changes.extend(moves.into_values());
        changes
    }

    fn image(&self, is_kept: &dyn Fn(&Part) -> bool) -> Image {
        let state = |part| if is_kept(&part) { &self.current } else { &self.durable };
        let (mut image, mut paths) = (Vec::new(), BTreeMap::<Inode, String>::new());
        let mut directories = vec![(String::new(), self.root)];
        while let Some((prefix, directory)) = directories.pop() {
            let both = [&self.current, &self.durable].map(|state| state.directories[&directory].keys());
            for name in both.into_iter().flatten().collect::<BTreeSet<_>>() {
                let entries = &state(Part::Entry(directory, name.clone())).directories[&directory];
                let Some(&inode) = entries.get(name) else { continue };
                let path = format!("{prefix}{name}");
                let node = if self.current.directories.contains_key(&inode) {
                    directories.push((format!("{path}/"), inode));
                    Node::Directory
                } else if let Some(first) = paths.get(&inode) {
                    Node::Link(first.clone())
                } else {
                    paths.insert(inode, path.clone());
                    Node::File(Rc::clone(&state(Part::Content(inode)).files[&inode]))
                };
                image.push((path, node));
            }
        }
        Image(image)
    }
}

impl Image {
    /// Replaces the directory `root` by this image.
    pub(super) fn write(&self, root: &Path) {
        if root.exists() {
            fs::remove_dir_all(root).unwrap();
        }
        fs::create_dir(root).unwrap();
        for (path, node) in &self.0 {
            let path = root.join(path);
            match node {
                Node::Directory => fs::create_dir(path).unwrap(),
                Node::File(bytes) => fs::write(path, bytes).unwrap(),
                Node::Link(first) => fs::hard_link(root.join(first), path).unwrap(),
            }
        }
    }

    /// The paths, and the length of each file.
    pub(super) fn listing(&self) -> String {
        let line = |(path, node): &(String, Node)| match node {
            Node::Directory => format!("  {path}/\n"),
            Node::File(bytes) => format!("  {path}: {} bytes\n", bytes.len()),
            Node::Link(first) => format!("  {path}: a link to {first}\n"),
        };
        self.0.iter().map(line).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Replaces the file `old` by a rename, with the given syncs. Returns the contents that a power cut may leave.
    fn replace(syncs_file: bool, syncs_directory: bool) -> Vec<String> {
        let root = tempfile::tempdir().unwrap();
        let [old, new] = ["old", "new"].map(|name| root.path().join(name));
        fs::write(&old, "before").unwrap();
        let mut disk = Disk::of(root.path());
        fs::write(&new, "after").and_then(|()| fs::rename(&new, &old)).unwrap();
        disk.scan();
        for (path, syncs) in [(&*old, syncs_file), (root.path(), syncs_directory)] {
            if syncs {
                disk.sync(fs::metadata(path).unwrap().ino());
            }
        }
        let read = |image: Image| {
            image.write(root.path());
            fs::read_to_string(&old).unwrap()
        };
        disk.images().into_iter().map(read).collect()
    }

    #[test]
    fn a_replacement_needs_both_syncs() {
        assert_eq!(replace(true, true), ["after"]);
        assert_eq!(replace(true, false), ["after", "before"]);
        assert_eq!(replace(false, true), ["", "after"]);
        assert_eq!(replace(false, false), ["", "after", "before"]);
    }
}
