//! `unsafe` is allowed in a few listed modules, and forbidden in all other code.

use std::path::Path;

use crate::tidy::Violation;
use crate::tidy::tree::source::Source;
use crate::tidy::tree::{CrateKind, Package, Tree};

/// Only the modules in [`MODULES`] may contain `unsafe`. A crate without such a module must forbid it.
pub(crate) fn check(tree: &Tree) -> Vec<Violation> {
    let mut violations = Vec::new();
    for source in tree.sources().iter().filter(|source| !is_admitted(source.path())) {
        for token in source.tokens().iter().filter(|token| token.is_word("unsafe")) {
            let what = "`unsafe` is not allowed in this module: write safe code, or use a module in `MODULES` of \
                        xtask/src/tidy/unsafety.rs";
            violations.push(Violation::new(source.path(), token.line_number, what));
        }
    }
    violations.extend(tree.packages().iter().flat_map(|package| check_package(tree, package)));
    violations
}

fn check_package(tree: &Tree, package: &Package) -> Vec<Violation> {
    let src = package.dir.join("src");
    let has_module =
        tree.sources().iter().any(|source| source.path().starts_with(&src) && is_admitted(source.path()));
    let must_forbid = |kind| match kind {
        CrateKind::Library => !has_module,
        CrateKind::Binary => true,
        CrateKind::Other => false,
    };
    let roots = package.crates.iter().filter(|krate| must_forbid(krate.kind));
    roots
        .filter_map(|krate| tree.source(&krate.root))
        .filter(|source| !forbids(source))
        .map(|source| {
            let what = "`unsafe` is not forbidden: add `#![forbid(unsafe_code)]` below the docs of the crate";
            Violation::new(source.path(), 1, what)
        })
        .collect()
}

fn forbids(source: &Source) -> bool {
    let mut attributes = source.inner_attributes();
    attributes.any(|tokens| {
        tokens.first().is_some_and(|first| first.is_word("forbid"))
            && tokens.iter().any(|token| token.is_word("unsafe_code"))
    })
}

/// Whether the file at `path` is one of the listed modules, or a part of one.
fn is_admitted(path: &Path) -> bool {
    MODULES.iter().any(|(dir, modules)| {
        let Ok(below) = path.strip_prefix(dir) else { return false };
        below.with_extension("").iter().any(|part| modules.iter().any(|module| part == *module))
    })
}

/// The directories, and the names of modules in them, at any depth, that may contain `unsafe`. Each row has one kind of
/// fact that only a person can check.
const MODULES: &[(&str, &[&str])] = &[
    // Calls the kernel and shares memory with it.
    ("crates/uring-rt/src", &["sys"]),
    // The environment of a simulated process: trapped system calls, its heap, and the fork that creates it.
    ("crates/guest/src", &["sys"]),
    // Calls the runtime that the linker may have added to the binary.
    ("crates/coverage/src", &["sys"]),
    // Maps binaries, and searches them with vector instructions.
    ("crates/guest-sites/src", &["sys"]),
    // Makes system calls by their numbers, to compare each one with Linux.
    ("crates/guest/tests/it", &["raw"]),
    // A global allocator, which is an unsafe trait.
    ("crates/guest/tests", &["allocator"]),
    // Wakers from integers, and intercepted calls of the C library.
    ("crates/sim/src", &["task_waker", "intercept"]),
    // Leases, and locks of open file descriptions.
    ("crates/os-files/src", &["sys"]),
    // Forks a test.
    ("crates/test-support/src", &["fork"]),
    // Maps sealed segments and a page that a fork clears, and asks for leases and fences.
    ("crates/wal/src", &["mmap", "fork_mark", "fcntl"]),
    // Opens an LMDB environment that another program may have open.
    ("crates/lmdb-log/src", &["env"]),
    // Reads and writes with LMDB itself, as another program would.
    ("crates/lmdb-log/tests/it", &["killed_reader", "judge"]),
    // The contract of owned buffers, and the aligned buffer for direct I/O.
    ("crates/provider-traits/src", &["io_buf", "aligned"]),
    // A list that the linker creates, and the private system call of a simulated node.
    ("crates/provider-traits/src/assertions", &["site", "link"]),
    // Lends the uninitialised memory of a reader to a provider.
    ("crates/provider-adapters/src", &["lent"]),
    // Functions that the linker uses instead of those of the C library.
    ("crates/interpose/src", &["functions"]),
    // Overwrites functions of the C library and of std in an experiment, and changes a setting of the allocator.
    ("crates/blame/src", &["sys", "heap"]),
    // Calls the C library as other languages do.
    ("crates/blame/tests/it", &["raw"]),
    // Opens an LMDB environment, and calls the `main` of a test binary.
    ("programs", &["heed", "harness"]),
    // Reads a flag without an atomic operation, so that its loop has no site.
    ("cli/cover/tests/fixture", &["searches"]),
    // Maps files.
    ("programs/integration/tests/guest", &["mappings"]),
    // Planted bugs that must be caught: reading padding, a race, and a use after free.
    ("crates/lane-runner/tests/fixture", &["uninit", "memory"]),
    // Counts allocations, which needs a global allocator, an unsafe trait. Calls the LMDB library, for comparison.
    ("benches/src", &["alloc", "mapped"]),
    // Buffers for the contracts of other runtimes, and a bare ring as the baseline.
    ("benches/uring/src", &["pages", "raw"]),
    ("crates/wal/tests/flips", &["alloc"]),
    ("crates/integration-tests/tests/noun", &["alloc"]),
    ("crates/sim/tests/allocations", &["alloc"]),
    // Keeps freed memory to detect writes to it.
    ("crates/uring-rt/tests/quarantine", &["alloc", "raw"]),
    // Denies system calls to its own process.
    ("crates/uring-rt/tests/denied", &["filter"]),
    // Puts nodes on a stack, like tasks, and counts references to memory that the last one frees.
    ("programs/models/uring-rt", &["woken", "references"]),
];
