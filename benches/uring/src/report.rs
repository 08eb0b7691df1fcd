//! Prints tables for people.

use std::time::Duration;

use samestep_bench_harness::Sample;
use samestep_bench_harness::stats::{median, median_ratio};
use samestep_bench_harness::table::{self, count, digits};

use crate::Result;
use crate::client::{P50, P99};
use crate::enters::ENTERS;
use crate::files::WRITES_PER_SYNC;
use crate::rows::{ALL, ROWS, Row, Subject};
use crate::tasks::{BYTES, LATE};

/// All figures of one runtime in one row.
#[derive(Debug)]
pub(crate) struct SubjectResult {
    pub(crate) subject: Subject,
    pub(crate) rounds: Vec<Sample>,
    /// Instructions in user space per operation, or the reason why they could not be counted.
    pub(crate) instructions: Option<Result<f64>>,
    /// System calls per operation, or the reason why they could not be counted.
    pub(crate) calls: Option<Result<f64>>,
}

impl SubjectResult {
    pub(crate) fn new(subject: Subject, rounds: Vec<Sample>) -> Self {
        Self { subject, rounds, instructions: None, calls: None }
    }

    fn rates(&self) -> impl Iterator<Item = f64> {
        self.rounds.iter().map(Sample::rate)
    }

    fn cpu_us(&self) -> impl Iterator<Item = f64> {
        self.rounds.iter().map(|round| round.cpu_nanos() / 1e3)
    }

    fn extra(&self, name: &str) -> Option<f64> {
        median(self.rounds.iter().filter_map(|round| round.extra(name)))
    }
}

/// Prints all rows with their baselines and the runtimes measured.
pub(crate) fn print_rows() {
    for row in ROWS {
        let subject: Vec<String> = ALL
            .iter()
            .filter(|subject| row.work.is_supported_by(**subject))
            .map(ToString::to_string)
            .collect();
        println!(
            "{:18} {}\n{:18} baseline: {}\n{:18} {}",
            row.name,
            row.title,
            "",
            row.work.baseline(),
            "",
            subject.join(", ")
        );
    }
}

/// Prints the table of one row, as Markdown.
pub(crate) fn print_row(row: &Row, measured: &[SubjectResult], elapsed: Duration) {
    println!(
        "\n**{}**: {}. Baseline: {}. {:.0} s.\n",
        row.name,
        row.title,
        row.work.baseline(),
        elapsed.as_secs_f64()
    );
    let unit = row.work.unit();
    let baseline = measured.iter().find(|measured| measured.subject == Subject::Baseline);
    let tokio = measured.iter().find(|measured| measured.subject.to_string() == "tokio");
    let columns: [(String, Cell<'_>); 14] = [
        (format!("{unit}s/s"), &|of| median(of.rates()).map(count)),
        ("MB/s".to_owned(), &|of| Some(count(median(of.rates())? * row.work.bytes()? as f64 / 1e6))),
        ("min to max".to_owned(), &|of| table::range(of.rates(), count)),
        ("of the baseline".to_owned(), &|of| median_ratio(of.rates(), baseline?.rates()).map(digits)),
        (format!("CPU us/{unit}"), &|of| median(of.cpu_us()).map(digits)),
        ("CPU, of tokio".to_owned(), &|of| median_ratio(of.cpu_us(), tokio?.cpu_us()).map(digits)),
        (format!("instructions/{unit}"), &|of| counted(of.instructions.as_ref(), count)),
        (format!("system calls/{unit}"), &|of| counted(of.calls.as_ref(), digits)),
        (format!("enters/{unit}"), &|of| of.extra(ENTERS).map(digits)),
        ("writes/sync".to_owned(), &|of| of.extra(WRITES_PER_SYNC).map(digits)),
        ("late us".to_owned(), &|of| of.extra(LATE).map(digits)),
        ("p50 us".to_owned(), &|of| of.extra(P50).map(digits)),
        ("p99 us".to_owned(), &|of| of.extra(P99).map(digits)),
        (format!("bytes/{unit}"), &|of| of.extra(BYTES).map(count)),
    ];
    let titles: Vec<&str> = columns.iter().map(|(title, _)| title.as_str()).collect();
    let cells = |of| columns.iter().map(|(_, cell)| cell(of)).collect();
    let rows: Vec<_> = measured.iter().map(|of| (of.subject.title(row.work).to_owned(), cells(of))).collect();
    table::print(&titles, &rows);
}

/// Prints one line per row that compares our runtime with the best peer. It shows medians of the ratio to the baseline,
/// of CPU time, and of instructions.
pub(crate) fn print_summary(rows: &[(&Row, Vec<SubjectResult>)]) {
    println!();
    let peer = "best peer";
    table::header(["", "ours, of the baseline", peer, "ours, CPU us", peer, "ours, instructions", peer]);
    for (row, measured) in rows {
        let baseline = measured.iter().find(|measured| measured.subject == Subject::Baseline);
        let ratio = |of: &SubjectResult| median_ratio(of.rates(), baseline?.rates());
        let mut cells = pair(measured, &ratio, Better::More, digits);
        cells.extend(pair(measured, &|of| median(of.cpu_us()), Better::Less, digits));
        let instructions = |of: &SubjectResult| of.instructions.as_ref()?.as_ref().ok().copied();
        cells.extend(pair(measured, &instructions, Better::Less, count));
        println!("| {} | {} |", row.name, cells.join(" | "));
    }
}

/// Whether more or less is better.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Better {
    More,
    Less,
}

/// Returns the better figure of our two variants, and the best figure of the other runtimes with its name.
fn pair(
    measured: &[SubjectResult],
    figure: &dyn Fn(&SubjectResult) -> Option<f64>,
    better: Better,
    show: fn(f64) -> String,
) -> Vec<String> {
    let best = |is_one: fn(Subject) -> bool| {
        let figures =
            measured.iter().filter(|of| is_one(of.subject)).filter_map(|of| Some((figure(of)?, of.subject)));
        figures.reduce(|best, next| if (next.0 > best.0) == (better == Better::More) { next } else { best })
    };
    let ours = best(|subject| matches!(subject, Subject::Ours | Subject::OursVariant));
    let peer = best(|subject| {
        !matches!(subject, Subject::Ours | Subject::OursVariant | Subject::Baseline | Subject::Fio)
    });
    vec![
        ours.map(|(value, _)| show(value)).unwrap_or_default(),
        peer.map(|(value, subject)| format!("{} {subject}", show(value))).unwrap_or_default(),
    ]
}

/// A function that returns a column's text for one runtime.
type Cell<'a> = &'a dyn Fn(&SubjectResult) -> Option<String>;

fn counted(counted: Option<&Result<f64>>, show: fn(f64) -> String) -> Option<String> {
    match counted? {
        Ok(value) => Some(show(*value)),
        Err(error) => Some(format!("failed: {}", error.to_string().lines().last().unwrap_or_default())),
    }
}
