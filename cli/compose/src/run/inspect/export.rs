//! Writes the files of all containers at one moment, with the means to use them without the simulator.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs::File;
use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use samestep_guest::service::{Bind, Mount};
use samestep_sim::command::{
    ExportedDisk, ImageEntry, ImageKind, Loss, Shortfalls, prepare_export, write_entries,
};

use super::docker::{self, Binding, Replica};
use super::view::{View, Visible, relative};
use crate::plan::{ContainerPlan, Plan};
use crate::run::upgrade::Upgraded;

/// The result of an export.
#[derive(Debug, Default)]
pub struct Exported {
    /// Lines with the exported paths, each with its meaning.
    pub contents: Vec<(PathBuf, String)>,
    /// The Compose override for the first replica of each service.
    pub compose_override: PathBuf,
    /// A script that sets the owners, if this user could not.
    pub owners_script: Option<PathBuf>,
    /// The ways in which the files or the override differ from the run.
    pub warnings: Vec<String>,
}

/// The trees of one container that are exported.
struct Selection<'a> {
    container: &'a ContainerPlan,
    view: &'a View,
    entries: BTreeMap<PathBuf, ImageEntry>,
    /// The tops of the trees.
    tops: Vec<PathBuf>,
    /// Changes that no mount can express.
    unmountable: Vec<PathBuf>,
}

/// The disks are those of the containers, of the conductor, and of the shared volumes. `upgrades` are those of the
/// containers.
pub(super) fn write(
    (plan, upgrades): (&Plan, &[Upgraded]),
    mut disks: Vec<ExportedDisk>,
    time: Duration,
    directory: &Path,
    project_directory: &Path,
) -> io::Result<Exported> {
    let losses = losses_text(plan, &disks, time);
    let volumes = disks.split_off(plan.containers.len() + 1);
    let mut exported = Exported::default();
    let mut trees = Vec::new();
    let mut replicas = Vec::new();
    let needs =
        |change: &String| format!("the override lacks a setting, so pass it to Docker Compose: {change}");
    exported.warnings.extend(plan.changes.iter().map(needs));
    let current = |(first, Upgraded { version, binds }): (&ContainerPlan, &Upgraded)| {
        let mut container = first.at_version(*version).clone();
        container.root.binds.extend(binds.clone());
        container
    };
    let containers: Vec<ContainerPlan> = plan.containers.iter().zip(upgrades).map(current).collect();
    // The directory may be in a bind, so all is listed before anything is written.
    for ((container, &Upgraded { version, .. }), disk) in containers.iter().zip(upgrades).zip(disks) {
        let view = View::new(container, disk.entries)?;
        let Selection { entries, tops, unmountable, .. } = Selection::of(container, &view)?;
        let own = tops.into_iter().map(|top| Binding {
            source: Path::new(&disk.name).join(&top),
            target: Path::new("/").join(top),
            is_read_only: false,
        });
        let shared = container.mounts.iter().filter_map(|mount| shared_binding(mount, &volumes));
        let bindings: Vec<_> = own.chain(shared).collect();
        let meaning = |it: &Binding| {
            (directory.join(&it.source), format!("{} of {}", it.target.display(), container.name))
        };
        exported.contents.extend(bindings.iter().map(meaning));
        exported.warnings.extend(unmountable.first().map(|path| {
            let others = if unmountable.len() > 1 { ", and others like it" } else { "" };
            format!("the override cannot give {} its change of /{}{others}", container.name, path.display())
        }));
        replicas.push(Replica { container, name: disk.name.clone(), version, owner: view.owner(), bindings });
        trees.push((disk.name, entries.into_values().collect()));
    }
    trees.extend((1..).zip(volumes).map(|(number, disk)| (shared_name(number), disk.entries)));

    prepare_export(directory)?;
    let mut unowned = Vec::new();
    for (name, entries) in trees {
        exported.warnings.extend(secrets_warnings(&name, &entries));
        let Shortfalls { problems, unowned: more } = write_entries(&directory.join(&name), entries)?;
        exported.warnings.extend(problems.iter().map(|problem| format!("not exported: {name}/{problem}")));
        unowned.extend(more);
    }
    let create = |name: &str, bytes: &[u8]| {
        let path = directory.join(name);
        File::create_new(&path)?.write_all(bytes).map(|()| path)
    };
    let meaning = "the files that power cuts changed, with the calls since their last sync";
    exported.contents.push((create("crashes.txt", losses.as_bytes())?, meaning.to_owned()));
    if !unowned.is_empty() {
        exported.owners_script = Some(create("set-owners.sh", &owners_script(directory, &unowned))?);
    }
    let (absolute, project_directory) = (directory.canonicalize()?, project_directory.canonicalize()?);
    // A relative path stays valid if the project moves.
    let base =
        absolute.strip_prefix(project_directory).map_or(absolute.clone(), |rest| Path::new(".").join(rest));
    for (index, (name, text)) in docker::overrides(&plan.name, &replicas, &base).into_iter().enumerate() {
        let path = create(&name, text.as_bytes())?;
        if index == 0 {
            exported.compose_override = path;
        } else {
            exported.contents.push((path, "the override for that replica".to_owned()));
        }
    }
    Ok(exported)
}

