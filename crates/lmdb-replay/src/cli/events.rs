//! `show` and `dump`.

use std::fmt::Write as _;
use std::io::{self, BufWriter, Write};
use std::ops::ControlFlow;

use samestep_noun::{CueError, Noun};
use serde_json::{Value, json};

use super::play::chain;
use super::walk::{for_each_event, refuse_if_newer};
use super::{Failed, Outcome, PierArgs, print_message, warn_if_newer};
use crate::vere::{Access, Job, Pier, StoredEvent, Survey};
use samestep_lmdb_log::Event;

#[derive(Debug, clap::Args)]
pub(super) struct ShowArgs {
    #[command(flatten)]
    pier: PierArgs,
    /// The event's number.
    number: u64,
}

#[derive(Debug, clap::Args)]
pub(super) struct DumpArgs {
    #[command(flatten)]
    pier: PierArgs,
    /// The first event. Default: the first one of the log. If the log ends earlier, no event is printed.
    #[arg(long)]
    from: Option<u64>,
    /// The last event. Default: the last one of the log.
    #[arg(long)]
    to: Option<u64>,
}

pub(super) fn run_show(args: &ShowArgs) -> Result<Outcome, Failed> {
    let pier = args.pier.open(Access::Read)?;
    warn_if_newer(&pier);
    let life = life(&pier)?;
    let mut reader = pier.corrupt_log()?.reader(args.number.into())?;
    let event = reader.next_event();
    if let Err(error) = &event {
        refuse_if_newer(&pier, error)?;
    }
    let Some(event) = event? else {
        return Err(Failed::Usage(after_end(args.number)));
    };
    let mut out = io::stdout().lock();
    if args.pier.json {
        writeln!(out, "{:#}", event_json(event, life))?;
    } else {
        writeln!(out, "{}", line(event, life))?;
        if let Ok(stored) = StoredEvent::decode(event.value) {
            if let Ok(noun) = Noun::cue(stored.jam) {
                writeln!(out, "noun  {noun}\nmug   {:08x}, of the noun", noun.mug())?;
            }
            writeln!(out, "jam   {}", hex(stored.jam))?;
        }
    }
    Ok(Outcome::Sound)
}

pub(super) fn run_dump(args: &DumpArgs) -> Result<Outcome, Failed> {
    let pier = args.pier.open(Access::Read)?;
    warn_if_newer(&pier);
    let life = life(&pier)?;
    let mut out = BufWriter::new(io::stdout().lock());
    let mut is_after_end = true;
    let outcome = for_each_event(&pier, args.from, &mut |event| {
        is_after_end = false;
        let event = match event {
            Ok(event) if args.to.is_some_and(|to| event.number > to) => return Ok(ControlFlow::Break(())),
            Ok(event) => event,
            Err(error) => {
                // Earlier events must be printed before the error.
                out.flush()?;
                print_message(chain(error));
                return Ok(ControlFlow::Continue(()));
            }
        };
        if args.pier.json {
            writeln!(out, "{}", event_json(event, life))?;
        } else {
            writeln!(out, "{}", line(event, life))?;
        }
        // The next event was not asked for, and may be corrupt.
        let is_last = args.to == Some(event.number);
        Ok(if is_last { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
    })?;
    out.flush()?;
    if let Some(from) = args.from.filter(|_| is_after_end) {
        print_message(after_end(from));
    }
    Ok(outcome)
}

fn after_end(number: u64) -> String {
    format!("event {number} is after the end of the log: `info` shows the last event")
}

/// The number of events that boot the ship. They can be any nouns.
fn life(pier: &Pier) -> Result<u64, Failed> {
    Ok(Survey::of(pier)?.identity().map_or(0, |identity| identity.life.into()))
}

fn line(event: Event<'_>, life: u64) -> String {
    let stored = match StoredEvent::decode(event.value) {
        Ok(stored) => stored,
        Err(error) => return format!("{:>10}  corrupt: {error}", event.number),
    };
    let what = match Noun::cue(stored.jam).map(|noun| Job::of(&noun)) {
        Ok(_) | Err(CueError::MemoryLimit { .. }) if event.number <= life => "boot".to_owned(),
        Ok(Ok(job)) => format!("{}  {} %{}", date(&job), job.wire_text(), job.tag_text()),
        Ok(Err(error)) => error.to_string(),
        // The event may be sound.
        Err(CueError::MemoryLimit { .. }) => "not decoded, because that needs too much memory".to_owned(),
        Err(error) => format!("corrupt: {error}"),
    };
    format!("{:>10}  mug {:08x}  {:>8} bytes  {what}", event.number, stored.mug, event.value.len())
}

fn event_json(event: Event<'_>, life: u64) -> Value {
    let mut object = json!({ "number": event.number, "bytes": event.value.len() });
    let stored = match StoredEvent::decode(event.value) {
        Ok(stored) => stored,
        Err(error) => {
            object["error"] = error.to_string().into();
            object["value_hex"] = hex(event.value).into();
            return object;
        }
    };
    object["mug"] = format!("{:08x}", stored.mug).into();
    match Noun::cue(stored.jam) {
        Ok(noun) => {
            object["noun_mug"] = format!("{:08x}", noun.mug()).into();
            if event.number > life
                && let Ok(job) = Job::of(&noun)
            {
                object["date"] = date(&job).into();
                object["wire"] = job.wire_text().into();
                object["tag"] = job.tag_text().into();
            }
        }
        Err(error) => object["error"] = error.to_string().into(),
    }
    object["jam_hex"] = hex(stored.jam).into();
    object
}

/// The date of a job, to the second.
pub(super) fn date(job: &Job) -> String {
    jiff::Timestamp::from_second(job.unix_seconds())
        .map_or_else(|_| format!("{:#x}", job.now), |date| date.to_string())
}

fn hex(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(2 * bytes.len());
    for byte in bytes {
        // Writing to a string cannot fail.
        let _grown = write!(text, "{byte:02x}");
    }
    text
}
