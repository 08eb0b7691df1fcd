//! Searches a small repository whose lanes are one file.

use std::ffi::OsStr;
use std::fs;
use std::path::Path;
use std::process::ExitCode;

use super::{BisectArgs, WorkTree, git, git_in, run};
use crate::build::project::{Binary, Project};

const MANIFEST: &str = "[package]\nname = \"lanes\"\nversion = \"0.1.0\"\nedition = \"2024\"\n[workspace]\n";

fn commit(root: &Path, what: &str, main: &str) {
    fs::write(root.join("src/main.rs"), main).unwrap();
    fs::write(root.join("what"), what).unwrap();
    git(root, &["add", "-A"]).unwrap();
    let author = ["-c", "user.name=a", "-c", "user.email=a@b", "-c", "commit.gpgsign=false"];
    git(root, &[&author[..], &["commit", "--quiet", "-m", what]].concat()).unwrap();
}

/// The workspace is a subdirectory of its repository.
fn repository() -> (tempfile::TempDir, Project) {
    let dir = tempfile::tempdir().unwrap();
    let root = &dir.path().canonicalize().unwrap().join("checks");
    fs::create_dir_all(root.join("src")).unwrap();
    fs::write(root.join("Cargo.toml"), MANIFEST).unwrap();
    fs::write(root.join(".gitignore"), "target\n").unwrap();
    git(dir.path(), &["init", "--quiet"]).unwrap();
    commit(root, "first", "fn main() { println!(\"1\") }");
    commit(root, "a comment", "fn main() { println!(\"1\") } // one");
    commit(root, "broken", "fn main() { println!(\"1\" }");
    commit(root, "another comment", "fn main() { println!(\"1\") } // two");
    commit(root, "the change", "fn main() { println!(\"2\") }");
    commit(root, "a third comment", "fn main() { println!(\"2\") } // three");
    let binary = Binary { name: "lanes".into(), is_example: false };
    let project =
        Project { root: root.clone(), target: root.join("target"), package: "lanes".into(), binary };
    (dir, project)
}

fn args(good: &str, bad: &str) -> BisectArgs {
    BisectArgs { good: good.to_owned(), bad: bad.to_owned(), lane: "a/b".to_owned(), seed: 1 }
}

#[test]
fn bisect_finds_the_commit_and_cleans_up() {
    let (_dir, project) = repository();
    let root = &project.root;
    assert_eq!(run(&project, &args("HEAD~5", "HEAD")).unwrap(), ExitCode::SUCCESS);
    assert!(git(root, &["status", "--porcelain"]).unwrap().is_empty());
    assert_eq!(git(root, &["worktree", "list"]).unwrap().lines().count(), 1);
    assert!(!root.join("target/bisect-tree").exists());

    // In the separate work tree, this name means another commit.
    git(root, &["update-ref", "ORIG_HEAD", "HEAD~5"]).unwrap();
    assert_eq!(run(&project, &args("ORIG_HEAD", "HEAD")).unwrap(), ExitCode::SUCCESS);

    // Nothing changed between these two.
    assert_eq!(run(&project, &args("HEAD~5", "HEAD~2")).unwrap(), ExitCode::from(2));
}

/// Users add the crates of another repository by a relative path.
#[test]
fn a_dependency_beside_the_repository_is_found() {
    let dir = tempfile::tempdir().unwrap();
    let dir = &dir.path().canonicalize().unwrap();
    let (root, other) = (dir.join("mine"), dir.join("other"));
    fs::create_dir_all(root.join("src")).unwrap();
    fs::create_dir_all(other.join("src")).unwrap();
    fs::write(other.join("Cargo.toml"), MANIFEST.replace("lanes", "other")).unwrap();
    fs::write(other.join("src/lib.rs"), "pub fn f() {}").unwrap();
    let manifest = format!("{MANIFEST}[dependencies]\nother = {{ path = \"../other\" }}\n");
    fs::write(root.join("Cargo.toml"), manifest).unwrap();
    fs::write(root.join(".gitignore"), "target\n").unwrap();
    git(&root, &["init", "--quiet"]).unwrap();
    commit(&root, "first", "fn main() { other::f(); println!(\"1\") }");
    commit(&root, "the change", "fn main() { other::f(); println!(\"2\") }");
    let binary = Binary { name: "lanes".into(), is_example: false };
    let project =
        Project { root: root.clone(), target: root.join("target"), package: "lanes".into(), binary };
    assert_eq!(run(&project, &args("HEAD~1", "HEAD")).unwrap(), ExitCode::SUCCESS);
    assert!(!root.join("target/bisect-tree").exists());
    assert!(other.join("src/lib.rs").exists());
}

