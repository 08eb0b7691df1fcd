//! Decides which frames belong to the user's project.

use std::collections::{BTreeMap, VecDeque};
use std::ffi::OsStr;
use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use samestep_provider_traits::simulator::SourceFrame;

use super::dumps::Frame;
use crate::linux::process::marks::has_packages;

/// The files around the working directory of a command, which has the same path on the machine.
pub(super) struct Project {
    directory: PathBuf,
    /// The relative paths of the sources and classes for a JVM, by file name. Its first frame fills this.
    jvm_files: Option<BTreeMap<String, Vec<PathBuf>>>,
    /// Whether V8's positions can be those of generated code.
    pub(super) has_loader: bool,
}

impl Project {
    pub(super) fn new(directory: &[u8]) -> Self {
        Self {
            directory: Path::new("/").join(OsStr::from_bytes(directory)),
            jvm_files: None,
            has_loader: false,
        }
    }

    pub(super) fn locate(&mut self, Frame { function, file, line, column, class }: Frame) -> SourceFrame {
        let own = match class {
            Some(class) => self.source_of(&class, &file),
            None => self.own_path(&file),
        };
        let is_own = own.is_some() && line.is_some();
        let is_of_source = |line: &u32| {
            let source = own.as_ref().zip(column);
            source.is_none_or(|(path, column)| {
                !self.has_loader && begins_token(&self.directory.join(path), *line, column)
            })
        };
        let line = line.filter(is_of_source);
        SourceFrame { function, file: own.map_or(file, |path| path.display().to_string()), line, is_own }
    }

    /// A project can reach above the working directory, so each file counts unless its path is that of a library.
    fn own_path(&self, file: &str) -> Option<PathBuf> {
        let whole: PathBuf = self.directory.join(file).components().collect();
        let inside = whole.strip_prefix(&self.directory).ok().filter(|_| self.directory.parent().is_some());
        let path = inside.unwrap_or(&whole);
        let is_built_in = file.starts_with('<') || file.starts_with("node:") || !whole.is_file();
        let is_installed = path.iter().any(|name| has_packages(name.as_bytes()))
            || whole.ancestors().take(3).any(|it| it != self.directory && it.join("pyvenv.cfg").exists())
            || (inside.is_none() && is_of_installation(&whole));
        (!is_built_in && !is_installed).then(|| path.to_owned())
    }

    /// A JVM names no directories. A class is the project's if the working directory has its source, or its class file.
    fn source_of(&mut self, class: &str, file: &str) -> Option<PathBuf> {
        let files = self.jvm_files.get_or_insert_with(|| jvm_files(&self.directory));
        let (package, name) = class.rsplit_once('.').unwrap_or(("", class));
        let package = PathBuf::from(package.replace('.', "/"));
        let find =
            |name: &str| files.get(name)?.iter().find(|path| path.ends_with(package.join(name))).cloned();
        find(file).or_else(|| find(&format!("{name}.class")).map(|_| file.into()))
    }
}

/// Whether a token of a file begins at this position. If not, an unknown loader has transformed the file.
fn begins_token(path: &Path, line: u32, column: u32) -> bool {
    let is_word = |unit: u16| char::from_u32(unit.into()).is_some_and(|it| it.is_alphanumeric() || it == '_');
    let check = || {
        let mut lines = BufReader::new(fs::File::open(path).ok()?).split(b'\n');
        let text = lines.nth(line.checked_sub(1)? as usize)?.ok()?;
        let text = format!(" {}", String::from_utf8_lossy(&text));
        let mut units = text.encode_utf16().skip(column.checked_sub(1)? as usize);
        let (before, first) = (units.next()?, units.next()?);
        Some(first > u16::from(b' ') && !(is_word(before) && is_word(first)))
    };
    check().unwrap_or(false)
}

/// Whether a file is in the standard library of a runtime, or is one of its commands.
fn is_of_installation(path: &Path) -> bool {
    let text = path.to_string_lossy();
    ["/usr/share/", "/usr/lib/", "/usr/lib64/"].iter().any(|it| text.starts_with(it))
        || ["/lib/python", "/lib64/python", "/lib/ruby/"].iter().any(|it| text.contains(it))
        || path.parent().is_some_and(|it| it.ends_with("bin"))
}

/// Searches the upper directories first, and follows no symbolic link.
fn jvm_files(root: &Path) -> BTreeMap<String, Vec<PathBuf>> {
    let (mut files, mut directories) = (BTreeMap::<_, Vec<_>>::new(), VecDeque::from([PathBuf::new()]));
    let mut left = ENTRIES_MAX;
    while let Some(directory) = directories.pop_front().filter(|_| left > 0) {
        for entry in fs::read_dir(root.join(&directory)).into_iter().flatten().flatten().take(left) {
            left -= 1;
            let name = entry.file_name().to_string_lossy().into_owned();
            let path = directory.join(&name);
            if entry.file_type().is_ok_and(|it| it.is_dir()) {
                directories.extend((!name.starts_with('.') && name != "node_modules").then_some(path));
            } else if path.extension().is_some_and(|it| JVM_EXTENSIONS.iter().any(|known| it == *known)) {
                files.entry(name).or_default().push(path);
            }
        }
    }
    for paths in files.values_mut() {
        paths.sort();
    }
    files
}

const JVM_EXTENSIONS: [&str; 6] = ["java", "kt", "scala", "groovy", "clj", "class"];
const ENTRIES_MAX: usize = 200_000;
