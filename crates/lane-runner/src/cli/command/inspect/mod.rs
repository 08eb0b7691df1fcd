//! Explains the difference between two versions of a binary file, which a transcript shows only as escaped bytes.

mod diffoscope;
#[cfg(feature = "check")]
mod formats;
#[cfg(feature = "check")]
mod members;
pub(super) mod samples;

use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use crate::verdict::Divergence;

/// Lines about the first binary file or stream in which two runs differ, if the directory `samples` has both versions.
pub(super) fn explain(samples: &Path, divergence: &Divergence) -> Option<String> {
    let groups = [&divergence.first, &divergence.second];
    // If one version is shorter, its line already belongs to the next file.
    let lines = groups.map(|group| group.text.split('\n').nth(divergence.difference.line_number - 1));
    lines.into_iter().flatten().find_map(|line| {
        let label = &line[..["| ", ": "].iter().filter_map(|end| line.find(end)).min()?];
        let paths = groups.map(|group| samples::path(samples, &group.text, label));
        let left = fs::read(&paths[0]).ok()?;
        let right = fs::read(&paths[1]).ok().filter(|right| *right != left)?;
        let offset = left.iter().zip(&right).take_while(|(left, right)| left == right).count();
        let [first, second] = groups.map(|group| group.variation);
        let mut text =
            format!("  {label} differs from offset {offset} on (iteration {first} / iteration {second})\n");
        let mut details = Vec::new();
        #[cfg(feature = "check")]
        details.extend(members::differences(&left, &right));
        details.extend(diffoscope::run(&paths, samples).unwrap_or_default());
        for line in details {
            writeln!(text, "    {line}").expect("writing to a String must not fail");
        }
        Some(text)
    })
}
