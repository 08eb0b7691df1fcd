//! Dependencies between crates point down, and focused crates do not depend on each other.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use crate::tidy::Violation;
use crate::tidy::tree::{Edge, Package, Tree};

/// Every dependency must be on the map in ARCHITECTURE.md.
pub(crate) fn check(tree: &Tree) -> Vec<Violation> {
    let edges = tree.packages().iter().flat_map(check_package);
    edges.chain(check_independence(tree)).chain(check_runner_library(tree)).collect()
}

/// The independent crates share only trait crates, whichever single edges the tables below allow.
fn check_independence(tree: &Tree) -> Vec<Violation> {
    let mut users: BTreeMap<&Path, Vec<&str>> = BTreeMap::new();
    for name in INDEPENDENT {
        let mut reached = BTreeSet::new();
        let mut unvisited = vec![Path::new("crates").join(name)];
        while let Some(dir) = unvisited.pop() {
            let package = tree.packages().iter().find(|package| package.dir == dir);
            for edge in package.iter().flat_map(|package| &package.edges) {
                if !edge.is_dev && reached.insert(&*edge.to) {
                    users.entry(&edge.to).or_default().push(name);
                    unvisited.push(edge.to.clone());
                }
            }
        }
    }
    let is_shared = |(dir, users): &(&Path, Vec<&str>)| users.len() > 1 && !is_trait(&dir.to_string_lossy());
    let report = |(dir, users): (&Path, Vec<&str>)| {
        let users = users.join(" and ");
        let what =
            format!("{users} depend on this crate, but may share only trait crates: give each its own code");
        Violation::new(&dir.join("Cargo.toml"), 1, what)
    };
    users.into_iter().filter(is_shared).map(report).collect()
}

fn is_trait(name: &str) -> bool {
    name.ends_with("-traits")
}

/// Cargo has no dependencies of a single program, but rustc links only the crates that a library names.
fn check_runner_library(tree: &Tree) -> impl Iterator<Item = Violation> {
    let is_library =
        |path: &Path| path.strip_prefix("crates/lane-runner/src").is_ok_and(|it| !it.starts_with("bin"));
    let names = SIMULATOR.map(|name| format!("samestep_{}", name.replace('-', "_")));
    tree.sources().iter().filter(move |source| is_library(source.path())).filter_map(move |source| {
        let token = source.tokens().iter().find(|token| names.iter().any(|name| token.is_word(name)))?;
        let what = "every lane binary would link this crate: use it only in src/bin";
        Some(Violation::new(source.path(), token.line_number, what))
    })
}

fn check_package(package: &Package) -> Vec<Violation> {
    let path = package.manifest.path();
    let Some(from) = Layer::of(&package.dir) else {
        let what = "this package is not on the map in ARCHITECTURE.md: move it to crates/, lanes/ or xtask";
        return vec![Violation::new(path, 1, what)];
    };
    let judge = |edge: &Edge| {
        let reason = forbids(from, edge)?;
        let (key, to) = (&edge.key, edge.to.display());
        let what = format!("the dependency on {key} ({to}) is forbidden: {reason}");
        Some(Violation::new(path, package.manifest.line_number(key, edge.is_dev), what))
    };
    package.edges.iter().filter(|edge| edge.to != package.dir).filter_map(judge).collect()
}

