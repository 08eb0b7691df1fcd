//! Finds the files that an earlier build may have left, so that they do not turn the checked build into a no-op.
//!
//! An ignored file may also be an input, such as downloaded data. So the copy keeps it, but older than all sources.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use crate::command::copy::Node;
use crate::command::index::{ignored, unignored};
use crate::command::scan::is_installed;

/// Backdates the possible build products in `tree`, the content of `root`, and returns them. These are the files that
/// Git ignores, untracked object files, and untracked programs of a project with a makefile. Installed dependencies
/// and the files below `kept` are none.
pub(super) fn backdate(root: &Path, tree: &mut Node, kept: &[PathBuf]) -> Vec<PathBuf> {
    let files = tree.files(&|directory| directory.ends_with(".git") || is_installed(&root.join(directory)));
    let mut untracked: BTreeSet<PathBuf> = match ignored(root, &OBJECT_EXTENSIONS) {
        Some(names) => names.into_iter().collect(),
        None => files.iter().map(|(name, _)| name).filter(|name| is_object(name)).cloned().collect(),
    };
    if files.iter().any(|(name, _)| MAKEFILES.iter().any(|makefile| name.ends_with(makefile))) {
        let others = unignored(root).unwrap_or_else(|| files.iter().map(|(name, _)| name.clone()).collect());
        untracked.extend(others.into_iter().filter(|name| is_program(&root.join(name))));
    }
    for nested in tree.repositories().iter().filter(|name| name.parent().is_some()) {
        let names = ignored(&root.join(nested), &OBJECT_EXTENSIONS).unwrap_or_default();
        untracked.extend(names.iter().map(|name| nested.join(name)));
    }
    let is_product = |name: &Path| {
        untracked.contains(name) && !is_settings(name) && !kept.iter().any(|other| name.starts_with(other))
    };
    let (products, sources): (Vec<_>, Vec<_>) = files.into_iter().partition(|(name, _)| is_product(name));
    // If a project is all ignored, as inside another one, the rules are not about its build.
    let Some(oldest) = sources.iter().map(|(_, seconds)| *seconds).min() else { return Vec::new() };
    for (name, _) in &products {
        // An object file must also be older than a generated source.
        let step_count = if is_object(name) { 2 } else { 1 };
        tree.set_modified(name, oldest.saturating_sub(step_count * STEP_SECONDS));
    }
    products.into_iter().map(|(name, _)| name).collect()
}

fn is_object(name: &Path) -> bool {
    name.extension().is_some_and(|extension| OBJECT_EXTENSIONS.iter().any(|known| extension == *known))
}

/// Whether the file is in the format ELF, or in Mach-O with 64 bits.
fn is_program(path: &Path) -> bool {
    let mut magic = [0; 4];
    // Opening a FIFO would block.
    path.is_file()
        && File::open(path).and_then(|mut file| file.read_exact(&mut magic)).is_ok()
        && matches!(&magic, b"\x7FELF" | b"\xCF\xFA\xED\xFE")
}

/// Whether the file is `.env` or a variant of it.
fn is_settings(name: &Path) -> bool {
    name.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b".env"))
}

const MAKEFILES: [&str; 4] = ["GNUmakefile", "Makefile", "build.ninja", "makefile"];
const OBJECT_EXTENSIONS: [&str; 5] = ["o", "lo", "a", "so", "class"];
/// The coarsest resolution of modification times, that of FAT.
const STEP_SECONDS: i64 = 2;
