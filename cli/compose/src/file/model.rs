//! A Compose file after interpolation and validation. Paths of the machine are absolute.

use std::collections::BTreeMap;
use std::fmt;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::time::Duration;

use samestep_sim::FaultFamily;
use samestep_sim::Test;
use samestep_sim::command::{Date, DiskFailure, Effect, Restart};
use samestep_workloads::Checker;

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct File {
    pub(crate) name: String,
    pub(crate) directory: PathBuf,
    /// Joins the parts of the names of containers and built images.
    pub(crate) separator: char,
    /// The enabled services, sorted by name. Their dependencies exist and have no cycle.
    pub(crate) services: Vec<Service>,
    pub(crate) settings: Settings,
    /// The variables that the file uses, from the environment or `.env`. An unset one is `None`.
    pub(crate) variables: BTreeMap<String, Option<String>>,
    /// The values from the environment, `.env` and `env_file`, each with the name of its variable.
    pub(crate) outside_values: BTreeMap<String, String>,
    /// The variables of `x-samestep.vary`, sorted by name.
    pub(crate) varied: Vec<Varied>,
    /// The names of those that the caller's environment sets, and that are therefore not in `varied`.
    pub(crate) pinned: Vec<String>,
    /// Each begins with its location.
    pub(crate) warnings: Vec<String>,
}

#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Varied {
    pub(crate) name: String,
    /// At least two. The first is the default.
    pub(crate) values: Vec<String>,
    /// The same before their interpolation.
    pub(crate) written: Vec<String>,
}

/// Replay lines have a hash of this text, so it must not change.
#[expect(clippy::missing_fields_in_debug, reason = "see above")]
impl fmt::Debug for Varied {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Varied").field("name", &self.name).field("values", &self.values).finish()
    }
}

/// An entry of `x-samestep.upgrade`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Version {
    Image(String),
    Command(Vec<String>, Written),
}

/// A command before its interpolation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Written {
    /// It has no variable.
    Same,
    Line(String),
    Words(Vec<String>),
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Service {
    pub(crate) name: String,
    /// `FILE:LINE`, for messages.
    pub(crate) location: String,
    /// With `build` and without `image`, the name that Compose gives the image.
    pub(crate) image: Option<String>,
    pub(crate) has_build: bool,
    pub(crate) replicas: usize,
    pub(crate) hostname: Option<String>,
    pub(crate) domainname: Option<String>,
    pub(crate) container_name: Option<String>,
    /// The names that Docker gives its networks. There is at least one.
    pub(crate) networks: Vec<String>,
    pub(crate) memory_limit: Option<samestep_guest::service::MemoryLimit>,
    /// Whether an init process runs before its program.
    pub(crate) has_init: bool,
    /// Whether it runs without Docker's seccomp profile, which blocks io_uring.
    pub(crate) allows_rings: bool,
    /// Further DNS names, from `container_name`, `hostname`, `links` and the networks.
    pub(crate) aliases: Vec<String>,
    pub(crate) address: Option<Ipv4Addr>,
    pub(crate) entrypoint: Option<Vec<String>>,
    pub(crate) command: Option<Vec<String>>,
    /// `None` removes the image's variable.
    pub(crate) environment: BTreeMap<String, Option<String>>,
    pub(crate) working_dir: Option<PathBuf>,
    /// `USER` or `USER:GROUP`, as names or ids.
    pub(crate) user: Option<String>,
    /// Further groups, as names or ids.
    pub(crate) group_add: Vec<String>,
    pub(crate) post_start: Vec<Hook>,
    pub(crate) depends_on: BTreeMap<String, Condition>,
    pub(crate) healthcheck: Healthcheck,
    /// From `volumes`, `tmpfs`, `configs` and `secrets`.
    pub(crate) mounts: Vec<Mount>,
    pub(crate) restart: Restart,
    /// The limit on restarts after errors, in one boot of its node.
    pub(crate) retries: Option<u32>,
    pub(crate) stop_signal: Option<u8>,
    pub(crate) stop_grace_period: Option<Duration>,
    /// Empty if it has no upgrade.
    pub(crate) versions: Vec<Version>,
}

impl Service {
    /// Sets the image or the command to that of a version, if the service has it.
    pub(crate) fn select_version(&mut self, index: usize) {
        match self.versions.get(index) {
            Some(Version::Image(name)) => {
                self.has_build &= self.image.as_ref() == Some(name);
                self.image = Some(name.clone());
            }
            Some(Version::Command(words, _)) => self.command = Some(words.clone()),
            None => {}
        }
    }
}