#[test]
fn invalid_searches_are_refused() {
    let (_dir, project) = repository();
    let refused = |good: &str, bad: &str| run(&project, &args(good, bad)).unwrap_err().to_string();
    assert!(refused("HEAD", "HEAD~1").contains("must be an ancestor of --bad"));
    assert!(
        refused("HEAD~3", "HEAD").contains("lane a/b wrote no transcript at HEAD~3: the lanes do not build")
    );
    assert!(refused("HEAD~5", "HEAD~3").contains("lane a/b wrote no transcript at HEAD~3: "));
    assert!(refused("nothing", "HEAD").contains("git rev-list"));
}

/// A release has its own commits. If one of them changed the transcript, no commit of the other branch did.
#[test]
fn a_good_commit_on_another_branch_must_have_the_transcript_of_its_start() {
    let (_dir, project) = repository();
    let root = &project.root;
    let head = git(root, &["rev-parse", "HEAD"]).unwrap();
    git(root, &["checkout", "--quiet", "-b", "release", "HEAD~4"]).unwrap();
    commit(root, "a comment of the release", "fn main() { println!(\"1\") } // release");
    commit(root, "a change of the release", "fn main() { println!(\"3\") }");
    git(root, &["checkout", "--quiet", head.trim()]).unwrap();
    assert_eq!(run(&project, &args("release~1", "HEAD")).unwrap(), ExitCode::SUCCESS);
    let error = run(&project, &args("release", "HEAD~2")).unwrap_err().to_string();
    assert!(error.contains("release is on another branch, which started at "), "{error}");

    // In a shallow clone, a tag that was fetched alone has no common commit with the branch.
    git(root, &["checkout", "--quiet", "--orphan", "fetched"]).unwrap();
    commit(root, "a tag", "fn main() { println!(\"1\") } // tag");
    let first = format!("{}~5", head.trim());
    assert_eq!(run(&project, &args("fetched", &first)).unwrap(), ExitCode::from(2), "nothing changed");
}

/// In a linked work tree, an alias of git sets `GIT_DIR`. The search would then move the HEAD of the user's work tree.
#[test]
fn git_finds_the_repository_by_the_dir_alone() {
    let command = git_in(Path::new("."));
    for key in ["GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE"] {
        assert!(command.get_envs().any(|set| set == (OsStr::new(key), None)), "{key}");
    }
}

/// Otherwise each would build the commits that the other one checks out.
#[test]
fn two_searches_do_not_share_a_work_tree() {
    let (_dir, project) = repository();
    let first = WorkTree::new(&project).unwrap();
    let error = run(&project, &args("HEAD~5", "HEAD")).unwrap_err().to_string();
    assert!(error.contains("another bisect runs in this workspace"), "{error}");
    assert!(first.dir.is_dir());
}

/// Cargo corrects an outdated `Cargo.lock` in the work tree, which must not keep git from the next commit.
#[test]
fn a_build_may_change_tracked_files() {
    let (_dir, project) = repository();
    let root = &project.root;
    for (version, written) in [("0.0.1", 1), ("0.0.2", 1), ("0.0.3", 2)] {
        let lock = format!("version = 4\n\n[[package]]\nname = \"lanes\"\nversion = \"{version}\"\n");
        fs::write(root.join("Cargo.lock"), lock).unwrap();
        commit(root, version, &format!("fn main() {{ println!(\"{written}\") }}"));
    }
    assert_eq!(run(&project, &args("HEAD~2", "HEAD")).unwrap(), ExitCode::SUCCESS);
}
