//! The file of [`Program::executable`](crate::Program::executable), and the parts of the host that it sees.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::PermissionsExt;
use std::path::{Component, Path, PathBuf};
use std::{env, fs, io};

use super::inputs::note_file;
use crate::error::RunError;

type Variables = Vec<(Vec<u8>, Vec<u8>)>;

pub(super) struct Executable {
    /// Absolute, and without symbolic links.
    pub(super) path: PathBuf,
    /// The absolute path by which the test found it.
    link: PathBuf,
}

impl Executable {
    /// Finds an executable as a shell would: a name without a slash in the test's `PATH`, and then in the system's.
    pub(super) fn find(name: &Path) -> Result<Self, RunError> {
        let failed = |reason: String| RunError::Executable { path: name.to_owned(), reason };
        let found = if has_slash(name) {
            name.to_owned()
        } else {
            #[expect(clippy::disallowed_methods, reason = "a replay notices if this finds another file")]
            let own = env::var_os("PATH").unwrap_or_default();
            let is_executable = |path: &PathBuf| {
                path.metadata().is_ok_and(|it| it.is_file() && it.permissions().mode() & 0o111 != 0)
            };
            let directories = env::split_paths(&own).chain(env::split_paths(SYSTEM_PATH));
            let found = directories.map(|directory| directory.join(name)).find(is_executable);
            found.ok_or_else(|| {
                failed("no directory of PATH has it; install it, or give its path".to_owned())
            })?
        };
        note_file(&found);
        let paths = fs::canonicalize(&found).and_then(|path| Ok(Self { path, link: absolute(&found)? }));
        paths.map_err(|error| failed(error.to_string()))
    }

    /// The directory in which a package manager has installed the executable, if it is not the system's.
    fn prefix(&self) -> Option<&Path> {
        let directory = self.path.parent().filter(|it| it.ends_with("bin") || it.ends_with("sbin"))?;
        let is_system = |prefix: &Path| ["/", "/usr", "/usr/local"].iter().any(|it| prefix == Path::new(it));
        directory.parent().filter(|prefix| !is_system(prefix) && prefix.join("lib").is_dir())
    }
}

/// Adds the variables that each container has. Of two with one name, the later stays.
pub(super) fn with_default_variables(
    executable: Option<&Executable>,
    home: &str,
    environment: Variables,
) -> Variables {
    let own = executable
        .and_then(Executable::prefix)
        .map(|it| [it.join("bin").as_os_str().as_bytes(), b":"].concat());
    let path = [&own.unwrap_or_default(), SYSTEM_PATH.as_bytes()].concat();
    let all = [(b"PATH".into(), path), (b"HOME".into(), home.into())].into_iter().chain(environment);
    let mut all: BTreeMap<_, _> = all.collect();
    super::sdk::add_variables(&mut all);
    all.into_iter().collect()
}

/// The absolute paths of the host that a program sees. A program in a root directory has no `executable` of the host.
pub(super) fn visible_host_paths(
    executable: Option<&Executable>,
    wanted: &[PathBuf],
) -> Result<Vec<PathBuf>, RunError> {
    let mut all = Vec::new();
    if let Some(executable) = executable {
        all.extend(SYSTEM_FILES.map(PathBuf::from));
        all.extend(
            [&*executable.path, &executable.link].into_iter().chain(executable.prefix()).map(Path::to_owned),
        );
    }
    for path in wanted {
        let failed = |source| RunError::Setup { path: path.clone(), source };
        let both = [fs::canonicalize(path).map_err(failed)?, absolute(path).map_err(failed)?];
        let is_own = |path: &PathBuf| {
            path.parent().is_none() || ["/dev", "/proc", "/sys"].iter().any(|it| path.starts_with(it))
        };
        if both.iter().any(is_own) {
            return Err(failed(io::Error::other(
                "the node has its own root, /dev, /proc and /sys: share another directory",
            )));
        }
        all.extend(both);
    }
    Ok(all)
}

/// The absolute paths at which a node with this environment looks for an executable.
pub(super) fn candidates(name: &Path, environment: &[(Vec<u8>, Vec<u8>)]) -> impl Iterator<Item = PathBuf> {
    let searched = environment.iter().find(|(variable, _)| variable == b"PATH" && !has_slash(name));
    let directories = env::split_paths(OsStr::from_bytes(searched.map_or(&[], |(_, value)| value)));
    directories.map(move |directory| directory.join(name)).filter(|path| path.is_absolute())
}

fn has_slash(name: &Path) -> bool {
    name.as_os_str().as_bytes().contains(&b'/')
}

/// An absolute path without `..`, and with its last symbolic link.
fn absolute(path: &Path) -> io::Result<PathBuf> {
    if path.components().any(|part| part == Component::ParentDir) {
        return fs::canonicalize(path);
    }
    Ok(std::path::absolute(path)?.components().collect())
}

const SYSTEM_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// Programs, libraries, and the files by which they are found.
const SYSTEM_FILES: [&str; 10] = [
    "/bin",
    "/etc/alternatives",
    "/etc/ld.so.cache",
    "/etc/protocols",
    "/etc/services",
    "/etc/ssl",
    "/lib",
    "/lib64",
    "/sbin",
    "/usr",
];
