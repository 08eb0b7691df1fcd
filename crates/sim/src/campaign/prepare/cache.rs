//! The files in which prepared disk images outlive a test process.
//!
//! A file has the XXH3 of its rest, the length of a header, the header in JSON, and the bytes of the image's files.

#![expect(
    clippy::disallowed_methods,
    reason = "the cache is on the machine, and a run is the same without it"
)]

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::SystemTime;
use std::{env, fs, io, process};

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use crate::disk::{DiskImage, StoredTree};

/// The file of one image of this test binary.
pub(super) struct Cache {
    binary: PathBuf,
    path: PathBuf,
    opened: SystemTime,
}

#[derive(Serialize, Deserialize)]
struct Header {
    /// Paths of the machine, with the [`version`] of each.
    inputs: Vec<(OsString, String)>,
    tree: StoredTree,
}

impl Cache {
    pub(super) fn new(key: &str) -> io::Result<Self> {
        let binary = env::current_exe()?;
        // Programs are found in `PATH`, and copied files in the working directory.
        let key = format!("{key:?} {:?}", (&binary, env::var_os("PATH"), env::current_dir()?));
        let name = format!("{:016x}", xxh3_64(key.as_bytes()));
        Ok(Self { path: binary.with_file_name(DIRECTORY).join(name), binary, opened: SystemTime::now() })
    }

    /// `None` if the file is missing or corrupt, or an input has changed.
    pub(super) fn load(&self) -> Option<DiskImage> {
        let file = fs::read(&self.path).ok()?;
        let (header, bytes) = decode(&file)?;
        let is_current = header.inputs.iter().all(|(path, then)| version(path.as_ref()) == *then);
        is_current.then(|| DiskImage::load(header.tree, bytes))
    }

    /// Returns the image as a later [`Self::load`] would, also if the file cannot be written.
    pub(super) fn store(&self, image: &DiskImage, inputs: BTreeSet<PathBuf>) -> DiskImage {
        // The run may have read the older version of such a file.
        let since_opened = self.opened..SystemTime::now();
        let is_stale = inputs
            .iter()
            .filter_map(|path| changed(&path.metadata().ok()?))
            .any(|it| since_opened.contains(&it));
        let inputs = inputs.into_iter().chain([self.binary.clone()]);
        let inputs = inputs.map(|path| (path.as_os_str().to_owned(), version(&path))).collect();
        let mut bytes = Vec::new();
        let header = Header { inputs, tree: image.store(&mut bytes) };
        let json = serde_json::to_vec(&header).expect("a header must have a form in JSON");
        let body = [&(json.len() as u64).to_le_bytes()[..], &json, &bytes].concat();
        if !is_stale {
            // Without the file, the next process prepares the image again.
            let _is_written = self.replace(&[&xxh3_64(&body).to_le_bytes()[..], &body].concat());
        }
        DiskImage::load(header.tree, &bytes)
    }

    /// Other processes see the old file or the new one. If two threads write at once, the checksum notices.
    fn replace(&self, bytes: &[u8]) -> io::Result<()> {
        let temporary = self.path.with_extension(process::id().to_string());
        crate::report::replace::create_private(&self.binary.with_file_name(DIRECTORY))?;
        let written = fs::write(&temporary, bytes).and_then(|()| fs::rename(&temporary, &self.path));
        written.inspect_err(|_| drop(fs::remove_file(&temporary)))
    }
}

fn decode(file: &[u8]) -> Option<(Header, &[u8])> {
    let (_, body) =
        file.split_first_chunk().filter(|(sum, body)| u64::from_le_bytes(**sum) == xxh3_64(body))?;
    let (length, rest) = body.split_first_chunk()?;
    let (json, bytes) = rest.split_at_checked(u64::from_le_bytes(*length).try_into().ok()?)?;
    Some((serde_json::from_slice(json).ok()?, bytes))
}

/// A text that changes with the entry at `path`, and with the target of a link there.
fn version(path: &Path) -> String {
    let describe = |found: fs::Metadata| (found.len(), changed(&found));
    format!("{:?}", [fs::symlink_metadata(path), fs::metadata(path)].map(|found| found.ok().map(describe)))
}

/// The time of the last change. Unlike the modification time, no tool can set it on Unix.
fn changed(found: &fs::Metadata) -> Option<SystemTime> {
    #[cfg(unix)]
    {
        use std::os::unix::fs::MetadataExt;
        let time =
            std::time::Duration::new(found.ctime().try_into().ok()?, found.ctime_nsec().try_into().ok()?);
        SystemTime::UNIX_EPOCH.checked_add(time)
    }
    #[cfg(not(unix))]
    found.modified().ok()
}

const DIRECTORY: &str = "samestep-disks";
