//! Finds the test templates, which have the layout that Antithesis defines.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufRead, BufReader, Read};
use std::path::{Path, PathBuf};

use super::installed::is_program;
use super::{ContainerPlan, Result, in_service};
use crate::file::Source;

#[derive(Debug)]
pub(crate) struct Command {
    /// `TEMPLATE/FILE`.
    pub(crate) name: String,
    pub(crate) path: PathBuf,
    pub(crate) kind: Kind,
    pub(crate) container: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    First,
    Parallel,
    Serial,
    Singleton,
    Anytime,
    Eventually,
    Finally,
}

impl Kind {
    pub(crate) fn is_driver(self) -> bool {
        matches!(self, Self::Parallel | Self::Serial | Self::Singleton)
    }
}

/// The commands of each template, sorted by name.
pub(super) fn find(containers: &[ContainerPlan]) -> Result<Vec<Vec<Command>>> {
    let mut templates = BTreeMap::<PathBuf, Vec<Command>>::new();
    for (index, container) in containers.iter().enumerate() {
        for command in commands_of(index, container).map_err(in_service(&container.service))? {
            templates.entry(command.path.with_file_name("")).or_default().push(command);
        }
    }
    for (path, commands) in &templates {
        if !commands.iter().any(|it| it.kind.is_driver() || it.kind == Kind::Anytime) {
            let text = format!(
                "the test template {} has no driver and no `anytime_` command: add one",
                path.display()
            );
            return Err(in_service(&containers[commands[0].container].service)(text.into()));
        }
    }
    Ok(templates.into_values().collect())
}

fn commands_of(index: usize, ContainerPlan { root, service, .. }: &ContainerPlan) -> Result<Vec<Command>> {
    let mut commands = Vec::new();
    for mount in service.mounts.iter().filter(|it| it.target.starts_with("/opt/antithesis")) {
        let is_for_templates =
            mount.target.starts_with(DIRECTORY) || Path::new(DIRECTORY).starts_with(&mount.target);
        if let Source::Bind(path) = &mount.source
            && is_for_templates
            && !path.is_file()
            && root.list(&mount.target)?.is_empty()
        {
            return Err(format!(
                "{} is missing or empty, so it has no test command: check the path",
                path.display()
            )
            .into());
        }
    }
    for template in root.list(DIRECTORY.as_ref())? {
        let directory = Path::new(DIRECTORY).join(&template);
        let files = root.list(&directory)?;
        let template = template.to_string_lossy();
        if files.is_empty() && kind_of(&template).is_some() {
            return Err(
                format!("{} is in no template: move it into a subdirectory", directory.display()).into()
            );
        }
        for file in files {
            let path = directory.join(&file);
            let name = file.to_string_lossy();
            let Some(on_machine) = root.on_machine(&root.resolve(&path)?) else { continue };
            if is_ignored(&template) || is_ignored(&name) || on_machine.is_dir() {
                continue;
            }
            let kind = kind_of(&name).ok_or_else(|| {
                let prefixes = PREFIXES.map(|(prefix, _)| prefix).join(", ");
                format!("{} is no test command: begin its name with {prefixes} or helper_", path.display())
            })?;
            check_start(&on_machine)
                .map_err(|fault| format!("the test command {} {fault}", path.display()))?;
            commands.push(Command { name: format!("{template}/{name}"), path, kind, container: index });
        }
    }
    Ok(commands)
}

/// Refuses a file that Linux would not start.
fn check_start(path: &Path) -> Result<()> {
    if !is_program(path) {
        return Err("is not executable: run `chmod +x` on it".into());
    }
    let mut line = Vec::new();
    BufReader::new(File::open(path)?.take(256)).read_until(b'\n', &mut line)?;
    match line[..] {
        [b'#', b'!', .., b'\r', b'\n'] => Err("has CRLF line endings: convert them to LF".into()),
        [b'#', b'!', ..] | [0x7f, b'E', b'L', b'F', ..] => Ok(()),
        _ => Err("names no interpreter: begin it with a line such as `#!/bin/sh`".into()),
    }
}

fn kind_of(name: &str) -> Option<Kind> {
    PREFIXES.iter().find(|(prefix, _)| name.starts_with(prefix)).map(|(_, kind)| *kind)
}

fn is_ignored(name: &str) -> bool {
    name.starts_with("helper_") || name.starts_with('.') || name.ends_with('~')
}

const DIRECTORY: &str = "/opt/antithesis/test/v1";
const PREFIXES: [(&str, Kind); 7] = [
    ("first_", Kind::First),
    ("parallel_driver_", Kind::Parallel),
    ("serial_driver_", Kind::Serial),
    ("singleton_driver_", Kind::Singleton),
    ("anytime_", Kind::Anytime),
    ("eventually_", Kind::Eventually),
    ("finally_", Kind::Finally),
];
