//! The environment of a worker.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, io};

use crate::plan::variation::Variation;

/// The directories of a run.
#[derive(Debug)]
pub(crate) struct Directories {
    pub(crate) current: PathBuf,
    pub(crate) home: PathBuf,
    pub(crate) temporary: PathBuf,
}

impl Directories {
    /// The directories of a run in `root`.
    pub(crate) fn new(root: &Path, variation: &Variation) -> Self {
        Self {
            current: root.join(variation.current_directory()),
            home: root.join(variation.home_name()),
            temporary: root.join(variation.temporary_name()).join("tmp"),
        }
    }
}

/// Sets the variables of a run. Inherited variables that name the same things follow them, or are removed. Otherwise a
/// program that prefers `XDG_CONFIG_HOME` to `HOME` would see no variation.
pub(crate) fn apply(
    command: &mut Command,
    variation: &Variation,
    directories: &Directories,
) -> io::Result<()> {
    let Directories { current, home, temporary } = directories;
    for (key, value) in env::vars_os() {
        let Some(key) = key.to_str() else { continue };
        let in_home = || home.join(format!(".{}", key.to_lowercase()));
        match key {
            "TMP" | "TEMP" | "TEMPDIR" => command.env(key, temporary),
            "USERNAME" | "LNAME" => command.env(key, variation.user()),
            "OLDPWD" | "LANGUAGE" | "NO_COLOR" => command.env_remove(key),
            _ if key.starts_with("LC_") => command.env(key, variation.locale()),
            _ if !key.starts_with("XDG_") => continue,
            // Installed programs need the system's entries of these search paths.
            _ if key.ends_with("_DIRS") && !value.is_empty() => {
                let mut paths = in_home().into_os_string();
                paths.extend([":".as_ref(), value.as_os_str()]);
                command.env(key, paths)
            }
            _ if key.ends_with("_HOME") || key.ends_with("_DIR") => {
                create_private(&in_home())?;
                command.env(key, in_home())
            }
            _ => command.env_remove(key),
        };
    }
    command.envs(variation.environment()).envs(tool_homes());
    command.env("TMPDIR", temporary).env("HOME", home).env("PWD", current).current_dir(current);
    Ok(())
}

/// Creates a directory that only this user can enter, unless it exists. New ancestors get the usual mode.
pub(crate) fn create_private(path: &Path) -> io::Result<()> {
    use std::os::unix::fs::DirBuilderExt as _;

    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    fs::DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Homes of Rust's tools, which are in the home directory unless set. A lane may run these tools, but has another home.
fn tool_homes() -> impl Iterator<Item = (&'static str, PathBuf)> {
    let home = env::home_dir();
    let homes = [("CARGO_HOME", ".cargo"), ("RUSTUP_HOME", ".rustup")].into_iter();
    let unset = homes.filter(|(key, _)| env::var_os(key).is_none());
    unset.filter_map(move |(key, name)| Some((key, home.as_ref()?.join(name))))
}
