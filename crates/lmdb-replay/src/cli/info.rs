//! `info` and `epochs`.

use std::io::Write;
use std::path::{Path, PathBuf};

use samestep_lmdb_log::Layout;
use serde_json::{Value, json};

use super::play::chain;
use super::{
    Failed, Outcome, Output, PierArgs, counted, human_bytes, of_open, of_read, print_json, print_message,
    survey_of, text_of,
};
use crate::vere::versions::{has_unknown_format, newer_disk_version, other_platform};
use crate::vere::{
    DataError, DataSurvey, DiskVersion, EpochSurvey, Pier, SnapshotFiles, Survey, TextFile, ship_name,
};

#[derive(Debug, clap::Args)]
pub(super) struct Args {
    #[command(flatten)]
    pier: PierArgs,
}

pub(super) fn run(args: &Args) -> Result<Outcome, Failed> {
    let pier = args.pier.open_for_inspection()?;
    let survey = survey_of(&pier)?;
    let (unreadable, outcome) = report_unreadable(&pier, &survey);
    let identity = survey.identity();
    if args.pier.json {
        print_json(&json!({
            "disk_version": disk_number(&pier),
            "who": identity.map(|identity| identity.who.to_string()),
            "ship": identity.map(|identity| ship_name(identity.who)),
            "fake": identity.map(|identity| identity.is_fake),
            "life": identity.map(|identity| identity.life),
            "first": survey.first(),
            "last": survey.last(),
            "snapshot": snapshot_json(&survey.snapshot),
            "epochs": survey.epochs.len(),
            "top": data_json(&survey.top),
            "unreadable": unreadable.iter().map(|path| text_of(path)).collect::<Vec<_>>(),
        }))?;
        return Ok(outcome);
    }
    let mut out = Output;
    let or_unknown = |text: Option<String>| text.unwrap_or_else(|| "unknown".to_owned());
    writeln!(out, "disk      version {}", disk_number(&pier))?;
    writeln!(out, "who       {}", or_unknown(identity.map(|identity| ship_name(identity.who))))?;
    writeln!(out, "fake      {}", or_unknown(identity.map(|identity| identity.is_fake.to_string())))?;
    writeln!(out, "life      {}", or_unknown(identity.map(|identity| identity.life.to_string())))?;
    let events = match (survey.first(), survey.last()) {
        (Some(first), Some(last)) => format!("{first} to {last}"),
        _ => "none".to_owned(),
    };
    if unreadable.is_empty() {
        writeln!(out, "events    {events}")?;
    } else {
        let files = counted(unreadable.len() as u64, "data file");
        writeln!(out, "events    {events}; {files} cannot be read")?;
    }
    writeln!(out, "snapshot  {}", snapshot_text(&survey.snapshot))?;
    writeln!(out, "epochs    {}", survey.epochs.len())?;
    if let Ok(data) = &survey.top {
        writeln!(
            out,
            "lmdb      page size {}, pages {}, last transaction {}, map size {}, file {}",
            data.state.page_bytes,
            data.state.last_page + 1,
            data.state.transaction,
            human_bytes(data.state.map_bytes),
            human_bytes(data.bytes)
        )?;
    }
    Ok(outcome)
}

pub(super) fn run_epochs(args: &Args) -> Result<Outcome, Failed> {
    let pier = args.pier.open_for_inspection()?;
    let survey = survey_of(&pier)?;
    let (_, outcome) = report_unreadable(&pier, &survey);
    if args.pier.json {
        let epochs: Vec<Value> = survey.epochs.iter().map(epoch_json).collect();
        print_json(&json!({ "disk_version": disk_number(&pier), "epochs": epochs }))?;
        return Ok(outcome);
    }
    let mut out = Output;
    writeln!(
        out,
        "{:<16} {:>12} {:>12} {:>12}  {:<5} {:<8} snapshot",
        "epoch", "first", "last", "bytes", "epoc", "vere"
    )?;
    for epoch in &survey.epochs {
        let data = epoch.data.as_ref().ok();
        let bounds = data.and_then(|data| data.bounds);
        let number = |number: Option<u64>| number.map_or_else(|| "-".to_owned(), |number| number.to_string());
        let unread = || match other_platform(&epoch.path) {
            Some(_) => "foreign",
            None if is_of_newer_version(&pier, &epoch.path) => "newer",
            None => "corrupt",
        };
        writeln!(
            out,
            "{:<16} {:>12} {:>12} {:>12}  {:<5} {:<8} {}",
            epoch.name,
            number(bounds.map(|(first, _)| first)),
            number(bounds.map(|(_, last)| last)),
            data.map_or_else(|| unread().to_owned(), |data| human_bytes(data.bytes)),
            printable(&epoch.epoc),
            printable(&epoch.vere),
            snapshot_text(&epoch.snapshot),
        )?;
    }
    Ok(outcome)
}

