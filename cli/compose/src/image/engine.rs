//! Images that Docker or Podman stores. The only commands are `image inspect` and `save`, which never pull.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Seek};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};

use rustix::fs::Access;

use super::advice::{Remedy, Target};
use super::budget::Budget;
use super::cache::Cache;
use super::digest::Digest;
use super::error::{Cause, shorten};
use super::{Request, reference};

pub(super) struct StoredImage<'a> {
    pub(super) engine: &'static str,
    pub(super) id: String,
    program: PathBuf,
    variables: &'a BTreeMap<String, String>,
}

impl<'a> StoredImage<'a> {
    pub(super) fn find(request: &Request<'a>) -> Result<Self, Cause> {
        let &Request { name, variables, has_build, .. } = request;
        let starts_well = name.starts_with(|first: char| first.is_ascii_alphanumeric());
        if !starts_well || !reference::is_plain(name) || name.len() > NAME_BYTES_MAX {
            return Err(Cause::Name);
        }
        let mut first_engine = None;
        let mut answers = Vec::new();
        for engine in ["docker", "podman"] {
            let Some(program) = search_path(engine, variables) else { continue };
            first_engine.get_or_insert(engine);
            match inspect(command(&program, variables), name) {
                Ok(id) => return Ok(Self { engine, id, program, variables }),
                Err(answer) => answers.push(format!("`{engine} image inspect` failed: {answer}")),
            }
        }
        let (why, target) = match first_engine {
            Some(engine) => (answers.join("; "), Target::Engine(engine)),
            None => ("neither docker nor podman is in PATH".to_owned(), Target::NewArchive),
        };
        Err(Cause::Missing { why, remedy: Box::new(Remedy { name: name.to_owned(), has_build, target }) })
    }

    /// Saves by id, because the tag may have moved. The archive comes through a pipe, so that the limits apply.
    pub(super) fn save(&self, cache: &Cache, budget: &Budget) -> Result<File, Cause> {
        let failed = |answer| Cause::Save { engine: self.engine, answer };
        let mut errors = cache.temporary_file()?;
        let mut child = command(&self.program, self.variables)
            .args(["save", &self.id])
            .stdout(Stdio::piped())
            .stderr(errors.try_clone()?)
            .spawn()
            .map_err(|error| failed(error.to_string()))?;
        let archive = cache.spool(child.stdout.take().expect("the output is a pipe"), budget);
        if archive.is_err() {
            // If the kill is not permitted, the closed pipe ends the program.
            drop(child.kill());
        }
        let status = child.wait()?;
        if archive.is_err() || status.success() {
            return archive;
        }
        let mut text = Vec::new();
        errors.rewind()?;
        errors.take(ANSWER_BYTES_MAX).read_to_end(&mut text)?;
        Err(failed(describe(status, &text)))
    }
}

/// Returns the image's id.
fn inspect(mut command: Command, name: &str) -> io::Result<String> {
    let output = command.args(["image", "inspect", "--format", "{{.Id}}", name]).output()?;
    if !output.status.success() {
        return Err(io::Error::other(describe(output.status, &output.stderr)));
    }
    let id = String::from_utf8_lossy(&output.stdout).trim().to_owned();
    match Digest::parse(&id) {
        Some(_) => Ok(id),
        None => Err(io::Error::other(format!("it printed `{}` instead of an id", shorten(&id)))),
    }
}

fn search_path(name: &str, variables: &BTreeMap<String, String>) -> Option<PathBuf> {
    let directories = variables.get("PATH")?.split(':').filter(|directory| !directory.is_empty());
    let mut programs = directories.map(|directory| Path::new(directory).join(name));
    programs.find(|program| program.is_file() && rustix::fs::access(program, Access::EXEC_OK).is_ok())
}

fn command(program: &Path, variables: &BTreeMap<String, String>) -> Command {
    let mut command = Command::new(program);
    command.env_clear().envs(variables).stdin(Stdio::null());
    command
}

/// Podman prints its progress before an error, so the last line has the cause.
fn describe(status: ExitStatus, errors: &[u8]) -> String {
    String::from_utf8_lossy(errors).trim().lines().next_back().map_or_else(|| status.to_string(), shorten)
}

const NAME_BYTES_MAX: usize = 512;
const ANSWER_BYTES_MAX: u64 = 1 << 20;
