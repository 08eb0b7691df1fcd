//! Converts `x-samestep.faults`.

use samestep_sim::FaultFamily;
use samestep_sim::command::{DiskFailure, Effect};

use crate::file::context::Context;
use crate::file::error::Result;
use crate::file::node::Node;
use crate::file::{FaultKind, Faults, Preset, keys, settings};

/// A name alone is short for a mapping with only `preset`.
pub(super) fn read(context: &Context, root: &Node, node: &Node) -> Result<Faults> {
    if !node.is_map() {
        return Ok(Faults { preset: node.choice(&PRESETS)?, ..Faults::default() });
    }
    keys::FAULTS.check(context, node)?;
    let mut spare = Vec::new();
    for (name, at) in settings::distinct(node.list_of("spare")?)? {
        context.recover(root.declared("services", name, at))?;
        spare.push(name.to_owned());
    }
    let mut without = Vec::new();
    for item in node.list_of("without")? {
        let kind = context.recover(item.choice(&KINDS.map(|kind| (kind.name, kind))))?;
        without.extend(kind.filter(|kind| !without.contains(kind)));
    }
    let names =
        DiskFailure::ALL.map(DiskFailure::name).into_iter().chain(Effect::ON_REQUEST.map(Effect::name));
    let choices: Vec<_> = names.map(|name| (name, name)).collect();
    let mut with = Vec::new();
    for item in node.list_of("with")? {
        with.extend(context.recover(item.choice(&choices))?);
    }
    Ok(Faults {
        preset: context
            .or_default(node.optional("preset", |node| node.choice(&PRESETS)))?
            .unwrap_or_default(),
        spare,
        requested: Effect::ON_REQUEST.into_iter().filter(|it| with.contains(&it.name())).collect(),
        with: DiskFailure::ALL.into_iter().filter(|it| with.contains(&it.name())).collect(),
        without,
        power_cuts: context.or_default(node.optional("power_cuts", |node| node.count(u32::MAX)))?,
        survives: context.or_default(node.optional("survives", |node| node.count(u32::MAX)))?.unwrap_or(0)
            as usize,
    })
}

const PRESETS: [(&str, Preset); 3] =
    [("datacenter", Preset::Datacenter), ("swarm", Preset::Swarm), ("none", Preset::None)];

/// Together, they have each family that the presets draw.
const KINDS: [FaultKind; 8] = [
    FaultKind { name: "crash", families: &[FaultFamily::Crash] },
    FaultKind { name: "restart", families: &[FaultFamily::GracefulReboot] },
    FaultKind { name: "pause", families: &[FaultFamily::Pause] },
    FaultKind { name: "partition", families: &[FaultFamily::Partition] },
    FaultKind {
        name: "network",
        families: &[
            FaultFamily::RandomClose,
            FaultFamily::ConnectRefused,
            FaultFamily::PartialWrite,
            FaultFamily::PartialRead,
            FaultFamily::Clog,
            FaultFamily::HalfOpen,
            FaultFamily::DatagramLoss,
            FaultFamily::DatagramDuplicate,
            FaultFamily::DatagramReorder,
            FaultFamily::SlowLink,
            FaultFamily::LookupFailure,
        ],
    },
    FaultKind {
        name: "clock",
        families: &[
            FaultFamily::ClockDrift,
            FaultFamily::ClockStep,
            FaultFamily::ClockReset,
            FaultFamily::BuggifiedDelay,
        ],
    },
    FaultKind {
        name: "disk",
        families: &[FaultFamily::ShortIo, FaultFamily::DiskStall, FaultFamily::DiskThrottle],
    },
    FaultKind::BLACKOUT,
];
