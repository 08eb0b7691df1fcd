//! Tests the table and the choice of rows on this repository.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

use crate::ci::changes::{Changes, Include, git_paths, includes, reads};
use crate::ci::execute::{expand, with_lanes};
use crate::ci::packages::{self, Package};
use crate::ci::queues::skip;
use crate::ci::row::{Filter, Mode};
use crate::ci::rows::ROWS;
use crate::ci::{CiArgs, belongs_to_a_row, choose};
use crate::workspace::root;

static PACKAGES: LazyLock<Vec<Package>> =
    LazyLock::new(|| packages::read(&root().canonicalize().unwrap()).unwrap());
static READS: LazyLock<Vec<Include>> = LazyLock::new(|| reads(&root()).unwrap());
static INCLUDES: LazyLock<Vec<Include>> = LazyLock::new(|| includes(&root(), &FILES, &READS));
static FILES: LazyLock<Vec<PathBuf>> = LazyLock::new(|| {
    if root().join(".git").exists() {
        return git_paths(&root(), &["ls-files", "-z"]).unwrap();
    }
    // An unpacked archive has no index.
    let empty = tempfile::tempdir().unwrap();
    git(empty.path(), "init");
    let git_dir = format!("--git-dir={}/.git", empty.path().display());
    git_paths(&root(), &[&git_dir, "--work-tree=.", "ls-files", "-z", "--others", "--exclude-standard"])
        .unwrap()
});

#[test]
fn each_file_belongs_to_a_row() {
    let is_checked = |file: &Path| belongs_to_a_row(file, &READS, &PACKAGES);
    assert!(FILES.iter().any(|file| file == Path::new("README.md")));
    assert!(!is_checked(Path::new("tools/new-script")));
    let orphans: Vec<&PathBuf> = FILES.iter().filter(|file| !is_checked(file)).collect();
    assert!(orphans.is_empty(), "add these files to a row in xtask/src/ci/rows.rs: {orphans:?}");
}

#[test]
fn the_table_names_only_files_that_exist() {
    let of_rows =
        ROWS.iter().flat_map(|row| row.files).filter(|pattern| !pattern.starts_with('*')).map(Path::new);
    for path in of_rows.chain(READS.iter().flat_map(|read| [&*read.by, &*read.path])) {
        assert!(root().join(path).exists(), "{}", path.display());
    }
    let names: BTreeSet<&str> = ROWS.iter().map(|row| row.name).collect();
    assert_eq!(names.len(), ROWS.len(), "two rows have one name");
    for row in ROWS {
        assert!(!row.files.is_empty() || PACKAGES.iter().any(row.packages), "{} checks nothing", row.name);
        assert!(
            row.filter != Filter::Tests || row.commands.iter().all(|line| line.contains("cargo test")),
            "{}",
            row.name
        );
    }
}

/// The rows of the default mode for a change of `file`, and `ROW:PACKAGE` for each package that a row filters for.
fn chosen(file: &str) -> BTreeSet<String> {
    let changes = Changes::new(vec![file.into()], &INCLUDES, &PACKAGES);
    let rows = ROWS.iter().filter(|row| row.only_in != Some(Mode::Long));
    let mut chosen = BTreeSet::new();
    for job in rows.filter_map(|row| row.job(&PACKAGES, Some(&changes))) {
        let tested = job.tested.iter().flatten();
        chosen
            .extend(tested.map(|name| format!("{}:{}", job.row.name, name.trim_start_matches("samestep-"))));
        chosen.insert(job.row.name.to_owned());
    }
    chosen
}

#[track_caller]
fn check(file: &str, run: &str, left_out: &str) {
    let chosen = chosen(file);
    for name in run.split_whitespace() {
        assert!(chosen.contains(name), "{file} must choose {name}: {chosen:?}");
    }
    for name in left_out.split_whitespace() {
        assert!(!chosen.contains(name), "{file} must not choose {name}");
    }
}

#[test]
fn a_page_of_the_guide_builds_no_crate() {
    assert_eq!(Vec::from_iter(chosen("docs/guide/src/search.md")), ["book", "links", "tidy"]);
}

#[test]
fn a_library_affects_its_dependents_in_both_workspaces() {
    check(
        "crates/wal/src/lib.rs",
        "clippy lanes tests:wal tests:outbox outer-tests:stores-program outer-tests:fuzz",
        "tests:sim tests:emission tests:uring-rt cli-tests own-lanes",
    );
    check(
        "crates/sim/src/lib.rs",
        "lanes intercept tests:sim cli-tests outer-tests:searches",
        "tests:wal tests:guest",
    );
    check(
        "crates/replay-traits/src/lib.rs",
        "lanes own-lanes tests:wal tests:sim tests:outbox cli-tests",
        "outer-tests:job-runner",
    );
}

#[test]
fn a_change_runs_only_the_lanes_that_it_can_affect() {
    check("crates/sim/src/lib.rs", "lanes:lanes lanes:lanes-sim long-lanes:lanes-sim", "lanes:lanes-wal");
    for file in ["crates/lane-runner/src/lib.rs", "xtask/src/determinism.rs", "determinism.lock"] {
        check(file, "lanes", "lanes:lanes");
    }
    let lock = "# a/comment\nemission/crash 1\nemission/raft-a 1\nguest/shop 1\nsim/a 1\nsim/b 1\nwal/a 1\n";
    let lanes = "--lane=emission/raft-a --lane=guest/ --lane=sim/";
    for (line, mode, expected) in [
        ("run", Mode::Default, "run --short"),
        ("run", Mode::Long, "run"),
        ("SAMESTEP_LONG=1 run", Mode::Default, "SAMESTEP_LONG=1 run"),
    ] {
        assert_eq!(
            with_lanes(line, mode, "samestep-lanes,samestep-lanes-sim", lock),
            format!("{expected} {lanes}")
        );
    }
}