/// Users attach exports to reports of bugs.
fn secrets_warnings(tree: &str, entries: &[ImageEntry]) -> impl Iterator<Item = String> {
    let is_dotenv = |entry: &&ImageEntry| {
        let name = entry.path.file_name().unwrap_or_default().as_bytes();
        !matches!(entry.kind, ImageKind::Directory) && (name.ends_with(b".env") || name.starts_with(b".env."))
    };
    entries.iter().filter(is_dotenv).map(move |it| {
        format!(
            "the export has {tree}/{}, which may hold secrets: remove it before you share the export",
            it.path.display()
        )
    })
}

impl<'a> Selection<'a> {
    /// Selects each volume, each bind with a change, and the changes outside of mounts.
    fn of(container: &'a ContainerPlan, view: &'a View) -> io::Result<Self> {
        let mut selection =
            Self { container, view, entries: BTreeMap::new(), tops: Vec::new(), unmountable: Vec::new() };
        for mount in container.mounts.iter().filter(|it| !it.is_read_only && it.remote.is_none()) {
            let is_project = matches!(container.root.binds.get(&mount.target), Some(Bind::Project(_)));
            if let Some(top) = view.walk(relative(&mount.target))?.last()
                && (!is_project || view.has_changes(top)?)
            {
                selection.add(top, true)?;
            }
        }
        selection.add_changes(&View::root())?;
        Ok(selection)
    }

    /// A program cannot remove or replace a mount point. So a change takes its whole directory along, if that is small.
    fn add_changes(&mut self, directory: &Visible<'_>) -> io::Result<()> {
        let view = self.view;
        let mut listing = view.list(directory)?;
        listing.entries.retain(|entry| !view.is_mount_point(entry));
        let has_change = view.is_changed(directory)
            || !listing.removed.is_empty()
            || listing.entries.iter().any(|entry| view.is_changed(entry));
        // Docker adds files to these two.
        let is_special = ["", "etc"].iter().any(|path| directory.path == Path::new(path));
        if has_change && !is_special && !self.is_installed(directory) && view.is_small(directory) {
            return self.add(directory, true);
        }
        self.unmountable.extend(view.is_changed(directory).then(|| directory.path.clone()));
        self.unmountable.append(&mut listing.removed);
        for entry in &listing.entries {
            if entry.is_in_both_layers() {
                self.add_changes(entry)?;
            } else if view.is_changed(entry) {
                self.add(entry, !self.is_installed(entry))?;
            }
        }
        Ok(())
    }

    /// Adds a tree with the directories above it.
    fn add(&mut self, top: &Visible<'_>, may_mount: bool) -> io::Result<()> {
        let view = self.view;
        self.entries.extend(view.walk(&top.path)?.iter().map(|it| (it.path.clone(), view.copy(it))));
        view.visit(top, |entry| {
            self.entries.insert(entry.path.clone(), view.copy(entry));
            true
        })?;
        let is_mounted = may_mount && self.entries.get(&top.path).is_some_and(is_mountable);
        if is_mounted { &mut self.tops } else { &mut self.unmountable }.push(top.path.clone());
        Ok(())
    }

