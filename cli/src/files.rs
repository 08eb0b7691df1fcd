//! The Compose files of a search, and the paths of its results.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf, absolute};
use std::time::Duration;

use samestep_compose::{Project, Selection};
use samestep_secrets::Masked;
use samestep_sim::command::{
    Note, NoteKind, Output, create_private, read_text, replace_file, with_temporary_file,
};
use serde_json::{Value, json};

use crate::Result;
use crate::terminal::{counted, note, word};
use crate::variables;

pub(crate) struct Files {
    /// With at least one file.
    selection: Selection,
    /// The absolute paths of results, which no service may see.
    hidden: Vec<PathBuf>,
    /// For a replay, the [variables of the search](variables::record).
    variables: Value,
}

impl Files {
    /// Finds the files that `docker compose` would use.
    pub(crate) fn find(given: Selection) -> Result<Self> {
        Ok(Self { selection: given.complete()?, hidden: Vec::new(), variables: Value::Null })
    }

    /// The files and profiles of the search that wrote a failure's `directory`, unless others are `given`.
    pub(crate) fn of_failure(directory: &Path, mut given: Selection) -> Result<Self> {
        let record = read_json(&directory.join(RECORD))?;
        let directory = directory.canonicalize()?;
        given.is_of_failure = true;
        if given.files.is_empty() {
            given.files = find_recorded(&record, &directory)
                .ok_or("the Compose file of this failure is gone: name it with -f")?;
        }
        if given.env_files.is_empty() {
            given.env_files = find_recorded(&record["env_files"], &directory)
                .ok_or("a file with the variables of this failure is gone: name it with --env-file")?;
        }
        if given.profiles.is_empty() {
            given.profiles = list(&record["profiles"]);
        }
        Ok(Self {
            hidden: list(&record["hidden"]),
            variables: record["variables"].clone(),
            ..Self::find(given)?
        })
    }

    /// Adds the path of a result.
    pub(crate) fn hide(&mut self, path: &Path) -> Result<()> {
        if path
            .canonicalize()
            .is_ok_and(|path| self.selection.files.iter().flat_map(fs::canonicalize).any(|it| it == path))
        {
            return Err(format!(
                "{} is the Compose file: choose another name for the result",
                path.display()
            )
            .into());
        }
        self.hidden.extend([absolute(path)?, absolute(&with_temporary_file(path)[1])?]);
        Ok(())
    }

    /// As [`Self::load`], for a process whose parent has printed the warnings.
    pub(crate) fn load_quietly(&self) -> Result<Project> {
        Ok(Project::load_all(&self.selection, &self.hidden, &mut |_| ())?)
    }

    pub(crate) fn load(&self) -> Result<Project> {
        // On an unsupported host, errors of images would hide the real cause.
        samestep_guest::check_support()?;
        let project = Project::load_all(&self.selection, &self.hidden, &mut note)?;
        for warning in variables::changes(&self.variables, project.variables()) {
            note(&warning);
        }
        Ok(project)
    }

    /// Indented lines with the files and the roles. A variable or a parent directory may have chosen the files.
    pub(crate) fn overview(&self, project: &Project) -> Vec<String> {
        let files = format!("files: {}", texts(&self.selection.files).join(", "));
        [files].into_iter().chain(project.overview()).map(|line| format!("  {line}")).collect()
    }

    /// Prints the age of each image. No search builds one, so it may lack the latest code.
    pub(crate) fn print_images(project: &Project) {
        let images = project.images().into_iter().map(|(name, (id, created))| {
            let age = created.and_then(age).map(|age| format!(", built {age} ago"));
            format!("image: {name} is {id}{}", age.unwrap_or_default())
        });
        images.for_each(|line| note(&format!("  {line}")));
    }

    /// The options of `docker compose` that select the project, each after a space.
    pub(crate) fn options(&self) -> String {
        let Selection { files, env_files, profiles, .. } = &self.selection;
        let options = (files.iter().map(|path| format!(" -f {}", word(path))))
            .chain(env_files.iter().map(|path| format!(" --env-file {}", word(path))))
            .chain(profiles.iter().map(|name| format!(" --profile {}", word(name.as_ref()))));
        options.collect()
    }

