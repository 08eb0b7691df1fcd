//! The conditions of a run that must not matter, such as the time zone, derived from the number of the run.
//!
//! Only the number and the machine decide, so a failed run can be reproduced. The first two runs differ in every
//! condition, so even they are a test. A hundred runs combine all pairs of values.

use std::path::{Path, PathBuf};
use std::time::Duration;

use samestep_replay_traits::Seed;

use crate::plan::capabilities::{Capabilities, Locale};
use crate::plan::covering::Column;
use crate::plan::factor::{Factor, Override};
use crate::plan::node::{Node, cycle};

/// The conditions of one run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Variation {
    number: u32,
    overrides: Vec<Override>,
    time_zone: &'static str,
    locale: Locale,
    /// It replaces `locale` in a simulated run.
    node_locale: Option<Locale>,
    user: &'static str,
    umask: u32,
    /// The file system for the run's directory, if not that of temporary files.
    other_file_system: Option<PathBuf>,
    heap_fill: u8,
    heap: HeapLayout,
    thread_count: u32,
    terminal: Terminal,
    cpus: CpuShare,
    noise: Vec<(String, String)>,
    /// Number of directories between the run's `cwd` and its current directory.
    depth: u32,
    file_age: Duration,
    file_order: FileOrder,
    checkout_umask: Option<u32>,
    /// `None` for a native run.
    node: Option<Node>,
}

/// The order in which the copy of a project creates the entries of a directory. Many file systems list them in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FileOrder {
    Ascending,
    Descending,
    /// Ascending, but the second half comes first.
    Rotated,
}

/// The holes that the worker makes in its heap before the lane runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct HeapLayout {
    pub(crate) seed: u32,
    /// Whether there are enough holes for a lane that holds megabytes. Making them takes as long as a short lane.
    pub(crate) has_many_holes: bool,
    /// Whether all threads allocate from the heap that has the holes.
    pub(crate) shares_arena: bool,
}

/// The CPUs that a process uses, of those that it may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CpuShare {
    /// Number of CPUs to use; at least 1.
    pub(crate) count: usize,
    /// Number of CPUs to skip before the first, so that parallel runs do not share one CPU.
    pub(crate) first: usize,
    /// Number of CPUs that the process may use; at least `count`.
    pub(crate) available: usize,
}

/// The terminal that the environment describes. No stream of a run is a terminal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Terminal {
    columns: u32,
    lines: u32,
    name: &'static str,
    has_colors: bool,
}

impl CpuShare {
    /// The share for an index of [`Column::Cpus`]. The first run uses all CPUs, and the next ones each use one less. With
    /// more CPUs than indices, the last index still means one CPU, and those in between take turns among the other counts.
    fn new(available: usize, index: u32, iteration: u32) -> Self {
        let skipped = match index as usize % CPU_INDICES {
            _ if available <= CPU_INDICES => index as usize % available,
            0 => 0,
            last if last == CPU_INDICES - 1 => available - 1,
            _ => 1 + iteration.saturating_sub(1) as usize % (available - 2),
        };
        Self { count: available - skipped, first: skipped, available }
    }
}

impl Variation {
    /// The variation `number` on a machine with these capabilities.
    pub(crate) fn draw(number: u32, capabilities: &Capabilities) -> Self {
        Self::mix(number, &[], capabilities)
    }

