//! One command that makes all missing images, and the settings that go with it.
//!
//! Advice for each image alone could conflict: a second `docker save` replaces the archive of the first.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use super::error::{Cause, ImageError, escape};
use super::reference::{self, quote};

/// The way to make one missing image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Remedy {
    pub(super) name: String,
    pub(super) has_build: bool,
    pub(super) target: Target,
}

/// The store in which an image is expected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Target {
    Engine(&'static str),
    /// The archive that the Compose file names. Other images may share it.
    Archive(PathBuf),
    /// The machine has no engine, so the Compose file needs to name an archive.
    NewArchive,
}

/// Collects the missing images of a project.
#[derive(Debug, Default)]
pub(crate) struct Advice(Vec<Remedy>);

impl Advice {
    /// Ignores an error that has its own next step.
    pub(crate) fn add(&mut self, error: &ImageError) {
        if let Cause::Missing { remedy, .. } = &error.cause
            && !self.0.iter().any(|known| known.name == remedy.name && known.target == remedy.target)
        {
            self.0.push(Remedy::clone(remedy));
        }
    }

    /// Returns escaped lines, or `None` if no image is missing. The lines to copy are indented.
    ///
    /// `directory` is that of the Compose file, and `named` has the archives of its settings.
    pub(crate) fn text<'a>(
        &self,
        directory: &Path,
        named: impl Iterator<Item = &'a PathBuf>,
    ) -> Option<String> {
        if self.0.is_empty() {
            return None;
        }
        let mut taken: BTreeSet<PathBuf> = named.cloned().collect();
        let mut builders = BTreeSet::new();
        let mut commands = Vec::new();
        let mut shared: BTreeMap<&Path, Vec<String>> = BTreeMap::new();
        let mut settings = Vec::new();
        for Remedy { name, has_build, target } in &self.0 {
            if *has_build {
                builders.insert(if let Target::Engine(engine) = target { engine } else { "docker" });
            }
            match target {
                Target::Engine(_) if *has_build => {}
                Target::Engine(engine) => {
                    commands.push(format!("{engine} pull --platform linux/amd64 {name}"));
                }
                Target::Archive(path) => shared.entry(path).or_default().push(quote(name)),
                Target::NewArchive => {
                    let archive = new_archive(name, directory, &mut taken);
                    commands.push(if *has_build {
                        format!("docker save --output {archive} {name}")
                    } else {
                        format!(
                            "skopeo copy docker://{} docker-archive:{archive}",
                            without_needless_tag(name)
                        )
                    });
                    settings.push(format!("    \"{name}\": {archive}"));
                }
            }
        }
        let builds = builders.iter().map(|engine| format!("{engine} compose build"));
        let saves = shared.iter().map(|(path, names)| {
            format!("docker save --output {} {}", quote(&path.to_string_lossy()), names.join(" "))
        });
        let command = builds.chain(commands).chain(saves).collect::<Vec<_>>().join(" && ");
        let images = if self.0.len() == 1 { "image" } else { "images" };
        let mut lines = vec![
            format!("to get the missing {images}, run this in {}:", directory.display()),
            format!("  {command}"),
        ];
        if !settings.is_empty() {
            lines.push("then add this to the top-level key `x-samestep` of the Compose file:".to_owned());
            lines.push("  images:".to_owned());
            lines.extend(settings);
        } else if self.0.iter().any(|remedy| matches!(remedy.target, Target::Engine(_))) {
            lines.push("or name an archive for each image in `images` of `x-samestep`".to_owned());
        }
        Some(lines.iter().map(|line| escape(line)).collect::<Vec<_>>().join("\n"))
    }
}

/// Chooses a file name that is neither `taken` nor in use in `directory`.
fn new_archive(name: &str, directory: &Path, taken: &mut BTreeSet<PathBuf>) -> String {
    let (repository, _) = reference::split(name);
    let last = repository.rsplit('/').next().unwrap_or(repository);
    let stem: String = last.replace(':', "-").chars().take(STEM_CHARACTERS_MAX).collect();
    let mut archive = format!("{stem}.tar");
    for number in 2_u32.. {
        let path = directory.join(&archive);
        if path.symlink_metadata().is_err() && taken.insert(path) {
            break;
        }
        archive = format!("{stem}-{number}.tar");
    }
    archive
}

/// skopeo refuses a name with both a tag and a digest. The digest alone selects the image.
fn without_needless_tag(name: &str) -> String {
    let Some((tagged, digest)) = name.split_once('@') else { return name.to_owned() };
    let split = tagged.rsplit_once(':').filter(|(_, tag)| !tag.contains('/'));
    format!("{}@{digest}", split.map_or(tagged, |(repository, _)| repository))
}

const STEM_CHARACTERS_MAX: usize = 100;
