//! Finds one image among the tags and platforms of an archive.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::archive::{Archive, Blob};
use super::digest::Digest;
use super::error::{Cause, check_limit, shorten};
use super::reference::{self, Selector};

pub(super) struct Manifest {
    pub(super) config: Vec<u8>,
    pub(super) layers: Vec<Blob>,
}

pub(super) fn select(archive: &Archive, selector: &Selector) -> Result<Manifest, Cause> {
    let candidates = list(archive, selector)?;
    let ambiguous =
        || Cause::Selection { names: candidates.iter().enumerate().map(Candidate::label).collect() };
    if let Some((other, _)) =
        selector.others.iter().find(|(_, is_shared)| *is_shared).or(selector.others.first())
        && matching(&candidates, selector).is_empty()
    {
        let names = candidates.iter().enumerate().map(Candidate::label).collect::<Vec<_>>().join(", ");
        let is_shared = selector.others.iter().any(|(_, is_shared)| *is_shared);
        return Err(Cause::OtherImage { found: shorten(&names), sharer: is_shared.then(|| other.clone()) });
    }
    let mut search = Search { archive, documents: 0, other_platforms: BTreeSet::new() };
    let mut selected: Option<Manifest> = None;
    for candidate in matching(&candidates, selector) {
        let found = match &candidate.source {
            Source::Oci(descriptor) => search.follow(descriptor, 0)?,
            Source::Docker(image) => {
                let layers =
                    image.layers.iter().flatten().map(|path| Blob { path: path.clone(), digest: None });
                search.accept(&image.config_blob(), layers.collect())?
            }
        };
        let Some(found) = found else { continue };
        if selected.is_some_and(|other| other.config != found.config) {
            return Err(ambiguous());
        }
        selected = Some(found);
    }
    match selected {
        Some(manifest) => Ok(manifest),
        None if search.other_platforms.is_empty() => Err(ambiguous()),
        None => Err(Cause::Platform { found: Vec::from_iter(search.other_platforms).join(", ") }),
    }
}

/// An item of `index.json` or `manifest.json`.
struct Candidate {
    names: Vec<String>,
    source: Source,
}

impl Candidate {
    fn label((index, candidate): (usize, &Self)) -> String {
        if candidate.names.is_empty() { format!("@{index}") } else { candidate.names.join(", ") }
    }
}

enum Source {
    Oci(Descriptor),
    Docker(DockerImage),
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct DockerImage {
    config: PathBuf,
    repo_tags: Option<Vec<String>>,
    layers: Option<Vec<PathBuf>>,
}

impl DockerImage {
    fn config_blob(&self) -> Blob {
        let digest = self.config.file_stem().and_then(|stem| Digest::parse(stem.to_str()?));
        Blob { path: self.config.clone(), digest }
    }
}

/// An OCI index or manifest. The fields distinguish them, because media types are optional.
#[derive(Deserialize)]
struct Document {
    manifests: Option<Vec<Descriptor>>,
    config: Option<Descriptor>,
    layers: Option<Vec<Descriptor>>,
    /// Only an artifact has it, such as a signature.
    #[serde(rename = "artifactType")]
    artifact_type: Option<String>,
}

#[derive(Deserialize)]
struct Descriptor {
    #[serde(rename = "mediaType")]
    media_type: Option<String>,
    digest: Digest,
    platform: Option<Platform>,
    annotations: Option<BTreeMap<String, String>>,
}

impl Descriptor {
    fn blob(&self) -> Blob {
        Blob { path: Path::new("blobs/sha256").join(self.digest.as_hex()), digest: Some(self.digest.clone()) }
    }

    /// Whether its media type is missing, or one of `types`.
    fn may_be(&self, types: &[&str]) -> bool {
        self.media_type.as_deref().is_none_or(|own| types.contains(&own))
    }

    fn names(&self) -> Vec<String> {
        let keys = ["io.containerd.image.name", "org.opencontainers.image.ref.name"];
        keys.iter().filter_map(|&key| self.annotations.as_ref()?.get(key).cloned()).collect()
    }
}

#[derive(Deserialize)]
struct Platform {
    os: Option<String>,
    architecture: Option<String>,
    variant: Option<String>,
}

/// Docker 25 writes both lists. Its own is preferred, because the index can name platforms that were not saved.
fn list(archive: &Archive, selector: &Selector) -> Result<Vec<Candidate>, Cause> {
    let blob = |name: &str| Blob { path: name.into(), digest: None };
    let has_docker_list = archive.contains("manifest.json");
    if archive.contains("index.json") && (selector.is_oci() || !has_docker_list) {
        let index: Document = read(archive, &blob("index.json"))?;
        let descriptors = index.manifests.into_iter().flatten();
        Ok(descriptors.map(|item| Candidate { names: item.names(), source: Source::Oci(item) }).collect())
    } else if has_docker_list {
        let images: Vec<DockerImage> = read(archive, &blob("manifest.json"))?;
        let names = |image: &DockerImage| image.repo_tags.clone().unwrap_or_default();
        Ok(images
            .into_iter()
            .map(|item| Candidate { names: names(&item), source: Source::Docker(item) })
            .collect())
    } else {
        Err(Cause::NoManifest)
    }
}

/// Returns the candidates of the most exact rule that has any.
fn matching<'a>(candidates: &'a [Candidate], selector: &Selector) -> Vec<&'a Candidate> {
    let Some(wanted) = selector.name.as_deref() else { return candidates.iter().collect() };
    if let Some(index) = wanted.strip_prefix('@').and_then(|index| index.parse::<usize>().ok()) {
        return candidates.get(index).into_iter().collect();
    }
    let digest = wanted.split_once('@').and_then(|(_, digest)| Digest::parse(digest));
    let (repository, tag) = reference::split(wanted);
    // An archive may have its image under any name, unless that would run one image in place of another.
    let sharers =
        || selector.others.iter().filter(|(_, is_shared)| *is_shared).map(|(name, _)| reference::split(name));
    let is_other = |name: &String| {
        selector.others.iter().any(|(other, _)| reference::split(other) == reference::split(name))
    };
    let is_hint = selector.transport.is_none();
    let rules: [&dyn Fn(&Candidate) -> bool; 5] = [
        &|item| matches!(&item.source, Source::Oci(found) if Some(&found.digest) == digest.as_ref()),
        &|item| item.names.iter().any(|name| name == wanted),
        &|item| item.names.iter().any(|name| reference::split(name) == (repository, tag)),
        &|item| is_hint && item.names == [tag] && sharers().all(|(_, other)| other != tag),
        &|item| is_hint && sharers().next().is_none() && !item.names.iter().any(is_other),
    ];
    let mut matches =
        rules.iter().map(|rule| candidates.iter().filter(|item| rule(item)).collect::<Vec<_>>());
    matches.find(|found| !found.is_empty()).unwrap_or_default()
}

