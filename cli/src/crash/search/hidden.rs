//! The results of a search, which its command must not see.

use std::fs;
use std::path::{Path, PathBuf};

use crate::args::RESULTS;
use crate::crash::replay::is_failure;

/// The paths that failures in `output` have or will get. The user's own files in that directory stay visible.
pub(super) fn results_in(output: &Path) -> Vec<PathBuf> {
    let is_new = |it: &Path| it != Path::new("") && it.symlink_metadata().is_err();
    // The first find creates the missing parents of the output, and later runs must not notice that.
    if let Some(created) = output.ancestors().take_while(|it| is_new(it)).last() {
        return vec![created.to_owned()];
    }
    let is_marker = |it: &Path| {
        it.ends_with(".gitignore") && fs::read(it).is_ok_and(|text| text.starts_with(b"# Samestep"))
    };
    let entries = fs::read_dir(output).into_iter().flatten().flatten().map(|entry| entry.path());
    let (mut failures, others): (Vec<_>, Vec<_>) = entries.partition(|it| is_failure(it));
    if output == Path::new(RESULTS) || matches!(&others[..], [only] if is_marker(only)) {
        return vec![output.to_owned()];
    }
    failures.sort_unstable();
    let numbered = (1..u32::MAX).map(|number| output.join(number.to_string()));
    failures.extend(numbered.filter(|it| is_new(it)).take(FAILURES_MAX));
    failures
}

/// No search has more causes, because it reports only a few per mistake.
const FAILURES_MAX: usize = 32;
