//! Decides which unsynced data survives a power cut.

pub(super) mod losses;
mod pages;
pub(super) mod plan;
pub(crate) mod recording;
pub(super) mod shared;
pub(super) mod states;

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::ops::Range;

use samestep_provider_traits::Creation;

use super::Disk;
use super::contents::{Cached, RangeSet, WriteEffect};
use super::operation::{Operation, Request};
use super::tree::InodeId;
use crate::disk::choice_site::ChoiceSite;
use crate::disk::fault_budget::CorruptionMap;
use crate::kernel::Kernel;
use crate::kernel::fault_log::FaultFamily;
use crate::kernel::fault_log::incident::{Happened, Undone};
use crate::kernel::trace::DiskOperation;
use crate::random::choice::ChoiceFamily;

use pages::{Tearing, WrittenPages};
use plan::Plan;

/// The effect of a crash on unsynced data. It is drawn once per crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CrashKind {
    /// Nothing is lost: only the process died, and the cache of the kernel survives.
    Clean,
    /// All unsynced data is lost.
    LosesAll,
    /// Each part is decided separately.
    Mixed,
    /// Like [`Self::Mixed`], but files keep their new lengths, and each sector of a write is decided separately.
    Torn,
    /// Nothing is drawn, and the calls in flight have no effect.
    Planned(Plan),
}

impl CrashKind {
    pub(super) const fn plan(self) -> Option<Plan> {
        if let Self::Planned(plan) = self { Some(plan) } else { None }
    }

    pub(super) const fn is_drawn(self) -> bool {
        matches!(self, Self::Mixed | Self::Torn)
    }
}

/// The state of a file after a crash.
struct Survivor {
    len: u64,
    is_cut_lost: bool,
    /// The new contents of the sectors that were cached.
    sectors: Vec<(u64, Box<[u8]>)>,
}

/// Whether a crash can leave another state after this call than before it.
pub(super) fn is_crash_point(request: &Request) -> bool {
    match request {
        Request::Open { options, .. } => options.creation() != Creation::Never,
        Request::Sync { .. } | Request::SyncDir { .. } => true,
        _ => request.changes_file() || request.changes_names(),
    }
}

impl Disk {
    /// Applies a power cut during `operation`, which may have had its full effect, part of it, or none.
    pub(super) fn crash_during<E>(
        &mut self,
        kernel: &mut Kernel<E>,
        corruption: &mut CorruptionMap,
        operation: &mut Operation,
        is_kill: bool,
    ) {
        if is_crash_point(&operation.request) {
            kernel.incident(Some(self.node), || Happened::CallInterrupted(self.describe(operation)));
        }
        operation.is_interrupted = true;
        if kernel.faults.is_keeping() {
            self.log_call(kernel.now, operation, self.creates(&operation.request), None);
        }
        let changes = operation.request.changes_file() || operation.request.changes_names();
        let creates = matches!(operation.request, Request::Open { .. });
        if !changes && !creates {
            return;
        }
        let site = ChoiceSite::CrashInFlight.of(self.node);
        let is_planned = matches!(self.next_crash, Some(CrashKind::Planned(_)));
        match if is_planned { 1 } else { kernel.choices.pick(ChoiceFamily::Disk, site, 3) } {
            0 => drop(self.perform(kernel, corruption, operation)),
            1 => {
                self.note_interrupted(operation);
                kernel.incident(Some(self.node), || Happened::CallLost { is_partial: false });
            }
            _ => {
                let bytes = operation.buffer.len() as u64;
                let may_tear = kernel.allows(FaultFamily::TornWrite);
                let landed = if may_tear { kernel.choices.pick(ChoiceFamily::Disk, site, bytes) } else { 0 };
                let count = usize::try_from(landed).expect("at most a buffer");
                let whole = self.whole_units(&operation.request, count, is_kill);
                kernel.incident(Some(self.node), || Happened::CallLost { is_partial: whole > 0 });
                if matches!(operation.request, Request::Write { .. }) && landed > 0 {
                    operation.buffer.truncate(whole);
                    drop(self.perform(kernel, corruption, operation));
                }
            }
        }
    }