    /// The variation `number`, with some factors from other iterations.
    pub(crate) fn mix(number: u32, overrides: &[Override], capabilities: &Capabilities) -> Self {
        let at = |factor| iteration_of(factor, number, overrides);
        let index = |factor, column: Column| {
            if capabilities.is_pairwise { column.index(at(factor)) } else { at(factor) }
        };
        let locale_of = |names: &[&'static str], index| capabilities.locale(cycle(names, index));
        let (columns, lines) = cycle(&TERMINAL_SIZES, index(Factor::Terminal, Column::TerminalSize));
        let has_many_holes = at(Factor::HeapLayout) % MANY_HOLES_PERIOD == MANY_HOLES_FIRST;
        let heap_fill = cycle(&HEAP_FILLS, index(Factor::HeapFill, Column::HeapFill));
        let available = capabilities.cpu_count.max(1);
        let cpus = if capabilities.is_pairwise {
            CpuShare::new(available, index(Factor::Cpus, Column::Cpus), at(Factor::Cpus))
        } else {
            let skipped = at(Factor::Cpus) as usize % available;
            CpuShare { count: available - skipped, first: skipped, available }
        };
        Self {
            number,
            overrides: overrides.to_vec(),
            time_zone: cycle(&TIME_ZONES, index(Factor::TimeZone, Column::TimeZone)),
            locale: locale_of(&LOCALES, index(Factor::Locale, Column::Locale)),
            node_locale: capabilities
                .locale_stand_ins
                .is_some()
                .then(|| locale_of(&NODE_LOCALES, at(Factor::Locale))),
            user: cycle(&USERS, index(Factor::User, Column::User)),
            umask: cycle(&UMASKS, index(Factor::Umask, Column::Umask)),
            other_file_system: capabilities
                .other_file_system
                .clone()
                .filter(|_| index(Factor::FileSystem, Column::FileSystem) % 2 == 1),
            heap_fill: if capabilities.fills_heap { heap_fill } else { 0 },
            heap: HeapLayout {
                seed: at(Factor::HeapLayout),
                has_many_holes,
                shares_arena: has_many_holes || index(Factor::HeapLayout, Column::Arena) % 2 == 1,
            },
            thread_count: cycle(&THREAD_COUNTS, index(Factor::ThreadCounts, Column::ThreadCount)),
            terminal: Terminal {
                columns,
                lines,
                name: cycle(&TERMINAL_NAMES, index(Factor::Terminal, Column::TerminalName)),
                has_colors: index(Factor::Terminal, Column::Colors).is_multiple_of(2),
            },
            cpus,
            noise: noise(at(Factor::Environment)),
            depth: 1 + index(Factor::CurrentDirectory, Column::Depth) % DEPTH_MAX,
            file_age: Duration::from_secs(cycle(
                &FILE_AGES_SECONDS,
                index(Factor::FileTimes, Column::FileAge),
            )),
            file_order: cycle(&FILE_ORDERS, index(Factor::FileOrder, Column::FileOrder)),
            checkout_umask: cycle(&CHECKOUT_UMASKS, index(Factor::FileModes, Column::FileModes)),
            node: None,
        }
    }

    /// The same variation on a simulated node.
    pub(crate) fn simulated(self) -> Self {
        let locale = self.node_locale.clone().unwrap_or_else(|| self.locale.clone());
        let node = Node::new(|factor| self.iteration(factor));
        Self { locale, user: node.user_name, node: Some(node), ..self }
    }

    pub(crate) fn node(&self) -> Option<Node> {
        self.node
    }

    /// Its number.
    pub(crate) fn number(&self) -> u32 {
        self.number
    }

    /// The factors that come from other iterations.
    pub(crate) fn overrides(&self) -> &[Override] {
        &self.overrides
    }

    pub(crate) fn user(&self) -> &'static str {
        self.user
    }

    pub(crate) fn locale(&self) -> &str {
        match &self.locale {
            Locale::Installed(name) => name,
            Locale::StandIn(name) => name,
        }
    }

    /// The name of the locale, if it is a stand-in.
    pub(crate) fn stand_in(&self) -> Option<&str> {
        matches!(self.locale, Locale::StandIn(_)).then(|| self.locale())
    }

    /// The same variation in the locale `C`.
    pub(crate) fn without_locale(&self) -> Self {
        Self { locale: Locale::C, ..self.clone() }
    }

    /// The CPUs that the worker binds itself to.
    pub(crate) fn cpus(&self) -> CpuShare {
        self.cpus
    }

    /// The umask of the worker.
    pub(crate) fn umask(&self) -> u32 {
        self.umask
    }

    /// The parent directory for the run's directory, if not the one for temporary files.
    pub(crate) fn other_file_system(&self) -> Option<&Path> {
        self.other_file_system.as_deref()
    }

    pub(crate) fn heap(&self) -> HeapLayout {
        self.heap
    }

    /// The environment variables to set in addition to the inherited ones.
    pub(crate) fn environment(&self) -> Vec<(String, String)> {
        let set = |key: &str, value: &str| (key.to_owned(), value.to_owned());
        let mut environment = vec![
            set("TZ", self.time_zone),
            set("LANG", self.locale()),
            set("LC_ALL", self.locale()),
            set("USER", self.user),
            set("LOGNAME", self.user),
            set("COLUMNS", &self.terminal.columns.to_string()),
            set("LINES", &self.terminal.lines.to_string()),
            set("TERM", self.terminal.name),
            // glibc fills new blocks with the complement of this byte, and freed blocks with the byte.
            set("MALLOC_PERTURB_", &self.heap_fill.to_string()),
        ];
        if !self.terminal.has_colors {
            environment.push(set("NO_COLOR", "1"));
        }
        if cfg!(target_os = "macos") && self.heap_fill != 0 {
            // The allocator of macOS uses these for the same purpose.
            environment.extend([set("MallocPreScribble", "1"), set("MallocScribble", "1")]);
        }
        let thread_count = self.thread_count.to_string();
        environment.extend(THREAD_COUNT_KEYS.iter().map(|key| set(key, &thread_count)));
        environment.extend(self.noise.iter().cloned());
        environment
    }

