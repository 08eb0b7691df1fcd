//! The Compose files of a search, and the paths of its results.

use std::fs;
use std::path::{Path, PathBuf, absolute};

use samestep_compose::Project;
use samestep_sim::command::Output;
use serde_json::{Value, json};

use crate::Result;
use crate::terminal::{note, reworded, word};
use crate::variables;

pub(crate) struct Files {
    /// At least one.
    compose: Vec<PathBuf>,
    /// The absolute paths of results, which no service may see.
    hidden: Vec<PathBuf>,
    /// For a replay, the [variables of the search](variables::record).
    variables: Value,
}

impl Files {
    /// Without a file, or for a directory, finds the files that `docker compose` would use.
    pub(crate) fn find(given: &[PathBuf]) -> Result<Self> {
        let directory = match given {
            [] => Path::new(""),
            [only] if only.is_dir() => only,
            _ => return Ok(Self::new(given.to_vec())),
        };
        let find = |infix: &str| {
            let names = ["compose", "docker-compose"]
                .map(|stem| ["yaml", "yml"].map(|end| format!("{stem}{infix}.{end}")));
            names.iter().flatten().map(|name| directory.join(name)).find(|path| path.exists())
        };
        let first = find("").ok_or("the directory has no compose.yaml: name the file with -f, or see `samestep test --help` for a first one")?;
        Ok(Self::new([first].into_iter().chain(find(".override")).collect()))
    }

    fn new(compose: Vec<PathBuf>) -> Self {
        Self { compose, hidden: Vec::new(), variables: Value::Null }
    }

    /// The files of the search that wrote a failure's `directory`, unless others are `given`.
    pub(crate) fn of_failure(directory: &Path, given: &[PathBuf]) -> Result<Self> {
        let record = read_json(&directory.join(RECORD))?;
        let paths = |key: &str| -> Vec<PathBuf> {
            record[key].as_array().into_iter().flatten().filter_map(Value::as_str).map(Into::into).collect()
        };
        let directory = directory.canonicalize()?;
        // The checkout may have moved with the failure, or the failure may come from another machine.
        let moved =
            paths("from_failure").iter().map(|path| in_canonical_directory(&directory.join(path))).collect();
        let found =
            [moved, paths("typed")].into_iter().find(|all: &Vec<PathBuf>| all.iter().all(|it| it.is_file()));
        let compose = if given.is_empty() {
            found.ok_or("the Compose file of this failure is gone: name it with -f")?
        } else {
            given.to_vec()
        };
        Ok(Self { hidden: paths("hidden"), variables: record["variables"].clone(), ..Self::find(&compose)? })
    }

    /// Adds the path of a result.
    pub(crate) fn hide(&mut self, path: &Path) -> Result<()> {
        if path
            .canonicalize()
            .is_ok_and(|path| self.compose.iter().flat_map(fs::canonicalize).any(|it| it == path))
        {
            return Err(format!(
                "{} is the Compose file: choose another name for the result",
                path.display()
            )
            .into());
        }
        self.hidden.push(absolute(path)?);
        Ok(())
    }

    pub(crate) fn load(&self) -> Result<Project> {
        let project = Project::load_all(&self.compose, &self.hidden, &mut note)?;
        for warning in variables::changes(&self.variables, &project) {
            note(&warning);
        }
        Ok(project)
    }

    pub(crate) fn default_output(&self) -> PathBuf {
        self.compose[0].with_file_name("sim-failures")
    }

    pub(crate) fn regressions(&self) -> PathBuf {
        let stem = self.compose[0].file_stem().unwrap_or_default().to_string_lossy();
        self.compose[0].with_file_name("sim-regressions").join(format!("{stem}.txt"))
    }

    /// Creates the directory for failures.
    pub(crate) fn output(&self, project: &Project, directory: PathBuf) -> Result<Output> {
        fs::create_dir_all(&directory)
            .map_err(|error| format!("cannot create {}: {error}", directory.display()))?;
        let failure = directory.canonicalize()?.join("1");
        let from_failure =
            self.compose.iter().map(|path| relative(path, &failure)).collect::<Result<Vec<_>>>()?;
        let texts =
            |paths: &[PathBuf]| -> Vec<String> { paths.iter().map(|it| it.display().to_string()).collect() };
        let record = json!({
            "version": 1,
            "typed": texts(&self.compose),
            "from_failure": texts(&from_failure),
            "hidden": texts(&self.hidden),
            "variables": variables::record(project),
        });
        let words: Vec<String> = self.compose.iter().map(|path| word(path)).collect();
        let replayer = format!("samestep replay -f {}", words.join(" -f "));
        Ok(Output {
            directory,
            replayer,
            reword: reworded,
            files: vec![(RECORD.to_owned(), format!("{record:#}\n"))],
        })
    }
}

/// Reads a file of a failure's directory.
pub(crate) fn read_json(path: &Path) -> Result<Value> {
    let value = fs::read(path).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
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
    directory.zip(path.file_name()).map(|(directory, name)| directory.join(name)).unwrap_or_default()
}

/// The way to `path` from the canonical directory `from`.
fn relative(path: &Path, from: &Path) -> Result<PathBuf> {
    let path = absolute(path)?;
    let common = path.iter().zip(from).take_while(|(one, other)| one == other).count();
    Ok(from.iter().skip(common).map(|_| "..".as_ref()).chain(path.iter().skip(common)).collect())
}

/// The file with which a failure finds its project.
const RECORD: &str = "project.json";
