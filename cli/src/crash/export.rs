//! Writes the directory as a crash has left it.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use samestep_sim::command::{ImageEntry, ImageKind, prepare_export, write_entries};
use samestep_sim::crash::Area;

use super::finding::Finding;
use crate::subject::Subject;
use crate::terminal::{note, print, printable};

pub(super) fn write(
    subject: &Subject,
    finding: &Finding<'_>,
    explanation: &str,
    directory: &Path,
) -> io::Result<()> {
    // The export may be inside the directory, so all is listed before anything is written.
    let mut entries = entries_of_machine(subject)?;
    let touched = finding.scene.aftermath.run.recording.before.files(&Area::below(subject.top()));
    entries.retain(|path, _| !touched.contains_key(&subject.top().join(path)));
    let mut outside = Vec::new();
    for entry in finding.scene.aftermath.disk.entries() {
        match entry.path.strip_prefix(subject.top()) {
            Ok(path) if path == Path::new("") => {}
            Ok(path) => {
                _ = entries
                    .insert(path.to_owned(), ImageEntry { path: path.to_owned(), owner: None, ..entry });
            }
            Err(_) => outside.push(ImageEntry { owner: None, ..entry }),
        }
    }
    let baseline = finding.scene.baseline;
    let changed = baseline.changed_paths(true).into_iter().filter(|it| !baseline.is_in_directory(it));
    let wanted: BTreeSet<&Path> =
        changed.flat_map(Path::ancestors).filter(|it| *it != Path::new("")).collect();
    outside.retain(|entry| wanted.contains(&*entry.path));
    prepare_export(directory)?;
    let mut problems = write_entries(&directory.join("files"), entries.into_values())?.problems;
    let has_outside = !outside.is_empty();
    if has_outside {
        problems.extend(write_entries(&directory.join(OUTSIDE.0), outside)?.problems);
    }
    for problem in problems {
        note(&format!("warning: not exported: {}", problem.replace('\n', "\\n")));
    }
    fs::write(directory.join("stdout"), finding.scene.aftermath.output(0))?;
    fs::write(directory.join("stderr"), finding.scene.aftermath.output(1))?;
    fs::write(directory.join("crashes.txt"), printable(explanation))?;
    print(&format!("exported the state when {}", finding.scene.event()));
    for (name, meaning) in CONTENTS.into_iter().chain(has_outside.then_some(OUTSIDE)) {
        print(&format!("  {}/{name:<11}  {meaning}", directory.display()));
    }
    if directory.join("files/.env").exists() {
        note("warning: the export has .env, which may contain secrets");
    }
    Ok(())
}

/// The entries that a node sees before the command, by their relative paths.
fn entries_of_machine(subject: &Subject) -> io::Result<BTreeMap<PathBuf, ImageEntry>> {
    let (mut entries, mut left) = (BTreeMap::new(), vec![PathBuf::new()]);
    while let Some(parent) = left.pop() {
        let listing = fs::read_dir(subject.directory.join(&parent))
            .inspect_err(|error| note(&format!("warning: not exported: {}: {error}", parent.display())));
        for entry in listing.into_iter().flatten() {
            let entry = entry?;
            let (path, metadata) = (parent.join(entry.file_name()), entry.metadata()?);
            let kind = match metadata.file_type() {
                _ if subject.hidden.contains(&entry.path()) => continue,
                kind if kind.is_dir() => ImageKind::Directory,
                kind if kind.is_file() => ImageKind::Copy(entry.path()),
                kind if kind.is_symlink() => ImageKind::Symlink(entry.path().read_link()?),
                _ => continue,
            };
            left.extend(metadata.is_dir().then(|| path.clone()));
            entries
                .insert(path.clone(), ImageEntry { path, mode: metadata.mode() & 0o7777, owner: None, kind });
        }
    }
    Ok(entries)
}

const CONTENTS: [(&str, &str); 4] = [
    ("files", "the directory, before any check"),
    ("stdout", "the output of the command until then"),
    ("stderr", "its errors"),
    ("crashes.txt", "the bad files, with the calls that led there"),
];
const OUTSIDE: (&str, &str) =
    ("outside", "the changed files outside of the directory, by their absolute paths");
