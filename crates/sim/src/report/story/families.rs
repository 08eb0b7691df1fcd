//! Describes the faults that hit one message, call or clock. Frequent ones are summarized.

use std::collections::BTreeMap;

use super::{Entry, Kind};
use crate::kernel::NodeId;
use crate::kernel::fault_log::incident::Incident;
use crate::kernel::fault_log::{FaultEvent, FaultFamily};
use crate::report::words::{Names, seconds};

pub(super) type Fault<'a> = (&'a Incident, &'a FaultEvent);

pub(super) fn entries<'a>(faults: impl Iterator<Item = Fault<'a>>, names: &Names<'_>) -> Vec<Entry> {
    let mut entries = Vec::new();
    let mut families = BTreeMap::<FaultFamily, Vec<Fault<'a>>>::new();
    for (incident, fault) in faults {
        if matches!(fault.family, FaultFamily::SlowLink | FaultFamily::DiskThrottle) && fault.node.is_none() {
            // The detail is a sentence about all links or disks.
            entries.push(Entry::new(incident, Kind::Fault, Vec::new(), fault.detail.clone()));
        } else {
            families.entry(fault.family).or_default().push((incident, fault));
        }
    }
    for (family, faults) in families {
        let is_rare = faults.len() <= SEPARATE_MAX && describe(family).0 == Kind::Fault;
        entries
            .extend(faults.chunks(if is_rare { 1 } else { faults.len() }).map(|group| entry(group, names)));
    }
    entries
}

/// One entry for faults of the same family.
fn entry(faults: &[Fault<'_>], names: &Names<'_>) -> Entry {
    let (start, first) = faults[0];
    let (_, last) = faults[faults.len() - 1];
    let (kind, what) = describe(first.family);
    let mut nodes: Vec<NodeId> = faults.iter().filter_map(|(_, fault)| fault.node).collect();
    nodes.sort_unstable();
    nodes.dedup();
    let on = if nodes.is_empty() { String::new() } else { format!("on {}, ", names.list(&nodes)) };
    if faults.len() == 1 {
        return Entry::new(start, kind, nodes, format!("{on}{what} ({})", detail(first, names)));
    }
    // Each read of a wrong clock is logged, so their number says nothing.
    let count = if first.family == FaultFamily::ClockDrift {
        String::new()
    } else {
        format!(": {} times", faults.len())
    };
    let text = format!("{on}{what}{count} until {}", seconds(last.time));
    let example = |which: &str, fault: &FaultEvent| {
        let on = fault.node.map_or_default(|node| format!(" on {}", names.of(node)));
        format!("the {which}{on}: {}", detail(fault, names))
    };
    let details = match (kind, first.family) {
        (Kind::Fault, _) | (_, FaultFamily::ClockDrift) => {
            vec![example("first", first), example("last", last)]
        }
        _ => Vec::new(),
    };
    Entry { until: Some(last.time), details, ..Entry::new(start, kind, nodes, text) }
}

/// The detail of a fault, with names instead of the numbers of nodes.
fn detail(fault: &FaultEvent, names: &Names<'_>) -> String {
    if !matches!(fault.family, FaultFamily::BitFlip | FaultFamily::HalfOpen) {
        return fault.detail.clone();
    }
    let mut parts = fault.detail.split("node ");
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let rest = part.trim_start_matches(|character: char| character.is_ascii_digit());
        let number = part[..part.len() - rest.len()].parse();
        text.push_str(number.map_or("node ", |number| names.of(NodeId(number))));
        text.push_str(rest);
    }
    text
}

const fn describe(family: FaultFamily) -> (Kind, &'static str) {
    match family {
        FaultFamily::RandomClose => (Kind::Minor, "the network closes a connection"),
        FaultFamily::ConnectRefused => (Kind::Minor, "a connection attempt is refused"),
        FaultFamily::ConnectHang => (Kind::Minor, "a connection attempt gets no answer"),
        FaultFamily::PartialWrite => (Kind::Minor, "a socket accepts only a part of a write"),
        FaultFamily::PartialRead => (Kind::Minor, "a read from a socket is partial"),
        FaultFamily::Clog => (Kind::Minor, "a stalled link delays a message"),
        FaultFamily::Partition => (Kind::Minor, "a partition stops a message or a connection"),
        FaultFamily::HalfOpen => (Kind::Minor, "a connection is left half open"),
        FaultFamily::DatagramLoss => (Kind::Minor, "a datagram is lost"),
        FaultFamily::DatagramDuplicate => (Kind::Minor, "a datagram arrives twice"),
        FaultFamily::DatagramReorder => (Kind::Minor, "datagrams arrive out of order"),
        FaultFamily::SlowLink => (Kind::Minor, "a slow link delays a message"),
        FaultFamily::LookupFailure => (Kind::Minor, "a name lookup fails"),
        FaultFamily::BuggifiedDelay => (Kind::Minor, "a timer fires late"),
        FaultFamily::ClockDrift => (Kind::Minor, "a program reads a wrong clock"),
        FaultFamily::ClockReset => (Kind::Minor, "the monotonic clock restarts"),
        FaultFamily::SlowDns => (Kind::Minor, "a name lookup meets the DNS outage"),
        FaultFamily::WrongClock => (Kind::Fault, "the wall clock becomes wrong"),
        FaultFamily::ShortIo => (Kind::Minor, "a read or write of a file is partial"),
        FaultFamily::DiskThrottle => (Kind::Minor, "the disk is slow"),
        FaultFamily::BitFlip => (Kind::Fault, "the network flips a bit"),
        FaultFamily::ClockStep => (Kind::Fault, "the wall clock jumps"),
        FaultFamily::LatentError => (Kind::Fault, "a sector becomes unreadable"),
        FaultFamily::ReadError => (Kind::Fault, "a read of a file fails"),
        FaultFamily::WriteError => (Kind::Fault, "a write to a file fails"),
        FaultFamily::SyncFailure => (Kind::Fault, "a sync fails and loses its data"),
        FaultFamily::NoSpace => (Kind::Fault, "the disk is full"),
        FaultFamily::MisdirectedRead => (Kind::Fault, "a read returns bytes from the wrong offset"),
        FaultFamily::MisdirectedWrite => (Kind::Fault, "a write lands at the wrong offset"),
        FaultFamily::PhantomWrite => (Kind::Fault, "a confirmed write never reaches the disk"),
        FaultFamily::BitRot => (Kind::Fault, "bits of durable data flip"),
        FaultFamily::DiskStall => (Kind::Fault, "the disk stalls"),
        // Crashes, their effects and pauses have entries of their own.
        _ => (Kind::Fault, family.name()),
    }
}

/// More faults of one family are summarized.
const SEPARATE_MAX: usize = 3;
