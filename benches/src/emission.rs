//! Measures the outbox: event throughput, memory per pending event, idle ticks and snapshots. Also compares canonical
//! lines with a copy and a hash of the same bytes.
//!
//! Everything runs in memory on one thread, so no row waits for a disk or a network. Each row checks its output.

use std::hint::black_box;
use std::time::Duration;

use clap::Args;
use samestep_bench_harness::table::count;
use samestep_bench_harness::usage::{memory_kib, thread_cpu_time};
use samestep_emission::{
    Applied, Change, ClientId, Delivery, DeliveryKind, Emission, Epoch, Fingerprint, Index, Limits,
    LineVersion, NodeId, Numbering, Outbox, Output, OverflowPolicy, Position, Reconnect, Relay, RelayOptions,
    Seq, SubscriptionId, Target, Term, Tick, Token, TranscriptWriter,
};
use xxhash_rust::xxh64::Xxh64;

use crate::Result;

/// Settings of the measurement.
#[derive(Args, Debug)]
pub(crate) struct EmissionArgs {
    /// Rows to run, by the beginning of their names. Default: all.
    #[arg(long, value_delimiter = ',')]
    rows: Vec<String>,
    /// Number of rounds. The fastest one counts, because the speed of a shared machine changes. Default: 20, with
    /// --quick 1.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: Option<u32>,
    /// Use tiny sizes and one round, to check that everything still runs. The figures mean nothing.
    #[arg(long)]
    quick: bool,
}

pub(crate) fn run(args: &EmissionArgs) -> Result<()> {
    let rounds = args.rounds.unwrap_or(if args.quick { 1 } else { 20 });
    let size = if args.quick { 100 } else { 1 };
    let wanted = |name: &str| args.rows.is_empty() || args.rows.iter().any(|row| name.starts_with(row));
    println!("| | |\n|---|---:|");
    for subscriptions in [1, 16, 256, 10_000] {
        let name = format!("flow/subscriptions={subscriptions}");
        if wanted(&name) {
            let per_s = fastest(rounds, || flow(subscriptions, 1_000_000 / size))?;
            println!("| {name}: append, apply, deliver, acknowledge | {} events/s |", count(per_s));
        }
    }
    for subscriptions in [1, 10, 100, 1_000, 10_000] {
        let name = format!("fan-out/subscriptions={subscriptions}");
        if wanted(&name) {
            let per_s = fastest(rounds, || fan_out(subscriptions, 1_000_000 / size))?;
            println!(
                "| {name}: one event to all, delivered and acknowledged | {} deliveries/s |",
                count(per_s)
            );
        }
    }
    if wanted("memory") {
        for bytes in [0, 16, 64] {
            let per_entry = memory(bytes, 1_000_000 / size)?;
            println!("| memory/payload={bytes}: resident per pending event | {per_entry:.0} B |");
        }
    }
    for subscriptions in [10, 1_000, 100_000 / size] {
        let name = format!("idle-tick/subscriptions={subscriptions}");
        if wanted(&name) {
            let per_s = fastest(rounds, || idle_tick(subscriptions, 10_000_000 / size))?;
            println!("| {name} | {:.1} ns |", 1e9 / per_s);
        }
    }
    if wanted("snapshot") {
        let (mut write, mut read) = (0.0_f64, 0.0_f64);
        for _ in 0..rounds {
            let (written, restored) = snapshot(200_000 / size)?;
            (write, read) = (write.max(written), read.max(restored));
        }
        println!("| snapshot/events=200000 payload=64 | {write:.0} MB/s |");
        println!("| restore/events=200000 payload=64 | {read:.0} MB/s |");
    }
    for payload in [16, 64, 256, 1024] {
        for version in [LineVersion::V1, LineVersion::V2] {
            for input in [LineInput::Delivery, LineInput::Emission] {
                let name = format!("lines/{version:?} {input:?} payload={payload}");
                if wanted(&name) {
                    lines(&name, (version, input), payload, (40_000_000 / size) / (payload + 64), rounds)?;
                }
            }
        }
    }
    Ok(())
}

/// Sends events of 16 B round robin over the subscriptions, and returns events per second. Each event is appended as
/// bytes to a log in memory, applied from there, delivered and acknowledged. The acknowledgement is a record of its own
/// and is appended and applied in the same way.
fn flow(subscriptions: u64, events: u64) -> Result<f64> {
    let mut world = World::new(subscriptions, OverflowPolicy::Suspend)?;
    let payload = [7; 16];
    let (mut delivered, mut bytes) = (0_u64, 0_usize);
    let started = CpuTimer::now();
    for at in 0..events {
        let id = world.ids[(at % subscriptions) as usize];
        world.append(&Change::Emit { target: Target::Subscription(id), origin: None, payload: &payload })?;
        let ack = match world.relay.poll(&mut world.outbox, Tick::new(at >> 10)) {
            Some(Output::Deliver(delivery)) => {
                delivered += 1;
                bytes += black_box(delivery.payload).len();
                (delivery.subscription, delivery.seq)
            }
            other => return Err(format!("no delivery: {other:?}").into()),
        };
        let change = world.relay.handle_ack(&world.outbox, ack.0, ack.1)?.ok_or("already acknowledged")?;
        world.append(&change)?;
    }
    let took = started.elapsed_s();
    if delivered != events || bytes as u64 != 16 * events || world.outbox.pending_entries() != 0 {
        return Err(format!("{delivered} of {events} events were delivered").into());
    }
    Ok(events as f64 / took)
}

