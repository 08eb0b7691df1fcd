//! Source locations of checks and possible faults, collected by the linker.
//!
//! Each macro puts a pointer to its site into one section of the binary. On ELF and Mach-O targets the linker joins
//! them into an array. On other targets a site is known only after its first execution, and a site that was never
//! executed is not reported.

use std::cmp::Ordering;
use std::fmt;
use std::sync::atomic::{self, AtomicU32};

/// A line in a program's source that has a check, such as `assert_always!`, or can inject a fault, such as `buggify!`.
pub struct Site {
    kind: SiteKind,
    name: &'static str,
    module: &'static str,
    file: &'static str,
    line: u32,
    column: u32,
    index: AtomicU32,
    is_of_dependency: bool,
    external_id: Option<u64>,
}

impl Site {
    /// Called by the macros of this crate.
    ///
    /// Cargo passes the files of a workspace to the compiler by relative paths, and those of dependencies by absolute
    /// ones. A member outside of the workspace's directory is known only while it `is_primary`, which means selected.
    #[doc(hidden)]
    pub const fn new(
        kind: SiteKind,
        name: &'static str,
        module: &'static str,
        (file, line, column): (&'static str, u32, u32),
        is_primary: bool,
    ) -> Self {
        let is_absolute = matches!(file.as_bytes(), [b'/' | b'\\', ..] | [_, b':', ..]);
        let (index, is_of_dependency) = (AtomicU32::new(UNKNOWN), is_absolute && !is_primary);
        Self { kind, name, module, file, line, column, index, is_of_dependency, external_id: None }
    }

    /// A site of another process. It has no index, and `id` identifies it across processes.
    #[doc(hidden)]
    pub const fn of_executable(
        id: u64,
        kind: SiteKind,
        name: &'static str,
        (file, line): (&'static str, u32),
        is_of_dependency: bool,
    ) -> Self {
        Self { is_of_dependency, external_id: Some(id), ..Self::new(kind, name, "", (file, line, 0), true) }
    }

    /// The kind of check or fault.
    pub const fn kind(&self) -> SiteKind {
        self.kind
    }

    /// The name of the check or fault. Empty if it has none.
    pub const fn name(&self) -> &'static str {
        self.name
    }

    /// The path of the module that contains the site. Empty for a site of an executable.
    pub const fn module(&self) -> &'static str {
        self.module
    }

    /// The source file that contains the site, as passed to the compiler.
    pub const fn file(&self) -> &'static str {
        self.file
    }

    /// The number of the line in the source file, from 1.
    pub const fn line(&self) -> u32 {
        self.line
    }

    pub(super) const fn column(&self) -> u32 {
        self.column
    }

    /// Whether the site is outside of the workspace under test. No run has to reach such a site.
    #[doc(hidden)]
    pub const fn is_of_dependency(&self) -> bool {
        self.is_of_dependency
    }

    /// The id that [`Self::of_executable`] has received.
    #[doc(hidden)]
    pub const fn external_id(&self) -> Option<u64> {
        self.external_id
    }

    /// The index among all sites of the binary.
    #[doc(hidden)]
    pub fn index(&'static self) -> usize {
        let index = self.index.load(atomic::Ordering::Relaxed);
        if index != UNKNOWN {
            return index as usize;
        }
        registry::learn(self);
        self.index.load(atomic::Ordering::Relaxed) as usize
    }

    /// Replay lines contain indices, so the sites of dependencies must not move those of the workspace.
    fn sort_key(&self) -> (bool, &'static str, u32, u32, &'static str) {
        (self.is_of_dependency, self.file, self.line, self.column, self.name)
    }
}

impl PartialEq for Site {
    fn eq(&self, other: &Self) -> bool {
        self.sort_key() == other.sort_key()
    }
}

impl Eq for Site {}

impl PartialOrd for Site {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// Sites are ordered by file, line and column. Those of dependencies come last.
impl Ord for Site {
    fn cmp(&self, other: &Self) -> Ordering {
        self.sort_key().cmp(&other.sort_key())
    }
}

/// Formats as `"name" at file:line`, or `file:line` without a name.
impl fmt::Display for Site {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.name.is_empty() {
            write!(f, "{:?} at ", self.name)?;
        }
        write!(f, "{}:{}", self.file, self.line)
    }
}

impl fmt::Debug for Site {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} {self}", self.kind)
    }
}

/// The kind of check or fault at a [`Site`].
///
/// A run fails if a condition that *must* hold does not hold. A condition that *should* hold fails no run: if it never
/// holds, the report names it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum SiteKind {
    /// A condition that must hold each time. At least one run should check it.
    Always,
    /// A condition that must hold each time. No run has to check it.
    AlwaysOrUnreachable,
    /// A condition that should hold in at least one run.
    Sometimes,
    /// A line that at least one run should reach.
    Reachable,
    /// A line that no run may reach.
    Unreachable,
    /// Several conditions that should all hold at the same time in at least one run.
    SometimesAll,
    /// A line that at least one run should reach. The check receives values, and counts each combination of them.
    SometimesEach,
    /// A site where a test can make the program misbehave.
    Buggify,
}

impl SiteKind {
    /// Whether one evaluation can violate a check of this kind.
    #[doc(hidden)]
    #[inline]
    pub const fn is_strict(self) -> bool {
        matches!(self, Self::Always | Self::AlwaysOrUnreachable | Self::Unreachable)
    }

