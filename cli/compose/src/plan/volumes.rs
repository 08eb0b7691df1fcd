//! Decides which disk has each volume.
//!
//! A volume of one container is on that container's disk. If one mount can change files that another mount shows, the
//! files are *shared*: they have a disk of their own. Each tmpfs is on the conductor's disk, and gets a new directory at
//! each start.

use std::fs;
use std::path::{Path, PathBuf};

use samestep_guest::service::{Bind, Mount};

use super::root::join;
use super::scratch::Scratch;
use super::{ContainerPlan, Result, in_service};
use crate::file::{self, Source};

/// Adds the binds and the mounts of all containers. None of them sees the machine's paths `hidden`. The contents of
/// configs and secrets become files in `scratch`. Returns the names of the shared disks, which follow the conductor's.
pub(super) fn mount_all(
    containers: &mut [ContainerPlan],
    hidden: &[PathBuf],
    scratch: &mut Scratch,
) -> Result<Vec<String>> {
    for container in &mut *containers {
        let mounts = &mut container.service.mounts;
        // The node has its own.
        mounts.retain(|mount| !["/dev", "/proc", "/sys"].iter().any(|it| mount.target.starts_with(it)));
        mounts.sort_by(|one, other| one.target.cmp(&other.target));
        for mount in mounts {
            if let Source::Text(text) = &mount.source {
                mount.source = Source::Bind(scratch.file_with(text)?);
            }
            if let Source::Bind(path) = &mut mount.source {
                *path = canonical(path);
            }
        }
    }
    let hidden: Vec<PathBuf> = hidden.iter().map(|path| canonical(path)).collect();
    let shared = shared_sources(containers);
    if shared.len() > usize::from(SHARED_MAX) {
        return Err(format!("the services share more than {SHARED_MAX} volumes: mount fewer").into());
    }
    for container in containers {
        let located = in_service(&container.service);
        for mount in container.service.mounts.clone() {
            add(container, &mount, &shared, &hidden).map_err(&located)?;
        }
        for volume in container.root.image.iter().flat_map(|it| it.volumes.clone()).collect::<Vec<_>>() {
            let target = container.root.resolve(&volume)?;
            if target.parent().is_some() && container.mounts.iter().all(|it| it.target != target) {
                add(
                    container,
                    &file::Mount { source: Source::Anonymous, target, is_read_only: false },
                    &[],
                    &[],
                )?;
            }
        }
    }
    let name = |source: &Source| match source {
        Source::Bind(path) => format!("(directory {})", path.file_name().unwrap_or_default().display()),
        Source::Volume(name) => format!("(volume {name})"),
        _ => unreachable!("only binds and named volumes can be shared"),
    };
    Ok(shared.iter().map(name).collect())
}

/// None of the results is inside another.
fn shared_sources(containers: &[ContainerPlan]) -> Vec<Source> {
    let all = || containers.iter().flat_map(|container| &container.service.mounts);
    let is_shared = |source: &Source| {
        all()
            .filter(|other| inside(source, &other.source).or(inside(&other.source, source)).is_some())
            .nth(1)
            .is_some()
    };
    let mut sources: Vec<Source> = all().filter(|it| !it.is_read_only).map(|it| it.source.clone()).collect();
    sources.sort();
    sources.dedup_by(|inner, outer| inside(inner, outer).is_some());
    sources.retain(is_shared);
    sources
}