    /// The current directory of the run, relative to the run's directory.
    pub(crate) fn current_directory(&self) -> PathBuf {
        let mut rng = Rng::new(self.iteration(Factor::CurrentDirectory), "folders");
        let names = (0..self.depth).map(|_| format!("{:x}", rng.next() >> 32));
        std::iter::once("cwd".to_owned()).chain(names).collect()
    }

    /// The name of the home directory.
    pub(crate) fn home_name(&self) -> String {
        numbered("home", self.iteration(Factor::HomeDirectory))
    }

    /// The name of the directory that contains `TMPDIR` and the scratch directory.
    pub(crate) fn temporary_name(&self) -> String {
        numbered("t", self.iteration(Factor::TemporaryDirectory))
    }

    /// The time by which copied files are older than the originals. It is equal for all, so `make` sees their order.
    pub(crate) fn file_age(&self) -> Duration {
        self.file_age
    }

    pub(crate) fn file_order(&self) -> FileOrder {
        self.file_order
    }

    /// The umask with which the copied files seem to be checked out. `None` keeps the modes of the originals.
    pub(crate) fn checkout_umask(&self) -> Option<u32> {
        self.checkout_umask
    }

    /// The value of a factor, for reports. Equal texts mean equal conditions.
    pub(crate) fn value(&self, factor: Factor) -> String {
        if let Some(value) = self.node.and_then(|node| node.value(factor)) {
            return value;
        }
        match factor {
            Factor::TimeZone => self.time_zone.to_owned(),
            Factor::Locale => self.locale().to_owned(),
            Factor::User => self.user.to_owned(),
            Factor::Umask => format!("{:03o}", self.umask),
            Factor::FileSystem => {
                self.other_file_system().map_or("the usual one".to_owned(), |path| path.display().to_string())
            }
            Factor::HeapFill => self.heap_fill.to_string(),
            Factor::HeapLayout => {
                let HeapLayout { seed, has_many_holes, shares_arena } = self.heap;
                let threads = if shares_arena { " for all threads" } else { "" };
                format!("layout {seed} with {} holes{threads}", if has_many_holes { "many" } else { "few" })
            }
            Factor::Cpus => {
                let CpuShare { count, first, available } = self.cpus;
                format!("{count} of {available}, from number {first}")
            }
            Factor::ThreadCounts => self.thread_count.to_string(),
            Factor::Terminal => {
                let Terminal { columns, lines, name, has_colors } = self.terminal;
                format!("{columns}x{lines} {name}{}", if has_colors { "" } else { " with NO_COLOR" })
            }
            Factor::Environment => {
                let bytes: usize = self.noise.iter().map(|(key, value)| key.len() + value.len() + 2).sum();
                format!("{} variables, {bytes} bytes", self.noise.len())
            }
            Factor::CurrentDirectory => self.current_directory().display().to_string(),
            Factor::HomeDirectory => self.home_name(),
            Factor::TemporaryDirectory => self.temporary_name(),
            Factor::FileTimes => format!("{} s", self.file_age().as_secs()),
            Factor::FileOrder => format!("{:?}", self.file_order()).to_lowercase(),
            Factor::FileModes => self
                .checkout_umask()
                .map_or("as in the original".to_owned(), |umask| format!("umask {umask:03o}")),
            Factor::Date
            | Factor::HostName
            | Factor::KernelRelease
            | Factor::InodeNumbers
            | Factor::Addresses
            | Factor::RandomBytes
            | Factor::ThreadOrder => "that of this machine".to_owned(),
        }
    }

    /// The conditions as pairs of name and value.
    pub(crate) fn describe(&self) -> Vec<(&'static str, String)> {
        Factor::native().map(|factor| (factor.label(), self.value(factor))).collect()
    }

    fn iteration(&self, factor: Factor) -> u32 {
        iteration_of(factor, self.number, &self.overrides)
    }
}

/// The iteration from which a factor takes its value. The last override counts.
fn iteration_of(factor: Factor, number: u32, overrides: &[Override]) -> u32 {
    overrides.iter().rfind(|other| other.factor == factor).map_or(number, |other| other.iteration)
}

/// A name with a number. Those of neighbouring iterations differ in length too.
fn numbered(prefix: &str, iteration: u32) -> String {
    format!("{prefix}{iteration}{}", "x".repeat(iteration as usize % 3))
}

/// The differences between two variations, one per line.
pub(crate) fn differences(left: &Variation, right: &Variation) -> Vec<String> {
    left.describe()
        .into_iter()
        .zip(right.describe())
        .filter(|((_, left), (_, right))| left != right)
        .map(|((what, left), (_, right))| format!("{what}: {left} / {right}"))
        .collect()
}

