//! The conditions that the runner controls one by one.

use std::fmt;
use std::str::FromStr;

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

/// One condition of a run. The names are part of the command line and of JSON reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Factor {
    TimeZone,
    Locale,
    User,
    Umask,
    FileSystem,
    HeapFill,
    HeapLayout,
    Cpus,
    ThreadCounts,
    Terminal,
    Environment,
    CurrentDirectory,
    HomeDirectory,
    TemporaryDirectory,
    FileTimes,
    FileOrder,
    FileModes,
    Date,
    HostName,
    KernelRelease,
    InodeNumbers,
    Addresses,
    RandomBytes,
    ThreadOrder,
}

impl Factor {
    /// The factors that simulated runs vary, in the order of reports.
    pub(crate) const SIMULATED: [Self; 11] = [
        Self::Date,
        Self::HostName,
        Self::KernelRelease,
        Self::Locale,
        Self::User,
        Self::Cpus,
        Self::FileOrder,
        Self::InodeNumbers,
        Self::Addresses,
        Self::RandomBytes,
        Self::ThreadOrder,
    ];

    /// The factors that native runs vary, in the order of reports.
    pub(crate) fn native() -> impl Iterator<Item = Self> {
        Self::value_variants().iter().copied().filter(|factor| !factor.needs_node())
    }

    /// Whether only simulated runs vary this factor.
    pub(crate) fn needs_node(self) -> bool {
        self.changes_natively() || matches!(self, Self::HostName | Self::KernelRelease)
    }

    /// Whether this factor differs between any two native runs.
    pub(crate) fn changes_natively(self) -> bool {
        matches!(
            self,
            Self::Date | Self::InodeNumbers | Self::Addresses | Self::RandomBytes | Self::ThreadOrder
        )
    }

    /// The heading of its values.
    pub(crate) fn label(self) -> &'static str {
        self.texts().0
    }

    /// The words that follow "differs with".
    pub(crate) fn phrase(self) -> &'static str {
        self.texts().1
    }

    fn texts(self) -> (&'static str, &'static str) {
        match self {
            Self::TimeZone => ("time zone (TZ)", "the time zone"),
            Self::Locale => ("locale (LANG, LC_ALL)", "the locale"),
            Self::User => ("user", "the user name"),
            Self::Umask => ("umask", "the umask"),
            Self::FileSystem => {
                ("file system of temporary files", "the file system (often its order of directory entries)")
            }
            Self::HeapFill => ("heap fill (MALLOC_PERTURB_)", "the heap fill (uninitialized memory)"),
            Self::HeapLayout => ("heap before the lane", "the heap layout (the order of addresses)"),
            Self::Cpus => ("CPUs", "the number of CPUs"),
            Self::ThreadCounts => ("thread counts (RAYON_NUM_THREADS, ..)", "the thread count of pools"),
            Self::Terminal => {
                ("terminal (COLUMNS, LINES, TERM, NO_COLOR)", "the size, type or colors of the terminal")
            }
            Self::Environment => ("extra environment", "unrelated environment variables"),
            Self::CurrentDirectory => ("current directory", "the path of the current directory"),
            Self::HomeDirectory => ("home directory (HOME, XDG_*)", "the path of the home directory"),
            Self::TemporaryDirectory => {
                ("temporary directory (TMPDIR)", "the path of the temporary directory")
            }
            Self::FileTimes => ("age added to a command's files", "the modification times of files"),
            Self::FileOrder => ("order of a command's files", "the order of directory entries"),
            Self::FileModes => ("modes of a command's files", "the file modes of the checkout"),
            Self::Date => ("date", "the date"),
            Self::HostName => ("host name", "the host name"),
            Self::KernelRelease => ("kernel release", "the kernel release"),
            Self::InodeNumbers => ("inode numbers", "inode numbers"),
            Self::Addresses => ("addresses (ASLR)", "memory addresses"),
            Self::RandomBytes => ("random bytes (also of hash seeds)", "random bytes"),
            Self::ThreadOrder => ("order of threads and processes", "thread order"),
        }
    }

    /// Whether the worker sets this condition itself. It inherits the others.
    pub(crate) fn is_set_by_worker(self) -> bool {
        matches!(
            self,
            Self::Umask | Self::HeapLayout | Self::Cpus | Self::FileTimes | Self::FileOrder | Self::FileModes
        )
    }

    /// Whether a change of this factor also changes `other`. If both seem to be causes, `other` is the real one.
    pub(crate) fn disturbs(self, other: Self) -> bool {
        match other {
            // The process allocates its arguments and paths before the lane runs. That moves its blocks, and changes
            // their old contents.
            Self::HeapFill => self != other,
            Self::HeapLayout => self != other && self != Self::HeapFill,
            Self::CurrentDirectory | Self::HomeDirectory | Self::TemporaryDirectory | Self::FileOrder => {
                self == Self::FileSystem
            }
            _ => false,
        }
    }

    /// The same as [`Self::disturbs`], for simulated runs.
    pub(crate) fn disturbs_on_node(self, other: Self) -> bool {
        match other {
            // Any further allocation moves the later ones.
            Self::Addresses => !matches!(self, Self::Addresses | Self::Date),
            // A node numbers the files in the order in which it sees them.
            Self::InodeNumbers => {
                matches!(self, Self::Locale | Self::FileOrder | Self::RandomBytes | Self::ThreadOrder)
            }
            // All threads draw from one stream. So does the first allocation, which a locale can cause.
            Self::RandomBytes => matches!(self, Self::ThreadOrder | Self::Locale),
            // Any further system call shifts the later decisions about threads.
            Self::ThreadOrder => matches!(self, Self::Locale | Self::User | Self::Cpus | Self::FileOrder),
            _ => false,
        }
    }
}

/// A factor that takes its value from another iteration: `time-zone=3`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Override {
    pub(crate) factor: Factor,
    pub(crate) iteration: u32,
}

impl Override {
    /// Takes each of `factors` from `iteration`.
    pub(crate) fn all(factors: &[Factor], iteration: u32) -> Vec<Self> {
        factors.iter().map(|factor| Self { factor: *factor, iteration }).collect()
    }
}

impl fmt::Display for Override {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", name(self.factor), self.iteration)
    }
}

impl FromStr for Override {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parse = || {
            let (factor, iteration) = text.split_once('=')?;
            Some(Self { factor: Factor::from_str(factor, false).ok()?, iteration: iteration.parse().ok()? })
        };
        parse().ok_or_else(|| {
            let names: Vec<String> = Factor::value_variants().iter().copied().map(name).collect();
            format!("expected NAME=ITERATION, with one of these names: {}", names.join(", "))
        })
    }
}

fn name(factor: Factor) -> String {
    factor.to_possible_value().expect("each factor must have a name").get_name().to_owned()
}
