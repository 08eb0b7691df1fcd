//! The files that a container sees: those of its disk, over those of its image and its binds.
//!
//! Paths are relative to the container's root. No link is followed.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::{fs, io};

use samestep_guest::RootFiles;
use samestep_guest::service::{MARKS, RootEntry, RootKind};
use samestep_sim::command::{ImageEntry, ImageKind};

use crate::plan::ContainerPlan;

pub(super) struct View {
    /// The entries of the disk, by their directory and name.
    upper: BTreeMap<PathBuf, BTreeMap<OsString, ImageEntry>>,
    lower: RootFiles,
    /// The owner of the entries that have none.
    owner: (u32, u32),
    mount_points: BTreeSet<PathBuf>,
}

/// An entry that the container sees.
pub(super) struct Visible<'a> {
    pub(super) path: PathBuf,
    upper: Option<&'a ImageEntry>,
    /// `None` if the disk replaces it. Only a directory can be in both layers.
    lower: Option<RootEntry>,
}

#[derive(Default)]
pub(super) struct Listing<'a> {
    pub(super) entries: Vec<Visible<'a>>,
    /// The entries of the lower layer that the container has removed.
    pub(super) removed: Vec<PathBuf>,
}

impl View {
    pub(super) fn new(container: &ContainerPlan, disk: Vec<ImageEntry>) -> io::Result<Self> {
        let binds: Vec<_> = container.root.binds.clone().into_iter().collect();
        let lower = RootFiles::open(container.root.image.as_ref().map(|image| &*image.root), &binds)?;
        let mut upper: BTreeMap<PathBuf, BTreeMap<_, _>> = BTreeMap::new();
        for entry in disk {
            if let Some((directory, name)) = entry.path.parent().zip(entry.path.file_name()) {
                upper.entry(directory.to_owned()).or_default().insert(name.to_owned(), entry);
            }
        }
        let user = &container.user;
        let group = user.group.or_else(|| primary_group(&lower, user.id)).unwrap_or(user.id);
        let mount_points = container.mounts.iter().map(|mount| relative(&mount.target).to_owned()).collect();
        Ok(Self { upper, lower, owner: (user.id, group), mount_points })
    }

