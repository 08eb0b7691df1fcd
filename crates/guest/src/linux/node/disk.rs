//! The requests to the disk that have a path.

use std::ffi::OsStr;
use std::io::{self, ErrorKind};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::{Path, PathBuf};

use samestep_provider_traits::simulator;
use samestep_provider_traits::{self as traits, DirEntry, FileKind, Metadata, OpenOptions};

use super::errors::number;
use super::file::OpenFiles;
use super::mounts::{Route, changed_paths};
use super::overlap::{Job, serve};
use super::tasks::Task;
use super::{Date, World};
use crate::linux::erased::Storage;
use crate::linux::wire::{
    Attributes, DiskReply, DiskRequest, FileType, Handle, Mount, NewEntry, OpenFlags, Operation, Outcome,
    Owner, ProgramId, Stat, User, inode_by_name,
};
use crate::service::MARKS;

impl World {
    /// Starts the task for these requests. Only the sync of a directory overlaps later ones.
    pub(super) fn start_disk(&self) {
        let world = self.clone();
        self.add(Handle::DISK, |_, requests| {
            let task = async move {
                let world = &world;
                let start = |operation| {
                    let Operation::Disk { call, request, user, program } = operation else { return None };
                    let overlaps = matches!(request, DiskRequest::SyncDirectory { .. });
                    let claim = claimed_paths(&request);
                    let work = Box::pin(async move {
                        let reply = world.route_path(call, request, user, program).await;
                        world.report(call, Outcome::Disk(reply.map_err(|error| number(&error))));
                    });
                    Some(Job { overlaps, claim, work })
                };
                serve::<Vec<PathBuf>, _>(
                    requests,
                    |synced, moved| moved.iter().any(|top| synced.iter().any(|it| it.starts_with(top))),
                    start,
                )
                .await;
            };
            [None, Some(Task::spawn(&self.providers, "serve directories", task))]
        });
    }

    /// Answers a request on the disk that has its paths.
    async fn route_path(
        &self,
        call: Handle,
        mut request: DiskRequest,
        user: Option<User>,
        program: ProgramId,
    ) -> io::Result<DiskReply> {
        let is_refused = changed_paths(&mut request).iter().any(|path| self.mounts.is_read_only(path));
        let route =
            Route { syncs: self.syncing.borrow().contains(&program), ..self.mounts.route(&mut request)? };
        // A sync of all files needs no permission.
        let storage = &*self
            .storage(route, user.map(|user| if request == DiskRequest::SyncAll { User::ROOT } else { user }));
        if is_refused {
            if let DiskRequest::Create { path, .. } = &request {
                check_absent(storage, as_path(path)).await?;
            }
            return Err(io::Error::from_raw_os_error(libc::EROFS));
        }
        if route.is_shared
            && matches!(
                request,
                DiskRequest::Create { entry: NewEntry::Socket { .. } | NewEntry::Fifo { .. }, .. }
            )
        {
            let text = "a Unix socket or a FIFO in a shared volume works only within one service: use TCP between services";
            self.providers.warn(text, text);
        }
        let synced = if route.syncs {
            changed_paths(&mut request).into_iter().map(|path| path.clone()).collect()
        } else {
            Vec::new()
        };
        let reply = self.handle_path(call, request, storage, route).await?;
        for parent in synced.iter().filter_map(|path| as_path(path).parent()) {
            self.storage(route, Some(User::ROOT)).sync_dir(parent).await?;
        }
        Ok(reply)
    }

