//! Converts `volumes`, `tmpfs`, `configs` and `secrets` into mounts.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::context::Context;
use super::error::{Location, Result, quote, quote_path};
use super::node::Node;
use super::scalars::{check_name, clean_path};
use super::{Mount, Source, keys};

pub(super) struct Mounts<'a> {
    context: &'a Context,
    root: &'a Node,
    /// The first key with each `name`. Volumes with the same name are one volume.
    keys_by_name: BTreeMap<&'a str, &'a str>,
}

/// A mount whose source is not resolved yet, because a later mount may replace it.
struct Request<'a> {
    item: &'a Node,
    kind: Kind,
    source: &'a str,
    target: PathBuf,
    is_read_only: bool,
}

#[derive(Clone, Copy)]
enum Kind {
    Bind,
    Volume,
    Tmpfs,
    /// A config or a secret.
    File,
}

impl<'a> Mounts<'a> {
    pub(super) fn new(context: &'a Context, root: &'a Node) -> Result<Self> {
        // A service that is indented under the wrong section would otherwise vanish.
        for (section, keys) in
            [("volumes", keys::VOLUME), ("configs", keys::CONFIG), ("secrets", keys::CONFIG)]
        {
            for (_, node) in root.entries_of(section)?.filter(|(_, node)| !node.is_null()) {
                keys.check_spelling(context, node)?;
            }
        }
        let mut keys_by_name = BTreeMap::new();
        for (key, volume) in root.entries_of("volumes")? {
            check_name(key, &volume.at)?;
            if let Some(name) = volume.text_of("name")? {
                keys_by_name.entry(name).or_insert(key.as_str());
            }
        }
        Ok(Self { context, root, keys_by_name })
    }

    /// Returns the mounts sorted by target, so a directory comes before those inside it.
    pub(super) fn of_service(&self, service: &Node) -> Result<Vec<Mount>> {
        let mut requests = BTreeMap::new();
        for section in ["volumes", "tmpfs", "configs", "secrets"] {
            for item in service.list_of(section)? {
                let request = match section {
                    "volumes" if item.is_map() => self.long_volume(item),
                    "volumes" => short_volume(self.context, item),
                    "tmpfs" => tmpfs(item),
                    "configs" => self.file(item, "/"),
                    _ => self.file(item, "/run/secrets"),
                };
                let Some(request) = self.context.recover(request)? else { continue };
                if let Some((other, first)) = requests.insert(request.target.clone(), (section, request))
                    && other != section
                {
                    return Err(item.at.error(format!(
                        "{} is also mounted at {}; remove one",
                        quote_path(&first.target),
                        first.item.at
                    )));
                }
            }
        }
        let resolve = |(section, request)| self.context.recover(self.resolve(section, request)).transpose();
        requests.into_values().filter_map(resolve).collect()
    }

