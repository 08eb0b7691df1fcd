//! The coverage of a search by functions and lines, as text and as LCOV.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fmt::Write as _;

use serde::{Deserialize, Serialize};

/// The coverage of one search, or the sum of several.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Summary {
    /// Number of runs that were counted.
    pub runs: u64,
    /// Number of runs without a fault. Some were made only to show which code needs none, and are not among `runs`.
    pub runs_without_faults: u64,
    /// Number of the last runs, which reached no new block.
    pub runs_since_new_code: u64,
    /// Sorted by file and line.
    pub functions: Vec<FunctionCounts>,
}

/// The coverage of one function.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FunctionCounts {
    /// Relative to the workspace, unless the file is outside of it.
    pub file: String,
    /// The line of `fn`.
    pub line: u32,
    /// Such as `Log::recover`.
    pub name: String,
    /// Whether a binary contains the function.
    pub is_linked: bool,
    /// Its lines with code, in order.
    pub lines: Vec<LineCount>,
}

/// The number of a line, how often it ran, and whether it ran in a run without faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LineCount(pub u32, pub u64, pub bool);

/// Consecutive lines of a function that never ran.
struct Gap<'a> {
    function: &'a FunctionCounts,
    lines: &'a [LineCount],
}

impl Summary {
    /// Adds another search of the same source.
    pub fn absorb(&mut self, other: Self) {
        self.runs = self.runs.saturating_add(other.runs);
        self.runs_without_faults = self.runs_without_faults.saturating_add(other.runs_without_faults);
        self.runs_since_new_code = self.runs_since_new_code.saturating_add(other.runs_since_new_code);
        self.absorb_functions(other.functions);
    }

    pub(crate) fn absorb_functions(&mut self, functions: impl IntoIterator<Item = FunctionCounts>) {
        let mut all = BTreeMap::new();
        for function in self.functions.drain(..).chain(functions) {
            match all.entry((function.file.clone(), function.line, function.name.clone())) {
                Entry::Vacant(entry) => _ = entry.insert(function),
                Entry::Occupied(entry) => entry.into_mut().absorb(function),
            }
        }
        self.functions = all.into_values().collect();
    }

    /// The lines of a report. `setting` makes a search longer.
    pub fn text(&self, setting: &str) -> String {
        let lines = || self.functions.iter().flat_map(|function| &function.lines);
        let functions_ran = self.functions.iter().filter(|function| function.has_run()).count();
        let lines_ran = lines().filter(|line| line.1 > 0).count();
        let mut text = format!(
            "coverage: {} and {} ran\n",
            share(functions_ran, self.functions.len(), "functions"),
            share(lines_ran, lines().count(), "lines")
        );
        if self.runs_without_faults > 0 {
            let calm = self.functions.iter().filter(|it| it.lines.iter().any(|line| line.2)).count();
            let _ = writeln!(
                text,
                "  only under faults: {} of those functions, and {} of those lines",
                functions_ran.saturating_sub(calm),
                lines().filter(|line| line.1 > 0 && !line.2).count()
            );
        }
        let (runs, quiet) = (self.runs, self.runs_since_new_code);
        let _ = if quiet.saturating_mul(4) < runs {
            writeln!(
                text,
                "  still growing: run {} of {runs} reached new code, so raise {setting}",
                runs - quiet
            )
        } else {
            writeln!(text, "  the last {quiet} of {runs} runs reached no new code")
        };
        let (mut parts, mut whole): (Vec<_>, Vec<_>) = self.gaps().partition(|gap| gap.function.has_run());
        for (heading, gaps) in [("parts of functions", &mut parts), ("functions", &mut whole)] {
            gaps.sort_by_key(|gap| Reverse(gap.lines.len()));
            if !gaps.is_empty() {
                let _ = writeln!(text, "  the largest {heading} that never ran, of {}:", gaps.len());
            }
            gaps.iter().take(GAPS_SHOWN_MAX).for_each(|gap| text += &gap.text());
        }
        text
    }

    /// A tracefile, as geninfo(1) describes it.
    pub fn lcov(&self) -> String {
        let mut text = String::new();
        for functions in self.functions.chunk_by(|one, next| one.file == next.file) {
            let _ = writeln!(text, "SF:{}", printable(&functions[0].file));
            let mut lines = BTreeMap::<u32, u64>::new();
            let mut uses = BTreeMap::<&str, usize>::new();
            for function in functions {
                *uses.entry(&function.name).or_default() += 1;
            }
            for function in functions {
                // A name must be unique within its file.
                let suffix =
                    if uses[&*function.name] > 1 { format!("@{}", function.line) } else { String::new() };
                let name = printable(&function.name) + &suffix;
                let calls = function.lines.iter().map(|line| line.1).find(|count| *count > 0).unwrap_or(0);
                let _ = writeln!(text, "FN:{},{name}\nFNDA:{calls},{name}", function.line);
                for &LineCount(line, count, _) in &function.lines {
                    lines.entry(line).and_modify(|most| *most = count.max(*most)).or_insert(count);
                }
            }
            let functions_ran = functions.iter().filter(|function| function.has_run()).count();
            let _ = writeln!(text, "FNF:{}\nFNH:{functions_ran}", functions.len());
            for (line, count) in &lines {
                let _ = writeln!(text, "DA:{line},{count}");
            }
            let lines_ran = lines.values().filter(|count| **count > 0).count();
            let _ = writeln!(text, "LF:{}\nLH:{lines_ran}\nend_of_record", lines.len());
        }
        text
    }

    fn gaps(&self) -> impl Iterator<Item = Gap<'_>> {
        self.functions.iter().flat_map(|function| {
            let gaps = function.lines.split(|line| line.1 > 0).filter(|lines| !lines.is_empty());
            gaps.map(move |lines| Gap { function, lines })
        })
    }
}

impl FunctionCounts {
    /// Whether any of its lines has run.
    pub fn has_run(&self) -> bool {
        self.lines.iter().any(|line| line.1 > 0)
    }

    /// The lines of a function that is not linked are only an estimate, so any other lines replace them.
    fn absorb(&mut self, other: Self) {
        if self.is_linked != other.is_linked {
            if other.is_linked {
                *self = other;
            }
            return;
        }
        self.lines.extend(other.lines);
        self.lines.sort_by_key(|line| line.0);
        self.lines.dedup_by(|next, kept| {
            if next.0 == kept.0 {
                kept.1 = kept.1.saturating_add(next.1);
                kept.2 |= next.2;
            }
            next.0 == kept.0
        });
    }
}

impl Gap<'_> {
    fn text(&self) -> String {
        let (count, FunctionCounts { file, name, is_linked, .. }) = (self.lines.len(), self.function);
        let (first, last) = (self.lines[0].0, self.lines[count - 1].0);
        let (unit, range) =
            if count == 1 { ("line ", first.to_string()) } else { ("lines", format!("{first}-{last}")) };
        let remark = if *is_linked { "" } else { ", which nothing in the binary calls" };
        printable(&format!("  {count:>5} {unit}  {file}:{range}  {name}{remark}")) + "\n"
    }
}

/// Rounds down, so that only complete coverage has 100 %.
fn share(part: usize, all: usize, noun: &str) -> String {
    format!("{part} of {all} {noun} ({} %)", part * 100 / all.max(1))
}

/// Escapes control characters, which a file's name can have.
pub(crate) fn printable(text: &str) -> String {
    text.chars()
        .map(|it| if it.is_control() { it.escape_debug().to_string() } else { it.to_string() })
        .collect()
}

const GAPS_SHOWN_MAX: usize = 5;