    /// The part of the first `bytes` of a write that an interruption can leave: whole sectors, or whole pages on ext4
    /// and if the crash is certain to be a kill.
    fn whole_units(&mut self, request: &Request, bytes: usize, is_kill: bool) -> usize {
        let (Request::Write { file, offset }, true) = (request, is_kill || self.journal.is_some()) else {
            return bytes - bytes % self.sector_bytes;
        };
        let (inode, is_append) =
            (self.inode_of(*file), self.handle_mut(*file).is_some_and(|it| it.is_append));
        self.up_to_page_end(
            inode,
            if is_append { self.tree.file(inode).contents.len() } else { *offset },
            bytes,
        )
    }

    /// A call that changes the disk, in words.
    fn describe(&self, operation: &Operation) -> String {
        let call = match operation.request.kind() {
            DiskOperation::Open if !self.creates(&operation.request) => "an open of",
            DiskOperation::Open => "the creation of",
            DiskOperation::Write => "a write to",
            DiskOperation::Sync => "a sync of",
            DiskOperation::SyncDir => "a sync of the directory",
            DiskOperation::Rename => "the rename of",
            DiskOperation::Remove => "the removal of",
            DiskOperation::Resize => "a resize of",
            DiskOperation::Read | DiskOperation::Other => "a change of",
        };
        match (operation.request.paths(), operation.inode) {
            ([Some(from), Some(to)], _) => format!("{call} {} to {}", from.display(), to.display()),
            ([Some(path), None], _) if !path.as_os_str().is_empty() => format!("{call} {}", path.display()),
            (_, Some(inode)) => format!("{call} {}", self.tree.path_of(inode).display()),
            _ => format!("{call} /"),
        }
    }

    /// Applies a power cut: decides which unsynced data survives, and logs each difference from the state that the
    /// program saw.
    pub(super) fn crash<E>(
        &mut self,
        kernel: &mut Kernel<E>,
        corruption: &mut CorruptionMap,
        kind: CrashKind,
    ) {
        if kind == CrashKind::Clean {
            kernel.incident(Some(self.node), || Happened::CacheKept);
            self.close_all(kernel, corruption);
            return;
        }
        self.catch_up(kernel, corruption);
        self.crash_metadata(kernel, kind);
        self.reset_journal();
        let files: Vec<InodeId> = self.tree.files().map(|(inode, _)| inode).collect();
        for inode in files {
            self.crash_file(kernel, corruption, inode, kind);
        }
        self.collect_losses(kernel.now);
        self.call_log.reset(kernel.now, "an earlier power cut");
    }

    fn crash_metadata<E>(&mut self, kernel: &mut Kernel<E>, kind: CrashKind) {
        let (node, site) = (self.node, ChoiceSite::CrashNames.of(self.node));
        let lost = if self.journal.is_some() {
            self.crash_journal(kernel, kind)
        } else if !kernel.allows(FaultFamily::LostName) {
            self.tree.crash(|| true)
        } else if let Some(plan) = kind.plan() {
            let mut kept = plan.lost_records..self.tree.change_count();
            self.tree.crash(|| kept.next().is_some())
        } else {
            self.tree.crash(|| {
                kind != CrashKind::LosesAll && kernel.choices.pick(ChoiceFamily::Disk, site, 2) == 0
            })
        };
        self.free_bytes_min = 0;
        for path in lost {
            kernel.fault(FaultFamily::LostName, Some(node), || path.display().to_string());
            kernel.incident(Some(node), || {
                let is_missing =
                    self.tree.find(&path).is_err_and(|error| error.kind() != ErrorKind::PermissionDenied);
                self.note_lost_entry(&path, is_missing);
                Happened::Undone(path, if is_missing { Undone::Missing } else { Undone::OldEntry })
            });
        }
    }

    pub(super) fn crash_kind<E>(&self, kernel: &mut Kernel<E>) -> CrashKind {
        let site = ChoiceSite::CrashKind.of(self.node);
        if !kernel.choices.happens(ChoiceFamily::Disk, site, self.faults.crash.loses) {
            CrashKind::Clean
        } else if kernel.choices.happens(ChoiceFamily::Disk, site, self.faults.crash.mixes) {
            CrashKind::Mixed
        } else {
            CrashKind::LosesAll
        }
    }