    /// The directory in which relative paths of the Compose files begin.
    pub(crate) fn directory(&self) -> &Path {
        self.selection.files[0].parent().filter(|it| *it != Path::new("")).unwrap_or(Path::new("."))
    }

    pub(crate) fn default_output(&self) -> PathBuf {
        self.selection.files[0].with_file_name("sim-failures")
    }

    pub(crate) fn regressions(&self) -> PathBuf {
        let stem = self.selection.files[0].file_stem().unwrap_or_default().to_string_lossy();
        self.selection.files[0].with_file_name("sim-regressions").join(format!("{stem}.txt"))
    }

    /// A warning for each regression file whose Compose file is gone, such as after a rename.
    pub(crate) fn orphaned_regressions(&self) -> Vec<Note> {
        let own = self.regressions();
        let files_in = |directory: &Path| -> BTreeSet<PathBuf> {
            fs::read_dir(directory)
                .into_iter()
                .flatten()
                .flatten()
                .map(|it| it.path())
                .filter(|it| it.is_file())
                .collect()
        };
        let mut beside = files_in(self.directory());
        beside.retain(|it| {
            it.extension().is_none_or(|it| ["yaml", "yml", "json"].iter().any(|end| it == *end))
        });
        // Rust tests keep their files in the same directory.
        let may_be_of_rust = self.directory().join("Cargo.toml").exists();
        let is_orphaned = |path: &PathBuf| {
            let text = read_text(path).unwrap_or_default();
            let is_of_compose = path.file_stem().is_some_and(|it| it.to_string_lossy().contains("compose"))
                || text.contains(r#""services":[""#);
            path.extension() == own.extension()
                && beside.iter().chain([&own]).all(|other| other.file_stem() != path.file_stem())
                && text.lines().any(|line| line.trim_start().starts_with(char::is_numeric))
                && (is_of_compose || !may_be_of_rust)
        };
        let warning = |path: PathBuf| {
            let [path, own] = [&path, &own].map(|it| it.display());
            NoteKind::Warning.note(format!(
                "the failures in {path} were not run, because no Compose file has that name. \
                 If you have renamed the Compose file, move these lines to {own}"
            ))
        };
        files_in(&own.with_file_name("")).into_iter().filter(is_orphaned).map(warning).collect()
    }

    /// Creates the directory for failures.
    pub(crate) fn output(&self, project: &Project, directory: PathBuf) -> Result<Output> {
        create_for_failures(&directory)
            .map_err(|error| format!("cannot create {}: {error}", directory.display()))?;
        let failure = directory.canonicalize()?.join("1");
        let Selection { files, env_files, profiles, .. } = &self.selection;
        let mut record = record_paths(files, &failure)?;
        record["version"] = 1.into();
        record["env_files"] = record_paths(env_files, &failure)?;
        record["profiles"] = profiles.clone().into();
        record["hidden"] = texts(&self.hidden).into();
        record["variables"] = variables::record(project.variables());
        let subject =
            json!([record["from_failure"], record["env_files"]["from_failure"], profiles]).to_string();
        Ok(Output {
            directory,
            subject,
            replayer: format!("samestep replay{}", self.options()),
            files: vec![(RECORD.to_owned(), record_text(&record))],
        })
    }
}

/// The contents of [`RECORD`]. It has paths, fingerprints of variables, and a command whose secrets are cut out.
pub(crate) fn record_text(record: &Value) -> Masked {
    Masked::record(format!("{record:#}\n"))
}

/// Creates a directory for failures, unless it exists. A new one is private and Git ignores it, because it has the user's data.
pub(crate) fn create_for_failures(directory: &Path) -> std::io::Result<()> {
    if directory.is_dir() {
        return Ok(());
    }
    create_private(directory)?;
    fs::write(directory.join(".gitignore"), "# Samestep has created this directory.\n*\n")
}

/// Hides a new path from later replays of a failure's directory. A service that mounts the project would see it.
pub(crate) fn hide_from_failure(failure: &Path, new: &Path) {
    let path = failure.join(RECORD);
    let (Ok(mut record), Ok(new)) = (read_json(&path), new.canonicalize()) else { return };
    let Some(hidden) = record.get_mut("hidden").and_then(Value::as_array_mut) else { return };
    let new = new.display().to_string().into();
    if !hidden.contains(&new) {
        hidden.push(new);
        let _read_only = replace_file(&path, &record_text(&record));
    }
}

/// The time since a date of RFC 3339, in its largest unit.
fn age(date: &str) -> Option<String> {
    let (local, zone) = date.split_at_checked(19)?;
    let then = humantime::parse_rfc3339_weak(local).ok()?;
    let offset = |sign| {
        let (hours, minutes) = zone.split_once(sign)?.1.split_once(':')?;
        Some(Duration::from_secs(
            60 * (60 * u64::from(hours.parse::<u8>().ok()?) + u64::from(minutes.parse::<u8>().ok()?)),
        ))
    };
    let then = then + offset('-').unwrap_or_default() - offset('+').unwrap_or_default();
    let minutes = usize::try_from(then.elapsed().unwrap_or_default().as_secs() / 60).ok()?;
    Some(match minutes {
        ..120 => counted(minutes, "minute"),
        120..2880 => counted(minutes / 60, "hour"),
        _ => counted(minutes / 1440, "day"),
    })
}

fn record_paths(paths: &[PathBuf], failure: &Path) -> Result<Value> {
    let from_failure = paths.iter().map(|path| relative(path, failure)).collect::<Result<Vec<_>>>()?;
    Ok(json!({ "typed": texts(paths), "from_failure": texts(&from_failure) }))
}

/// The checkout may have moved with the failure, or the failure may come from another machine.
fn find_recorded(record: &Value, failure: &Path) -> Option<Vec<PathBuf>> {
    let from_failure: Vec<PathBuf> = list(&record["from_failure"]);
    let moved = from_failure.iter().map(|path| in_canonical_directory(&failure.join(path))).collect();
    let typed: Vec<PathBuf> = list(&record["typed"]);
    let here = typed.iter().map(|path| path.file_name().unwrap_or_default().into()).collect();
    [moved, typed, here].into_iter().find(|all: &Vec<PathBuf>| all.iter().all(|it| it.exists()))
}

fn texts(paths: &[PathBuf]) -> Vec<String> {
    paths.iter().map(|path| path.display().to_string()).collect()
}

fn list<T: for<'a> From<&'a str>>(array: &Value) -> Vec<T> {
    array.as_array().into_iter().flatten().filter_map(Value::as_str).map(Into::into).collect()
}

/// Reads a file of a failure's directory.
pub(crate) fn read_json(path: &Path) -> Result<Value> {
    let value = read_text(path).and_then(|text| Ok(serde_json::from_str(&text)?));
    Ok(value.map_err(|error| {
        format!(
            "cannot read {}: {error}; name the directory of one failure, such as sim-failures/1",
            path.display()
        )
    })?)
}

/// Keeps a link in the last component, because relative paths of a Compose file begin beside the link.
fn in_canonical_directory(path: &Path) -> PathBuf {
    let directory = path.parent().and_then(|it| it.canonicalize().ok());
    directory.zip(path.file_name()).map_or_default(|(directory, name)| directory.join(name))
}

/// The relative path between two directories. `None` if one is missing.
pub(crate) fn way_from(from: &Path, to: &Path) -> Option<String> {
    Some(relative(&to.canonicalize().ok()?, &from.canonicalize().ok()?).ok()?.display().to_string())
}

/// The way to `path` from the canonical directory `from`.
fn relative(path: &Path, from: &Path) -> Result<PathBuf> {
    let path = absolute(path)?;
    let common = path.iter().zip(from).take_while(|(one, other)| one == other).count();
    Ok(from.iter().skip(common).map(|_| "..".as_ref()).chain(path.iter().skip(common)).collect())
}

/// The file with which a failure finds its project.
pub(crate) const RECORD: &str = "project.json";
