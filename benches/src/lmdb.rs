//! Measures event logs in LMDB: a walk compared with LMDB's own library and with heed, and the cost of the other steps
//! of a replay.

use std::fs;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use clap::{Args, ValueEnum};
use samestep_bench_harness::{rounds, stats, table, usage};
use samestep_lmdb_replay::lock::{self, ProcessIds};
use samestep_lmdb_replay::machine::{Budget, NockMachine};
use samestep_lmdb_replay::vere::StoredEvent;
use samestep_lmdb_replay::{EpochLog, EpochWriter, Index, Layout, Machine, WriteOptions};
use samestep_noun::{Atom, Noun, Skimmer};
use serde_json::{Value, json};

use crate::{Result, disk, mapped};

/// Settings of the measurement.
#[derive(Args, Debug)]
pub(crate) struct LmdbArgs {
    /// Number of rounds. Figures are medians over them. Default: 5, with --quick 1.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: Option<u32>,
    /// Use tiny sizes and one round, to check that everything still runs. The figures mean nothing.
    #[arg(long)]
    quick: bool,
    /// Directory for the logs. A subdirectory is created and removed afterwards. Needs 1 GiB. Default: target/ of this
    /// workspace.
    #[arg(long)]
    dir: Option<PathBuf>,
    /// Add a packet of this many bytes to each event. The log then has fewer events, and at most about 250 MB.
    #[arg(long, default_value_t = 0)]
    packet_bytes: usize,
}

/// One measurement, in this process.
#[derive(Args, Debug)]
pub(crate) struct LmdbOneArgs {
    /// The measurement to run.
    #[arg(long = "what")]
    measurement: Measurement,
    /// The directory that `lmdb` prepared.
    #[arg(long)]
    dir: PathBuf,
}

/// The measurements, in table order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Measurement {
    /// LMDB's own cursor, on a mapped file.
    CLoop,
    /// heed's iterator, on a mapped file.
    Heed,
    /// Our reader, which maps nothing and checks every page.
    Walk,
    /// Plain reads of the whole file, which are the limit of a reader without a map.
    Read,
    /// Our reader on a tenth of the events, to show whether memory depends on the length of the log.
    WalkTenth,
    /// Our reader, with each value cued and the mug of each job computed.
    Verify,
    /// Our reader, with the noun of each job checked as `verify` does.
    Skim,
    /// Cue the jams of the first 100,000 events.
    Cue,
    /// Jam the nouns of the first 100,000 events.
    Jam,
    /// Run events through the counting kernel on the reference Nock machine.
    Nock,
    /// Open a log of 1,000 epochs.
    Open,
}

const MEASUREMENTS: [Measurement; 11] = [
    Measurement::CLoop,
    Measurement::Heed,
    Measurement::Walk,
    Measurement::Read,
    Measurement::WalkTenth,
    Measurement::Verify,
    Measurement::Skim,
    Measurement::Cue,
    Measurement::Jam,
    Measurement::Nock,
    Measurement::Open,
];

pub(crate) fn run(args: &LmdbArgs) -> Result<()> {
    let scratch = disk::scratch(args.dir.as_deref())?;
    let events =
        if args.quick { 2_000 } else { 1_000_000.min(240_000_000 / args.packet_bytes.max(1) as u64) };
    prepare(scratch.path(), events, if args.quick { 20 } else { 1_000 }, args.packet_bytes)?;
    let rounds = args.rounds.unwrap_or(if args.quick { 1 } else { 5 });
    print(&rounds::run(rounds as usize, &MEASUREMENTS, |_, measurement| {
        measure(*measurement, scratch.path())
    })?)
}