struct Search<'a> {
    archive: &'a Archive,
    documents: usize,
    other_platforms: BTreeSet<String>,
}

impl Search<'_> {
    /// Returns the first image for linux/amd64 below a descriptor. Skips each entry that is no image.
    fn follow(&mut self, descriptor: &Descriptor, depth: usize) -> Result<Option<Manifest>, Cause> {
        if !descriptor.may_be(&MANIFEST_TYPES)
            || descriptor.platform.as_ref().is_some_and(|it| !self.admit(it))
        {
            return Ok(None);
        }
        check_limit(depth, NESTING_MAX, "nested indexes")?;
        self.count_document()?;
        let document: Document = read(self.archive, &descriptor.blob())?;
        let is_other_config = document.config.as_ref().is_some_and(|config| !config.may_be(&CONFIG_TYPES));
        if is_other_config
            || document.artifact_type.is_some_and(|kind| !CONFIG_TYPES.contains(&kind.as_str()))
        {
            return Ok(None);
        }
        if let Some(config) = document.config {
            return self
                .accept(&config.blob(), document.layers.iter().flatten().map(Descriptor::blob).collect());
        }
        let mut children =
            document.manifests.ok_or_else(|| Cause::malformed("a manifest has no configuration"))?;
        // An index can name variants that were not saved. The lowest needs the fewest features of the processor.
        children.sort_by_cached_key(|child| {
            let is_absent = !self.archive.contains(&child.blob().path.to_string_lossy());
            (is_absent, child.platform.as_ref().and_then(|platform| platform.variant.clone()))
        });
        children.iter().find_map(|child| self.follow(child, depth + 1).transpose()).transpose()
    }

    fn accept(&mut self, blob: &Blob, layers: Vec<Blob>) -> Result<Option<Manifest>, Cause> {
        check_limit(layers.len(), LAYERS_MAX, "layers")?;
        self.count_document()?;
        let config = self.archive.read_document(blob)?;
        Ok(self.admit(&parse(&config, blob)?).then_some(Manifest { config, layers }))
    }

    /// Returns whether nodes run the platform, and otherwise records it for the error.
    fn admit(&mut self, platform: &Platform) -> bool {
        let os = platform.os.as_deref().unwrap_or_default();
        let architecture = platform.architecture.as_deref().unwrap_or_default();
        let is_supported = matches!((os, architecture), ("linux" | "", "amd64" | "x86_64" | ""));
        if !is_supported && self.other_platforms.len() < REPORTED_PLATFORMS_MAX {
            self.other_platforms.insert(shorten(&format!("{os}/{architecture}")));
        }
        is_supported
    }

    fn count_document(&mut self) -> Result<(), Cause> {
        self.documents += 1;
        check_limit(self.documents, DOCUMENTS_MAX, "JSON documents for one name")
    }
}

fn read<T: DeserializeOwned>(archive: &Archive, blob: &Blob) -> Result<T, Cause> {
    parse(&archive.read_document(blob)?, blob)
}

fn parse<T: DeserializeOwned>(bytes: &[u8], blob: &Blob) -> Result<T, Cause> {
    serde_json::from_slice(bytes).map_err(|error| Cause::malformed(error.to_string()).within(&blob.path))
}

const MANIFEST_TYPES: [&str; 4] = [
    "application/vnd.oci.image.index.v1+json",
    "application/vnd.oci.image.manifest.v1+json",
    "application/vnd.docker.distribution.manifest.list.v2+json",
    "application/vnd.docker.distribution.manifest.v2+json",
];
const CONFIG_TYPES: [&str; 2] =
    ["application/vnd.oci.image.config.v1+json", "application/vnd.docker.container.image.v1+json"];
const DOCUMENTS_MAX: usize = 256;
const LAYERS_MAX: usize = 1024;
const NESTING_MAX: usize = 8;
const REPORTED_PLATFORMS_MAX: usize = 16;
