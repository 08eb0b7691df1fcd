//! `samestep-cover merge`.

use std::ffi::OsString;
use std::fs;
use std::io::{self, Write};
use std::path::Path;

use samestep_coverage::Summary;

use crate::Result;

/// Adds up the summaries of shards or of several tests, prints the sum, and writes it as LCOV.
pub(crate) fn run(arguments: &[OsString]) -> Result<()> {
    let is_output = |path: &OsString| Path::new(path).extension().is_none_or(|it| it != "json");
    let Some((output, inputs @ [_, ..])) = arguments.split_first().filter(|(output, _)| is_output(output))
    else {
        return Err("expected `merge OUTPUT.lcov SUMMARY.json..`".into());
    };
    let mut sum = Summary::default();
    for input in inputs {
        sum.absorb(
            read(input.as_ref()).map_err(|error| format!("cannot read {}: {error}", input.display()))?,
        );
    }
    fs::write(output, sum.lcov()).map_err(|error| format!("cannot write {}: {error}", output.display()))?;
    let _unless_closed =
        writeln!(io::stdout(), "{}  lcov: {}", sum.text("the number of runs"), output.display());
    Ok(())
}

fn read(path: &Path) -> Result<Summary> {
    const ADVICE: &str = "name the files `coverage.json` that searches have written";
    let summary: Summary =
        serde_json::from_slice(&fs::read(path)?).map_err(|error| format!("{error}; {ADVICE}"))?;
    if summary.functions.is_empty() {
        Err(format!("it has no functions; {ADVICE}").into())
    } else {
        Ok(summary)
    }
}