    /// Whether the entry is among the machine's programs, which the override mounts read-only.
    fn is_installed(&self, entry: &Visible<'_>) -> bool {
        docker::installed(self.container).any(|(target, _)| entry.path.starts_with(relative(target)))
    }
}

/// Docker would follow a link to a file of the machine. A Compose file can have only Unicode.
fn is_mountable(entry: &ImageEntry) -> bool {
    matches!(entry.kind, ImageKind::Directory | ImageKind::File { .. } | ImageKind::Copy(_))
        && entry.path.to_str().is_some()
}

fn shared_binding(mount: &Mount, volumes: &[ExportedDisk]) -> Option<Binding> {
    let (number, path) = mount.remote.as_ref().filter(|_| mount.is_shared)?;
    let entries = &volumes[usize::from(*number) - 1].entries;
    entries.iter().any(|entry| entry.path == *path && is_mountable(entry)).then(|| Binding {
        source: Path::new(&shared_name(*number)).join(path),
        target: mount.target.clone(),
        is_read_only: mount.is_read_only,
    })
}

/// The directory of no container has an `@`.
fn shared_name(number: u16) -> String {
    format!("shared@{number}")
}

fn losses_text(plan: &Plan, disks: &[ExportedDisk], time: Duration) -> String {
    let count = plan.containers.len();
    let of_disks =
        disks.iter().enumerate().flat_map(|(index, disk)| disk.losses.iter().map(move |it| (index, it)));
    let mut losses: Vec<(usize, &Loss)> = of_disks.filter(|(_, loss)| loss.node < count).collect();
    losses.sort_by_key(|(_, loss)| (loss.time, loss.node));
    let mut text = format!("The exported files are those at {}.\n", seconds(time));
    if losses.is_empty() {
        text += "No power cut has changed a file until then.\n";
    }
    for (disk, loss) in losses {
        let container = &plan.containers[loss.node];
        let in_mount = container.mounts.iter().find_map(|mount| {
            let (_, top) =
                mount.remote.as_ref().filter(|(number, _)| count + usize::from(*number) == disk)?;
            Some(mount.target.join(loss.path.strip_prefix(top).ok()?).components().collect())
        });
        let path: PathBuf = in_mount.unwrap_or_else(|| Path::new("/").join(&loss.path));
        let (name, path) = (container.name.escape_debug(), path.to_string_lossy());
        let _ = writeln!(text, "\n{name} loses power at {}, which changes {path:?}:", seconds(loss.time));
        for effect in &loss.effects {
            let _ = writeln!(text, "  {effect}");
        }
        text += "  its calls since its last sync:\n";
        for (index, (time, call)) in loss.calls.iter().enumerate() {
            let _ = writeln!(text, "  {:>15}  {call}", seconds(*time));
            if index == 0 && loss.omitted_count > 0 {
                let _ = writeln!(text, "  {:>15}  ({} more)", "..", loss.omitted_count);
            }
        }
    }
    text
}

fn seconds(time: Duration) -> String {
    format!("{}.{:09}s", time.as_secs(), time.subsec_nanos())
}

fn owners_script(directory: &Path, unowned: &[(PathBuf, (u32, u32))]) -> Vec<u8> {
    let mut script = OWNERS_HEADER.as_bytes().to_vec();
    for (path, (user, group)) in unowned {
        let path = path.strip_prefix(directory).expect("an export must stay in its directory");
        let parts: Vec<&[u8]> = path.as_os_str().as_bytes().split(|byte| *byte == b'\'').collect();
        script.extend(
            [format!("chown -h {user}:{group} './").as_bytes(), &parts.join(&br"'\''"[..]), b"'\n"].concat(),
        );
    }
    script
}

const OWNERS_HEADER: &str = "\
# Gives the exported files the owners that they have in their containers. Run it as root, before any service starts.
set -e
cd -- \"$(dirname -- \"$0\")\"
";