/// The reason that the edge is forbidden, with an alternative; `None` if it is allowed.
fn forbids(from: Layer<'_>, edge: &Edge) -> Option<&'static str> {
    let Some(to) = Layer::of(&edge.to) else {
        return Some("that package is not on the map in ARCHITECTURE.md; move it to crates/");
    };
    match (from, to) {
        (Layer::Xtask, _) => Some("xtask must not depend on other crates; run them as programs"),
        (Layer::Lanes, Layer::Lanes | Layer::Crate(_)) => None,
        (_, Layer::Xtask | Layer::Lanes) => {
            Some("no crate may depend on lanes or xtask; move the code into a crate")
        }
        (Layer::Crate(from), Layer::Crate(to)) => forbids_crate(from, to, edge.is_dev),
    }
}

fn forbids_crate(from: &str, to: &str, is_dev: bool) -> Option<&'static str> {
    let is_provider = |name: &str| name == "provider-adapters" || name.ends_with("-providers");
    match (from, to) {
        (_, "memory-providers" | "test-support") | ("integration-tests", _) if is_dev => None,
        ("lane-runner", to) if SIMULATOR.contains(&to) => None,
        (_, "test-support") => Some("test-support is not published; make it a dev-dependency"),
        // The tests of both LMDB crates write their logs with the same code.
        ("test-support", "lmdb-log") => None,
        (_, "memory-providers") => Some("memory-providers is for tests; make it a dev-dependency"),
        (from, to) if is_trait(from) && is_trait(to) => Some("trait crates must not depend on each other"),
        // The adapters are tested on real sockets with the libraries that use them.
        ("provider-adapters", "tokio-providers") if is_dev => None,
        (from, to) if ASSEMBLED.contains(&(from, to)) => None,
        (_, "cli" | "compose" | "cover" | "outbox" | "replica" | "workloads") => {
            Some("that crate assembles focused crates, so none of them may depend on it")
        }
        // `interpose` defines functions of the C library, which a program can do only once.
        ("lane-runner", "replay-traits")
        | ("sim" | "guest", "interpose")
        | ("tokio-providers" | "uring-rt", "os-files")
        | ("sim" | "lane-runner", "blame")
        // The wrapper of rustc writes the map that a search reads, and guest passes the counters of programs to sim.
        | ("sim" | "guest" | "cover", "coverage")
        // A process has one mask for all its reports.
        | ("sim" | "lane-runner" | "compose" | "cli", "secrets") => None,
        ("lane-runner", _) => Some("lane-runner's library may depend on replay-traits, blame and secrets only"),
        (from, "provider-traits") if is_provider(from) => None,
        (from, _) if is_provider(from) => Some("providers may depend on provider-traits only"),
        (from, to) if LOWER_LAYERS.contains(&(from, to)) => None,
        (_, to) if LOWER_LAYERS.iter().any(|(_, lower)| *lower == to) => {
            Some("that crate is the lower layer of another one; use a trait, or move the test to programs/")
        }
        (_, to) if is_trait(to) => None,
        _ => Some("focused crates must not depend on each other; use a trait, or move the test to programs/"),
    }
}

/// The layer of a package in the architecture.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Layer<'a> {
    /// `crates/<name>`, `cli`, `cli/compose` or `cli/cover`.
    Crate(&'a str),
    /// `lanes` and the other packages in it, which may use every crate and each other.
    Lanes,
    Xtask,
}

impl<'a> Layer<'a> {
    fn of(dir: &'a Path) -> Option<Self> {
        let parts: Vec<&str> = dir.iter().filter_map(|part| part.to_str()).collect();
        match parts[..] {
            ["crates", name] | [name @ "cli"] | ["cli", name @ ("compose" | "cover")] => {
                Some(Self::Crate(name))
            }
            ["lanes"] | ["lanes", _] => Some(Self::Lanes),
            ["xtask"] => Some(Self::Xtask),
            _ => None,
        }
    }
}

/// The five crates that can be used without each other.
const INDEPENDENT: [&str; 5] = ["emission", "lmdb-replay", "sim", "uring-rt", "wal"];

/// The crates with which the program `samestep-check` makes simulated runs.
const SIMULATOR: [&str; 3] = ["guest", "memory-providers", "provider-traits"];

/// The only other edges to focused crates.
const ASSEMBLED: &[(&str, &str)] = &[
    ("cli", "compose"),
    ("cli", "guest"),
    ("cli", "lane-runner"),
    ("cli", "sim"),
    ("compose", "guest"),
    ("compose", "sim"),
    ("compose", "workloads"),
    ("multilog", "wal"),
    ("outbox", "emission"),
    ("outbox", "wal"),
    ("replica", "emission"),
    ("replica", "local-sync"),
    ("replica", "tokio-providers"),
    ("replica", "wal"),
    ("workloads", "guest"),
    ("workloads", "oracle"),
    ("workloads", "sim"),
];

/// Crates that are a part of one focused crate, but useful alone. No other focused crate may depend on them.
const LOWER_LAYERS: &[(&str, &str)] = &[
    ("guest", "guest-kernel"),
    ("guest", "guest-sites"),
    ("guest-sites", "guest-kernel"),
    ("lmdb-replay", "lmdb-log"),
    ("lmdb-replay", "noun"),
    ("sim", "oracle"),
    ("uring-rt", "local-sync"),
];