/// Runs one measurement and prints its figures as one line of JSON.
pub(crate) fn run_one(args: &LmdbOneArgs) -> Result<()> {
    let large = args.dir.join("large");
    let mut totals = Totals::default();
    let (started, measurement) = (Instant::now(), args.measurement);
    let took = match measurement {
        Measurement::CLoop => {
            mapped::walk(&large.join("0i0"), |value| totals.take(value))?;
            started.elapsed()
        }
        Measurement::Heed => {
            mapped::walk_by_heed(&large.join("0i0"), |value| totals.take(value))?;
            started.elapsed()
        }
        Measurement::Walk | Measurement::WalkTenth => {
            let root = if measurement == Measurement::Walk { large } else { args.dir.join("tenth") };
            walk(&root, |value| {
                totals.take(value);
                Ok(())
            })?;
            started.elapsed()
        }
        Measurement::Read => {
            let (mut file, mut memory) = (fs::File::open(large.join("0i0/data.mdb"))?, vec![0; 260 << 10]);
            let start = memory.as_ptr().align_offset(4096);
            while let count @ 1.. = file.read(&mut memory[start..][..256 << 10])? {
                totals.bytes += count as u64;
            }
            started.elapsed()
        }
        Measurement::Verify => {
            walk(&large, |value| {
                let event = StoredEvent::decode(value)?;
                totals.take(value);
                totals.sum = totals.sum.wrapping_add(Noun::cue(event.jam)?.mug().into());
                Ok(())
            })?;
            started.elapsed()
        }
        Measurement::Skim => {
            let mut skimmer = Skimmer::default();
            walk(&large, |value| {
                totals.take(value);
                skimmer.first_of_tuple(StoredEvent::decode(value)?.jam, 4).ok_or("an event is no job")?;
                Ok(())
            })?;
            started.elapsed()
        }
        Measurement::Cue | Measurement::Jam => nouns(&large, measurement, &mut totals)?,
        Measurement::Nock => nock(&mut totals)?,
        Measurement::Open => {
            let log = EpochLog::open(&args.dir.join("epochs"), Layout::VERE)?;
            totals.events = log.epochs().len() as u64;
            started.elapsed()
        }
    };
    let peak_kib = usage::memory_kib("VmHWM").unwrap_or(0);
    println!(
        "{}",
        json!({
            "seconds": took.as_secs_f64(),
            "events": totals.events,
            "bytes": totals.bytes,
            "sum": totals.sum,
            "peak_kib": peak_kib,
        })
    );
    Ok(())
}

/// Totals over the values read. Printing them keeps the compiler from removing the work, and shows whether walks agree.
#[derive(Debug, Default)]
struct Totals {
    events: u64,
    bytes: u64,
    sum: u64,
}

impl Totals {
    /// Adds a value: its length, and its first and last byte.
    fn take(&mut self, value: &[u8]) {
        self.events += 1;
        self.bytes += value.len() as u64;
        let ends = [value.first(), value.last()].map(|byte| u64::from(*byte.unwrap_or(&0)));
        self.sum = self.sum.wrapping_mul(31).wrapping_add(ends[0] + 256 * ends[1]);
    }
}

fn prepare(dir: &Path, events: u64, epochs: u64, packet_bytes: usize) -> Result<()> {
    let large = dir.join("large");
    write(&large, 0, events, packet_bytes)?;
    write(&dir.join("tenth"), 0, events / 10, packet_bytes)?;
    for number in 0..epochs {
        write(&dir.join("epochs"), number, number + 1, 0)?;
    }
    Ok(())
}

/// Writes an epoch with the events from `number + 1` to `last`.
fn write(root: &Path, number: u64, last: u64, packet_bytes: usize) -> Result<()> {
    let dir = root.join(Layout::VERE.epoch_name(number));
    fs::create_dir_all(&dir)?;
    let guard = lock::write(&root.join(".lock"), ProcessIds::Honour)?;
    let options = WriteOptions { map_bytes: 1 << 32 };
    let mut writer = EpochWriter::create(&dir, number, Layout::VERE, options, &guard)?;
    let packet = Noun::cord(&"p".repeat(packet_bytes));
    let numbers: Vec<u64> = (number + 1..=last).collect();
    for batch in numbers.chunks(10_000) {
        let values =
            batch.iter().map(|number| StoredEvent { mug: 1, jam: &job(*number, &packet).jam() }.encode());
        writer.append(values.collect::<Vec<_>>())?;
    }
    Ok(())
}

/// Makes an event like those of a real ship: a date, a wire, and a card with some data.
fn job(number: u64, packet: &Noun) -> Noun {
    let date = Atom::from_u128(
        u128::from((1 << 63) + number) << 64 | u128::from(number.wrapping_mul(0x9e37_79b9_7f4a_7c15)),
    );
    let wire = Noun::list(["g", "talk", "poke", "hall"]);
    let data: Vec<u64> = (0..number % 16).map(|item| item.wrapping_mul(number) & 0xffff).collect();
    Noun::from((Noun::from(date), wire, Noun::cord("helm-hi"), packet.clone(), Noun::list(data)))
}

