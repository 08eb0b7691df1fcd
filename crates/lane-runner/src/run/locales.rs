//! Stand-ins for locales that are not installed.
//!
//! ICU and Java bring their own data, and need only a locale's name. But bash and perl warn if glibc cannot load it. So
//! `LOCPATH` leads glibc to the data of `C.UTF-8` under that name.

use std::collections::BTreeMap;
use std::ffi::{CStr, OsString};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::{env, fs, io};

use crate::run::directory::RunDirectory;
use crate::run::reaper::Reaper;
use crate::verdict::Outcome;

/// Creates the stand-ins of a check.
#[derive(Clone, Debug, Default)]
pub(super) struct StandIns {
    /// With `LOCPATH`, glibc ignores its archive. A command may select a locale from it, so it is unpacked once.
    unpacked: Arc<Mutex<Option<RunDirectory>>>,
}

impl StandIns {
    /// Creates the stand-in `name` in the directory of a run, and returns the value for `LOCPATH`.
    pub(super) fn create(&self, name: &str, run: &Path, reaper: &Arc<Reaper>) -> io::Result<OsString> {
        let own = run.join("locales");
        fs::create_dir(&own)?;
        symlink(source().ok_or_else(|| io::Error::other("the locale C.UTF-8 is gone"))?, own.join(name))?;
        let mut others = env::var_os(PATH_KEY).unwrap_or_default();
        if others.is_empty() && Path::new(ARCHIVE).exists() {
            others = own.join("archive").into();
            symlink(self.unpack_once(reaper)?, &others)?;
        }
        Ok(if others.is_empty() { own.into() } else { [own.into(), others].join(&OsString::from(":")) })
    }

    fn unpack_once(&self, reaper: &Arc<Reaper>) -> io::Result<PathBuf> {
        let mut unpacked = self.unpacked.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(directory) = &*unpacked {
            return Ok(directory.path().to_owned());
        }
        let directory = RunDirectory::create(None, reaper)?;
        // glibc finds no locale in an unreadable archive either.
        unpack(&fs::read(ARCHIVE).unwrap_or_default(), directory.path())?;
        Ok(unpacked.insert(directory).path().to_owned())
    }
}

/// The directory with the data of all stand-ins, if the machine has it.
pub(super) fn source() -> Option<&'static Path> {
    SOURCES.into_iter().map(Path::new).find(|path| path.is_dir())
}

/// Whether bash, perl, Python or locale(1) complained about the stand-in `name`. Some tools drop `LOCPATH`.
pub(super) fn was_rejected(name: &str, outcome: &Outcome) -> bool {
    let text = match outcome {
        Outcome::Transcript(text) | Outcome::Unsuccessful { text, .. } => text,
        Outcome::Failed(failure) => &failure.output_tail,
        Outcome::Skipped { .. } => return false,
    };
    text.contains(&format!("cannot change locale ({name})"))
        || (text.contains("Setting locale failed") && text.contains(name))
        || text.contains("locale.Error: unsupported locale setting")
        || text.contains("warning: The LOCPATH variable is set")
}

/// Writes a directory per locale. Locales share most of their data, so equal files become links.
fn unpack(archive: &[u8], directory: &Path) -> io::Result<()> {
    let mut written = BTreeMap::new();
    for (locale, category, bytes) in parse(archive).unwrap_or_default() {
        fs::create_dir_all(directory.join(locale))?;
        let path = directory.join(locale).join(format!("LC_{category}"));
        let first = written.entry((bytes.as_ptr(), bytes.len())).or_insert_with(|| path.clone());
        if *first == path { fs::write(path, bytes) } else { symlink(first, path) }?;
    }
    Ok(())
}

/// The locale, the category and the bytes of each file. The layout is that of glibc's `locarchive.h`.
fn parse(archive: &[u8]) -> Option<Vec<(&str, &str, &[u8])>> {
    let word = |start: usize, index: usize| {
        Some(u32::from_ne_bytes(*archive.get(start..)?.get(4 * index..)?.first_chunk()?) as usize)
    };
    word(0, 0).filter(|magic| *magic == ARCHIVE_MAGIC)?;
    let table = word(0, 2)?;
    let slot_count = word(0, 4)?;
    let mut files = Vec::new();
    for slot in 0..slot_count {
        // A slot has a hash, the offset of a name, and that of a record.
        let record = word(table, 3 * slot + 2)?;
        if record == 0 {
            continue;
        }
        let name = CStr::from_bytes_until_nul(archive.get(word(table, 3 * slot + 1)?..)?).ok()?;
        let Some(name) = name.to_str().ok().filter(|it| !it.contains('/') && *it != "..") else { continue };
        // A record has a count of references, and an offset and a length per category.
        for (index, category) in CATEGORIES.into_iter().enumerate().filter(|(_, it)| *it != "ALL") {
            let bytes = archive.get(word(record, 2 * index + 1)?..)?.get(..word(record, 2 * index + 2)?)?;
            files.push((name, category, bytes));
        }
    }
    Some(files)
}

pub(super) const PATH_KEY: &str = "LOCPATH";
const SOURCES: [&str; 2] = ["/usr/lib/locale/C.utf8", "/usr/lib/locale/C.UTF-8"];
const ARCHIVE: &str = "/usr/lib/locale/locale-archive";
const ARCHIVE_MAGIC: usize = 0xDE02_0109;
const CATEGORIES: [&str; 13] = [
    "CTYPE",
    "NUMERIC",
    "TIME",
    "COLLATE",
    "MONETARY",
    "MESSAGES",
    "ALL",
    "PAPER",
    "NAME",
    "ADDRESS",
    "TELEPHONE",
    "MEASUREMENT",
    "IDENTIFICATION",
];

#[cfg(all(test, target_env = "gnu"))]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn glibc_loads_the_locales_of_an_unpacked_archive() {
        let directory = tempfile::tempdir().unwrap();
        let shell = |script| {
            let mut sh = Command::new("sh");
            let output = sh.args(["-ec", script]).args(source()).current_dir(&directory).output().unwrap();
            assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
            output.stdout
        };
        shell(
            "mkdir -p usr/lib/locale; cp -rL $0 a.utf8; cp -rL $0 b.utf8; localedef --prefix . --add-to-archive ?.utf8",
        );
        let archive = fs::read(directory.path().join(&ARCHIVE[1..])).unwrap();
        unpack(&archive, &directory.path().join("out")).unwrap();
        assert_eq!(
            shell("for l in a b; do env LOCPATH=out LC_ALL=$l.UTF-8 locale charmap; done"),
            b"UTF-8\nUTF-8\n"
        );
        assert_eq!(parse(&archive[..archive.len() / 2]), None);
    }
}