impl Version {
    /// The text with the values of its variables, which no report may show.
    pub(crate) fn expanded(&self) -> String {
        match self {
            Self::Image(name) => name.clone(),
            Self::Command(words, _) => words.join(" "),
        }
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Image(name) => f.write_str(name),
            Self::Command(words, Written::Same) | Self::Command(_, Written::Words(words)) => {
                f.write_str(&words.join(" "))
            }
            Self::Command(_, Written::Line(line)) => f.write_str(line),
        }
    }
}

/// A command of `post_start`. A field that is `None` has the value of its service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Hook {
    /// Not empty.
    pub(crate) command: Vec<String>,
    pub(crate) user: Option<String>,
    pub(crate) working_dir: Option<PathBuf>,
    pub(crate) environment: BTreeMap<String, String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Condition {
    Started,
    Healthy,
    Completed,
}

/// A field that is `None` has the image's value, or else Docker's default.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Healthcheck {
    /// The arguments, with the shell if there is one. Empty if the check is disabled.
    pub(crate) test: Option<Vec<String>>,
    pub(crate) interval: Option<Duration>,
    pub(crate) timeout: Option<Duration>,
    pub(crate) retries: Option<u32>,
    pub(crate) start_period: Option<Duration>,
    pub(crate) start_interval: Option<Duration>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Mount {
    pub(crate) source: Source,
    /// Absolute, without `.` and `..`, and not `/`.
    pub(crate) target: PathBuf,
    pub(crate) is_read_only: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Source {
    /// A path of the machine. If it is missing, the mount is an empty directory.
    Bind(PathBuf),
    /// The contents of a config or a secret.
    Text(String),
    Volume(String),
    Anonymous,
    Tmpfs,
}

/// The top-level `x-samestep`. Each field has the name of its key.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Settings {
    /// Enabled services that run the workload.
    pub(crate) clients: Option<Vec<String>>,
    /// Enabled services that end before the system is ready.
    pub(crate) jobs: Vec<String>,
    /// Texts of causes that fail nothing. None is blank.
    pub(crate) known: Vec<String>,
    pub(crate) faults: Faults,
    /// The simulated time with faults in each run, from 1 s to 1 h.
    pub(crate) duration: Option<Duration>,
    pub(crate) short_runs: Option<bool>,
    pub(crate) date: Option<Date>,
    pub(crate) disk: Disk,
    pub(crate) ready: Option<Ready>,
    /// The simulated time for the start, and for the end after the faults. From 1 s to 24 h.
    pub(crate) timeout: Option<Duration>,
    /// The description of `checker` or `checkers` for reports, and their value.
    pub(crate) checker: Option<(String, Checkers)>,
    /// Archives or OCI layouts, by the names of their images.
    pub(crate) images: BTreeMap<String, PathBuf>,
    /// Existing paths of the machine that services without an image see.
    pub(crate) share: Vec<PathBuf>,
    /// Whether power cuts also hit the files of test templates.
    pub(crate) crash_templates: bool,
}

/// The judges of the history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Checkers {
    Whole(Checker),
    /// By the names of the parts. There is at least one.
    Parts(BTreeMap<String, Checker>),
}

impl Checkers {
    pub(crate) fn has_leases(&self) -> bool {
        match self {
            Self::Whole(checker) => checker.name() == "leases",
            Self::Parts(parts) => parts.values().any(|checker| checker.name() == "leases"),
        }
    }

    pub(crate) fn judge(&self, test: &mut Test) {
        match self {
            Self::Whole(checker) => checker.judge(test),
            Self::Parts(parts) => Checker::judge_parts(parts, test),
        }
    }
}

/// Each field has the name of its key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Faults {
    pub(crate) preset: Preset,
    /// Services that never crash, restart or pause.
    pub(crate) spare: Vec<String>,
    pub(crate) with: Vec<DiskFailure>,
    /// The other faults of `with`.
    pub(crate) requested: Vec<Effect>,
    pub(crate) without: Vec<FaultKind>,
    /// The limit in one run.
    pub(crate) power_cuts: Option<u32>,
    /// The number of dead servers that each larger cluster survives.
    pub(crate) survives: usize,
}

/// The families of faults that a file can leave out with one name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FaultKind {
    pub(crate) name: &'static str,
    pub(crate) families: &'static [FaultFamily],
}

impl FaultKind {
    /// It limits the crashes, and has no family of its own.
    pub(crate) const BLACKOUT: Self = Self { name: "blackout", families: &[] };
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Preset {
    #[default]
    Datacenter,
    Swarm,
    None,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Disk {
    #[default]
    Ext4,
    Posix,
}

/// The event that starts the faults: `healthy` or `setup_complete`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ready {
    Healthy,
    SetupComplete,
}