#[test]
fn a_dev_dependency_affects_only_the_tests_that_use_it() {
    check("crates/memory-providers/src/lib.rs", "tests:wal", "tests:outbox");
}

#[test]
fn a_test_affects_only_its_package() {
    check("crates/wal/tests/processes/kills.rs", "rustfmt tests:wal", "lanes tests:outbox outer-tests");
    check("cli/compose/tests/deleted.rs", "outer-tests:compose", "cli-tests tests");
}

#[test]
fn an_included_file_affects_the_code_that_includes_it() {
    for (file, run) in [
        ("docs/guide/src/first-rust-test.md", "outer-tests:quickstart"),
        ("docs/outbox-operations.md", "outer-tests:outbox-program"),
        // Through a symbolic link.
        ("docs/wal-format.md", "tests:wal"),
        // By `#[path]`, directly and as a module of the included one.
        ("crates/uring-rt/src/sys/wake/spsc.rs", "outer-tests:models"),
        ("crates/wal/tests/support/disk.rs", "outer-tests:fuzz"),
        ("crates/lmdb-replay/tests/data/count-kernel.txt", "lanes"),
        ("examples/compose-orders/shop.py", "cli-tests"),
    ] {
        check(file, run, "tests:sim");
    }
}

#[test]
fn settings_affect_all_that_they_apply_to() {
    assert_eq!(
        chosen("Cargo.toml").iter().filter(|name| !name.contains(':')).count(),
        ROWS.iter().filter(|row| row.only_in != Some(Mode::Long)).count()
    );
    check("Cargo.lock", "deny lanes tests", "tests:wal outer-tests");
    check("programs/Cargo.toml", "deny cli-tests some-servers", "tests");
    check("determinism.lock", "lanes long-lanes tests:xtask", "outer-tests");
}

#[test]
fn the_list_of_reads_affects_no_crate() {
    check(".ci/reads", "tests:xtask", "tests:sim cli-tests outer-tests");
}

#[test]
fn the_quick_tier_is_a_part_of_the_default_mode() {
    let names = |quick| -> BTreeSet<&str> {
        let args = CiArgs { quick, since: None, only: Vec::new(), except: Vec::new(), list: false };
        let jobs = ROWS.iter().flat_map(|row| choose(row, &args, Mode::Default, &PACKAGES, None));
        jobs.map(|job| job.row.name).collect()
    };
    let (quick, all) = (names(true), names(false));
    assert_eq!(quick, ROWS.iter().filter(|row| row.is_quick).map(|row| row.name).collect());
    assert!(quick.is_subset(&all) && quick != all);
    assert!(quick.contains("windows") || quick.contains("macos"), "no row compiles sim outside Linux");
}

#[test]
fn renamed_edited_and_untracked_files_are_changes() {
    let dir = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| std::fs::write(dir.path().join(name), text).unwrap();
    for name in ["kept", "edited", "old"] {
        write(name, name);
    }
    write(".gitignore", "ignored");
    for line in ["init", "add .", "commit --message first", "mv old new", "commit --message second"] {
        git(dir.path(), line);
    }
    for name in ["edited", "untracked \u{e9}", "ignored"] {
        write(name, "other");
    }
    let changes = Changes::since("HEAD~", dir.path(), &[], &[]).unwrap();
    assert_eq!(
        Vec::from_iter(changes.files),
        ["edited", "new", "old", "untracked \u{e9}"].map(PathBuf::from)
    );
    let error = Changes::since("no-such", dir.path(), &[], &[]).unwrap_err().to_string();
    assert!(error.starts_with("cannot compare with \"no-such\""), "{error}");
}

fn git(dir: &Path, line: &str) {
    let mut command = Command::new("git");
    command.args(["-c", "user.name=test", "-c", "user.email=test@example.com"]).args(line.split(' '));
    let output = command.env("GIT_CONFIG_GLOBAL", "/dev/null").current_dir(dir).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn a_filter_leaves_out_no_kind_of_test() {
    for (line, runner, expected) in [
        ("cargo test", None, "cargo test"),
        ("cargo test", Some("RUNNER"), "cargo test --no-run; cargo test --tests RUNNER; cargo test --doc"),
        ("cargo test --test it -- cli", Some("RUNNER"), "cargo test --test it RUNNER -- cli"),
    ] {
        let commands: Vec<String> = expand(line, runner).iter().map(|words| words.join(" ")).collect();
        assert_eq!(commands.join("; "), expected);
    }
}

#[test]
fn skips_of_tests_and_lanes_are_counted() {
    assert_eq!(skip("test a::b ... SKIPPED a::b needs mount: no"), Some("a::b needs mount: no"));
    assert_eq!(skip("skipped  uring/echo  denied"), Some("uring/echo  denied"));
    for line in ["ok: 60 passed, 0 failed, 0 skipped", "skipped by a rule", "test prints_SKIPPED ... ok"] {
        assert_eq!(skip(line), None, "{line}");
    }
}