    fn crash_file<E>(
        &mut self,
        kernel: &mut Kernel<E>,
        corruption: &mut CorruptionMap,
        inode: InodeId,
        kind: CrashKind,
    ) {
        let before = self.tree.file(inode).contents.len();
        let plan = if kernel.allows(FaultFamily::TornWrite) { kind.plan() } else { Some(Plan::KEEPS_ALL) };
        let (mut left, extents) = if let Some(plan) = plan {
            Survivor::planned(&self.tree.file(inode).contents, plan.fate_of(inode), self.journal.is_some())
        } else if self.journal.is_some() {
            self.crash_pages(kernel, inode, kind)
        } else {
            (self.crash_sectors(kernel, inode, kind), BTreeSet::new())
        };
        let mut changed = RangeSet::default();
        for (cached, (_, bytes)) in
            self.tree.file(inode).contents.crash_parts().cached.values().zip(&left.sectors)
        {
            if *bytes != cached.bytes {
                changed.insert(self.sector_range(cached.sector));
            }
        }
        let (noisy, bad) = self.corrupt_some(kernel, corruption, inode, kind, &mut left);
        let contents = &mut self.tree.file_mut(inode).contents;
        // If the file was truncated and grew again, the bytes from before the truncation can come back.
        let regrown = contents.crash_parts().len_least..left.len.min(before);
        let seen_there = left.is_cut_lost.then(|| contents.data(&regrown).collect::<Vec<_>>());
        contents.lose_extents(&extents);
        contents.after_crash(left.len, left.is_cut_lost, left.sectors);
        if seen_there.is_some_and(|seen| !contents.data(&regrown).eq(seen)) {
            self.log_lost_bytes(kernel, inode, &regrown);
        }
        for range in changed.iter() {
            self.log_lost_bytes(kernel, inode, &range);
        }
        if left.len != before {
            let range = left.len.min(before)..left.len.max(before);
            self.log_lost_bytes(kernel, inode, &range);
        }
        for sector in noisy {
            let range = self.sector_range(sector);
            self.mark_corrupt(corruption, inode, &range);
            self.log_fault(kernel, FaultFamily::CrashGarbage, inode, &range);
            self.note_loss(kernel, inode, || format!("the sector at offset {} has garbage", range.start));
        }
        for sector in bad {
            self.make_unreadable(kernel, corruption, inode, sector);
        }
    }

    /// The outcome on ext4, and the pages that got a written extent.
    fn crash_pages<E>(
        &mut self,
        kernel: &mut Kernel<E>,
        inode: InodeId,
        kind: CrashKind,
    ) -> (Survivor, BTreeSet<u64>) {
        let contents = &self.tree.file(inode).contents;
        let site = ChoiceSite::CrashSectors.of(self.node);
        let tearing =
            Tearing { atomic_bytes: self.faults.crash.atomic_bytes, is_enabled: self.may_tear_pages };
        let pick = |bound| kernel.choices.pick(ChoiceFamily::Disk, site, bound);
        let mut written = WrittenPages::draw(contents, kind, tearing, pick);
        let torn = written.torn.iter().map(|page| contents.page_range(*page).start);
        for offset in torn.filter(|offset| *offset < written.len) {
            self.has_torn_page = true;
            kernel.incident(Some(self.node), || Happened::TornPage(self.tree.path_of(inode), offset));
        }
        let on_disk = |sector: &u64| {
            (*sector, written.sectors.remove(sector).unwrap_or_else(|| contents.on_medium(*sector)))
        };
        let sectors = contents.crash_parts().cached.keys().map(on_disk).collect();
        (Survivor { len: written.len, is_cut_lost: false, sectors }, written.extents)
    }

    /// The outcome in the default model.
    fn crash_sectors<E>(&self, kernel: &mut Kernel<E>, inode: InodeId, kind: CrashKind) -> Survivor {
        let contents = &self.tree.file(inode).contents;
        let parts = contents.crash_parts();
        let is_cut = parts.len_least < parts.durable_len;
        let site = ChoiceSite::CrashLengths.of(self.node);
        let mut pick = |bound| kernel.choices.pick(ChoiceFamily::Disk, site, bound);
        let is_cut_lost = is_cut && (kind == CrashKind::LosesAll || pick(2) == 1);
        let len = if is_cut_lost || kind == CrashKind::LosesAll {
            parts.durable_len
        } else if parts.len_least == parts.len || kind == CrashKind::Torn {
            parts.len
        } else {
            match pick(3) {
                0 => parts.len,
                1 => parts.len_least,
                _ => contents.possible_len(parts.len_least + pick(parts.len - parts.len_least)),
            }
        };
        let on_disk = |(cached, outcome): (&Cached, CrashOutcome)| {
            let sector = cached.sector;
            let old = if is_cut_lost { contents.before_cut(sector) } else { contents.on_medium(sector) };
            (sector, outcome.apply(&old, &cached.bytes))
        };
        let outcomes = self.crash_outcomes(kernel, parts.cached, kind);
        Survivor { len, is_cut_lost, sectors: parts.cached.values().zip(outcomes).map(on_disk).collect() }
    }

