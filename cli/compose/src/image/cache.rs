//! The directory of unpacked images.
//!
//! | Entry | Content |
//! |---|---|
//! | `DIGEST/` | A root, named after its layers. It appears by a rename after a sync, so readers need no lock. |
//! | `DIGEST.json` | The configuration for an alias, which identifies a source that is slow to read. |
//! | `lock` | Each writer holds it. |
//! | `staging/` | The writer's files. After a kill, the next writer removes them. |

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Read};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use super::Image;
use super::budget::Budget;
use super::compression::{buffered, decompress};
use super::config::Config;
use super::digest::Digest;
use super::error::Cause;

pub(super) struct Cache {
    directory: PathBuf,
    lock: Option<File>,
}

impl Cache {
    pub(super) fn open(variables: &BTreeMap<String, String>) -> Result<Self, Cause> {
        let path = |name: &str| variables.get(name).filter(|value| !value.is_empty()).map(PathBuf::from);
        let base = path("SAMESTEP_CACHE")
            .or_else(|| Some(path("XDG_CACHE_HOME").filter(|path| path.is_absolute())?.join("samestep")))
            .or_else(|| Some(path("HOME")?.join(".cache/samestep")))
            .ok_or(Cause::NoCache)?;
        let directory = base.join(DIRECTORY);
        // An image can contain secrets, and its files lose their modes here.
        let created = DirBuilder::new().recursive(true).mode(0o700).create(&directory);
        let directory =
            created.and_then(|()| directory.canonicalize()).map_err(Cause::writing(&directory))?;
        Ok(Self { directory, lock: None })
    }

    pub(super) fn directory(&self) -> &Path {
        &self.directory
    }

    pub(super) fn root(&self, config: &Config) -> PathBuf {
        let layers: String = config.layers().iter().map(Digest::as_hex).collect();
        self.directory.join(Digest::of(layers).as_hex())
    }

    /// A torn file is no valid JSON, so it is a miss.
    pub(super) fn recall(&self, alias: &Digest) -> Option<Image> {
        let config = Config::parse(&fs::read(self.alias_path(alias)).ok()?).ok()?;
        config.to_image(self.root(&config)).ok().filter(|image| is_unpacked(&image.root))
    }

    pub(super) fn remember(&self, alias: &Digest, config: &[u8]) -> Result<(), Cause> {
        let path = self.alias_path(alias);
        fs::write(&path, config).map_err(Cause::writing(&path))
    }

    /// Becomes the only writer, until this value is dropped.
    pub(super) fn lock(&mut self, progress: &mut dyn FnMut(&str)) -> Result<(), Cause> {
        if self.lock.is_some() {
            return Ok(());
        }
        let path = self.directory.join("lock");
        let file = File::options().create(true).append(true).open(&path).map_err(Cause::writing(&path))?;
        if file.try_lock().is_err() {
            progress("waiting for another process that unpacks an image");
            file.lock().map_err(Cause::writing(&path))?;
        }
        self.lock = Some(file);
        remove(&self.directory.join("staging"))
    }

    pub(super) fn stage(&self) -> Result<Staging, Cause> {
        assert!(self.lock.is_some(), "only the holder of the lock writes");
        let staging = Staging(self.directory.join("staging"));
        fs::create_dir_all(staging.contents()).map_err(Cause::writing(&staging.0))?;
        Ok(staging)
    }

    /// Decompresses a stream into a temporary file.
    pub(super) fn spool(&self, input: impl Read, budget: &Budget) -> Result<File, Cause> {
        let mut file = self.temporary_file()?;
        budget.copy(buffered(budget.archive_bytes.meter(decompress(input)?)), &mut file)?;
        Ok(file)
    }

    /// The file has no name, so a kill leaves nothing.
    pub(super) fn temporary_file(&self) -> Result<File, Cause> {
        tempfile::tempfile_in(&self.directory).map_err(Cause::writing(&self.directory))
    }

    fn alias_path(&self, alias: &Digest) -> PathBuf {
        self.directory.join(alias.as_hex()).with_extension("json")
    }
}

impl Drop for Cache {
    fn drop(&mut self) {
        // Closing is not enough if another thread has forked.
        if let Some(file) = &self.lock {
            drop(file.unlock());
        }
    }
}

pub(super) struct Staging(PathBuf);

impl Staging {
    pub(super) fn root(&self) -> PathBuf {
        self.0.join("root")
    }

    /// The file that holds the bytes of an inode until the root is written.
    pub(super) fn content(&self, inode: usize) -> PathBuf {
        self.contents().join(inode.to_string())
    }

    pub(super) fn publish(self, root: &Path) -> Result<(), Cause> {
        // Readers must see the final link counts.
        remove(&self.contents())?;
        remove(root)?;
        #[cfg(target_os = "linux")]
        File::open(&self.0)
            .and_then(|directory| Ok(rustix::fs::syncfs(directory)?))
            .map_err(Cause::writing(root))?;
        #[cfg(not(target_os = "linux"))]
        rustix::fs::sync();
        fs::rename(self.root(), root).map_err(Cause::writing(root))
    }

    fn contents(&self) -> PathBuf {
        self.0.join("contents")
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        // If this fails, the next writer tries again and reports the error.
        drop(remove(&self.0));
    }
}

pub(super) fn is_unpacked(root: &Path) -> bool {
    root.join(OWNERS).is_file()
}

fn remove(directory: &Path) -> Result<(), Cause> {
    match fs::remove_dir_all(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other.map_err(Cause::writing(directory)),
    }
}

/// Nodes have their own `/proc`, so they never see this file of a root.
pub(super) const OWNERS: &str = "proc/owners";
/// If the same layers give another root after a change, this needs a new version.
const DIRECTORY: &str = "images-v1";