/// Sends events to the one topic of all subscriptions. Every delivery is acknowledged. Returns deliveries per second.
fn fan_out(subscriptions: u64, deliveries: u64) -> Result<f64> {
    let mut world = World::new(subscriptions, OverflowPolicy::Suspend)?;
    let events = (deliveries / subscriptions).max(1);
    let payload = [7; 16];
    let mut acks = Vec::new();
    let started = CpuTimer::now();
    for at in 0..events {
        let target = Target::Topic(Fingerprint::new(TOPIC));
        world.append(&Change::Emit { target, origin: None, payload: &payload })?;
        acks.clear();
        while let Some(Output::Deliver(delivery)) = world.relay.poll(&mut world.outbox, Tick::new(at)) {
            black_box(delivery.payload);
            acks.push((delivery.subscription, delivery.seq));
        }
        for &(id, seq) in &acks {
            let change = world.relay.handle_ack(&world.outbox, id, seq)?.ok_or("already acknowledged")?;
            world.append(&change)?;
        }
        if acks.len() as u64 != subscriptions {
            return Err(format!("{} of {subscriptions} got the event", acks.len()).into());
        }
    }
    Ok((events * subscriptions) as f64 / started.elapsed_s())
}

/// Returns the resident bytes per pending event, with 16 subscriptions.
fn memory(payload: usize, events: u64) -> Result<f64> {
    let mut world = World::new(16, OverflowPolicy::Suspend)?;
    let payload = vec![7; payload];
    let resident = || memory_kib("VmRSS").ok_or("this system does not report resident memory");
    let before = resident()?;
    for at in 0..events {
        let id = world.ids[(at % 16) as usize];
        world.append(&Change::Emit { target: Target::Subscription(id), origin: None, payload: &payload })?;
        // The log must not count as memory of the outbox.
        world.log.clear();
    }
    let after = resident()?;
    if world.outbox.pending_entries() != events {
        return Err("not all events are pending".into());
    }
    Ok(after.saturating_sub(before) as f64 * 1024.0 / events as f64)
}

/// Returns the ticks per second in which nothing happens, with `subscriptions` connected clients.
fn idle_tick(subscriptions: u64, ticks: u64) -> Result<f64> {
    let mut world = World::new(subscriptions, OverflowPolicy::Suspend)?;
    let started = CpuTimer::now();
    for tick in 0..ticks {
        if black_box(world.relay.poll(&mut world.outbox, Tick::new(tick))).is_some() {
            return Err("an idle relay had output".into());
        }
    }
    Ok(ticks as f64 / started.elapsed_s())
}

/// Returns the MB/s of writing and of reading a snapshot.
fn snapshot(events: u64) -> Result<(f64, f64)> {
    let mut world = World::new(1000, OverflowPolicy::Suspend)?;
    let payload = [7; 64];
    for at in 0..events {
        let id = world.ids[(at % 1000) as usize];
        world.append(&Change::Emit { target: Target::Subscription(id), origin: None, payload: &payload })?;
    }
    let started = CpuTimer::now();
    let bytes = world.outbox.snapshot();
    let wrote = started.elapsed_s();
    let started = CpuTimer::now();
    let restored = Outbox::restore(&bytes)?;
    let read = started.elapsed_s();
    if restored.pending_entries() != events || restored.snapshot() != bytes {
        return Err("the restored snapshot differs".into());
    }
    let mb = bytes.len() as f64 / 1e6;
    Ok((mb / wrote, mb / read))
}