    pub(super) fn root() -> Visible<'static> {
        let lower = RootEntry { kind: RootKind::Directory, mode: 0o755, owner: None };
        Visible { path: PathBuf::new(), upper: None, lower: Some(lower) }
    }

    /// The entries from the root's child down to `path`. Empty if the container has none there.
    pub(super) fn walk(&self, path: &Path) -> io::Result<Vec<Visible<'_>>> {
        let (root, mut found) = (Self::root(), Vec::new());
        for name in path {
            let mut entries = self.list(found.last().unwrap_or(&root))?.entries.into_iter();
            let Some(next) = entries.find(|it| it.path.file_name() == Some(name)) else {
                return Ok(Vec::new());
            };
            found.push(next);
        }
        Ok(found)
    }

    /// Any entry but a directory has an empty list.
    pub(super) fn list(&self, directory: &Visible<'_>) -> io::Result<Listing<'_>> {
        let mut lower = match directory.lower {
            Some(RootEntry { kind: RootKind::Directory, .. }) => {
                self.lower.list(&directory.path).map_err(|error| {
                    io::Error::new(
                        error.kind(),
                        format!("cannot list /{}: {error}", directory.path.display()),
                    )
                })?
            }
            _ => BTreeMap::new(),
        };
        let marks = self.upper.get(&Path::new(MARKS).join(&directory.path));
        let mut listing = Listing::default();
        for (name, upper) in self.upper.get(&directory.path).into_iter().flatten() {
            let mark = marks.and_then(|marks| marks.get(name)).unwrap_or(upper);
            let is_merged = [upper, mark].iter().all(|it| matches!(it.kind, ImageKind::Directory));
            let lower = lower.remove(name).filter(|it| is_merged && matches!(it.kind, RootKind::Directory));
            if !Path::new(MARKS).starts_with(&upper.path) {
                listing.entries.push(Visible { path: upper.path.clone(), upper: Some(upper), lower });
            }
        }
        for (name, lower) in lower {
            let path = directory.path.join(&name);
            if marks.is_some_and(|marks| marks.contains_key(&name)) {
                listing.removed.push(path);
            } else {
                listing.entries.push(Visible { path, upper: None, lower: Some(lower) });
            }
        }
        Ok(listing)
    }

    pub(super) fn is_mount_point(&self, entry: &Visible<'_>) -> bool {
        self.mount_points.contains(&entry.path)
    }

    /// Whether the container has created or changed the entry itself, and not only something below it.
    pub(super) fn is_changed(&self, entry: &Visible<'_>) -> bool {
        let permissions = |mode, owner: Option<_>| (mode, owner.unwrap_or(self.owner));
        entry.upper.is_some_and(|upper| {
            let lower = entry.lower.as_ref().map(|lower| permissions(lower.mode, lower.owner));
            lower != Some(permissions(upper.mode, upper.owner))
        })
    }

    /// Whether the container has changed anything in the tree at `top`, apart from other mounts.
    pub(super) fn has_changes(&self, top: &Visible<'_>) -> io::Result<bool> {
        if top.upper.is_none() || self.is_changed(top) {
            return Ok(top.upper.is_some());
        }
        let Listing { entries, removed } = self.list(top)?;
        for entry in entries.iter().filter(|it| !self.is_mount_point(it)) {
            if self.has_changes(entry)? {
                return Ok(true);
            }
        }
        Ok(!removed.is_empty())
    }

    /// Whether few files of the tree at `top` are from the lower layer.
    pub(super) fn is_small(&self, top: &Visible<'_>) -> bool {
        let (mut count, mut bytes) = (0, 0);
        let visited = self.visit(top, |entry| {
            if let Some(lower) = &entry.lower {
                count += 1;
                bytes += if let RootKind::File { length, .. } = lower.kind { length } else { 0 };
            }
            count <= SMALL_ENTRIES_MAX && bytes <= SMALL_BYTES_MAX
        });
        visited.unwrap_or(false)
    }

    /// Visits the entries below `top` until `goes_on` returns `false`. Of another mount, it sees only the directory.
    pub(super) fn visit(
        &self,
        top: &Visible<'_>,
        mut goes_on: impl FnMut(&Visible<'_>) -> bool,
    ) -> io::Result<bool> {
        let mut left = self.list(top)?.entries;
        while let Some(entry) = left.pop() {
            let is_mount_point = self.is_mount_point(&entry);
            if (!is_mount_point || entry.is_directory()) && !goes_on(&entry) {
                return Ok(false);
            }
            if !is_mount_point {
                left.extend(self.list(&entry)?.entries);
            }
        }
        Ok(true)
    }

    pub(super) fn copy(&self, entry: &Visible<'_>) -> ImageEntry {
        let copy = entry.upper.cloned().unwrap_or_else(|| {
            let RootEntry { kind, mode, owner } = entry.lower.clone().expect("an entry must be in one layer");
            let kind = match kind {
                RootKind::Directory => ImageKind::Directory,
                RootKind::File { source, .. } => ImageKind::Copy(source),
                RootKind::Symlink(target) => ImageKind::Symlink(target),
            };
            ImageEntry { path: entry.path.clone(), mode, owner, kind }
        });
        ImageEntry { owner: copy.owner.or(Some(self.owner)), ..copy }
    }

    pub(super) fn owner(&self) -> (u32, u32) {
        self.owner
    }
}

impl Visible<'_> {
    pub(super) fn is_directory(&self) -> bool {
        self.upper.is_some_and(|it| matches!(it.kind, ImageKind::Directory))
            || self.lower.as_ref().is_some_and(|it| matches!(it.kind, RootKind::Directory))
    }

    pub(super) fn is_in_both_layers(&self) -> bool {
        self.upper.is_some() && self.lower.is_some()
    }
}

pub(super) fn relative(path: &Path) -> &Path {
    path.strip_prefix("/").unwrap_or(path)
}

fn primary_group(lower: &RootFiles, user: u32) -> Option<u32> {
    let passwd = lower.list(Path::new("etc")).ok()?.remove(&OsString::from("passwd"))?;
    let RootKind::File { source, .. } = passwd.kind else { return None };
    fs::read_to_string(source).ok()?.lines().find_map(|line| {
        let mut ids = line.split(':').skip(2).map(str::parse);
        ids.next().filter(|id| *id == Ok(user)).and(ids.next()?.ok())
    })
}

const SMALL_ENTRIES_MAX: u32 = 256;
const SMALL_BYTES_MAX: u64 = 16 << 20;