/// The text of a file. Control characters are escaped, because the pier may come from another person.
fn printable(file: &TextFile) -> String {
    file.text().map_or_else(|| "?".to_owned(), |text| text.escape_debug().to_string())
}

/// Prints the error of each data file of the log that cannot be read. Returns the paths of these files and the exit
/// code.
fn report_unreadable(pier: &Pier, survey: &Survey) -> (Vec<PathBuf>, Outcome) {
    // Beside a flat log, epochs are those of an unfinished migration.
    let epochs = survey.epochs.iter().filter(|_| survey.disk == DiskVersion::Epochs);
    let files = epochs.map(|epoch| (epoch.path.clone(), &epoch.data)).chain([(pier.log_dir(), &survey.top)]);
    let (mut unreadable, mut outcome) = (Vec::new(), Outcome::Sound);
    for (dir, data) in files {
        let Err(error) = data else { continue };
        if is_of_newer_version(pier, &dir) {
            continue;
        }
        let path = dir.join(Layout::VERE.data_file);
        print_message(format_args!("{}: {}", path.display(), chain(error)));
        unreadable.push(path);
        // An error of the disk is more urgent than corruption.
        if outcome != Outcome::Disk {
            outcome = match error {
                DataError::Open(error) => of_open(error),
                DataError::Read(error) => of_read(error),
            };
        }
    }
    (unreadable, outcome)
}

/// Whether the log, or its directory `dir`, has a newer version. Such a directory may need no data file.
fn is_of_newer_version(pier: &Pier, dir: &Path) -> bool {
    has_unknown_format(dir) || has_unknown_format(&pier.log_dir())
}

fn disk_number(pier: &Pier) -> u64 {
    match pier.disk_version() {
        DiskVersion::Flat => 1,
        DiskVersion::Migrating => 2,
        DiskVersion::Epochs => newer_disk_version(&pier.log_dir()).unwrap_or(3),
    }
}

fn snapshot_text(snapshot: &SnapshotFiles) -> String {
    if snapshot.files.is_empty() {
        return "none".to_owned();
    }
    let bytes = human_bytes(snapshot.files.iter().map(|(_, bytes)| bytes).sum());
    let event =
        snapshot.event.map_or_else(|| "of an unknown event".to_owned(), |event| format!("of event {event}"));
    let state = if snapshot.has_patch() { ", half saved" } else { "" };
    format!("{event}, {bytes}{state}")
}

fn snapshot_json(snapshot: &SnapshotFiles) -> Value {
    json!({
        "event": snapshot.event,
        "is_whole": snapshot.is_whole(),
        "has_patch": snapshot.has_patch(),
        "files": snapshot.files.iter().map(|(name, bytes)| json!({ "name": name, "bytes": bytes })).collect::<Vec<_>>(),
    })
}

fn epoch_json(epoch: &EpochSurvey) -> Value {
    json!({
        "name": epoch.name,
        "number": epoch.number,
        "path": text_of(&epoch.path),
        "epoc": epoch.epoc.text(),
        "vere": epoch.vere.text(),
        "data": data_json(&epoch.data),
        "snapshot": snapshot_json(&epoch.snapshot),
    })
}

fn data_json(data: &Result<DataSurvey, DataError>) -> Value {
    match data {
        Ok(data) => json!({
            "bytes": data.bytes,
            "page_bytes": data.state.page_bytes,
            "pages": data.state.last_page + 1,
            "transaction": data.state.transaction,
            "map_bytes": data.state.map_bytes,
            "events": data.entries,
            "first": data.bounds.map(|(first, _)| first),
            "last": data.bounds.map(|(_, last)| last),
            "version": data.meta.version,
            "who": data.meta.who.map(|who| who.to_string()),
            "fake": data.meta.is_fake,
            "life": data.meta.life,
        }),
        Err(error) => json!({ "error": error.to_string() }),
    }
}
