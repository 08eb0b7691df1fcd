//! The files, the variables and the user that the command gets from this machine.
//!
//! A node reads these files in place, and copies each to its own disk before a change.

use std::collections::{BTreeMap, BTreeSet};
use std::env;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use samestep_guest::service::Bind;
use samestep_sim::crash::Area;

use super::Subject;
use crate::Result;

pub(crate) struct Machine {
    pub(crate) binds: BTreeMap<PathBuf, Bind>,
    pub(crate) variables: BTreeMap<OsString, OsString>,
    pub(crate) user_id: u32,
    pub(crate) hard_links: HardLinks,
    /// The paths of the disk whose files must survive a crash.
    pub(crate) area: Area,
    /// The user's directory for caches, as a path of the disk. The XDG Base Directory Specification declares its files
    /// dispensable.
    pub(crate) caches: Option<PathBuf>,
}

/// For each file with several names in the directory, their absolute paths in order.
type HardLinks = Arc<[Vec<PathBuf>]>;

impl Machine {
    pub(crate) fn new(subject: &Subject) -> Result<Self> {
        let directory = &subject.directory;
        if !is_bindable(directory) {
            return Err(format!(
                "a node has its own {}: run the command in another directory",
                directory.display()
            )
            .into());
        }
        let (links, hard_links) = scan(subject)?;
        let mut machine = Self {
            binds: SYSTEM
                .iter()
                .filter(|path| Path::new(path).exists())
                .map(|path| (path.into(), Bind::System(path.into())))
                .collect(),
            variables: variables(subject),
            user_id: fs::metadata("/proc/self")?.uid(),
            hard_links,
            area: area(subject),
            caches: cache_directory().filter(|it| !directory.starts_with(it)).map(|it| on_disk(&it)),
        };
        machine.binds.insert(directory.clone(), Bind::Own(directory.clone()));
        for share in &subject.shares {
            let target =
                share.canonicalize().map_err(|error| format!("cannot share {}: {error}", share.display()))?;
            if !is_bindable(&target) {
                return Err(format!("a node has its own {}: share another path", target.display()).into());
            }
            machine.add(share);
            machine.add_program(&share.join("bin/python3"));
        }
        for path in LOCATIONS
            .iter()
            .filter_map(env::var_os)
            .flat_map(|value| env::split_paths(&value).collect::<Vec<_>>())
        {
            machine.add(&directory.join(path));
        }
        machine.add_tools(subject);
        for link in links {
            machine.add_program(&link);
        }
        for path in temporary_directories() {
            if is_bindable(&path) && !machine.shows(&path) {
                machine.binds.insert(path, Bind::Empty(0o1777));
            }
        }
        for path in subject.hidden.iter().filter(|path| !directory.starts_with(path)) {
            machine.binds.entry(path.clone()).or_insert(Bind::Absent);
        }
        Ok(machine)
    }

    /// Adds the directories of `PATH`, and the programs and files that the command or the check names.
    fn add_tools(&mut self, subject: &Subject) {
        let directory = &subject.directory;
        let searched: Vec<PathBuf> =
            env::split_paths(&self.variables[&OsString::from("PATH")]).map(|it| directory.join(it)).collect();
        for path in &searched {
            self.add_installation(path);
        }
        for parent in directory.ancestors() {
            self.add(&parent.join("node_modules"));
        }
        let mut words = shlex::split(&subject.command).unwrap_or_default();
        let texts = [&subject.command].into_iter().chain(&subject.check);
        words.extend(
            texts
                .flat_map(|text| text.split(|it: char| it.is_whitespace() || ";&|()<>=`'\"\\".contains(it)))
                .map(str::to_owned),
        );
        words.sort_unstable();
        words.dedup();
        for word in words {
            let path = if word.contains('/') {
                Some(directory.join(word))
            } else {
                searched.iter().map(|it| it.join(&word)).find(|it| it.is_file())
            };
            if let Some(path) =
                path.filter(|path| path.canonicalize().is_ok_and(|it| it.is_file() && is_bindable(&it)))
            {
                self.add_program(&path);
                if let Some(interpreter) = interpreter(&path) {
                    self.add_program(&interpreter);
                }
            }
        }
    }

    /// Adds a file and the target of its link, each with its installation.
    fn add_program(&mut self, path: &Path) {
        let Ok(target) = path.canonicalize() else { return };
        for file in [path, &target] {
            if let Some(parent) =
                file.parent().filter(|it| it.ends_with("bin") || it.iter().any(|name| name == "node_modules"))
            {
                self.add_installation(parent);
            }
        }
        self.add(path);
    }

