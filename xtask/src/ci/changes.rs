//! Finds the files and packages that a change can affect.
//!
//! A file is affected if it changed, or if it includes, reads or links to an affected file. A package is affected if
//! one of its files is, or the source of a package that it depends on. Tests and examples are no part of the source.

use std::collections::BTreeSet;
use std::error::Error;
use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Component, Path, PathBuf};
use std::process::{Command, Stdio};

use crate::ci::packages::Package;

/// The reach of a change. All paths are relative to the root of the repository.
#[derive(Debug)]
pub(super) struct Changes {
    pub(super) files: BTreeSet<PathBuf>,
    /// The directories of the affected packages.
    pub(super) packages: BTreeSet<PathBuf>,
}

/// A file whose meaning depends on another file, or on all files below a directory.
#[derive(Clone, Debug)]
pub(super) struct Include {
    pub(super) by: PathBuf,
    pub(super) path: PathBuf,
}

impl Changes {
    /// Compares the work tree at `root` with the commit `rev`.
    pub(super) fn since(
        rev: &str,
        root: &Path,
        reads: &[Include],
        packages: &[Package],
    ) -> Result<Self, Box<dyn Error>> {
        // Without `--no-renames`, the package that a file has left would not count.
        let diff = ["diff", "--name-only", "--relative", "--no-renames", "-z", "--end-of-options", rev, "--"];
        let mut changed = git_paths(root, &diff).map_err(|error| {
            format!("cannot compare with {rev:?}: {error}; --since needs a commit of this clone")
        })?;
        let untracked = git_paths(root, &["ls-files", "-z", "--others", "--exclude-standard"])?;
        let mut files = git_paths(root, &["ls-files", "-z"])?;
        files.extend_from_slice(&untracked);
        changed.extend(untracked);
        Ok(Self::new(changed, &includes(root, &files, reads), packages))
    }

    pub(super) fn new(changed: Vec<PathBuf>, includes: &[Include], packages: &[Package]) -> Self {
        let files = closure(changed, |file| {
            includes
                .iter()
                .filter(|include| file.starts_with(&include.path))
                .map(|include| include.by.clone())
                .collect()
        });
        let mut affected = BTreeSet::new();
        let mut sources = Vec::new();
        for file in &files {
            let owners = packages.iter().filter(|package| file.starts_with(&package.dir));
            if let Some(owner) = owners.max_by_key(|package| package.dir.components().count()) {
                affected.insert(owner.dir.clone());
                if !["tests", "examples"].iter().any(|dir| file.starts_with(owner.dir.join(dir))) {
                    sources.push(owner.dir.clone());
                }
            }
        }
        let sources = closure(sources, |dir| {
            packages
                .iter()
                .filter(|package| package.dependencies.contains(dir))
                .map(|package| package.dir.clone())
                .collect()
        });
        for package in packages {
            let is_rebuilt = ["Cargo.toml", "Cargo.lock"]
                .iter()
                .any(|name| files.contains(&package.workspace.dir().join(name)));
            if is_rebuilt || package.dev_dependencies.iter().any(|dir| sources.contains(dir)) {
                affected.insert(package.dir.clone());
            }
        }
        affected.extend(sources);
        Self { files, packages: affected }
    }
}

/// The paths in `open`, and all that `next` leads to from them.
fn closure(mut open: Vec<PathBuf>, next: impl Fn(&PathBuf) -> Vec<PathBuf>) -> BTreeSet<PathBuf> {
    let mut reached = BTreeSet::new();
    while let Some(path) = open.pop() {
        if !reached.contains(&path) {
            open.extend(next(&path));
            reached.insert(path);
        }
    }
    reached
}

/// The symbolic links among `files`, the files that their Rust code includes, and `reads`.
pub(super) fn includes(root: &Path, files: &[PathBuf], reads: &[Include]) -> Vec<Include> {
    let mut includes = reads.to_vec();
    for file in files {
        let mut add = |path: &Path| includes.push(Include { by: file.clone(), path: resolve(file, path) });
        if let Ok(target) = fs::read_link(root.join(file)) {
            add(&target);
        } else if file.extension().is_some_and(|extension| extension == "rs") {
            // A deleted file includes nothing.
            let text = fs::read_to_string(root.join(file)).unwrap_or_default();
            for path in ["include!(", "include_bytes!(", "include_str!(", "#[path ="]
                .iter()
                .flat_map(|start| literals_after(&text, start))
            {
                // The modules inside such a module are beside it.
                add(Path::new(path.strip_suffix("mod.rs").unwrap_or(path)));
            }
        }
    }
    includes
}

/// The string literals that follow each `start` in `text`.
fn literals_after<'a>(text: &'a str, start: &'a str) -> impl Iterator<Item = &'a str> {
    text.split(start).skip(1).filter_map(|rest| rest.trim_start().strip_prefix('"')?.split('"').next())
}

/// The file that `path` means in `file`. It need not exist.
fn resolve(file: &Path, path: &Path) -> PathBuf {
    let mut resolved = file.parent().expect("a file is in a directory").to_owned();
    for component in path.components() {
        if component == Component::ParentDir {
            resolved.pop();
        } else {
            resolved.push(component);
        }
    }
    resolved
}

/// The paths that a git command prints with `-z`.
pub(super) fn git_paths(root: &Path, args: &[&str]) -> Result<Vec<PathBuf>, Box<dyn Error>> {
    let output = Command::new("git")
        .args(args)
        .current_dir(root)
        .stdin(Stdio::null())
        .output()
        .map_err(|error| format!("cannot run git: {error}"))?;
    if !output.status.success() {
        let said = String::from_utf8_lossy(&output.stderr);
        return Err(said.lines().next().unwrap_or("git failed").escape_debug().to_string().into());
    }
    let paths = output.stdout.split(|byte| *byte == 0).filter(|path| !path.is_empty());
    Ok(paths.map(|path| PathBuf::from(OsStr::from_bytes(path))).collect())
}

/// The lines of [`READS`]. That file is not compiled in, because a new line would then affect every row.
pub(super) fn reads(root: &Path) -> Result<Vec<Include>, String> {
    let text =
        fs::read_to_string(root.join(READS)).map_err(|error| format!("cannot read {READS}: {error}"))?;
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    let parse = |line: &str| match line.split_whitespace().collect::<Vec<_>>()[..] {
        [by, path] => Ok(Include { by: by.into(), path: path.into() }),
        _ => Err(format!("{READS} has the line {line:?}: expected two paths")),
    };
    lines.map(parse).collect()
}

/// The list of the code that reads files of other packages when it runs.
const READS: &str = ".ci/reads";
