//! Container images, read from OCI layouts and Docker archives and unpacked into a cache.
//!
//! Layers are applied to a tree in memory, and only the finished tree is written. So the machine never follows a link of
//! an image. The unpacked files belong to the caller; `proc/owners` records their true owners and modes.

mod advice;
mod archive;
mod budget;
mod cache;
mod compression;
mod config;
mod digest;
mod engine;
mod entry;
mod error;
mod layer;
mod manifest;
mod paths;
mod reference;
#[cfg(test)]
mod tests;
mod tree;
mod writer;

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

pub(crate) use self::advice::Advice;
use self::archive::Archive;
use self::budget::Budget;
use self::cache::Cache;
use self::config::Config;
use self::digest::Digest;
use self::engine::StoredImage;
use self::error::Cause;
pub(crate) use self::error::ImageError;
use self::reference::{Location, Selector};
use self::tree::Tree;
use crate::file::Healthcheck;

/// An unpacked image and its configuration.
#[derive(Clone, Debug)]
pub(crate) struct Image {
    /// A directory of the cache, which must not be changed.
    pub(crate) root: PathBuf,
    /// The first digits of the digest of its configuration, as `docker images` shows them.
    pub(crate) id: String,
    /// The time of its build, in the format of RFC 3339.
    pub(crate) created: Option<String>,
    /// `USER` or `USER:GROUP`, as names or ids.
    pub(crate) user: Option<String>,
    /// Sorted by name, with each name once.
    pub(crate) environment: Vec<(String, String)>,
    pub(crate) entrypoint: Vec<String>,
    pub(crate) command: Vec<String>,
    /// Absolute. The image need not contain it.
    pub(crate) working_dir: Option<PathBuf>,
    /// Absolute, without `.` and `..`, and not `/`.
    pub(crate) volumes: Vec<PathBuf>,
    pub(crate) stop_signal: Option<String>,
    pub(crate) healthcheck: Healthcheck,
}

impl Image {
    /// Returns the absolute path in the image, with all links resolved inside it. A missing tail is kept.
    pub(crate) fn resolve(&self, path_in_image: &Path) -> io::Result<PathBuf> {
        Ok(Path::new("/").join(paths::resolve_below(&self.root, path_in_image)?))
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Request<'a> {
    /// An image's name, a path, or a path after one of skopeo's transports.
    pub(crate) name: &'a str,
    /// The archive or layout that the settings give for this name.
    pub(crate) archive: Option<&'a Path>,
    /// All archives that the settings give, by the names of their images.
    pub(crate) archives: &'a BTreeMap<String, PathBuf>,
    /// Relative paths of images begin here.
    pub(crate) directory: &'a Path,
    pub(crate) has_build: bool,
    /// The caller's environment. It chooses the cache, the limits and the programs to run, so it must not include `.env`.
    pub(crate) variables: &'a BTreeMap<String, String>,
}

/// Checks that an image exists, without unpacking it.
pub(crate) fn find(request: &Request) -> Result<(), ImageError> {
    let found = match Location::of(request) {
        Some(location) if location.path.is_dir() => Ok(()),
        Some(location) => open_archive(request, &location).map(drop),
        None => StoredImage::find(request).map(drop),
    };
    found.map_err(|cause| ImageError { name: request.name.to_owned(), cause })
}

fn open_archive(request: &Request, location: &Location) -> Result<File, Cause> {
    let path = &location.path;
    archive::open_regular(path).map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => location.missing(request),
        _ => Cause::from(error).within(path),
    })
}

/// Returns an image, which is unpacked unless the cache has it. `progress` gets an escaped line before each slow step.
pub(crate) fn load(request: &Request, progress: &mut dyn FnMut(&str)) -> Result<Image, ImageError> {
    let mut progress = |text: &str| progress(&error::about_image(request.name, text));
    let loaded = Cache::open(request.variables).and_then(|cache| {
        let budget = Budget::new(request.variables, cache.directory())?;
        let mut loader = Loader { cache, budget, progress: &mut progress };
        match Location::of(request) {
            Some(location) => loader.load_path(request, &location),
            None => loader.load_stored(&StoredImage::find(request)?),
        }
    });
    loaded.map_err(|cause| ImageError { name: request.name.to_owned(), cause })
}

struct Loader<'a> {
    cache: Cache,
    budget: Budget,
    progress: &'a mut dyn FnMut(&str),
}

impl Loader<'_> {
    fn load_path(&mut self, request: &Request, location: &Location) -> Result<Image, Cause> {
        let Location { path, selector } = location;
        if path.is_dir() {
            return self.unpack(&Archive::Directory(path.clone()), selector, None);
        }
        let file = open_archive(request, location)?;
        if !compression::is_compressed(&file)? {
            return self.unpack(&Archive::index(file)?, selector, None);
        }
        let alias = Digest::of(format!("{} {selector:?}", archive::fingerprint(&file)?));
        if let Some(image) = self.recall_or_lock(&alias)? {
            return Ok(image);
        }
        (self.progress)("decompressing the archive");
        let archive = Archive::index(self.cache.spool(file, &self.budget)?)?;
        self.unpack(&archive, selector, Some(&alias))
    }

    fn load_stored(&mut self, stored: &StoredImage) -> Result<Image, Cause> {
        let alias = Digest::of(&stored.id);
        if let Some(image) = self.recall_or_lock(&alias)? {
            return Ok(image);
        }
        (self.progress)(&format!("saving it through {}", stored.engine));
        let archive = Archive::index(stored.save(&self.cache, &self.budget)?)?;
        self.unpack(&archive, &Selector::default(), Some(&alias))
    }

    fn recall_or_lock(&mut self, alias: &Digest) -> Result<Option<Image>, Cause> {
        if let Some(image) = self.cache.recall(alias) {
            return Ok(Some(image));
        }
        self.cache.lock(self.progress)?;
        Ok(self.cache.recall(alias))
    }

    fn unpack(
        &mut self,
        archive: &Archive,
        selector: &Selector,
        alias: Option<&Digest>,
    ) -> Result<Image, Cause> {
        let manifest = manifest::select(archive, selector)?;
        let config = Config::parse(&manifest.config)?;
        if config.layers().len() != manifest.layers.len() {
            return Err(Cause::malformed(
                "the manifest and the configuration differ in their number of layers",
            ));
        }
        let image = config.to_image(self.cache.root(&config))?;
        if !cache::is_unpacked(&image.root) {
            self.cache.lock(self.progress)?;
        }
        // The previous holder of the lock may have unpacked it.
        if !cache::is_unpacked(&image.root) {
            let staging = self.cache.stage()?;
            let mut tree = Tree::new(&self.budget);
            for (index, (blob, diff_id)) in manifest.layers.iter().zip(config.layers()).enumerate() {
                (self.progress)(&format!("unpacking layer {} of {}", index + 1, manifest.layers.len()));
                layer::apply(archive, blob, diff_id, &mut tree, &staging)
                    .map_err(|cause| cause.within(&blob.path))?;
            }
            writer::write(tree, &staging, self.progress)?;
            staging.publish(&image.root)?;
        }
        if let Some(alias) = alias {
            self.cache.remember(alias, &manifest.config)?;
        }
        Ok(image)
    }
}
