//! The reasons why an image cannot be loaded.

use std::io;
use std::path::{Path, PathBuf};

use super::advice::Remedy;

/// Its message is one escaped line, with the cause. Unless the image is missing, the next step follows.
#[derive(Debug, thiserror::Error)]
#[error("{}", about_image(name, &cause.to_string()))]
pub(crate) struct ImageError {
    pub(super) name: String,
    pub(super) cause: Cause,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum Cause {
    #[error("this is no name of an image; the path of an archive begins with ./ or /")]
    Name,
    #[error("{path} does not exist; make it with `{command}`")]
    NoArchive { path: PathBuf, command: String },
    /// The next step is in the [`Advice`](super::Advice) for all missing images.
    #[error("{why}")]
    Missing { why: String, remedy: Box<Remedy> },
    #[error("`{engine} save` failed: {answer}; fix that, or name an archive in `images` of `x-samestep`")]
    Save { engine: &'static str, answer: String },
    #[error(
        "found neither index.json nor manifest.json; make the archive with `docker save`, not `docker export`"
    )]
    NoManifest,
    #[error(
        "its archive has only {found}{}: save this image under its own name, or correct `x-samestep.images`",
        sharer.as_ref().map_or_default(|name| format!(", and is also the archive of {name}"))
    )]
    OtherImage { found: String, sharer: Option<String> },
    #[error(
        "the name does not select one image of the archive, which has [{}]; choose one, as in oci:PATH:TAG or \
         docker-archive:PATH:NAME:TAG", shorten(&names.join(", "))
    )]
    Selection { names: Vec<String> },
    #[error(
        "it is for {}, but nodes run linux/amd64; build or pull it with `--platform linux/amd64`",
        shorten(found)
    )]
    Platform { found: String },
    #[error("the digest is {found} instead of {expected}, so the image is corrupt; save it again")]
    Digest { expected: String, found: String },
    #[error("{}; build or save the image again", shorten(.0))]
    Malformed(String),
    #[error("it exceeds the limit of {limit} {unit}; if you trust the image, raise {variable}")]
    Budget { limit: u64, unit: &'static str, variable: &'static str },
    #[error("it exceeds the fixed limit of {limit} {unit}; build or save the image with fewer")]
    Limit { limit: usize, unit: &'static str },
    #[error("{variable} is `{}`; set it to a positive number, optionally with K, M, G or T", shorten(value))]
    Variable { variable: &'static str, value: String },
    #[error(
        "unpacking would leave fewer than {reserve} {unit} free in {path}; free some, or set SAMESTEP_CACHE"
    )]
    NoSpace { path: PathBuf, reserve: u64, unit: &'static str },
    #[error("neither HOME nor XDG_CACHE_HOME is set; set SAMESTEP_CACHE to a directory for unpacked images")]
    NoCache,
    #[error("cannot write {path}: {error}; set SAMESTEP_CACHE to another directory")]
    Write { path: PathBuf, error: io::Error },
    #[error("cannot read it: {}; check the file, or save the image again", shorten(&.0.to_string()))]
    Read(io::Error),
    #[error("{}: {cause}", shorten(&path.to_string_lossy()))]
    Within { path: PathBuf, cause: Box<Cause> },
}

impl Cause {
    pub(super) fn malformed(reason: impl Into<String>) -> Self {
        Self::Malformed(reason.into())
    }

    pub(super) fn writing(path: &Path) -> impl Fn(io::Error) -> Self {
        |error| Self::Write { path: path.to_owned(), error }
    }

    pub(super) fn within(self, path: &Path) -> Self {
        Self::Within { path: path.to_owned(), cause: Box::new(self) }
    }
}

impl From<io::Error> for Cause {
    /// Recovers a cause that had to pass through [`io::Read`].
    fn from(error: io::Error) -> Self {
        error.downcast().unwrap_or_else(Self::Read)
    }
}

pub(super) fn check_limit(value: impl TryInto<usize>, limit: usize, unit: &'static str) -> Result<(), Cause> {
    if value.try_into().is_ok_and(|value| value <= limit) {
        Ok(())
    } else {
        Err(Cause::Limit { limit, unit })
    }
}

/// Returns a line that is safe for a terminal.
pub(super) fn about_image(name: &str, text: &str) -> String {
    escape(&format!("image {}: {text}", shorten(name)))
}

pub(super) fn escape(text: &str) -> String {
    let mut line = String::new();
    for character in text.chars() {
        match character {
            '"' | '\'' | '\\' => line.push(character),
            _ => line.extend(character.escape_debug()),
        }
    }
    line
}

pub(super) fn shorten(text: &str) -> String {
    match text.char_indices().nth(QUOTED_CHARACTERS_MAX) {
        Some((end, _)) => format!("{}..", &text[..end]),
        None => text.to_owned(),
    }
}

const QUOTED_CHARACTERS_MAX: usize = 400;
