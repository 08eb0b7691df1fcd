//! The source files of the code under test.

mod functions;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Component, Path, PathBuf};

use serde::{Deserialize, Serialize};

pub(crate) use self::functions::Function;
use self::functions::Outline;
use crate::Result;

/// A crate with probes.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Crate {
    /// `NAME@VERSION`.
    pub(crate) package: String,
    /// The working directory of rustc.
    pub(crate) directory: PathBuf,
    /// The file in which rustc lists the sources.
    pub(crate) dep_info: PathBuf,
    pub(crate) is_test: bool,
}

/// The functions of all selected crates.
#[derive(Default)]
pub(crate) struct Sources {
    /// Each has the name of its file in reports.
    pub(crate) functions: Vec<(String, Function)>,
    /// For each absolute path, its lines with code, and the index of the innermost function of each.
    files: BTreeMap<PathBuf, BTreeMap<u32, usize>>,
}

impl Sources {
    /// Reports name the files relative to `workspace`.
    pub(crate) fn read<'a>(crates: impl Iterator<Item = &'a Crate>, workspace: &Path) -> Result<Self> {
        let mut paths = BTreeMap::new();
        for it in crates {
            let list = fs::read_to_string(it.directory.join(&it.dep_info)).map_err(|error| {
                format!("cannot read {}: {error}; run `cargo clean`", it.dep_info.display())
            })?;
            // Each source has a rule without prerequisites.
            for name in list.lines().filter_map(|line| line.strip_suffix(".rs:")) {
                let path = normalized(&it.directory.join(name.replace("\\ ", " ") + ".rs"));
                *paths.entry(path).or_insert(true) &= it.is_test;
            }
        }
        // A file that is no Rust, such as an included text, has no outline.
        let outline =
            |(path, is_test)| Some((Outline::parse(&fs::read_to_string(&path).ok()?)?, path, is_test));
        let outlines: Vec<(Outline, PathBuf, bool)> = paths.into_iter().filter_map(outline).collect();
        let test_modules: Vec<PathBuf> = outlines
            .iter()
            .flat_map(|(outline, path, _)| {
                outline.test_modules.iter().map(|name| directory_of_modules(path).join(name))
            })
            .collect();
        let mut sources = Self::default();
        for (outline, path, is_test) in outlines {
            let is_test =
                is_test || test_modules.iter().any(|module| path.with_extension("").starts_with(module));
            for function in outline.functions {
                sources.add(&path, Function { is_test: is_test || function.is_test, ..function }, workspace);
            }
        }
        Ok(sources)
    }

    /// Each symbol has its file, its name and its lines. The headers of the system are left out.
    pub(crate) fn of_symbols(
        symbols: impl Iterator<Item = (String, String, BTreeSet<u32>)>,
        workspace: &Path,
    ) -> Self {
        let (mut sources, mut texts) = (Self::default(), BTreeMap::<PathBuf, Vec<bool>>::new());
        for (path, name, mut lines) in symbols.filter(|(path, ..)| !path.starts_with("/usr/include/")) {
            let path = normalized(path.as_ref());
            // A function of a header can have a copy in each object file.
            let Some(&line) =
                lines.first().filter(|line| sources.files.get(&path).is_none_or(|it| !it.contains_key(line)))
            else {
                continue;
            };
            let has_code = texts.entry(path.clone()).or_insert_with(|| {
                let text = fs::read(&path).unwrap_or_default();
                text.split(|byte| *byte == b'\n')
                    .map(|line| line.iter().any(u8::is_ascii_alphanumeric))
                    .collect()
            });
            lines.retain(|it| *it == line || has_code.get((*it as usize).wrapping_sub(1)) != Some(&false));
            let lines = lines.into_iter().map(|line| (line, 0)).collect();
            sources.add(
                &path,
                Function { name, line, lines, is_test: false, is_conditional: true },
                workspace,
            );
        }
        sources
    }

    fn add(&mut self, path: &Path, function: Function, workspace: &Path) {
        let lines = function.lines.keys().map(|line| (*line, self.functions.len()));
        self.files.entry(path.to_owned()).or_default().extend(lines);
        self.functions.push((path.strip_prefix(workspace).unwrap_or(path).display().to_string(), function));
    }

    /// The lines of the file with this path in the debug information, each with the index of its function.
    pub(crate) fn lines(&self, path: &str) -> Option<&BTreeMap<u32, usize>> {
        self.files.get(&normalized(Path::new(path)))
    }
}

/// The directory with the files of the modules that the file at `path` declares.
fn directory_of_modules(path: &Path) -> PathBuf {
    let is_root = ["lib.rs", "main.rs", "mod.rs"].iter().any(|name| path.ends_with(name));
    if is_root { path.with_file_name("") } else { path.with_extension("") }
}

fn normalized(path: &Path) -> PathBuf {
    let mut result = PathBuf::new();
    for component in path.components() {
        match component {
            Component::ParentDir => _ = result.pop(),
            _ => result.push(component),
        }
    }
    result
}
