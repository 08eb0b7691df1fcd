//! A report as one page, without scripts and outside resources.

use std::fmt::Write as _;

use samestep_sim::command::{COLOURS, Effect, Ranking, escape_html};

use super::{Cause, CrashSummary, Report, headline};
use crate::terminal::{counted, printable};

impl Report {
    pub(super) fn html(&self) -> String {
        let (verdict, mut rest) = self.conclusion();
        rest.extend((self.has_failed() && self.crash.is_none()).then_some(" failed"));
        let (project, rest) = (escaped(&self.project), escaped(&rest));
        let mut page =
            format!("{HEAD}<title>{project}: {verdict}</title>\n<style>{COLOURS}{STYLE}</style>\n");
        let _ = writeln!(
            page,
            r#"<h1>{project} <b class="{}">{verdict}</b></h1><p>{rest}</p><p class=none>searched on {}</p>"#,
            verdict.to_lowercase(),
            escaped(&self.date)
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
        let images = self.images.iter().map(|(name, id)| vec![name.clone(), id.clone()]);
        let images = [vec![String::new(), "id".to_owned()]].into_iter().chain(images);
        let outage = self.outage_text().map(|line| format!("<p>{}</p>", escaped(&line)));
        let sections = [
            ("Test", self.crash.iter().map(crash_test).collect()),
            ("Causes", self.causes.iter().map(|cause| article(cause, self.unit())).collect()),
            ("Abandoned runs", abandoned.collect()),
            ("Notes", notes.concat()),
            ("Properties", table(&[head].into_iter().chain(checks).chain(properties).collect::<Vec<_>>())),
            (
                if self.crash.is_some() { "Faults" } else { "Runs in which each kind of fault acted" },
                table(&self.fault_table()) + &outage.unwrap_or_default() + &self.legend(),
            ),
            (
                "Coverage",
                self.coverage
                    .as_ref()
                    .map_or_default(|_| format!("<pre>{}</pre>", escaped(&self.coverage_text()))),
            ),
            ("Course of the search", self.plots()),
            ("Shards", self.shards_table()),
            ("Images", table(&images.collect::<Vec<_>>())),
        ];
        for (heading, body) in sections.iter().filter(|(_, body)| !body.is_empty()) {
            let _ = writeln!(page, "<section><h2>{heading}</h2>\n{body}</section>");
        }
        page + "</html>\n"
    }

    fn shards_table(&self) -> String {
        let own = self.shard.as_ref().map(|_| self.summary());
        let rows = self.shards.iter().cloned().chain(own).map(|it| {
            let verdict = format!("{:?}", it.verdict).to_lowercase();
            vec![it.shard, it.date, it.master_seed, it.runs.to_string(), it.failed_runs.to_string(), verdict]
        });
        let head = ["", "date", "master seed", "runs", "failed runs", "result"].map(str::to_owned).to_vec();
        table(&[head].into_iter().chain(rows).collect::<Vec<_>>())
    }

    /// Explains the columns of the table of faults.
    fn legend(&self) -> String {
        let shown =
            LEGEND.iter().filter(|(kind, _)| self.faults.values().any(|it| it.contains_key(kind.name())));
        let items: Vec<_> =
            shown.map(|(kind, text)| format!("<dt>{}</dt><dd>{text}</dd>", kind.name())).collect();
        if items.is_empty() || self.is_of_lone_command() {
            String::new()
        } else {
            format!("<dl>{}</dl>", items.concat())
        }
    }
}

/// The command, and the rule for its states.
fn crash_test(crash: &CrashSummary) -> String {
    let command = escaped(&crash.command);
    let check = crash.check.as_ref().map(|check| format!(": <code>{}</code>", escaped(check)));
    let rule = escaped(&crash.rule) + &check.unwrap_or_default();
    format!("<p>Command: <code>{command}</code></p><p>Rule: after each crash, {rule}</p>")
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
    // The story of `crash` begins with its headline.
    let story = cause.story.strip_prefix(&format!("{}\n", cause.message)).unwrap_or(&cause.story);
    let [title, command, story] = [&headline(&cause.message), &cause.command, story].map(escaped);
    let (runs, links) = (counted(cause.runs, unit), links.unwrap_or_default());
    let items = cause
        .correlated
        .iter()
        .flat_map(Ranking::lines)
        .map(|line| ["<li>", &escaped(&line), "</li>"].concat());
    let items: String = items.collect();
    let ranking = if items.is_empty() {
        items
    } else {
        format!("<p>The most correlated functions:</p><ol>{items}</ol>")
    };
    format!(
        "<article><h3>{title}</h3><p>{runs} · <code>{command}</code>{links}</p><pre>{story}</pre>{ranking}</article>\n"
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

const LEGEND: [(Effect, &str); 19] = [
    (Effect::Crash, "The service is killed or loses power, and starts again."),
    (Effect::PowerCut, "A crash that can lose unsynced data."),
    (Effect::ChildKill, "One child process is killed, and its container stays up."),
    (Effect::Restart, "The service gets its stop signal, and starts again."),
    (Effect::Pause, "All processes of the service are frozen for a while."),
    (Effect::Stall, "One thread is delayed at an instruction that touches shared data."),
    (Effect::Partition, "Packets between some services are dropped for a while."),
    (Effect::Network, "Connections are reset, refused or slow, or lookups fail."),
    (Effect::Send, "A connection is reset or delayed, or the sender is killed, during a write."),
    (Effect::Clock, "The clock drifts or jumps, or timers are late."),
    (Effect::Disk, "The disk is slow or hangs, or a read or a write is short."),
    (Effect::FailedSync, "An fsync returns an error."),
    (Effect::FullDisk, "The disk has no space left."),
    (Effect::FlippedBit, "A bit of a stored file changes."),
    (Effect::LostDisk, "The service starts again with the disk of its first start."),
    (Effect::NewAddress, "The service starts again with another IP address."),
    (Effect::OldDisk, "The service starts again with an older copy of its disk."),
    (Effect::WrongClock, "The wall clock is wrong by hours or years."),
    (Effect::SlowDns, "DNS lookups take seconds, or fail."),
];
const HEAD: &str = r#"<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
"#;
const STYLE: &str = include_str!("page.css");
