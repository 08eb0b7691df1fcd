//! Prints tables for people.

use std::time::Duration;

use crate::Result;
use crate::client::{P50, P99};
use crate::figures::{ENTERS, Figures};
use crate::rows::{ALL, ROWS, Row, Who};
use crate::tasks::{BYTES, LATE};

/// All figures of one runtime in one row.
#[derive(Debug)]
pub(crate) struct Measured {
    pub(crate) who: Who,
    pub(crate) rounds: Vec<Figures>,
    /// Instructions in user space per operation, or the reason why they could not be counted.
    pub(crate) instructions: Option<Result<f64>>,
    /// System calls per operation, or the reason why they could not be counted.
    pub(crate) calls: Option<Result<f64>>,
}

impl Measured {
    pub(crate) fn new(who: Who) -> Self {
        Self { who, rounds: Vec::new(), instructions: None, calls: None }
    }

    fn rates(&self) -> Vec<f64> {
        self.rounds.iter().map(|round| round.operations as f64 / round.wall.as_secs_f64()).collect()
    }

    fn processor_us(&self) -> Vec<f64> {
        self.rounds
            .iter()
            .map(|round| round.processor.as_secs_f64() * 1e6 / round.operations as f64)
            .collect()
    }

    fn more(&self, name: &str) -> Option<f64> {
        let value =
            |round: &Figures| round.more.iter().find(|(other, _)| other == name).map(|(_, value)| *value);
        median(self.rounds.iter().filter_map(value).collect())
    }
}

/// Prints all rows with their limits and the runtimes measured.
pub(crate) fn print_rows() {
    for row in ROWS {
        let who: Vec<String> =
            ALL.iter().filter(|who| row.work.is_done_by(**who)).map(ToString::to_string).collect();
        println!(
            "{:18} {}\n{:18} limit: {}\n{:18} {}",
            row.name,
            row.title,
            "",
            row.work.limit(),
            "",
            who.join(", ")
        );
    }
}