fn walk(dir: &Path, mut seen: impl FnMut(&[u8]) -> Result<()>) -> Result<()> {
    let log = EpochLog::open(dir, Layout::VERE)?;
    let mut reader = log.reader(Index::new(1))?;
    while let Some(event) = reader.next_event()? {
        seen(event.value)?;
    }
    Ok(())
}

/// Cues the jams of the first 100,000 events, or jams their nouns. Reading the log and preparing the input are not
/// timed.
fn nouns(dir: &Path, measurement: Measurement, totals: &mut Totals) -> Result<Duration> {
    let mut jams = Vec::new();
    walk(dir, |value| {
        if jams.len() < 100_000 {
            jams.push(StoredEvent::decode(value)?.jam.to_vec());
        }
        Ok(())
    })?;
    let cued = |jam: &Vec<u8>| Noun::cue(jam);
    if measurement == Measurement::Cue {
        let started = Instant::now();
        for jam in &jams {
            let noun = cued(jam)?;
            totals.events += 1;
            totals.bytes += jam.len() as u64;
            totals.sum += u64::from(noun.is_cell());
        }
        return Ok(started.elapsed());
    }
    let nouns = jams.iter().map(cued).collect::<Result<Vec<_>, _>>()?;
    let started = Instant::now();
    for noun in &nouns {
        totals.take(&noun.jam());
    }
    Ok(started.elapsed())
}

/// Boots the counting kernel with its two boot events, then pokes it. Only the pokes are timed.
fn nock(totals: &mut Totals) -> Result<Duration> {
    let text = include_str!("../../crates/lmdb-replay/tests/data/count-kernel.txt");
    let unhex = |digits: &str| -> Result<Vec<u8>> {
        let byte = |at| Ok(u8::from_str_radix(&digits[at..at + 2], 16)?);
        (0..digits.len()).step_by(2).map(byte).collect()
    };
    let lines = text.lines().filter(|line| !line.starts_with('#'));
    let jams: Vec<Vec<u8>> =
        lines.map(|line| unhex(line.rsplit(' ').next().unwrap_or(line))).collect::<Result<_>>()?;
    let mut machine = NockMachine::new(Budget::default());
    machine.boot(&jams[..2])?;
    let started = Instant::now();
    for number in 3..=3_000 {
        let jam = &jams[2 + number % (jams.len() - 2)];
        machine.poke(number as u64, jam)?;
        totals.take(jam);
        totals.sum = totals.sum.wrapping_add(machine.mug().into());
    }
    Ok(started.elapsed())
}

/// Runs one measurement in its own process.
fn measure(measurement: Measurement, dir: &Path) -> Result<Value> {
    let name = measurement.to_possible_value().ok_or("every measurement has a name")?;
    let mut command = Command::new(std::env::current_exe()?);
    command.args(["lmdb-one", "--what", name.get_name(), "--dir"]).arg(dir);
    Ok(serde_json::from_str(&rounds::last_line(name.get_name(), &mut command)?)?)
}

/// Prints the table. Fails if the walks did not read the same bytes.
fn print(figures: &[Vec<Value>]) -> Result<()> {
    let number = |value: &Value, key: &str| value[key].as_f64().unwrap_or(f64::NAN);
    let values = |rounds: &[Value], key| rounds.iter().map(|round| number(round, key)).collect::<Vec<_>>();
    table::header(["", "events", "seconds", "events/s", "MB/s", "to the C loop", "peak MiB"]);
    for (measurement, rounds) in MEASUREMENTS.iter().zip(figures) {
        let seconds = stats::median(values(rounds, "seconds")).ok_or("no rounds")?;
        let ratio = stats::median_ratio(values(&figures[0], "seconds"), values(rounds, "seconds"));
        let (events, bytes) = (number(&rounds[0], "events"), number(&rounds[0], "bytes"));
        let peak = stats::median(values(rounds, "peak_kib")).ok_or("no rounds")? / 1024.0;
        let is_walk = matches!(
            measurement,
            Measurement::CLoop
                | Measurement::Heed
                | Measurement::Walk
                | Measurement::Read
                | Measurement::Verify
        );
        let ratio = table::fixed(ratio.filter(|_| is_walk), 2);
        println!(
            "| {measurement:?} | {events} | {seconds:.4} | {:.0} | {:.0} | {ratio} | {peak:.1} |",
            events / seconds,
            bytes / seconds / 1e6
        );
    }
    let same = |measurement: usize| figures[measurement][0]["sum"] == figures[0][0]["sum"];
    if same(1) && same(2) { Ok(()) } else { Err("the three walks did not read the same bytes".into()) }
}
