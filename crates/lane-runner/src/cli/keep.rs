//! The files that a check keeps: transcripts of failed lanes, and their names.
#![expect(clippy::disallowed_methods, reason = "a command: it reads its environment")]

use std::fs;
use std::path::{Path, PathBuf};

use samestep_secrets::Masked;

use crate::files::lock_file::workspace_root;
use crate::report::{Kept, LaneReport, kept_path, write_masked};
use crate::run::environment::create_private;
use crate::verdict::{Finding, Verdict};

/// Keeps the transcripts or the output that belong to a verdict, and returns their paths. If a file cannot be written,
/// as in a read-only checkout, the result says so and the check goes on.
pub(super) fn keep(dir: &Path, lane: &str, verdict: &Verdict) -> Kept {
    let files: Vec<(u32, &str, &str)> = match verdict {
        Verdict::Failed(Finding::Diverged(found)) => {
            let [first, second] = [&found.first, &found.second];
            // One iteration can run twice, as with `--variation 3 --variation 3`.
            let is_twice = first.variation == second.variation;
            let second_name = if is_twice { "second-transcript" } else { "transcript" };
            vec![
                (first.variation, "transcript", first.text.as_str()),
                (second.variation, second_name, second.text.as_str()),
            ]
        }
        Verdict::Failed(Finding::NotAsLocked { group, .. }) => {
            vec![(group.variation, "transcript", group.text.as_str())]
        }
        Verdict::Failed(Finding::Run { variation, failure }) => {
            vec![(*variation, "output", failure.output_tail.as_str())]
        }
        _ => Vec::new(),
    };
    let keep_one = |(variation, what, text): (u32, &str, &str)| {
        let path = kept_path(dir, lane, variation, what);
        match create_private(dir).and_then(|()| write_masked(&path, &Masked::text(text))) {
            Ok(()) => Ok(path),
            Err(error) => Err(format!("{}: {error}", path.display())),
        }
    };
    let mut kept = Kept::default();
    for file in files {
        match keep_one(file) {
            Ok(path) => kept.paths.push(path),
            Err(why) => kept.failure = Some(why),
        }
    }
    kept
}

/// The lanes that failed in their last run.
pub(super) fn read_failed(keep: &Path) -> Vec<String> {
    let text = fs::read_to_string(keep.join(FAILED_FILE)).unwrap_or_default();
    text.lines().filter(|line| !line.is_empty()).map(ToOwned::to_owned).collect()
}

/// Stores the names of failed lanes. Lanes that did not run keep their state. So do lanes that passed, unless the check
/// was whole: single iterations that agree do not show that a lane passes.
pub(super) fn write_failed(keep: &Path, reports: &[LaneReport], is_whole: bool) {
    let before = read_failed(keep);
    let mut failed = before.clone();
    for report in reports {
        let has_failed = matches!(report.verdict, Verdict::Failed(_));
        if is_whole || has_failed {
            failed.retain(|name| *name != report.name);
        }
        if has_failed {
            failed.push(report.name.clone());
        }
    }
    if failed != before {
        let text = failed.join("\n") + "\n";
        // If this fails, `--failed` finds no lanes and says so.
        let _ = create_private(keep).and_then(|()| fs::write(keep.join(FAILED_FILE), text));
    }
}

/// The default directory for transcripts, in Cargo's target directory.
pub(super) fn keep_dir(here: &Path) -> PathBuf {
    let target = std::env::var_os("CARGO_TARGET_DIR").filter(|dir| !dir.is_empty());
    let target = target.map_or_else(|| workspace_root(here).join("target"), |dir| here.join(dir));
    target.join(KEEP_DIR)
}

const FAILED_FILE: &str = "failed-lanes";
const KEEP_DIR: &str = "determinism";
