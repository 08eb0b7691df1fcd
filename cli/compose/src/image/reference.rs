//! The forms of an image's name.

use std::path::{Path, PathBuf};

use super::Request;
use super::advice::{Remedy, Target};
use super::error::Cause;

/// An image in an archive or a layout.
pub(super) struct Location {
    pub(super) path: PathBuf,
    pub(super) selector: Selector,
}

/// Chooses among the images of an archive.
#[derive(Debug, Default)]
pub(super) struct Selector {
    pub(super) name: Option<String>,
    /// With a transport, the name must match even if there is only one image.
    pub(super) transport: Option<&'static str>,
    /// The names of the other images that have an archive, each with whether that is this one.
    pub(super) others: Vec<(String, bool)>,
}

impl Location {
    /// Returns `None` for a plain name without an archive.
    pub(super) fn of(request: &Request) -> Option<Self> {
        let locate = |path: &Path, name: Option<&str>, transport| Self {
            path: request.directory.join(path).components().collect(),
            selector: Selector {
                name: name.filter(|name| !name.is_empty()).map(str::to_owned),
                transport,
                others: Vec::new(),
            },
        };
        let name = request.name;
        if let Some(path) = request.archive {
            let mut location = locate(path, Some(name), None);
            let resolved = |path: &Path| request.directory.join(path).canonicalize().ok();
            let others = request.archives.iter().filter(|(other, _)| split(other) != split(name));
            location.selector.others =
                others.map(|(name, other)| (name.clone(), resolved(other) == resolved(path))).collect();
            return Some(location);
        }
        for transport in ["oci:", "oci-archive:", "docker-archive:"] {
            if let Some(rest) = name.strip_prefix(transport) {
                let (path, name) = rest.split_once(':').unwrap_or((rest, ""));
                return Some(locate(Path::new(path), Some(name), Some(transport)));
            }
        }
        let has_suffix =
            [".tar", ".tar.gz", ".tgz", ".tar.zst", ".oci"].iter().any(|suffix| name.ends_with(suffix));
        let is_path = name.starts_with(['.', '/']) || (has_suffix && !name.contains(':'));
        is_path.then(|| locate(Path::new(name), None, None))
    }

    /// The error for a path that does not exist.
    pub(super) fn missing(&self, request: &Request) -> Cause {
        let path = self.path.clone();
        let command = match self.selector.name.as_deref() {
            tag if self.selector.is_oci() => {
                let transport = self.selector.transport.unwrap_or_default();
                let target = format!("{transport}{}:{}", path.display(), tag.unwrap_or("latest"));
                format!("skopeo copy docker-daemon:NAME:TAG {}", quote(&target))
            }
            Some(name) if !name.starts_with('@') => {
                let why = format!("{} does not exist", path.display());
                let remedy = Remedy {
                    name: name.to_owned(),
                    has_build: request.has_build,
                    target: Target::Archive(path),
                };
                return Cause::Missing { why, remedy: Box::new(remedy) };
            }
            _ => {
                let build = if request.has_build { "docker compose build && " } else { "" };
                format!("{build}docker save --output {} NAME", quote(&path.to_string_lossy()))
            }
        };
        Cause::NoArchive { path, command }
    }
}

impl Selector {
    pub(super) fn is_oci(&self) -> bool {
        self.transport.is_some_and(|transport| transport.starts_with("oci"))
    }
}

/// Returns the repository and the tag. The prefixes that Docker and Podman add to a short name are removed.
pub(super) fn split(name: &str) -> (&str, &str) {
    let mut name = name.split_once('@').map_or(name, |(name, _)| name);
    for prefix in ["localhost/", "index.docker.io/", "docker.io/", "library/"] {
        name = name.strip_prefix(prefix).unwrap_or(name);
    }
    name.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')).unwrap_or((name, "latest"))
}

/// Whether a shell leaves the text as it is.
pub(super) fn is_plain(text: &str) -> bool {
    text.chars().all(|character| character.is_ascii_alphanumeric() || "._-/:@".contains(character))
}

pub(super) fn quote(text: &str) -> String {
    if is_plain(text) { text.to_owned() } else { format!("'{}'", text.replace('\'', r"'\''")) }
}
