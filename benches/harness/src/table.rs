//! Prints Markdown tables, and formats their numbers.

use std::fmt::Display;

use crate::stats;

/// Prints the header of a table. The first column is aligned left, and the others right.
pub fn header(titles: impl IntoIterator<Item: Display>) {
    let titles: Vec<_> = titles.into_iter().collect();
    row(&titles);
    println!("|---|{}", "---:|".repeat(titles.len().saturating_sub(1)));
}

/// Prints a row. Bars and line breaks inside a cell become spaces.
pub fn row(cells: impl IntoIterator<Item: Display>) {
    let cells: Vec<_> = cells.into_iter().map(|cell| cell.to_string().replace(['|', '\n'], " ")).collect();
    println!("| {} |", cells.join(" | "));
}

/// Prints a table of named rows, with one cell per title. Columns without any value are left out.
pub fn print(titles: &[&str], rows: &[(String, Vec<Option<String>>)]) {
    let has_value = |column: &usize| rows.iter().any(|(_, cells)| cells[*column].is_some());
    let columns: Vec<usize> = (0..titles.len()).filter(has_value).collect();
    header([""].into_iter().chain(columns.iter().map(|column| titles[*column])));
    for (name, cells) in rows {
        let cells = columns.iter().map(|column| cells[*column].as_deref().unwrap_or_default());
        row([name.as_str()].into_iter().chain(cells));
    }
}

/// Formats a whole number with thousands separators.
pub fn count(value: f64) -> String {
    let digits = format!("{value:.0}");
    let mut text = String::new();
    for (position, digit) in digits.chars().enumerate() {
        if position > 0 && (digits.len() - position).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// Formats a number with about three significant digits.
pub fn digits(value: f64) -> String {
    match value {
        value if value >= 100.0 => count(value),
        value if value >= 10.0 => format!("{value:.1}"),
        value if value >= 0.1 || value == 0.0 => format!("{value:.2}"),
        value => format!("{value:.3}"),
    }
}

/// Formats a number with `decimals` decimals, or as a dash if it is missing.
pub fn fixed(value: Option<f64>, decimals: usize) -> String {
    value.map_or_else(|| "-".to_owned(), |value| format!("{value:.decimals$}"))
}

/// Formats the minimum and the maximum of `values`, each with `format`.
pub fn range(values: impl IntoIterator<Item = f64>, format: fn(f64) -> String) -> Option<String> {
    stats::range(values).map(|(min, max)| format!("{} to {}", format(min), format(max)))
}

#[cfg(test)]
mod tests {
    #[test]
    fn digits_depend_on_magnitude() {
        let formatted = [1_234_567.8, 123.4, 12.34, 1.234, 0.0123].map(super::digits);
        assert_eq!(formatted, ["1,234,568", "123", "12.3", "1.23", "0.012"]);
    }
}