/// A random number generator: SplitMix64 (Steele, Lea and Flood 2014).
#[derive(Clone, Debug)]
pub(crate) struct Rng(u64);

impl Rng {
    /// The stream called `name` of variation `number`.
    pub(crate) fn new(number: u32, name: &str) -> Self {
        Self(Seed::new(u64::from(number)).fork(name).get())
    }

    /// The next draw.
    pub(crate) fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// The next draw, below `limit`, which must not be 0. The small bias does not matter here.
    pub(crate) fn below(&mut self, limit: usize) -> usize {
        usize::try_from(self.next() % limit as u64).expect("a remainder of a usize must fit a usize")
    }
}

/// Environment variables without a meaning. The standard library sorts the environment of a child. The first letters of
/// these names place them before, between and after the inherited variables.
fn noise(number: u32) -> Vec<(String, String)> {
    let mut rng = Rng::new(number, "environment");
    let count = number as usize % NOISE_COUNT_MAX;
    (0..count)
        .map(|_| {
            let letter = NOISE_LETTERS[rng.below(NOISE_LETTERS.len())];
            let key = format!("{}{:04X}_SAMESTEP_NOISE", char::from(letter), rng.next() & 0xffff);
            (key, "~".repeat(rng.below(NOISE_VALUE_BYTES_MAX)))
        })
        .collect()
}

/// Time zones with unusual offsets and at both ends of the calendar. Half are in POSIX form, which works without a time
/// zone database.
const TIME_ZONES: [&str; 8] = [
    "UTC",
    "Asia/Kathmandu",
    "AoE12",
    "America/St_Johns",
    "<+14>-14",
    "Pacific/Chatham",
    "<-0330>3:30<-0230>,M3.2.0,M11.1.0",
    "<+0545>-5:45",
];

/// Locales that differ in decimal separators, sort order and capital letters.
pub(crate) const LOCALES: [&str; 5] = ["C", "en_US.UTF-8", "de_DE.UTF-8", "tr_TR.UTF-8", "C.UTF-8"];

/// The locales of simulated runs. They sort even ASCII differently: `z` before `t`, `aa` last, and `ch` after `h`.
pub(crate) const NODE_LOCALES: [&str; 4] = ["C", "et_EE.UTF-8", "da_DK.UTF-8", "cs_CZ.UTF-8"];

/// User names: the lane runs as the same user, with another name in its environment.
const USERS: [&str; 3] = ["ann", "build-user", "root"];

/// Common umasks, and the strictest.
const UMASKS: [u32; 4] = [0o022, 0o077, 0o002, 0o027];

/// The second value is a rare one, so that two runs differ for nearly every original.
const CHECKOUT_UMASKS: [Option<u32>; 5] = [None, Some(0o027), Some(0o002), Some(0o077), Some(0o022)];

/// 0 turns the fill off, so that new blocks keep their old contents.
const HEAP_FILLS: [u8; 7] = [0, 0xff, 0x55, 0xaa, 0x01, 0x80, 0x3c];

/// Thread counts for thread pools, independent of the machine.
const THREAD_COUNTS: [u32; 5] = [4, 1, 3, 2, 7];

/// The variables from which thread pools read their number of threads.
const THREAD_COUNT_KEYS: [&str; 5] = [
    "RAYON_NUM_THREADS",
    "TOKIO_WORKER_THREADS",
    "OMP_NUM_THREADS",
    "SMOL_THREADS",
    "ASYNC_STD_THREAD_COUNT",
];

/// Columns and lines. The first size is the one that programs assume without the variables.
const TERMINAL_SIZES: [(u32, u32); 5] = [(80, 24), (47, 11), (200, 60), (120, 40), (72, 30)];

/// Terminals with colors, with only bold text, and without control sequences. Each terminfo database has them.
const TERMINAL_NAMES: [&str; 3] = ["xterm-256color", "vt100", "dumb"];

/// Seconds by which copied files are older than the originals: none, seconds, hours, days and more than a year.
const FILE_AGES_SECONDS: [u64; 5] = [0, 34_560_007, 3, 7_261, 262_861];

const FILE_ORDERS: [FileOrder; 3] = [FileOrder::Ascending, FileOrder::Descending, FileOrder::Rotated];
const DEPTH_MAX: u32 = 6;
const NOISE_COUNT_MAX: usize = 17;
const NOISE_VALUE_BYTES_MAX: usize = 600;
const NOISE_LETTERS: &[u8] = b"ABDEGHIJKMNOPQRSTUVWXYZabdghikmz_";
/// Number of values in [`Column::Cpus`].
const CPU_INDICES: usize = 8;
/// One run in a hundred has many holes in its heap.
const MANY_HOLES_PERIOD: u32 = 100;
const MANY_HOLES_FIRST: u32 = 15;

#[cfg(test)]
mod tests;
