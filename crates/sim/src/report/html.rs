//! Formats a timeline as a self-contained HTML page.

use samestep_secrets::{Masked, mask};
use serde_json::{Value, json};

use crate::report::Timeline;
use crate::report::mark::{Kind, Mark};
use crate::report::output::readable;

/// Implements [`Timeline::to_html`].
pub(super) fn page(timeline: &Timeline) -> Masked {
    let mut marks = timeline.marks();
    let total = marks.len();
    marks.retain(|mark| mark.kind != Kind::Timer && mark.text != "polled");
    let left_out = marks.len().saturating_sub(MARKS_MAX);
    drop_oldest(&mut marks, left_out, timeline);
    let data = json!({
        "title": timeline.title,
        "seed": timeline.seed.to_string(),
        "end": timeline.end.as_nanos(),
        "lanes": lanes(timeline),
        "kinds": Kind::ALL.map(Kind::name),
        "total": total,
        "leftOut": left_out,
        "story": timeline.story.iter().map(|entry| entry.to_json(&timeline.nodes)).collect::<Vec<_>>(),
        "calls": timeline.cited_calls,
        "marks": marks.iter().map(row).collect::<Vec<_>>(),
    });
    let data = Masked::compact_json(data, &["seed", "kinds", "kind"]);
    let title = Masked::markup(&escaped(&mask(&timeline.title)));
    // The parts are filled in from the start to the end of the page, so that inserted text is never searched for marks.
    let parts = [
        ("{{TITLE}}", title.clone()),
        ("{{STYLE}}", Masked::literal(STYLE)),
        ("{{TITLE}}", title),
        ("{{CORRELATED}}", correlated(timeline)),
        ("{{DATA}}", data),
        ("{{SCRIPT}}", Masked::literal(SCRIPT)),
    ];
    let mut page = Vec::new();
    let mut rest = PAGE;
    for (mark, part) in parts {
        let (before, after) = rest.split_once(mark).expect("`page.html` must contain each placeholder");
        page.extend([Masked::literal(before), part]);
        rest = after;
    }
    page.into_iter().chain([Masked::literal(rest)]).collect()
}

/// Empty unless the search has ranked the code.
fn correlated(timeline: &Timeline) -> Masked {
    let items = timeline.correlated.iter().map(|line| ["<li>", &escaped(&mask(line)), "</li>"].concat());
    let items: String = items.collect();
    if items.is_empty() {
        return Masked::literal("");
    }
    Masked::markup(&format!(
        r#"<details id="correlated" open><summary>Code that is correlated with this failure</summary><ol>{items}</ol></details>"#
    ))
}

/// Removes `count` marks: the oldest ones of the frequent kinds, and then the oldest lines of output. Cited calls stay.
fn drop_oldest(marks: &mut Vec<Mark>, mut count: usize, timeline: &Timeline) {
    for kept in [&[Kind::Check, Kind::Node, Kind::Output][..], &[Kind::Check, Kind::Node], &[]] {
        marks.retain(|mark| {
            let is_dropped =
                count > 0 && !kept.contains(&mark.kind) && !timeline.cited_calls.contains_key(&mark.number);
            count -= usize::from(is_dropped);
            !is_dropped
        });
    }
}

/// The lane of the test itself, then one lane per node.
fn lanes(timeline: &Timeline) -> Vec<&str> {
    [timeline.node_name(None)].into_iter().chain(timeline.nodes.iter().map(String::as_str)).collect()
}

/// The columns: number, time in nanoseconds, lane, kind, text, task, message.
fn row(mark: &Mark) -> Value {
    let lane = mark.node.map_or(0, |node| node.0 + 1);
    let task = mark.task.map(|task| task.0);
    let text = match (mark.kind, mark.text.split_once(": ")) {
        (Kind::Output, Some((_, output))) => readable(output),
        _ => mark.text.clone(),
    };
    json!([mark.number, mark.time.as_nanos(), lane, mark.kind as u8, text, task, mark.message])
}

/// `text` for an element, or for an attribute in double quotes.
pub fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

const PAGE: &str = include_str!("page.html");
/// The variables of CSS that all pages use.
pub const COLOURS: &str = include_str!("colours.css");
const STYLE: &str = concat!(include_str!("colours.css"), include_str!("page.css"));
const SCRIPT: &str = include_str!("page.js");
/// Maximum number of events on the page. More would make it slow.
const MARKS_MAX: usize = 100_000;