    /// Fills some of the sectors that were being written with noise. Returns these, and others that become unreadable.
    fn corrupt_some<E>(
        &self,
        kernel: &mut Kernel<E>,
        corruption: &mut CorruptionMap,
        inode: InodeId,
        kind: CrashKind,
        left: &mut Survivor,
    ) -> (Vec<u64>, Vec<u64>) {
        let contents = &self.tree.file(inode).contents;
        let (chances, site) = (&self.faults.crash, ChoiceSite::CrashSectors.of(self.node));
        let (mut noisy, mut bad) = (Vec::new(), Vec::new());
        for (cached, (sector, bytes)) in contents.crash_parts().cached.values().zip(&mut left.sectors) {
            let range = self.sector_range(*sector);
            // An extent is marked as written only after its data has arrived.
            let is_safe =
                cached.effect == WriteEffect::Lost || contents.is_unwritten(contents.page_of(*sector));
            if range.start >= left.len || !kind.is_drawn() || is_safe {
                continue;
            }
            if kernel.choices.happens(ChoiceFamily::Disk, site, chances.noise)
                && self.may_corrupt(corruption, inode, &range)
            {
                fill_with_noise(kernel, site, bytes);
                noisy.push(*sector);
            } else if kernel.choices.happens(ChoiceFamily::Disk, site, chances.latent_error) {
                bad.push(*sector);
            }
        }
        (noisy, bad)
    }

    /// Decides the outcome of each cached sector. Sectors of the same write are first decided as a group.
    fn crash_outcomes<E>(
        &self,
        kernel: &mut Kernel<E>,
        cached: &BTreeMap<u64, Cached>,
        kind: CrashKind,
    ) -> Vec<CrashOutcome> {
        let site = ChoiceSite::CrashSectors.of(self.node);
        let mut pick = |bound| kernel.choices.pick(ChoiceFamily::Disk, site, bound);
        let mut runs: BTreeMap<u64, u64> = BTreeMap::new();
        let mut effect = |sector: &Cached| {
            if kind == CrashKind::LosesAll || sector.is_stuck() {
                return CrashOutcome::Old;
            }
            let of_run = *runs
                .entry(sector.last_write)
                .or_insert_with(|| if kind == CrashKind::Torn { 2 } else { pick(3) });
            match of_run {
                0 => CrashOutcome::New,
                1 => CrashOutcome::Old,
                _ => CrashOutcome::draw(self.sector_bytes, self.faults.crash.atomic_bytes, &mut pick),
            }
        };
        cached.values().map(&mut effect).collect()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CrashOutcome {
    New,
    Old,
    /// The first `bytes` bytes are new and the others old, or the other way round.
    Torn {
        bytes: usize,
        is_front_new: bool,
    },
}

impl CrashOutcome {
    /// The outcome of a sector that is decided on its own.
    fn draw(sector_bytes: usize, atomic_bytes: usize, pick: &mut impl FnMut(u64) -> u64) -> Self {
        let atoms = (sector_bytes / atomic_bytes) as u64;
        match pick(if atoms > 1 { 3 } else { 2 }) {
            0 => Self::New,
            1 => Self::Old,
            _ => Self::Torn {
                bytes: (1 + usize::try_from(pick(atoms - 1)).expect("within a sector")) * atomic_bytes,
                is_front_new: pick(2) == 0,
            },
        }
    }

    fn apply(self, old: &[u8], new: &[u8]) -> Box<[u8]> {
        match self {
            Self::New => new.into(),
            Self::Old => old.into(),
            Self::Torn { bytes, is_front_new } => {
                let (front, back) = if is_front_new { (new, old) } else { (old, new) };
                [&front[..bytes], &back[bytes..]].concat().into()
            }
        }
    }
}

fn fill_with_noise<E>(kernel: &mut Kernel<E>, site: u32, bytes: &mut [u8]) {
    for chunk in bytes.chunks_mut(8) {
        let noise = kernel.choices.seeded(ChoiceFamily::Disk, site, WORD).to_le_bytes();
        chunk.copy_from_slice(&noise[..chunk.len()]);
    }
}

/// All 64-bit numbers except the highest, which noise does not need.
const WORD: Range<u64> = 0..u64::MAX;