    async fn handle_path(
        &self,
        call: Handle,
        request: DiskRequest,
        storage: &dyn Storage,
        route: Route,
    ) -> io::Result<DiskReply> {
        let needed = needed_directories(&request, &self.shares.borrow());
        for (directory, mode) in needed {
            storage.preload(directory, None, mode).await?;
        }
        match request {
            DiskRequest::Open { path, flags } => {
                return self.open(storage, call, &path, flags, route).await.map(DiskReply::Stat);
            }
            DiskRequest::Stat { path } => {
                let metadata = storage.metadata(as_path(&path)).await?;
                return Ok(DiskReply::Stat(self.stat(&metadata, inode_by_name(&path), route)));
            }
            DiskRequest::List { path } => {
                let (entries, inodes) = (storage.list(as_path(&path)).await?, storage.inodes());
                let describe = |DirEntry { name, kind }| {
                    let found = inodes.as_ref().and_then(|disk| disk.metadata(&as_path(&path).join(&name)));
                    let inode = inode_by_name(name.as_bytes());
                    (
                        name.into_vec(),
                        (file_type(kind), found.map_or(inode, |it| self.stat(&it, inode, route).inode)),
                    )
                };
                return Ok(DiskReply::Entries(entries.into_iter().map(describe).collect()));
            }
            DiskRequest::ReadLink { path } => {
                let target = match storage.read_link(as_path(&path)).await {
                    Err(error) if error.kind() == ErrorKind::Unsupported => {
                        storage.metadata(as_path(&path)).await.and(Err(ErrorKind::InvalidInput.into()))
                    }
                    target => target,
                };
                return Ok(DiskReply::Bytes(target?.into_os_string().into_vec().into()));
            }
            DiskRequest::Space => {
                let space = storage.space().await?;
                return Ok(DiskReply::Space { total: space.total, available: space.available });
            }
            DiskRequest::Preload { path, bytes } => {
                storage.preload(as_path(&path), Some(bytes), 0o644).await?;
            }
            DiskRequest::CopyUp { path, stat, bytes } => {
                self.layer
                    .as_ref()
                    .expect("only a root directory has entries to copy")
                    .copy_up(&path, stat, bytes)?;
            }
            DiskRequest::Create { path, entry } => {
                create(storage, as_path(&path), entry, &self.files, route).await?;
            }
            DiskRequest::SetAttributes { path, attributes: new } => {
                unless_unsupported(storage.set_attributes(as_path(&path), attributes(new, self.date)).await)?;
            }
            DiskRequest::Rename { from, to, replaces } => {
                if !replaces {
                    storage.metadata(as_path(&from)).await?;
                    check_absent(storage, as_path(&to)).await?;
                }
                storage.rename(as_path(&from), as_path(&to)).await?;
                return Ok(outcome_of_rename(storage, &from, &to));
            }
            DiskRequest::Exchange { one, other } => {
                storage
                    .exchange(as_path(&one), as_path(&other))
                    .await
                    .map_err(unsupported_as(libc::EINVAL))?;
                return Ok(outcome_of_rename(storage, &one, &other));
            }
            DiskRequest::Unlink { path } => storage.remove(as_path(&path)).await?,
            DiskRequest::RemoveDirectory { path } => storage.remove_dir(as_path(&path)).await?,
            DiskRequest::SyncDirectory { path } => storage.sync_dir(as_path(&path)).await?,
            DiskRequest::SyncAll if self.ignores_global_sync.get() => {}
            DiskRequest::SyncAll => {
                sync_all(storage, Path::new(""), self.layer.as_ref().map(|_| Path::new(MARKS))).await?;
                self.sync_remote_mounts().await?;
            }
        }
        Ok(DiskReply::Done)
    }

    async fn sync_remote_mounts(&self) -> io::Result<()> {
        for (disk, path) in self.mounts.remote_paths() {
            let storage = self.storage(Route { remote: Some(*disk), ..Route::default() }, Some(User::ROOT));
            if storage.metadata(path).await?.kind == FileKind::Directory {
                sync_all(&*storage, path, None).await?;
            } else {
                storage.open(path, OpenOptions::read_only()).await?.sync_all().await?;
            }
        }
        Ok(())
    }