/// Compares canonical lines and their stream hash with a copy of the same bytes, and with their hash at once and line
/// by line.
fn lines(
    name: &str,
    (version, input): (LineVersion, LineInput),
    payload: u64,
    events: u64,
    rounds: u32,
) -> Result<()> {
    let value: Vec<u8> = (0..payload).map(|at| b'a' + (at % 26) as u8).collect();
    let emission = |at| Emission {
        fingerprint: Fingerprint::new(0x1234_5678_9abc_def0),
        subscription: SubscriptionId::new(1 + at % 16),
        epoch: Epoch::new(3),
        seq: Seq::new(1_000_000 + at),
        event: b"DATA",
        fields: &[],
    };
    let mut text = Vec::new();
    let mut ends = Vec::new();
    let mut canonical = TranscriptWriter::new(version, Numbering::Own);
    for at in 0..events {
        let fields: [(&[u8], &[u8]); 1] = [(b"delta", &value)];
        text.extend_from_slice(
            canonical.line(&Emission { fields: &fields, ..emission(at) })?.ok_or("left out")?,
        );
        text.push(b'\n');
        ends.push(text.len());
    }
    let ours = fastest(rounds, || {
        let mut canonical = TranscriptWriter::new(version, Numbering::Own);
        let started = CpuTimer::now();
        for at in 0..events {
            let emission = emission(at);
            if input == LineInput::Delivery {
                let Emission { fingerprint, subscription, epoch, seq, .. } = emission;
                let (term, kind, payload) = (Term::new(1), DeliveryKind::Event, black_box(&value[..]));
                let delivery = Delivery { subscription, fingerprint, term, epoch, seq, kind, payload };
                black_box(canonical.delivery(&delivery));
            } else {
                let fields: [(&[u8], &[u8]); 1] = [black_box((b"delta", &value))];
                black_box(canonical.line(&Emission { fields: &fields, ..black_box(emission) })?);
            }
        }
        let took = started.elapsed_s();
        if canonical.digest() != xxhash_rust::xxh64::xxh64(&text, 0) {
            return Err("digest mismatch".into());
        }
        Ok(events as f64 / took)
    })?;
    let by_line = fastest(rounds, || {
        let mut hash = Xxh64::new(0);
        let started = CpuTimer::now();
        let mut start = 0;
        for &end in &ends {
            hash.update(&text[start..end]);
            start = end;
        }
        black_box(hash.digest());
        Ok(events as f64 / started.elapsed_s())
    })?;
    let at_once = fastest(rounds, || {
        let started = CpuTimer::now();
        black_box(xxhash_rust::xxh64::xxh64(black_box(&text), 0));
        Ok(events as f64 / started.elapsed_s())
    })?;
    let mut copy = vec![0; text.len()];
    let copied = fastest(rounds, || {
        let started = CpuTimer::now();
        copy.copy_from_slice(black_box(&text));
        black_box(&copy);
        Ok(events as f64 / started.elapsed_s())
    })?;
    let (by_line, at_once, copied) = (ours / by_line, ours / at_once, ours / copied);
    println!(
        "| {name} | {} lines/s; {by_line:.2} of XXH64 line by line, {at_once:.2} of XXH64 at once, \
         {copied:.3} of memcpy |",
        count(ours)
    );
    Ok(())
}

/// The input from which a line is made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LineInput {
    /// A delivery from a relay. Its field names are known.
    Delivery,
    /// An event with any name and any field names.
    Emission,
}

/// A start time, measured in CPU time of this thread. Other load on the machine changes it less than wall-clock time.
struct CpuTimer(Duration);

impl CpuTimer {
    fn now() -> Self {
        Self(thread_cpu_time())
    }

    fn elapsed_s(&self) -> f64 {
        (thread_cpu_time() - self.0).as_secs_f64()
    }
}

/// A log in memory, its outbox, and a relay to which all clients are connected.
struct World {
    log: Vec<u8>,
    index: u64,
    outbox: Outbox,
    relay: Relay,
    ids: Vec<SubscriptionId>,
}

impl World {
    fn new(subscriptions: u64, stall: OverflowPolicy) -> Result<Self> {
        let relay = Relay::new(Term::new(1), RelayOptions::default())?;
        let mut world = Self { log: Vec::new(), index: 1, outbox: Outbox::new(), relay, ids: Vec::new() };
        world.outbox.apply_entry(Index::new(1), &Outbox::upgrade_record())??;
        let limits = Limits {
            subscription_entries_max: 1 << 24,
            subscription_bytes_max: 1 << 30,
            ..Limits::default()
        };
        world.append(&Change::Configure(limits))?;
        world.append(&Change::StartEpoch { term: Term::new(1), node: NodeId::new(1) })?;
        for at in 0..subscriptions {
            let client = ClientId::new(format!("client {at}"))?;
            let (fingerprint, token) = (Fingerprint::new(TOPIC), Token::new([1; 16]));
            let change = Change::Subscribe { client: client.as_bytes(), fingerprint, token, stall };
            let Applied::Subscribed { subscription } = world.append(&change)? else {
                return Err("not subscribed".into());
            };
            let request = Reconnect { subscription, client, position: Position::START };
            world.relay.handle_reconnect(&world.outbox, &request, Tick::new(0))?;
            world.ids.push(subscription);
        }
        if world.relay.poll(&mut world.outbox, Tick::new(0)).is_some() {
            return Err("an idle relay had output".into());
        }
        Ok(world)
    }

    /// Encodes the change at the end of the log and applies it from there.
    fn append(&mut self, change: &Change<'_>) -> Result<Applied> {
        // Discards the entries, which are applied already, as a ring of segments would.
        if self.log.len() > LOG_BYTES {
            self.log.clear();
        }
        let start = self.log.len();
        change.encode(&mut self.log)?;
        self.index += 1;
        Ok(self.outbox.apply_entry(Index::new(self.index), &self.log[start..])??)
    }
}

/// Returns the highest rate that `measure` returns.
fn fastest(rounds: u32, mut measure: impl FnMut() -> Result<f64>) -> Result<f64> {
    (0..rounds).try_fold(0.0, |best: f64, _| Ok(best.max(measure()?)))
}

const TOPIC: u64 = 7;
const LOG_BYTES: usize = 1 << 20;