/// Prints the table of one row, as Markdown.
pub(crate) fn print_row(row: &Row, measured: &[Measured], elapsed: Duration) {
    println!(
        "\n**{}**: {}. Limit: {}. {:.0} s.\n",
        row.name,
        row.title,
        row.work.limit(),
        elapsed.as_secs_f64()
    );
    let unit = row.work.unit();
    let limit = measured.iter().find(|measured| measured.who == Who::Limit);
    let tokio = measured.iter().find(|measured| measured.who.to_string() == "tokio");
    let columns: [(String, Cell<'_>); 13] = [
        (format!("{unit}s/s"), &|of| median(of.rates()).map(count)),
        ("MB/s".to_owned(), &|of| Some(count(median(of.rates())? * row.work.bytes()? as f64 / 1e6))),
        ("min to max".to_owned(), &|of| {
            let mut rates = of.rates();
            rates.sort_by(f64::total_cmp);
            Some(format!("{} to {}", count(*rates.first()?), count(*rates.last()?)))
        }),
        ("of the limit".to_owned(), &|of| {
            let rates = of.rates();
            median(rates.iter().zip(limit?.rates()).map(|(own, limit)| own / limit).collect()).map(digits)
        }),
        (format!("CPU us/{unit}"), &|of| median(of.processor_us()).map(digits)),
        ("CPU, of tokio".to_owned(), &|of| {
            let ratios = of.processor_us().into_iter().zip(tokio?.processor_us());
            median(ratios.map(|(own, tokio)| own / tokio).collect()).map(digits)
        }),
        (format!("instructions/{unit}"), &|of| counted(of.instructions.as_ref(), count)),
        (format!("system calls/{unit}"), &|of| counted(of.calls.as_ref(), digits)),
        (format!("enters/{unit}"), &|of| of.more(ENTERS).map(digits)),
        ("late us".to_owned(), &|of| of.more(LATE).map(digits)),
        ("p50 us".to_owned(), &|of| of.more(P50).map(digits)),
        ("p99 us".to_owned(), &|of| of.more(P99).map(digits)),
        (format!("bytes/{unit}"), &|of| of.more(BYTES).map(count)),
    ];
    let shown: Vec<_> =
        columns.iter().filter(|(_, cell)| measured.iter().any(|measured| cell(measured).is_some())).collect();
    let titles: Vec<&str> = shown.iter().map(|(title, _)| title.as_str()).collect();
    println!("| | {} |\n|---|{}", titles.join(" | "), "---:|".repeat(shown.len()));
    for measured in measured {
        let cells: Vec<String> = shown.iter().map(|(_, cell)| cell(measured).unwrap_or_default()).collect();
        println!("| {} | {} |", measured.who.title(row.work), cells.join(" | "));
    }
}

/// Prints one line per row that compares our runtime with the best peer. It shows medians of the ratio to the limit, of
/// CPU time, and of instructions.
pub(crate) fn print_summary(rows: &[(&Row, Vec<Measured>)]) {
    println!(
        "\n| | ours, of the limit | best peer | ours, CPU us | best peer | ours, instructions | best peer |"
    );
    println!("|---|---:|---:|---:|---:|---:|---:|");
    for (row, measured) in rows {
        let limit = measured.iter().find(|measured| measured.who == Who::Limit);
        let ratio = |of: &Measured| {
            let rates = of.rates();
            median(rates.iter().zip(limit?.rates()).map(|(own, limit)| own / limit).collect())
        };
        let mut cells = pair(measured, &ratio, Better::More, digits);
        cells.extend(pair(measured, &|of| median(of.processor_us()), Better::Less, digits));
        let instructions = |of: &Measured| of.instructions.as_ref()?.as_ref().ok().copied();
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
    measured: &[Measured],
    figure: &dyn Fn(&Measured) -> Option<f64>,
    better: Better,
    show: fn(f64) -> String,
) -> Vec<String> {
    let best = |is_one: fn(Who) -> bool| {
        let figures =
            measured.iter().filter(|of| is_one(of.who)).filter_map(|of| Some((figure(of)?, of.who)));
        figures.reduce(|best, next| if (next.0 > best.0) == (better == Better::More) { next } else { best })
    };
    let ours = best(|who| matches!(who, Who::Ours | Who::OursOtherwise));
    let peer = best(|who| !matches!(who, Who::Ours | Who::OursOtherwise | Who::Limit | Who::Fio));
    vec![
        ours.map(|(value, _)| show(value)).unwrap_or_default(),
        peer.map(|(value, who)| format!("{} {who}", show(value))).unwrap_or_default(),
    ]
}

/// A function that returns a column's text for one runtime.
type Cell<'a> = &'a dyn Fn(&Measured) -> Option<String>;

fn counted(counted: Option<&Result<f64>>, show: fn(f64) -> String) -> Option<String> {
    match counted? {
        Ok(value) => Some(show(*value)),
        Err(error) => Some(format!("no: {}", error.to_string().replace('|', "/"))),
    }
}

fn median(mut values: Vec<f64>) -> Option<f64> {
    values.sort_by(f64::total_cmp);
    let half = values.len() / 2;
    match values.len() {
        0 => None,
        len if len % 2 == 1 => Some(values[half]),
        _ => Some(f64::midpoint(values[half - 1], values[half])),
    }
}

/// Formats a whole number with thousands separators.
fn count(value: f64) -> String {
    let digits = format!("{value:.0}");
    let mut out = String::new();
    for (position, digit) in digits.chars().enumerate() {
        if position > 0 && (digits.len() - position).is_multiple_of(3) {
            out.push(',');
        }
        out.push(digit);
    }
    out
}

/// Formats a number with about three significant digits.
fn digits(value: f64) -> String {
    match value {
        value if value >= 100.0 => count(value),
        value if value >= 10.0 => format!("{value:.1}"),
        value if value >= 0.1 || value == 0.0 => format!("{value:.2}"),
        value => format!("{value:.3}"),
    }
}
