//! Two transcripts side by side, with the first difference in view.

use std::fmt::Write as _;

use crate::report::WRITES;
use crate::report::html::Escaped;
use crate::verdict::Divergence;
use crate::verdict::compare::visible_ranges;

/// Writes both transcripts as one table, so that they scroll together. Omits lines far from the difference, and shows
/// their number.
pub(crate) fn write_sides(divergence: &Divergence, lane: &str, page: &mut String) {
    let Divergence { first, second, difference, rest_count, .. } = divergence;
    let sides = [&first.text, &second.text].map(|text| text.split_terminator('\n').collect::<Vec<_>>());
    let line_count = sides.iter().map(Vec::len).max().unwrap_or_default();
    let marked = difference.line_number;
    let start = marked.saturating_sub(LINES_BEFORE).max(1);
    let is_simulated = divergence.simulated().is_some();
    let rest = if is_simulated {
        String::new()
    } else {
        format!(" {rest_count} more runs match neither transcript.")
    };
    let end = line_count.max(marked).min(marked + LINES_AFTER);
    write!(
        page,
        "<p>The first difference is in line {marked}.{rest}</p>\n\
         <div class=\"scroll tall\" tabindex=\"0\" role=\"region\" aria-label=\"both transcripts of {}\">\n\
         <table class=\"sides\">\n<colgroup><col class=\"at\"><col><col></colgroup>\n<thead><tr>\
         <th scope=\"col\">Line</th>",
        Escaped(lane)
    )
    .expect(WRITES);
    for group in [first, second] {
        let runs = if is_simulated { "simulated".to_owned() } else { format!("{} runs", group.run_count) };
        write!(page, "<th scope=\"col\">Iteration {} ({runs})</th>", group.variation).expect(WRITES);
    }
    page.push_str("</tr></thead>\n<tbody>\n");
    write_gap(start - 1, "equal lines above", page);
    for number in start..=end {
        let class = if number == marked { " class=\"first\"" } else { "" };
        let label = if number == marked { "<span class=\"hidden\">first difference, </span>" } else { "" };
        write!(page, "<tr{class}><th scope=\"row\">{label}{number}</th>").expect(WRITES);
        for lines in &sides {
            let column = (number == marked).then_some(difference.column_bytes);
            write_line(lines.get(number - 1).copied(), column, page);
        }
        page.push_str("</tr>\n");
    }
    write_gap(line_count.saturating_sub(end), "further lines", page);
    page.push_str("</tbody>\n</table>\n</div>\n");
}

fn write_gap(count: usize, what: &str, page: &mut String) {
    if count > 0 {
        writeln!(
            page,
            "<tr><th scope=\"row\">..</th><td colspan=\"2\" class=\"none\">{count} {what}</td></tr>"
        )
        .expect(WRITES);
    }
}

/// Writes one line of one side. `column` is the index of its first different byte.
fn write_line(line: Option<&str>, column: Option<usize>, page: &mut String) {
    let Some(line) = line else {
        page.push_str("<td class=\"none\">(the transcript ends here)</td>");
        return;
    };
    let note = |count: usize| if count > 0 { format!("[{count} bytes]") } else { String::new() };
    let column = column.map(|column| line.floor_char_boundary(column));
    let mut written = 0;
    page.push_str("<td>");
    for range in visible_ranges(line, column.unwrap_or(0), LINE_BYTES_MAX) {
        let marked = column.filter(|column| (range.start..=range.end).contains(column));
        let equal = Escaped(&line[range.start..marked.unwrap_or(range.end)]);
        write!(page, "{}{equal}", note(range.start - written)).expect(WRITES);
        if let Some(start) = marked {
            write!(page, "<mark>{}</mark>", Escaped(&line[start..range.end])).expect(WRITES);
        }
        written = range.end;
    }
    write!(page, "{}</td>", note(line.len() - written)).expect(WRITES);
}

/// The kept files are complete. A page with a million rows would be too slow to open.
const LINES_BEFORE: usize = 1000;
const LINES_AFTER: usize = 1000;
const LINE_BYTES_MAX: usize = 4000;