    /// Adds a directory of programs, with the libraries that belong to it.
    fn add_installation(&mut self, directory: &Path) {
        let modules = directory.ancestors().filter(|it| it.ends_with("node_modules")).last();
        let has_libraries = |prefix: &&Path| {
            directory.ends_with("shims") || directory.ends_with("bin") && prefix.join("lib").is_dir()
        };
        self.add(modules.or(directory.parent().filter(has_libraries)).unwrap_or(directory));
        // The interpreter of a virtual environment is a link to another prefix.
        let python = directory.join("python3");
        if let Some(prefix) = python
            .canonicalize()
            .ok()
            .as_ref()
            .and_then(|it| it.parent()?.parent())
            .filter(|it| it.join("lib").is_dir())
        {
            self.add(prefix);
            self.add(&python);
        }
    }

    /// Adds a path if it exists, with each link on the way to it. Links stay links, so no file gets two copies.
    fn add(&mut self, path: &Path) {
        if !path.canonicalize().is_ok_and(|target| is_bindable(&target)) {
            return;
        }
        let mut reached = PathBuf::new();
        let mut components = path.components();
        while let Some(component) = components.next() {
            if component == Component::ParentDir {
                reached.pop();
                continue;
            }
            let next = reached.join(component);
            if let Ok(target) = next.read_link() {
                self.bind(next);
                return self.add(&reached.join(target).components().chain(components).collect::<PathBuf>());
            }
            reached = next;
        }
        self.bind(reached);
    }

    fn bind(&mut self, path: PathBuf) {
        if is_bindable(&path) && !self.shows(&path) {
            self.binds.insert(path.clone(), Bind::Own(path));
        }
    }

    fn shows(&self, path: &Path) -> bool {
        path.ancestors().any(|it| matches!(self.binds.get(it), Some(Bind::Own(_) | Bind::System(_))))
    }
}

/// All of the disk except the temporary directories. A temporary directory can contain the user's own directories.
fn area(subject: &Subject) -> Area {
    if subject.format < 4 {
        return Area::below(subject.top());
    }
    let homes = HOMES.iter().filter_map(env::var_os).map(PathBuf::from);
    let own = homes.chain(subject.shares.iter().cloned()).chain(["/".into()]).map(|it| (it, true));
    let runtime = env::var_os("XDG_RUNTIME_DIR").map(PathBuf::from);
    let volatile = temporary_directories().into_iter().chain(runtime).chain(OF_SIMULATOR.map(PathBuf::from));
    // A later entry for the same path replaces an earlier one.
    let trees = own.chain(volatile.map(|it| (it, false))).chain([(subject.directory.clone(), true)]);
    let trees = trees.filter(|(path, _)| path.is_absolute()).map(|(path, is_in)| (on_disk(&path), is_in));
    Area { trees: trees.filter(|(path, is_in)| *is_in || !path.starts_with(subject.top())).collect() }
}

fn cache_directory() -> Option<PathBuf> {
    let declared = env::var_os("XDG_CACHE_HOME").map(PathBuf::from).filter(|it| it.is_absolute());
    declared.or_else(|| Some(Path::new(&env::var_os("HOME")?).join(".cache")))
}

/// An absolute path of the machine in the form of the disk's.
fn on_disk(path: &Path) -> PathBuf {
    super::resolved(path).as_deref().unwrap_or(path).iter().skip(1).collect()
}

/// The mount points that separate `directory` from the temporary directories, the home directory and the `shares`.
pub(super) fn mount_points(directory: &Path, shares: &[PathBuf]) -> Vec<PathBuf> {
    let device = |path: &Path| path.metadata().map(|it| it.dev()).ok();
    let others = temporary_directories()
        .into_iter()
        .chain(LOCATIONS.iter().filter_map(env::var_os).map(PathBuf::from));
    let paths = others.chain(shares.iter().cloned()).chain([directory.to_owned()]);
    let mount_point = |path: PathBuf| {
        let path = path.canonicalize().ok()?;
        // On overlayfs, only directories have the device of their mount.
        let directories = || path.ancestors().filter(|it| it.is_dir());
        let own = device(directories().next()?);
        directories()
            .take_while(|it| device(it) == own)
            .last()
            .filter(|it| is_bindable(it))
            .map(Path::to_owned)
    };
    paths.filter_map(mount_point).collect::<BTreeSet<_>>().into_iter().collect()
}

fn temporary_directories() -> [PathBuf; 4] {
    ["/tmp".into(), "/var/tmp".into(), "/run".into(), env::temp_dir().components().collect()]
}

fn is_bindable(path: &Path) -> bool {
    path.is_absolute()
        && path.parent().is_some()
        && ["/dev", "/proc", "/sys"].iter().all(|own| !path.starts_with(own))
}

