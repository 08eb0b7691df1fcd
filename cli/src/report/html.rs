//! A report as one page, without scripts and outside resources.

use std::fmt::Write as _;

use samestep_sim::command::{COLOURS, escape_html};

use super::{Cause, Report, headline};
use crate::terminal::{counted, printable};

impl Report {
    pub(super) fn html(&self) -> String {
        let (verdict, rest) = self.conclusion();
        let (project, rest) = (escaped(&self.project), escaped(&rest));
        let mut page =
            format!("{HEAD}<title>{project}: {verdict}</title>\n<style>{COLOURS}{STYLE}</style>\n");
        let _ = writeln!(
            page,
            r#"<h1>{project} <b class="{}">{verdict}</b></h1><p>{rest}</p>"#,
            verdict.to_lowercase()
        );
        let abandoned = self.entries().skip(self.causes.len()).map(|(runs, headline, command)| {
            format!(
                "<article><h3>{}</h3><p>{} · <code>{}</code></p></article>",
                escaped(&headline),
                counted(runs, "run"),
                escaped(&command)
            )
        });
        let properties = self
            .properties
            .iter()
            .map(|it| vec![it.name.clone(), it.kind.clone(), format!("{:?}", it.status).to_lowercase()]);
        let checks = self.evidence.checks().into_iter().map(|(name, runs)| {
            vec![name, "check".to_owned(), format!("succeeded in {}", counted(runs, "run"))]
        });
        let head = ["", "kind", "result"].map(str::to_owned).to_vec();
        let notes: Vec<String> =
            self.lines(|_| true).iter().map(|line| format!("<p>{}</p>", escaped(line))).collect();
        let sections = [
            ("Causes", self.causes.iter().map(|cause| article(cause, self.unit())).collect()),
            ("Abandoned runs", abandoned.collect()),
            ("Would a longer search pay?", self.plots()),
            ("Properties", table(&[head].into_iter().chain(checks).chain(properties).collect::<Vec<_>>())),
            (
                if self.crash.is_some() { "Faults" } else { "Runs in which each kind of fault acted" },
                table(&self.fault_table()),
            ),
            ("Notes", notes.concat()),
        ];
        for (heading, body) in sections.iter().filter(|(_, body)| !body.is_empty()) {
            let _ = writeln!(page, "<section><h2>{heading}</h2>\n{body}</section>");
        }
        page + "</html>\n"
    }
}

fn article(cause: &Cause, unit: &str) -> String {
    let links = cause.directory_from_report.as_deref().map(|directory| {
        let encode = |byte: u8| {
            if byte.is_ascii_alphanumeric() || b"/.-_".contains(&byte) {
                char::from(byte).to_string()
            } else {
                format!("%{byte:02X}")
            }
        };
        let url: String = directory.bytes().map(encode).collect();
        let timeline =
            cause.crash.is_none().then(|| format!(r#" · <a href="{url}/timeline.html">timeline</a>"#));
        format!(r#"{} · <a href="{url}/report.txt">report</a>"#, timeline.unwrap_or_default())
    });
    let [title, command, story] =
        [&headline(&cause.message), &cause.command, &cause.story].map(|it| escaped(it));
    let (runs, links) = (counted(cause.runs, unit), links.unwrap_or_default());
    format!(
        "<article><h3>{title}</h3><p>{runs} · <code>{command}</code>{links}</p><pre>{story}</pre></article>\n"
    )
}

/// The first row is the head. Empty if there is no other.
fn table(rows: &[Vec<String>]) -> String {
    let mut html = String::new();
    for (index, row) in rows.iter().enumerate() {
        let tag = if index == 0 { "th" } else { "td" };
        html += "<tr>";
        for cell in row {
            let class = match cell.as_str() {
                "failed" => " class=failed",
                "unreached" => " class=inconclusive",
                "0" => " class=none",
                _ => "",
            };
            let _ = write!(html, "<{tag}{class}>{}</{tag}>", escaped(cell));
        }
        html += "</tr>\n";
    }
    if rows.len() < 2 { String::new() } else { format!("<table>{html}</table>") }
}

fn escaped(text: &str) -> String {
    escape_html(&printable(text))
}

const HEAD: &str = r#"<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
"#;
const STYLE: &str = include_str!("page.css");
