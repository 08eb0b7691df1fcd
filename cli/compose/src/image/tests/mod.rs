//! Builders of images, for the tests in the modules below.

mod advice;
mod caching;
mod engines;
mod formats;
mod layers;
mod limits;

use std::collections::BTreeMap;
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use tar::{EntryType, Header};
use tempfile::TempDir;

use super::digest::Digest;
use super::{Image, Request, load};

/// A directory with the layout `x.oci` and a cache.
struct Fixture {
    directory: TempDir,
    variables: BTreeMap<String, String>,
}

impl Fixture {
    fn new(layers: &[Vec<u8>]) -> Self {
        let mut fixture = Self { directory: TempDir::new().unwrap(), variables: BTreeMap::new() };
        fixture.set("SAMESTEP_CACHE", fixture.path("cache"));
        fixture.index(&[fixture.manifest(&config(layers), layers)]);
        fixture
    }

    fn set(&mut self, name: &str, value: impl AsRef<Path>) {
        self.variables.insert(name.to_owned(), value.as_ref().display().to_string());
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn write(&self, name: &str, bytes: impl AsRef<[u8]>) {
        fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
        fs::write(self.path(name), bytes).unwrap();
    }

    fn blob(&self, bytes: impl AsRef<[u8]>) -> Value {
        self.write(&blob_path(&bytes), &bytes);
        json!({ "digest": digest(bytes) })
    }

    fn manifest(&self, config: &Value, layers: &[Vec<u8>]) -> Value {
        let layers: Vec<_> = layers.iter().map(|layer| self.blob(layer)).collect();
        self.blob(json!({ "config": self.blob(config.to_string()), "layers": layers }).to_string())
    }

    fn index(&self, manifests: &[Value]) {
        self.write("x.oci/index.json", json!({ "manifests": manifests }).to_string());
    }

    fn request<'a>(&'a self, name: &'a str) -> Request<'a> {
        Request {
            name,
            archive: None,
            archives: const { &BTreeMap::new() },
            directory: self.directory.path(),
            has_build: false,
            variables: &self.variables,
        }
    }

    fn load(&self, name: &str) -> Image {
        load(&self.request(name), &mut |_| {}).unwrap()
    }

    fn progress(&self, name: &str) -> Vec<String> {
        let mut lines = Vec::new();
        load(&self.request(name), &mut |line| lines.push(line.to_owned())).unwrap();
        lines
    }

    #[track_caller]
    fn refuses(&self, name: &str, expected: &str) {
        refuses(&self.request(name), expected);
        assert!(!self.path("cache/images-v1/staging").exists());
    }
}

#[track_caller]
fn refuses(request: &Request, expected: &str) {
    let message = load(request, &mut |_| {}).unwrap_err().to_string();
    assert!(message.contains(expected), "expected `{expected}` in: {message}");
}

fn digest(bytes: impl AsRef<[u8]>) -> String {
    format!("sha256:{}", Digest::of(bytes).as_hex())
}

fn blob_path(bytes: impl AsRef<[u8]>) -> String {
    format!("x.oci/blobs/sha256/{}", Digest::of(bytes).as_hex())
}

fn config(layers: &[Vec<u8>]) -> Value {
    let diff_ids: Vec<_> = layers.iter().map(digest).collect();
    json!({ "os": "linux", "architecture": "amd64", "rootfs": { "diff_ids": diff_ids } })
}

/// The old format of `docker save`, with a link to its one layer.
fn docker_archive(entries: &str) -> Vec<u8> {
    let layers = [layer(entries)];
    let config = config(&layers).to_string();
    let name = format!("{}.json", Digest::of(&config).as_hex());
    let manifest =
        json!([{ "Config": name, "RepoTags": ["docker.io/library/app:latest"], "Layers": ["b/layer.tar"] }]);
    [
        file(&name, config),
        file("a/layer.tar", &layers[0]),
        layer("b/layer.tar->../a/layer.tar"),
        file("./manifest.json", manifest.to_string()),
    ]
    .concat()
}

/// Each word is `DIRECTORY/`, `FILE`, `FILE=TEXT`, `SYMBOLIC->TARGET` or `HARD=>TARGET`.
fn layer(entries: &str) -> Vec<u8> {
    let link = |kind, (path, target)| [pax(&[("linkpath", target)]), entry(kind, path, b"", |_| {})].concat();
    let parse = |word| match (str::split_once(word, "->"), word.split_once("=>"), word.split_once('=')) {
        (Some(names), ..) => link(EntryType::Symlink, names),
        (_, Some(names), _) => link(EntryType::Link, names),
        (.., Some((path, text))) => file(path, text),
        _ if word.ends_with('/') => entry(EntryType::Directory, word, b"", |header| header.set_mode(0o755)),
        _ => file(word, ""),
    };
    entries.split_whitespace().flat_map(parse).collect()
}

fn file(path: &str, data: impl AsRef<[u8]>) -> Vec<u8> {
    entry(EntryType::Regular, path, data.as_ref(), |_| {})
}

fn pax(records: &[(&str, &str)]) -> Vec<u8> {
    let record = |(key, value): &(&str, &str)| format!("{:08} {key}={value}\n", key.len() + value.len() + 11);
    entry(EntryType::XHeader, "pax", records.iter().map(record).collect::<String>().as_bytes(), |_| {})
}

fn entry(kind: EntryType, path: &str, data: &[u8], change: impl Fn(&mut Header)) -> Vec<u8> {
    let mut header = Header::new_gnu();
    let mut bytes = Vec::new();
    match header.as_old_mut().name.get_mut(..path.len()) {
        Some(field) => field.copy_from_slice(path.as_bytes()),
        None => bytes = entry(EntryType::GNULongName, "long", path.as_bytes(), no_change),
    }
    header.set_entry_type(kind);
    header.set_size(data.len() as u64);
    header.set_mode(0o644);
    header.set_mtime(1000);
    change(&mut header);
    header.set_cksum();
    bytes.extend(header.as_bytes());
    bytes.extend(data);
    bytes.resize(bytes.len().next_multiple_of(512), 0);
    bytes
}

fn no_change(_: &mut Header) {}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

/// Lists a root without `proc`, in the notation of [`layer`].
fn list(image: &Image) -> String {
    let mut words = Vec::new();
    let mut pending = vec![image.root.clone()];
    while let Some(directory) = pending.pop() {
        for path in fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()) {
            let name = path.strip_prefix(&image.root).unwrap().display().to_string();
            if let Ok(target) = path.read_link() {
                words.push(format!("{name}->{}", target.display()));
            } else if path.is_file() {
                words.push(
                    format!("{name}={}", fs::read_to_string(path).unwrap()).trim_end_matches('=').to_owned(),
                );
            } else if name != "proc" {
                words.push(format!("{name}/"));
                pending.push(path);
            }
        }
    }
    words.sort();
    words.join(" ")
}