    /// The name of this kind in reports.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Always => "always",
            Self::AlwaysOrUnreachable => "always or unreachable",
            Self::Sometimes => "sometimes",
            Self::Reachable => "reachable",
            Self::Unreachable => "unreachable",
            Self::SometimesAll => "sometimes all",
            Self::SometimesEach => "sometimes each",
            Self::Buggify => "buggify",
        }
    }
}

impl fmt::Display for SiteKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// All checks and `buggify!` sites in the source of this program, ordered by file and line. On ELF and Mach-O targets,
/// this includes sites that were never executed.
pub fn sites() -> &'static [&'static Site] {
    registry::all()
}

/// Creates the site of the calling macro. Not for other callers.
#[doc(hidden)]
#[macro_export]
macro_rules! __site {
    ($kind:ident, $name:expr) => {{
        static SITE: $crate::assertions::Site = $crate::assertions::Site::new(
            $crate::assertions::SiteKind::$kind,
            $name,
            ::core::module_path!(),
            (::core::file!(), ::core::line!(), ::core::column!()),
            ::core::option_env!("CARGO_PRIMARY_PACKAGE").is_some(),
        );
        $crate::__register!(SITE);
        &SITE
    }};
}

/// Adds a static site to the list that the linker makes. Not for other callers.
#[doc(hidden)]
#[macro_export]
macro_rules! __register {
    ($site:ident) => {
        // SAFETY: the section holds only such pointers: see `registry::gathered`.
        #[used]
        #[cfg_attr(
            any(target_os = "linux", target_os = "android", target_os = "freebsd"),
            unsafe(link_section = "samestep_sites")
        )]
        #[cfg_attr(target_vendor = "apple", unsafe(link_section = "__DATA,samestep_sites"))]
        static ENTRY: &$crate::assertions::Site = &$site;
    };
}

#[cfg(any(target_os = "linux", target_os = "android", target_os = "freebsd", target_vendor = "apple"))]
mod registry {
    use std::sync::OnceLock;

    use super::{Site, SiteKind, atomic};

    pub(super) fn all() -> &'static [&'static Site] {
        static ALL: OnceLock<Vec<&'static Site>> = OnceLock::new();
        ALL.get_or_init(|| {
            let mut all = gathered().to_vec();
            // The order of the linker can change with the build. The order of the source does not.
            all.sort_unstable();
            for (index, site) in (0_u32..).zip(&all) {
                site.index.store(index, atomic::Ordering::Relaxed);
            }
            all
        })
    }

    /// Numbers all sites, including `_site`.
    pub(super) fn learn(_site: &'static Site) {
        all();
    }

    fn gathered() -> &'static [&'static Site] {
        // Creates the section in a binary that has no other site. Without a file, it has the index 0.
        static FIRST: Site = Site::new(SiteKind::AlwaysOrUnreachable, "", "", ("", 0, 0), true);
        crate::__register!(FIRST);
        let start = (&raw const START).cast::<&'static Site>();
        let stop = (&raw const STOP).cast::<&'static Site>();
        let count = (stop.addr() - start.addr()) / size_of::<&Site>();
        // SAFETY: the linker defines both symbols as the ends of the section. Only `__register!` writes to this section,
        // and it puts only statics of type `&'static Site` there. So the section is an array of initialised, aligned
        // pointers, which are never written.
        unsafe { std::slice::from_raw_parts(start, count) }
    }

    // SAFETY: the linker defines both symbols, for each section whose name is an identifier (ELF) or for the named
    // section (Mach-O). Only their addresses are used.
    unsafe extern "Rust" {
        #[cfg_attr(not(target_vendor = "apple"), link_name = "__start_samestep_sites")]
        #[cfg_attr(target_vendor = "apple", link_name = "\x01section$start$__DATA$samestep_sites")]
        static START: [&'static Site; 0];
        #[cfg_attr(not(target_vendor = "apple"), link_name = "__stop_samestep_sites")]
        #[cfg_attr(target_vendor = "apple", link_name = "\x01section$end$__DATA$samestep_sites")]
        static STOP: [&'static Site; 0];
    }
}

#[cfg(not(any(target_os = "linux", target_os = "android", target_os = "freebsd", target_vendor = "apple")))]
mod registry {
    use std::sync::{Mutex, PoisonError};

    use super::{Site, UNKNOWN, atomic};

    /// The sites that were executed. The returned list is leaked, because it must live as long as the program.
    pub(super) fn all() -> &'static [&'static Site] {
        let mut all = SEEN.lock().unwrap_or_else(PoisonError::into_inner).clone();
        all.sort_unstable();
        Vec::leak(all)
    }

    pub(super) fn learn(site: &'static Site) {
        let mut seen = SEEN.lock().unwrap_or_else(PoisonError::into_inner);
        if site.index.load(atomic::Ordering::Relaxed) == UNKNOWN {
            let index = u32::try_from(seen.len()).expect("a program must have fewer than 2^32 checks");
            seen.push(site);
            site.index.store(index, atomic::Ordering::Relaxed);
        }
    }

    static SEEN: Mutex<Vec<&'static Site>> = Mutex::new(Vec::new());
}

const UNKNOWN: u32 = u32::MAX;