    /// Opens a regular file with the handle `call`. Providers open no other type, so of those it only finds the status.
    async fn open(
        &self,
        storage: &dyn Storage,
        call: Handle,
        path: &[u8],
        flags: OpenFlags,
        route: Route,
    ) -> io::Result<Stat> {
        let status = |metadata: Metadata| self.stat(&metadata, inode_by_name(path), route);
        let open = if flags.is_unnamed { Storage::open_unnamed } else { Storage::open };
        let file = match open(storage, as_path(path), options(flags)).await {
            Ok(file) => file,
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::AlreadyExists) => {
                return Err(error);
            }
            Err(error) => {
                let other =
                    storage.metadata(as_path(path)).await.ok().filter(|found| found.kind != FileKind::File);
                return other.map(status).ok_or(error);
            }
        };
        if flags.truncates && !flags.creates {
            file.set_len(0).await?;
        }
        if route.syncs && flags.truncates {
            file.sync_all().await?;
        }
        let stat = status(file.metadata().await?);
        self.serve_file(call, file, stat.inode, route);
        Ok(stat)
    }

    /// The status of a file. It has the number `inode` if the provider has none.
    pub(super) fn stat(&self, metadata: &Metadata, inode: u64, route: Route) -> Stat {
        let is_directory = metadata.kind == FileKind::Directory;
        let time = |time: Option<_>| self.date.to_program(time.unwrap_or(self.date.node));
        let mut stat = Stat {
            mount: Mount::Disk,
            file_type: file_type(metadata.kind),
            inode: metadata.id.map_or(inode, |id| route.inode(id)),
            length: if is_directory { 0 } else { metadata.len },
            allocated: metadata.allocated,
            device: 0,
            mode: metadata.mode.unwrap_or(if is_directory { 0o755 } else { 0o644 }),
            links: metadata.links.unwrap_or(1),
            accessed: time(metadata.accessed),
            modified: time(metadata.modified),
            changed: time(metadata.changed.or(metadata.modified)),
            created: time(metadata.created),
            owner: metadata.owner.map(|it| Owner { user: it.user, group: it.group }),
        };
        if let Some(layer) = &self.layer {
            layer.adjust(&mut stat);
        }
        stat
    }

    fn storage(&self, route: Route, user: Option<User>) -> Box<dyn Storage> {
        let storage = route
            .remote
            .map_or(self.providers.storage(), |disk| &*self.mounts.remote_disks[usize::from(disk)]);
        let Some(User { ids, groups, is_privileged, may_search }) = user else { return storage.clone_box() };
        let default_owner = owner(self.owner);
        let user = simulator::User { ids: owner(ids), groups, is_privileged, may_search, default_owner };
        storage.as_user(&user)
    }
}

/// A rename between two links of one file does nothing.
fn outcome_of_rename(storage: &dyn Storage, from: &[u8], to: &[u8]) -> DiskReply {
    let disk = storage.inodes();
    let id = |path| disk.as_ref()?.metadata(as_path(path))?.id;
    if from == to || id(from).is_some_and(|from| id(to) == Some(from)) {
        DiskReply::Unchanged
    } else {
        DiskReply::Done
    }
}

/// A sync finds its directory by the path, so a rename of that directory must wait for it.
fn claimed_paths(request: &DiskRequest) -> Vec<PathBuf> {
    match request {
        DiskRequest::SyncDirectory { path } => vec![as_path(path).into()],
        DiskRequest::Rename { from: one, to: other, .. } | DiskRequest::Exchange { one, other } => {
            vec![as_path(one).into(), as_path(other).into()]
        }
        _ => Vec::new(),
    }
}

/// The directories of every container that a request needs, with their modes. They appear at their first use, because
/// programs list the root, which is their working directory.
///
/// So do the directories above `shares`. They differ between checkouts, and must not change a run that leaves them
/// alone.
fn needed_directories<'a>(request: &'a DiskRequest, shares: &[PathBuf]) -> Vec<(&'a Path, u32)> {
    let (paths, creates): (&[&Vec<u8>], bool) = match request {
        DiskRequest::Open { path, flags } => (&[path], flags.creates),
        DiskRequest::Create { path, .. } => (&[path], true),
        DiskRequest::Rename { from, to, .. } => (&[from, to], true),
        DiskRequest::Stat { path } | DiskRequest::ReadLink { path } | DiskRequest::List { path } => {
            (&[path], false)
        }
        _ => (&[], false),
    };
    let is_used = |directory: &str| paths.iter().any(|path| as_path(path).starts_with(directory));
    // Until a file is created in it, the kernel's image has `/etc`.
    let is_filled = |directory: &str| {
        creates && is_used(directory) && paths.iter().all(|path| path.len() > directory.len())
    };
    let parent = paths.last().and_then(|path| as_path(path).parent()).filter(|it| *it != Path::new(""));
    let is_above_share =
        |path: &Path| shares.iter().any(|share| share.strip_prefix("/").is_ok_and(|it| it.starts_with(path)));
    [is_used("tmp").then_some(("tmp", 0o1777)), is_filled("etc").then_some(("etc", 0o755))]
        .into_iter()
        .flatten()
        .map(|(name, mode)| (Path::new(name), mode))
        .chain(parent.filter(|parent| creates && is_above_share(parent)).map(|parent| (parent, 0o755)))
        .collect()
}