/// The program in the first line of a script.
fn interpreter(path: &Path) -> Option<PathBuf> {
    let mut start = Vec::new();
    File::open(path).ok()?.take(256).read_to_end(&mut start).ok()?;
    Some(String::from_utf8_lossy(start.strip_prefix(b"#!")?).split_whitespace().next()?.into())
}

fn variables(subject: &Subject) -> BTreeMap<OsString, OsString> {
    // These differ between a search and its replay.
    let mut variables: BTreeMap<_, _> =
        env::vars_os().filter(|(name, _)| ["_", "OLDPWD", "SHLVL"].iter().all(|it| name != it)).collect();
    let mut searched = OsString::from(&subject.searched);
    let local = subject.directory.ancestors().flat_map(|parent| LOCAL_TOOLS.map(|it| parent.join(it)));
    for directory in
        local.chain(subject.shares.iter().map(|share| share.join("bin"))).filter(|it| it.is_dir())
    {
        searched.push(":");
        searched.push(directory);
    }
    variables.insert("PATH".into(), searched);
    variables.insert("PWD".into(), subject.directory.clone().into());
    // Otherwise most points of a Python program would be those of its cache.
    variables.entry("PYTHONDONTWRITEBYTECODE".into()).or_insert_with(|| "1".into());
    // Otherwise a printed confirmation would reach the check later than it reaches a terminal.
    if subject.format >= 2 {
        variables.entry("PYTHONUNBUFFERED".into()).or_insert_with(|| "1".into());
    }
    // That cache is in the temporary directory, which is empty in each run. So each run would fill it, and none would read it.
    if subject.format >= 4 && !variables.contains_key(&OsString::from("NODE_COMPILE_CACHE")) {
        variables.entry("NODE_DISABLE_COMPILE_CACHE".into()).or_insert_with(|| "1".into());
    }
    variables
}

/// Refuses a directory above the limits. Returns the symbolic links that lead out of it, and its hard links.
fn scan(subject: &Subject) -> Result<(Vec<PathBuf>, HardLinks)> {
    let mut names: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
    let (mut count, mut bytes, mut links) = (0, 0, Vec::new());
    let mut left = vec![subject.directory.clone()];
    while let Some(directory) = left.pop() {
        for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
            let Ok(metadata) = entry.metadata() else { continue };
            count += 1;
            bytes += metadata.len();
            if count > ENTRIES_MAX || bytes > GIB_MAX << 30 {
                return Err(format!(
                    "{} has more than {ENTRIES_MAX} entries or {GIB_MAX} GiB: run the command in a smaller directory with the \
                     files that it changes, and add the others with --share",
                    subject.directory.display()
                )
                .into());
            }
            if metadata.is_dir() && !subject.hidden.contains(&entry.path()) {
                left.push(entry.path());
            } else if metadata.is_file() && metadata.nlink() > 1 {
                names.entry((metadata.dev(), metadata.ino())).or_default().insert(entry.path());
            } else if metadata.is_symlink()
                && entry.path().canonicalize().is_ok_and(|it| !it.starts_with(&subject.directory))
            {
                links.push(entry.path());
            }
        }
    }
    links.sort_unstable();
    Ok((links, names.into_values().filter(|it| it.len() > 1).map(Vec::from_iter).collect()))
}

const SYSTEM: [&str; 9] = ["/bin", "/etc", "/lib", "/lib64", "/nix", "/opt", "/sbin", "/snap", "/usr"];
/// Variables with the paths of settings, libraries and toolchains.
const LOCATIONS: [&str; 15] = [
    "HOME",
    "CARGO_HOME",
    "CLASSPATH",
    "GEM_HOME",
    "GOROOT",
    "JAVA_HOME",
    "LD_LIBRARY_PATH",
    "NODE_PATH",
    "PERL5LIB",
    "PYTHONPATH",
    "RUSTUP_HOME",
    "VIRTUAL_ENV",
    "XDG_CONFIG_HOME",
    "XDG_DATA_HOME",
    "XDG_STATE_HOME",
];
/// Variables with the directories in which tools keep their state.
const HOMES: [&str; 5] = ["HOME", "XDG_CACHE_HOME", "XDG_CONFIG_HOME", "XDG_DATA_HOME", "XDG_STATE_HOME"];
/// The simulator keeps its own files in these directories of the disk.
const OF_SIMULATOR: [&str; 2] = ["/proc", "/.samestep"];
const LOCAL_TOOLS: [&str; 3] = [".venv/bin", "venv/bin", "node_modules/.bin"];
const ENTRIES_MAX: u32 = 500_000;
const GIB_MAX: u64 = 100;
