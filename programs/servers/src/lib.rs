//! Finds the servers and the root directories that the scripts `install` and `install-root` have installed.

use std::path::{Path, PathBuf};
use std::{env, fs};

use samestep_test_support::{Capability, Missing};

/// Returns the path of the executable `name`. The directory of `install` comes first, then those of Debian's packages.
///
/// # Errors
///
/// If the executable is not installed, or this machine cannot run programs on simulated nodes.
pub fn find(name: &str) -> Result<PathBuf, Missing> {
    programs_support::guest_support()?;
    let installed = prefix(name);
    let postgres_versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let prefixes =
        [installed, "/usr".into()].into_iter().chain(postgres_versions.map(|entry| entry.path()).max());
    let mut paths =
        prefixes.flat_map(|prefix| ["sbin", "bin"].map(|directory| prefix.join(directory).join(name)));
    let missing = || Capability::Server.missing(format!("run `programs/servers/install {name}`"));
    paths.find(|path| path.is_file()).ok_or_else(missing)
}

/// Returns the path of the root directory `name`.
///
/// # Errors
///
/// As for [`find`].
pub fn find_root(name: &str) -> Result<PathBuf, Missing> {
    programs_support::guest_support()?;
    let missing =
        || Capability::Server.missing(format!("run `programs/servers/install-root {name}` as root"));
    prefix(name).join("installed").exists().then(|| prefix(name).join("root")).ok_or_else(missing)
}

fn prefix(name: &str) -> PathBuf {
    let default = || Path::new(env!("CARGO_MANIFEST_DIR")).with_file_name("target").join("servers");
    env::var_os("SAMESTEP_SERVERS").map_or_else(default, PathBuf::from).join(name)
}