async fn create(
    storage: &dyn Storage,
    path: &Path,
    entry: NewEntry,
    files: &OpenFiles,
    route: Route,
) -> io::Result<()> {
    let entry = match entry {
        NewEntry::Directory { mode } => {
            // Some providers would accept a directory that exists, and create the missing ones above.
            check_absent(storage, path).await?;
            let parent = storage.metadata(path.parent().unwrap_or(path)).await?;
            if parent.kind != FileKind::Directory {
                return Err(ErrorKind::NotADirectory.into());
            }
            traits::NewEntry::Directory { mode: mode | parent.mode.unwrap_or(0) & libc::S_ISGID }
        }
        NewEntry::HardLink { original } => traits::NewEntry::HardLink { original: as_path(&original).into() },
        NewEntry::OpenFile { file } => traits::NewEntry::OpenFile { id: files.id_on(file, route).await? },
        NewEntry::Symlink { target } => traits::NewEntry::Symlink { target: as_path(&target).into() },
        NewEntry::Fifo { mode } => traits::NewEntry::Fifo { mode },
        NewEntry::Socket { mode } => traits::NewEntry::Socket { mode },
    };
    let is_socket = matches!(entry, traits::NewEntry::Socket { .. });
    match storage.create_entry(path, entry).await {
        Err(error) if is_socket && error.kind() == ErrorKind::Unsupported => {
            storage.open(path, OpenOptions::read_write().create_new()).await.map(drop)
        }
        // The error of a file system without links.
        created => created.map_err(unsupported_as(libc::EPERM)),
    }
}

async fn check_absent(storage: &dyn Storage, path: &Path) -> io::Result<()> {
    match storage.metadata(path).await {
        Ok(_) => Err(ErrorKind::AlreadyExists.into()),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}

/// Syncs the tree at `top`. Skips the directory `durable`.
async fn sync_all(storage: &dyn Storage, top: &Path, durable: Option<&Path>) -> io::Result<()> {
    let mut directories = vec![top.to_owned()];
    while let Some(directory) = directories.pop() {
        for entry in storage.list(&directory).await? {
            let path = directory.join(entry.name);
            match entry.kind {
                FileKind::Directory if Some(&*path) != durable => directories.push(path),
                FileKind::File => storage.open(&path, OpenOptions::read_only()).await?.sync_all().await?,
                _ => {}
            }
        }
        storage.sync_dir(&directory).await?;
    }
    Ok(())
}

fn options(flags: OpenFlags) -> OpenOptions {
    let options = if flags.writes { OpenOptions::read_write() } else { OpenOptions::read_only() };
    let options = match (flags.creates, flags.is_exclusive, flags.truncates) {
        (true, true, _) => options.create_new(),
        (true, false, true) => options.create_empty(),
        (true, false, false) => options.create(),
        (false, ..) => options,
    };
    // Another program of the node may append between a look at the length and the write.
    if flags.writes && flags.appends { options.append() } else { options }.mode(flags.mode)
}

pub(super) fn attributes(new: Attributes, date: Date) -> traits::Attributes {
    let mut attributes = traits::Attributes::default();
    attributes.mode = new.mode;
    attributes.owner = new.owner.map(owner);
    attributes.accessed = new.accessed.and_then(|time| date.to_node(time));
    attributes.modified = new.modified.and_then(|time| date.to_node(time));
    attributes
}

fn owner(Owner { user, group }: Owner) -> simulator::Owner {
    simulator::Owner { user, group }
}

/// Like a file system without modes and times, a provider without them accepts their change.
pub(super) fn unless_unsupported(result: io::Result<()>) -> io::Result<()> {
    result.or_else(|error| if error.kind() == ErrorKind::Unsupported { Ok(()) } else { Err(error) })
}

fn unsupported_as(errno: i32) -> impl Fn(io::Error) -> io::Error {
    move |error| {
        if error.kind() == ErrorKind::Unsupported { io::Error::from_raw_os_error(errno) } else { error }
    }
}

fn file_type(kind: FileKind) -> FileType {
    match kind {
        FileKind::Directory => FileType::Directory,
        FileKind::Symlink => FileType::Symlink,
        FileKind::Fifo => FileType::Fifo,
        FileKind::Socket => FileType::Socket,
        _ => FileType::Regular,
    }
}

pub(super) fn as_path(path: &[u8]) -> &Path {
    OsStr::from_bytes(path).as_ref()
}