fn add(
    container: &mut ContainerPlan,
    mount: &file::Mount,
    shared: &[Source],
    hidden: &[PathBuf],
) -> Result<()> {
    let root = &mut container.root;
    let target = root.resolve(&mount.target)?;
    let bind = match &mount.source {
        Source::Bind(path) if path.exists() => Some(Bind::Project(path.clone())),
        Source::Bind(_) => Some(Bind::Empty(0o755)),
        Source::Text(_) => unreachable!("a text must be a file by now"),
        Source::Tmpfs => Some(Bind::Empty(0o1777)),
        // A volume begins with the files of the image, also inside a bind.
        Source::Volume(_) | Source::Anonymous => {
            let resolved = root.image.as_ref().and_then(|image| image.resolve(&target).ok());
            match resolved.and_then(|path| root.in_image(&path)).filter(|it| it.is_dir()) {
                Some(directory) => root.bind_of(&target).map(|_| Bind::System(directory)),
                None => Some(Bind::Empty(0o755)),
            }
        }
    };
    root.binds.extend(bind.map(|bind| (target.clone(), bind)));
    if let Source::Bind(path) = &mount.source {
        let below = hidden.iter().filter(|it| *it != path).filter_map(|it| it.strip_prefix(path).ok());
        root.binds.extend(below.map(|rest| (target.join(rest), Bind::Absent)));
    }
    let shared_path = (1..)
        .zip(shared)
        .find_map(|(disk, source)| Some((disk, join(&remote_path(source), inside(&mount.source, source)?))));
    if let (Source::Bind(path), Some(_)) = (&mount.source, &shared_path) {
        check_size(path, hidden)?;
    }
    let is_shared = shared_path.is_some();
    let tmpfs = || (0, PathBuf::from(format!("tmpfs/{}/{}", container.name, container.mounts.len())));
    let remote = shared_path.or_else(|| (mount.source == Source::Tmpfs).then(tmpfs));
    container.mounts.retain(|other| other.target != target);
    container.mounts.push(Mount {
        target: target.clone(),
        remote,
        is_shared,
        is_read_only: mount.is_read_only,
    });
    // This mount shows a directory that another one changes.
    for source in shared.iter().filter(|_| !is_shared) {
        if let Some(rest) = inside(source, &mount.source) {
            add(
                container,
                &file::Mount { source: source.clone(), target: target.join(rest), ..*mount },
                shared,
                hidden,
            )?;
        }
    }
    Ok(())
}

/// The path of `inner` within `outer`.
fn inside<'a>(inner: &'a Source, outer: &Source) -> Option<&'a Path> {
    match (inner, outer) {
        (Source::Bind(inner), Source::Bind(outer)) => inner.strip_prefix(outer).ok(),
        (Source::Volume(inner), Source::Volume(outer)) if inner == outer => Some(Path::new("")),
        _ => None,
    }
}

/// The path of a shared source on its disk, as reports show it.
fn remote_path(source: &Source) -> PathBuf {
    match source {
        Source::Volume(name) => format!("volume-{}", name.replace('/', "-")).into(),
        _ => "bind".into(),
    }
}

/// Each run copies a shared directory into memory.
fn check_size(top: &Path, hidden: &[PathBuf]) -> Result<()> {
    let (mut entries, mut bytes) = (0, 0);
    let mut left = vec![top.to_owned()];
    while let Some(path) = left.pop() {
        let Ok(metadata) = path.symlink_metadata() else { continue };
        entries += 1;
        bytes += metadata.len();
        if entries > SHARED_ENTRIES_MAX || bytes > SHARED_MIB_MAX << 20 {
            return Err(format!(
                "{} has more than {SHARED_ENTRIES_MAX} entries or {SHARED_MIB_MAX} MiB, the limits of a writable directory that is \
                 mounted twice: add `:ro` to its mounts, or mount a smaller one",
                top.display()
            )
            .into());
        }
        if metadata.is_dir() || metadata.is_file() {
            fs::File::open(&path).map_err(|error| format!("cannot read {}: {error}", path.display()))?;
        }
        if metadata.is_dir() {
            left.extend(
                fs::read_dir(&path)?.flatten().map(|entry| entry.path()).filter(|it| !hidden.contains(it)),
            );
        }
    }
    Ok(())
}

/// Resolves the links in the part of `path` that exists.
fn canonical(path: &Path) -> PathBuf {
    let found =
        path.ancestors().find_map(|top| Some(join(&top.canonicalize().ok()?, path.strip_prefix(top).ok()?)));
    found.unwrap_or_else(|| path.to_owned())
}

const SHARED_MAX: u16 = 1_000;
const SHARED_ENTRIES_MAX: u32 = 10_000;
const SHARED_MIB_MAX: u64 = 64;