    fn long_volume<'n>(&self, item: &'n Node) -> Result<Request<'n>> {
        let kind = item.optional("type", |kind| {
            kind.choice(&[("bind", Kind::Bind), ("volume", Kind::Volume), ("tmpfs", Kind::Tmpfs)])
        })?;
        keys::MOUNT.check(self.context, item)?;
        item.optional("bind", |options| keys::MOUNT_BIND.check(self.context, options))?;
        item.optional("volume", |options| keys::MOUNT_VOLUME.check(self.context, options))?;
        let path = item.require("target")?;
        Ok(Request {
            item,
            kind: kind.unwrap_or(Kind::Volume),
            source: item.text_of("source")?.unwrap_or_default(),
            target: target("", path.text()?, &path.at)?,
            is_read_only: item.boolean_of("read_only", false)?,
        })
    }

    fn file<'n>(&self, item: &'n Node, directory: &str) -> Result<Request<'n>> {
        let source = keys::GRANT.short_or_long(self.context, item, "source")?.text()?;
        let target = target(directory, item.text_of("target")?.unwrap_or(source), &item.at)?;
        Ok(Request { item, kind: Kind::File, source, target, is_read_only: true })
    }

    fn resolve(&self, section: &str, request: Request) -> Result<Mount> {
        let Request { item, kind, source, target, is_read_only } = request;
        let source = match kind {
            Kind::Tmpfs => Source::Tmpfs,
            Kind::Volume if source.is_empty() => Source::Anonymous,
            Kind::Volume => self.volume(source, &item.at)?,
            Kind::Bind => self.bind(source, item)?,
            Kind::File => {
                let declaration = self.declaration(section, source, &item.at)?;
                keys::CONFIG.check(self.context, declaration)?;
                let contents = self.contents(declaration)?;
                if let (Source::Bind(path), "secrets") = (&contents, section) {
                    self.note_secret(source, path);
                }
                contents
            }
        };
        Ok(Mount { source, target, is_read_only })
    }

    /// The source of a config or a secret.
    fn contents(&self, declaration: &Node) -> Result<Source> {
        match ["file", "content", "environment"].map(|key| declaration.get(key)) {
            [Some(file), None, None] => self.context.existing_path(file.text()?, &file.at).map(Source::Bind),
            [None, Some(content), None] => Ok(Source::Text(content.text()?.to_owned())),
            [None, None, Some(name)] => {
                let variable = name.text()?;
                let unset = || {
                    name.at.error(format!(
                        "the variable {} is not set; set it, or use `file` or `content`",
                        quote(variable)
                    ))
                };
                let value = self.context.variable_at(variable, &name.at).ok_or_else(unset)?;
                self.context.charge(value.len(), &name.at)?;
                Ok(Source::Text(value.to_owned()))
            }
            _ => Err(declaration.at.error("give this exactly one of `file`, `content` and `environment`")),
        }
    }

    /// Adds the text of a secret's file to the masked values. Its name must be that of a variable, for entries of `known`.
    fn note_secret(&self, name: &str, path: &Path) {
        let is_small = path.metadata().is_ok_and(|it| it.is_file() && it.len() <= MASKED_FILE_BYTES_MAX);
        if is_small && let Ok(text) = std::fs::read_to_string(path) {
            let name = name.replace(|it: char| !it.is_ascii_alphanumeric(), "_").to_uppercase();
            self.context.note_outside_value(&format!("SECRET_{name}"), text.trim());
        }
    }

    fn bind(&self, source: &str, item: &Node) -> Result<Source> {
        if Path::new(source).ends_with("docker.sock") {
            return Err(item.at.error(
                "a node cannot reach Docker's socket; remove the mount, or put the service behind a profile",
            ));
        }
        match item.optional("bind", |options| options.boolean_of("create_host_path", true))? {
            Some(false) => self.context.existing_path(source, &item.at).map(Source::Bind),
            _ => self.context.path(source, &item.at).map(Source::Bind),
        }
    }

    fn volume(&self, key: &str, at: &Location) -> Result<Source> {
        if key.contains('/') {
            return Err(at.error(format!(
                "{} is not the name of a volume; begin a path with `./`, or set `type: bind`",
                quote(key)
            )));
        }
        let volume = self.declaration("volumes", key, at)?;
        keys::VOLUME.check(self.context, volume)?;
        volume.optional("driver", |driver| driver.choice(&[("local", ())]))?;
        if let Some(options) = volume.get("driver_opts").filter(|options| !options.is_off()) {
            if !matches!(options.text_of("o")?, Some("bind" | "bind,rw" | "rw,bind")) {
                return Err(keys::unsupported(
                    "driver_opts",
                    options,
                    "only `o: bind` can be simulated; remove the key",
                ));
            }
            let device = options.require("device")?;
            return self.context.path(device.text()?, &device.at).map(Source::Bind);
        }
        Ok(Source::Volume(volume.text_of("name")?.map_or(key, |name| self.keys_by_name[name]).to_owned()))
    }

    fn declaration(&self, section: &str, name: &str, at: &Location) -> Result<&Node> {
        let node = self.root.declared(section, name, at)?;
        self.context.charge(node.bytes(), at)?;
        Ok(node)
    }
}

fn short_volume<'a>(context: &Context, item: &'a Node) -> Result<Request<'a>> {
    let (source, path, options) = match *item.text()?.splitn(4, ':').collect::<Vec<_>>() {
        [path] => ("", path, ""),
        [source, path] if !source.is_empty() => (source, path, ""),
        [source, path, options] if !source.is_empty() => (source, path, options),
        _ => return Err(item.expected("`SOURCE:TARGET` or `SOURCE:TARGET:OPTIONS`")),
    };
    let target = target("", path, &item.at)?;
    let mut is_read_only = false;
    for option in options.split_terminator(',') {
        match option {
            "ro" | "rw" => is_read_only = option == "ro",
            "z" | "Z" | "cached" | "delegated" | "consistent" | "shared" | "rshared" | "slave" | "rslave"
            | "private" | "rprivate" => {}
            "nocopy" => return Err(item.at.error("the mount option `nocopy` is not supported; remove it")),
            _ => context.warn(
                &item.at,
                format!(
                    "the unknown mount option {} is ignored, as in Docker Compose; use `ro` or `rw`",
                    quote(option)
                ),
            ),
        }
    }
    let kind = if source.starts_with(['.', '/', '~']) { Kind::Bind } else { Kind::Volume };
    Ok(Request { item, kind, source, target, is_read_only })
}

fn tmpfs(item: &Node) -> Result<Request<'_>> {
    let text = item.text()?;
    let (path, options) = text.split_once(':').unwrap_or((text, ""));
    let is_read_only = options.split(',').any(|option| option == "ro");
    Ok(Request { item, kind: Kind::Tmpfs, source: "", target: target("", path, &item.at)?, is_read_only })
}

/// Resolves `path` in `directory`, which is empty if the path must be absolute.
fn target(directory: &str, path: &str, at: &Location) -> Result<PathBuf> {
    let target = clean_path(&Path::new(directory).join(path));
    if !target.has_root() || target.parent().is_none() {
        return Err(at.error(format!("cannot mount at {}; use an absolute path other than `/`", quote(path))));
    }
    Ok(target)
}

/// The mask searches each message for each line of such a file.
const MASKED_FILE_BYTES_MAX: u64 = 64 << 10;
