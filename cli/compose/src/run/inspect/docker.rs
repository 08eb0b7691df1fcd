//! The Compose override that starts services on exported files.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use samestep_guest::service::Bind;

use crate::file::{Version, Written};
use crate::plan::ContainerPlan;

pub(super) struct Replica<'a> {
    pub(super) container: &'a ContainerPlan,
    /// The name of its directory in the export.
    pub(super) name: String,
    /// Number of its upgrades so far.
    pub(super) version: usize,
    /// The ids of its user and its group.
    pub(super) owner: (u32, u32),
    pub(super) bindings: Vec<Binding>,
}

pub(super) struct Binding {
    /// Relative to the export.
    pub(super) source: PathBuf,
    /// Without links.
    pub(super) target: PathBuf,
    pub(super) is_read_only: bool,
}

/// The names and texts of the files. `base` is the path of the export.
///
/// All replicas of a service have the same mounts. So the first file has the first replica of each service, and each
/// other replica has a file of its own.
pub(super) fn overrides(project: &str, replicas: &[Replica<'_>], base: &Path) -> Vec<(String, String)> {
    let services: Vec<_> =
        replicas.chunk_by(|one, next| one.container.service.name == next.container.service.name).collect();
    let file = |chosen: Option<&Replica<'_>>| {
        // Another name leaves the user's own containers and volumes alone.
        let mut text = format!("{HEADER}name: {}\nservices:\n", quoted(&format!("{project}-export")));
        for all in &services {
            let is_of_service =
                |it: &&Replica<'_>| it.container.service.name == all[0].container.service.name;
            text += &service(chosen.filter(is_of_service).unwrap_or(&all[0]), base);
        }
        text
    };
    let others = services.iter().flat_map(|all| &all[1..]);
    let others = others.map(|replica| (format!("compose.{}.yaml", replica.name), file(Some(replica))));
    [("compose.override.yaml".to_owned(), file(None))].into_iter().chain(others).collect()
}

/// The directories of the machine that a service without an image sees, each after its path in the container.
pub(super) fn installed(container: &ContainerPlan) -> impl Iterator<Item = (&PathBuf, &PathBuf)> {
    container.root.binds.iter().filter_map(|(target, bind)| match bind {
        Bind::System(source) if container.root.image.is_none() && source.exists() => Some((target, source)),
        _ => None,
    })
}

fn service(replica: &Replica<'_>, base: &Path) -> String {
    let Replica { container, version, owner: (user, group), bindings, .. } = replica;
    let mut settings = String::new();
    if container.service.replicas > 1 {
        settings += "    scale: 1\n    deploy: {replicas: 1}\n";
    }
    match container.service.versions.get(*version) {
        Some(Version::Image(name)) => _ = writeln!(settings, "    image: {}", quoted(name)),
        Some(Version::Command(words, written)) => {
            // Docker Compose replaces the variables itself.
            let template = |text: &String| quoted(text).replace("$$", "$");
            let list = |words: Vec<String>| format!("[{}]", words.join(", "));
            let command = match written {
                Written::Same => list(words.iter().map(|word| quoted(word)).collect()),
                Written::Words(words) => list(words.iter().map(template).collect()),
                Written::Line(line) => template(line),
            };
            let _ = writeln!(settings, "    command: {command}");
        }
        None => {}
    }
    if container.root.image.is_none() {
        let path = quoted(container.environment.get("PATH").map_or("", String::as_str));
        let _ = write!(
            settings,
            "{WITHOUT_IMAGE}    user: \"{user}:{group}\"\n    environment: {{PATH: {path}}}\n"
        );
    }
    let installed = installed(container).map(|(target, source)| (source.clone(), target, true));
    let exported = bindings.iter().map(|it| (base.join(&it.source), &it.target, it.is_read_only));
    for (index, (source, target, is_read_only)) in installed.chain(exported).enumerate() {
        let [source, target] =
            [&source, as_written(container, target)].map(|it| quoted(&it.to_string_lossy()));
        let heading = if index == 0 { "    volumes:\n" } else { "" };
        let access = if is_read_only { ", read_only: true" } else { "" };
        let _ =
            writeln!(settings, "{heading}      - {{type: bind, source: {source}, target: {target}{access}}}");
    }
    format!(
        "  {}:{}\n{settings}",
        quoted(&container.service.name),
        if settings.is_empty() { " {}" } else { "" }
    )
}

/// Compose replaces a mount only if the override spells its target in the same way.
fn as_written<'a>(container: &'a ContainerPlan, target: &'a Path) -> &'a Path {
    let Some(image) = &container.root.image else { return target };
    let mut written = container.service.mounts.iter().map(|mount| &mount.target).chain(&image.volumes);
    written
        .find(|it| image.resolve(it).is_ok_and(|resolved| resolved == target))
        .map_or(target, PathBuf::as_path)
}

/// A scalar of YAML in which Compose finds no variable.
fn quoted(text: &str) -> String {
    let escape = |letter: char| match letter {
        '$' => "$$".to_owned(),
        '"' | '\\' => format!("\\{letter}"),
        ' '..='~' => letter.to_string(),
        _ => format!("\\U{:08x}", u32::from(letter)),
    };
    format!("\"{}\"", text.chars().map(escape).collect::<String>())
}

const HEADER: &str = "\
# Starts services on the exported files, which they then change. Pass it to `docker compose` with the last -f.
";
const WITHOUT_IMAGE: &str =
    "    # It has no image of its own, so it gets the programs of the machine that made this file.
    image: debian:stable-slim
";
