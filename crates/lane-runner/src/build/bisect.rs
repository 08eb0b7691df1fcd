//! Finds the commit at which a lane's transcript changed.

mod search;

use std::error::Error;
use std::fs::{self, File, TryLockError};
use std::io;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};

use clap::Args;

use crate::build::bisect::search::{Found, Judgement, search};
use crate::build::project::{Project, cargo};
use crate::stdout::try_print;

/// Arguments of `bisect`.
#[derive(Debug, Args)]
pub(crate) struct BisectArgs {
    /// A commit with the expected transcript
    #[arg(long, value_name = "REV")]
    good: String,
    /// A commit with a different transcript
    #[arg(long, value_name = "REV", default_value = "HEAD")]
    bad: String,
    /// The lane to run
    #[arg(long, value_name = "NAME")]
    lane: String,
    /// Seed of the lane
    #[arg(long, value_name = "N", default_value = "1")]
    seed: u64,
}

/// Builds and runs the lane at commits between the two, in a separate work tree. Prints the first commit whose
/// transcript differs from that of the good one.
pub(crate) fn run(project: &Project, args: &BisectArgs) -> Result<ExitCode, Box<dyn Error>> {
    let repository = &project.root;
    let range = format!("{}..{}", args.good, args.bad);
    // Follows first parents only: a change on a branch counts as its merge.
    let list = git(repository, &["rev-list", "--first-parent", "--reverse", &range])?;
    let commits: Vec<&str> = list.lines().collect();
    if commits.is_empty() {
        return Err(format!(
            "there is no commit in {range}: the commit of --good must be an ancestor of --bad"
        )
        .into());
    }
    // Names such as `ORIG_HEAD` and `@{upstream}` have another meaning in the separate work tree, or none.
    let good = commit_id(repository, &args.good)?;
    // In a shallow clone, the first of the commits may have no parent.
    let parent = commit_id(repository, &format!("{}~", commits[0]));
    let before = parent.unwrap_or_else(|_| commits[0].to_owned());
    let tree = WorkTree::new(project)?;
    eprintln!("{} commits to search; the lanes are built at each commit that is tried", commits.len());
    let expected = match tree.transcript(&good, args)? {
        Ok(text) => text,
        Err(why) => return Err(no_transcript(&args.lane, &args.good, &why)),
    };
    // If the good commit is on another branch, the search starts where that branch did.
    let is_start_good = before == good || tree.transcript(&before, args)?.is_ok_and(|text| text == expected);
    if !is_start_good {
        return Err(format!(
            "{} is on another branch, which started at {} with another transcript: choose a --good on the branch of \
             --bad",
            args.good,
            describe(repository, &before)?
        )
        .into());
    }
    let found = search(commits.len(), |at| {
        let judgement = match tree.transcript(commits[at], args)? {
            Ok(text) if text == expected => Judgement::Good,
            Ok(_) => Judgement::Bad,
            // Without a transcript of the last commit, nothing shows that any commit changed it.
            Err(why) if at + 1 == commits.len() => return Err(no_transcript(&args.lane, &args.bad, &why)),
            Err(_) => Judgement::Unknown,
        };
        eprintln!("{} {}", describe(repository, commits[at])?, judgement.word());
        Ok::<_, Box<dyn Error>>(judgement)
    })?;
    match found {
        Found::NotBad => {
            try_print(&format!(
                "the transcript of {} is the same at {} and at {}\n",
                args.lane, args.bad, args.good
            ))?;
            return Ok(ExitCode::from(2));
        }
        Found::At(at) => {
            try_print(&format!("{} changed at {}\n", args.lane, describe(repository, commits[at])?))?;
        }
        Found::Among(range) => {
            try_print(&format!(
                "{} changed at one of these commits; only the last one wrote a transcript:\n",
                args.lane
            ))?;
            for at in range {
                try_print(&format!("  {}\n", describe(repository, commits[at])?))?;
            }
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// A separate work tree of the repository, removed on drop. The user's work tree does not change.
struct WorkTree<'a> {
    project: &'a Project,
    /// Contains the work tree, and links to the directories beside the repository. So a dependency on `../other` is
    /// found.
    surroundings: PathBuf,
    dir: PathBuf,
    /// The root of the workspace in it. A repository may have several workspaces.
    root: PathBuf,
    /// Locked, so that no other search uses the same directory.
    _lock: File,
}

impl<'a> WorkTree<'a> {
    fn new(project: &'a Project) -> Result<Self, Box<dyn Error>> {
        let repository = git(&project.root, &["rev-parse", "--show-toplevel"])?;
        let repository = Path::new(repository.trim_end());
        let surroundings = project.target.join("bisect-tree");
        let dir = surroundings.join(repository.file_name().unwrap_or("repository".as_ref()));
        let below = git(&project.root, &["rev-parse", "--show-prefix"])?;
        fs::create_dir_all(&project.target)?;
        let lock = File::create(project.target.join("bisect-lock"))?;
        // Some network drives have no locks.
        if matches!(lock.try_lock(), Err(TryLockError::WouldBlock)) {
            return Err("another bisect runs in this workspace: wait until it ends".into());
        }
        let root = dir.join(below.trim_end());
        let tree = Self { project, surroundings, dir, root, _lock: lock };
        // An interrupted search may have left one.
        tree.remove();
        fs::create_dir_all(&tree.surroundings)?;
        tree.link_neighbours(repository)?;
        let path = tree.dir.display().to_string();
        git(&project.root, &["worktree", "add", "--detach", "--force", &path, "HEAD"])?;
        Ok(tree)
    }

    fn link_neighbours(&self, repository: &Path) -> io::Result<()> {
        // Without access to them, no dependency can be there.
        let Some(Ok(entries)) = repository.parent().map(fs::read_dir) else { return Ok(()) };
        for entry in entries {
            let entry = entry?;
            let link = self.surroundings.join(entry.file_name());
            // Cargo reads hidden directories with settings from their real path.
            let is_hidden = entry.file_name().as_encoded_bytes().starts_with(b".");
            if !is_hidden && link != self.dir && entry.path().is_dir() {
                symlink(entry.path(), link)?;
            }
        }
        Ok(())
    }

    /// The transcript at `commit`, or the reason that there is none.
    fn transcript(&self, commit: &str, args: &BisectArgs) -> Result<Result<Vec<u8>, String>, Box<dyn Error>> {
        // A build may have changed tracked files, such as an outdated `Cargo.lock`.
        git(&self.dir, &["checkout", "--force", "--quiet", "--detach", commit])?;
        if !self.root.is_dir() {
            return Ok(Err("this commit has no such workspace".to_owned()));
        }
        let mut command = cargo();
        command.args(["build", "--release"]).current_dir(&self.root).env("CARGO_TARGET_DIR", self.target());
        let Some(program) = self.project.build(&mut command, Stdio::null())? else {
            return Ok(Err("the lanes do not build".to_owned()));
        };
        let output = Command::new(program)
            .args(["show", &args.lane, "--seed", &args.seed.to_string()])
            .current_dir(&self.root)
            .output()?;
        if output.status.success() {
            return Ok(Ok(output.stdout));
        }
        let said = String::from_utf8_lossy(&output.stderr);
        Ok(Err(said.lines().last().unwrap_or("the lane failed without an error message").to_owned()))
    }

    /// Shared by all commits, so that unchanged crates are built once.
    fn target(&self) -> PathBuf {
        self.project.target.join("bisect")
    }

    fn remove(&self) {
        let path = self.dir.display().to_string();
        // There may be none.
        let _ = git(&self.project.root, &["worktree", "remove", "--force", &path]);
        // This removes the links, and not the directories that they lead to.
        let _ = fs::remove_dir_all(&self.surroundings);
    }
}

impl Drop for WorkTree<'_> {
    fn drop(&mut self) {
        self.remove();
    }
}

fn no_transcript(lane: &str, commit: &str, why: &str) -> Box<dyn Error> {
    format!("lane {lane} wrote no transcript at {commit}: {why}").into()
}

/// The full id of the commit with this name.
fn commit_id(repository: &Path, name: &str) -> Result<String, Box<dyn Error>> {
    let id = git(repository, &["rev-parse", "--verify", &format!("{name}^{{commit}}")])?;
    Ok(id.trim_end().to_owned())
}

fn describe(repository: &Path, commit: &str) -> Result<String, Box<dyn Error>> {
    Ok(git(repository, &["log", "-1", "--format=%h %s", commit])?.trim().to_owned())
}

/// A git command for the repository that contains `dir`. Hooks, aliases and `rebase --exec` may set variables that
/// name the user's work tree. With them, a checkout would move its HEAD.
fn git_in(dir: &Path) -> Command {
    let mut command = Command::new("git");
    command.current_dir(dir);
    for key in ["GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE", "GIT_COMMON_DIR", "GIT_PREFIX"] {
        command.env_remove(key);
    }
    command
}

/// Runs a git command and returns its output.
fn git(dir: &Path, args: &[&str]) -> Result<String, Box<dyn Error>> {
    let output = git_in(dir).args(args).output()?;
    if !output.status.success() {
        let said = String::from_utf8_lossy(&output.stderr);
        return Err(format!("`git {}` failed: {}", args.join(" "), said.trim()).into());
    }
    Ok(String::from_utf8(output.stdout)?)
}

#[cfg(test)]
mod tests;
