//! Takes the decisions of recovery, from the data that was read.

use std::collections::VecDeque;

use bytes::Bytes;
use samestep_provider_traits::assert_sometimes;
use samestep_replay_traits::Index;

use super::{Opening, SegmentBytes, SegmentFile, fresh};
use crate::error::{Damage, DamageKind, OpenError};
use crate::format::{
    BLOCK_BYTES, BLOCK_END, FLAG_PREV_TRUNCATES, HeaderRead, SegmentHeader, to_u64, to_usize,
};
use crate::id::{LogId, Lsn, SegmentId};
use crate::log::{Active, InPlace, Log, Relocated, RotationRequest, Start};
use crate::op::{FileName, Op};
use crate::read::segment_index::SegmentIndex;
use crate::read::span::Sealed;
use crate::recovery::Newest;
use crate::recovery::cases::{HeaderDecision, HeaderFacts};
use crate::recovery::report::{OpenOutcome, RecoveryReport, TailFound};
use crate::recovery::tail::{Recovered, Stop, Tail, TailRule, correct_and_recover, proves_activation};

/// Segments with the lengths to which they may be truncated.
type Trims = Vec<(SegmentId, u64)>;

pub(super) fn decide(mut opening: Opening) -> Result<(Log, RecoveryReport), OpenError> {
    let known = expected_log_id(&opening);
    let Some(log_id) = known.or(opening.options.new_log_id) else { return Err(OpenError::NotFound) };
    check_log_ids(&opening, log_id)?;
    if known.is_none() {
        check_holds_nothing(&opening)?;
    }
    let discard = take_leftover(&mut opening, log_id)?;
    let mut removals = take_pruned(&mut opening);
    let meta_is_whole = is_meta_whole(&opening);
    let Some((newest, found)) = opening.newest.take() else {
        return create(opening, log_id, discard);
    };
    let headers = check_segments(&opening, newest)?;
    let header = headers.last().expect("the newest segment must have a header");
    let (recovered, bytes) = recover_newest(&opening, header, found)?;
    let live_first = live_first(&opening, &headers, &recovered, newest)?;
    let mut sealed = sealed_segments(&headers);
    // If `wal.meta` names the newest segment, that segment's header is never written again.
    let meta_is_stale = !opening.meta.intact || !meta_is_whole || !is_named(&opening, newest);
    if meta_is_stale && header.first_index == live_first {
        // This may be a restart that `wal.meta` does not record yet.
        let pruned = sealed.partition_point(|old| old.live_end <= live_first);
        for old in sealed.drain(..pruned) {
            removals.extend([FileName::Segment(old.id), FileName::Sidecar(old.id)]);
        }
    }
    let tail = match recovered.tail {
        Tail::Zero if recovered.flip.is_some() => TailFound::CorrectedBit,
        Tail::Zero => TailFound::Empty,
        Tail::StrayBit => TailFound::StrayBit,
        Tail::Torn => TailFound::Torn,
        Tail::Unexplained => TailFound::Unexplained,
    };
    let outcome = if recovered.is_clean() { OpenOutcome::Clean } else { OpenOutcome::Recovered };
    assert_sometimes!(tail == TailFound::Torn, "recovery drops a torn write");
    assert_sometimes!(discard.is_some(), "recovery discards an unfinished segment");
    assert_sometimes!(meta_is_stale, "recovery finds a stale wal.meta");
    assert_sometimes!(!removals.is_empty(), "recovery finishes a prune");
    assert_sometimes!(
        recovered.relocate_from < recovered.view.next_index(),
        "recovery rewrites unproven records"
    );
    let mut report = report(&opening, outcome, tail);
    report.dropped_bytes = recovered.nonzero_end.saturating_sub(recovered.end);
    report.rehomed_entries = recovered.view.next_index().get() - recovered.relocate_from.get();
    report.first_index = live_first;
    report.next_index = recovered.view.next_index();
    report.segment_count = headers.len();
    report.removed_segments = removals.len() / 2;
    report.discarded_segment = discard;
    let (trims, untrimmed) = trims(&opening, &sealed);
    let (active, requested, in_place) = continue_from(&Bytes::from(bytes), header, &recovered);
    let start = Start {
        log_id,
        sealed,
        active,
        states: recovered.states,
        snapshot: recovered.snapshot,
        live_first,
        rewrites: rewrites(&opening, newest),
        requested,
        in_place,
        discard,
        removals,
        free: opening.free,
        has_reserve: opening.has_reserve,
        trims,
        untrimmed,
        meta_next_sequence: opening.meta.best.map_or(0, |meta| meta.sequence + 1),
        meta_file_exists: meta_is_whole,
        meta_is_stale,
        meta_durable: opening.meta.best.filter(|_| !meta_is_stale).map(|meta| meta.durable),
    };
    Ok((Log::new(opening.options, start), report))
}

/// Starts a new log in a directory without segments, unless `wal.meta` shows that it had some.
fn create(
    opening: Opening,
    log_id: LogId,
    discard: Option<SegmentId>,
) -> Result<(Log, RecoveryReport), OpenError> {
    if let Some(meta) = opening.meta.best {
        return Err(Damage::new(meta.highest, DamageKind::Missing).into());
    }
    if !opening.options.creates() {
        return Err(OpenError::NotFound);
    }
    let mut report = report(&opening, OpenOutcome::Created, TailFound::Empty);
    report.discarded_segment = discard;
    report.is_meta_rebuilt = false;
    let meta_is_whole = is_meta_whole(&opening);
    Ok((fresh(opening.options, log_id, discard, meta_is_whole), report))
}

/// The contents of the newest segment, and its bytes unless the log was closed.
fn recover_newest(
    opening: &Opening,
    header: &SegmentHeader,
    found: Newest,
) -> Result<(Recovered, Vec<u8>), OpenError> {
    let SegmentBytes { mut bytes, nonzero_end } = match found {
        Newest::Closed(recovered) => return Ok((*recovered, Vec::new())),
        Newest::SegmentBytes(segment) => segment,
    };
    let recorded = opening.meta.best.map_or(Lsn::default(), |meta| meta.durable);
    let rule = TailRule {
        model: opening.options.tail,
        keeps_corrupt_entries: opening.options.keeps_corrupt_entries,
    };
    match correct_and_recover(&mut bytes, nonzero_end, header, recorded, rule) {
        Ok(recovered) => Ok((recovered, bytes)),
        Err(Stop::Corrupt(corruption)) => Err(OpenError::Corrupt(corruption)),
        Err(Stop::Ambiguous { offset, bytes }) => {
            Err(OpenError::AmbiguousTail { segment: header.id, offset, bytes })
        }
    }
}

/// The log's identity: from the options, or else from `wal.meta`, or else from the first valid segment header.
fn expected_log_id(opening: &Opening) -> Option<LogId> {
    let of_header = |found: &SegmentFile| match &found.header {
        HeaderRead::Valid(header) => Some(header.log_id),
        _ => None,
    };
    let of_meta = opening.meta.best.map(|meta| meta.log_id);
    opening.options.log_id.or(of_meta).or_else(|| opening.found.values().find_map(of_header))
}

fn check_log_ids(opening: &Opening, expected: LogId) -> Result<(), OpenError> {
    let wrong = |file, found| OpenError::WrongLog { file, expected, found };
    if let Some(meta) = opening.meta.best.filter(|meta| meta.log_id != expected) {
        return Err(wrong(FileName::Meta, meta.log_id));
    }
    for (&id, found) in &opening.found {
        match &found.header {
            HeaderRead::Valid(header) if header.log_id != expected => {
                return Err(wrong(FileName::Segment(id), header.log_id));
            }
            HeaderRead::Newer { min_reader } => {
                return Err(OpenError::Version { segment: id, min_reader: *min_reader });
            }
            HeaderRead::Valid(header) if header.id != id => {
                return Err(Damage::new(id, DamageKind::Order).into());
            }
            HeaderRead::Valid(_) | HeaderRead::Zero | HeaderRead::Bad => {}
        }
    }
    Ok(())
}

/// Refuses to create a new log over a segment that holds records. They cannot be verified without the log's identity.
/// A crash during creation leaves no records.
fn check_holds_nothing(opening: &Opening) -> Result<(), OpenError> {
    match &opening.leftover {
        Some((id, whole)) if whole.nonzero_end > to_usize(BLOCK_END) => {
            Err(Damage::new(*id, DamageKind::SegmentHeader).into())
        }
        _ => Ok(()),
    }
}

/// Classifies a newest file without a valid header. If the segment was never activated, returns it for removal. If it
/// has lost its header, that is corruption.
fn take_leftover(opening: &mut Opening, log_id: LogId) -> Result<Option<SegmentId>, OpenError> {
    let Some((id, SegmentBytes { bytes, nonzero_end })) = opening.leftover.take() else { return Ok(None) };
    let found = opening.found.remove(&id).expect("the leftover segment's header must be read first");
    let facts = HeaderFacts {
        is_named: is_named(opening, id),
        has_later_frame: proves_activation(&bytes, nonzero_end, log_id, id),
        has_flip_without_meta: !opening.meta.intact && is_one_bit_from_valid(&found.block),
    };
    match facts.decide() {
        HeaderDecision::Discard => Ok(Some(id)),
        HeaderDecision::Corrupt => Err(Damage::new(id, DamageKind::SegmentHeader).into()),
    }
}

/// Drops the segments that are pruned according to `wal.meta`, and returns their files for removal.
fn take_pruned(opening: &mut Opening) -> Vec<FileName> {
    let Some(meta) = opening.meta.best else { return Vec::new() };
    let kept = opening.found.split_off(&meta.lowest);
    let pruned = std::mem::replace(&mut opening.found, kept);
    pruned.into_keys().flat_map(|id| [FileName::Segment(id), FileName::Sidecar(id)]).collect()
}

/// Checks that all segments exist, are in order and fit together. Returns their headers.
fn check_segments(opening: &Opening, newest: SegmentId) -> Result<Vec<SegmentHeader>, OpenError> {
    let corruption = |id, kind| OpenError::from(Damage::new(id, kind));
    let Some(&lowest) = opening.found.keys().next() else {
        // According to `wal.meta`, all existing segments are pruned, and the remaining ones are missing.
        return Err(corruption(opening.meta.best.map_or(newest, |meta| meta.highest), DamageKind::Missing));
    };
    if let Some(meta) = opening.meta.best {
        if meta.highest > newest {
            return Err(corruption(meta.highest, DamageKind::Missing));
        }
        if opening.meta.intact && meta.lowest < lowest {
            return Err(corruption(meta.lowest, DamageKind::Missing));
        }
    }
    let mut headers: Vec<SegmentHeader> = Vec::new();
    let mut expected = lowest;
    let mut previous_bytes = 0;
    for (&id, found) in &opening.found {
        if id != expected {
            return Err(corruption(expected, DamageKind::Missing));
        }
        let HeaderRead::Valid(header) = &found.header else {
            return Err(corruption(id, DamageKind::SegmentHeader));
        };
        match headers.last() {
            Some(previous) => check_neighbours(previous, previous_bytes, header)?,
            None if id == SegmentId::FIRST && (header.prev_end, header.base_lsn.get()) != (0, 0) => {
                return Err(corruption(id, DamageKind::Order));
            }
            None => {}
        }
        headers.push(header.clone());
        previous_bytes = found.bytes;
        expected = id.next();
    }
    let capacity = headers.last().expect("the log must have a newest segment").capacity;
    if previous_bytes != capacity {
        return Err(Damage { offset: previous_bytes, ..Damage::new(newest, DamageKind::Length) }.into());
    }
    Ok(headers)
}

fn check_neighbours(old: &SegmentHeader, old_bytes: u64, new: &SegmentHeader) -> Result<(), OpenError> {
    if !new.follows(old) {
        return Err(Damage::new(new.id, DamageKind::Order).into());
    }
    if old_bytes < new.prev_end {
        return Err(Damage { offset: old_bytes, ..Damage::new(old.id, DamageKind::Length) }.into());
    }
    Ok(())
}

fn live_first(
    opening: &Opening,
    headers: &[SegmentHeader],
    recovered: &Recovered,
    newest: SegmentId,
) -> Result<Index, OpenError> {
    let of_meta = opening.meta.best.map(|meta| meta.live_first);
    let of_headers = headers.iter().map(|header| header.live_first).max();
    // Without an intact `wal.meta`, the log starts with the oldest file, because pruned segments are gone anyway. If a
    // prune was interrupted, that file may have only truncated entries, and a later one begins at a lower index.
    let of_oldest = headers.iter().map(|header| header.first_index).min();
    let first = of_meta.max(of_headers).max(of_oldest.filter(|_| !opening.meta.intact));
    let first = first.expect("the log must have a newest segment");
    if first > recovered.view.next_index() {
        return Err(Damage::new(newest, DamageKind::Sequence).into());
    }
    Ok(first)
}

fn is_meta_whole(opening: &Opening) -> bool {
    opening.meta_bytes >= to_u64(2 * BLOCK_BYTES)
}

/// Whether `wal.meta` records that the segment was activated.
fn is_named(opening: &Opening, id: SegmentId) -> bool {
    opening.meta.best.is_some_and(|meta| meta.highest >= id)
}

/// Writes again, byte for byte, the blocks that recovery relies on although they may exist only in the page cache.
///
/// If the sync of a write failed, reads return the written data until the next power cut, although it is on no
/// medium. A later successful sync proves nothing about it. Everything else that recovery relies on was durable
/// before something later was written. There are two exceptions: the last slot of `wal.meta`, and a header that
/// `wal.meta` does not name.
fn rewrites(opening: &Opening, newest: SegmentId) -> VecDeque<Op> {
    let mut ops = VecDeque::new();
    let mut rewrite = |file, offset, block: &[u8]| {
        assert!(!block.is_empty(), "the block must have been kept");
        ops.push_back(Op::WriteAt { file, offset, buf: block.to_vec() });
        ops.push_back(Op::SyncData { file });
    };
    if !is_named(opening, newest) {
        rewrite(FileName::Segment(newest), 0, &opening.found[&newest].block);
    }
    // Write the same slot: the other one holds the previous value, which is durable. A file that is too short is
    // created again.
    if let Some(meta) = opening.meta.best.filter(|_| is_meta_whole(opening)) {
        rewrite(FileName::Meta, meta.slot_offset(), &opening.meta_block);
    }
    ops
}

/// All segments except the newest, as the header of the next segment describes each.
fn sealed_segments(headers: &[SegmentHeader]) -> VecDeque<Sealed> {
    let mut sealed = VecDeque::new();
    let mut live_end = Index::new(u64::MAX);
    for pair in headers.windows(2).rev() {
        let [old, new] = pair else { continue };
        live_end = live_end.min(new.first_index);
        sealed.push_front(Sealed {
            id: old.id,
            key: old.key(),
            first_index: old.first_index,
            live_end,
            end: new.prev_end,
            end_chain: new.prev_chain,
            start_chain: old.prev_chain,
            truncates: new.flags & FLAG_PREV_TRUNCATES != 0,
        });
    }
    sealed
}

/// The sealed segments that are longer than their records, with their ends. The first list has the recycled ones whose
/// truncation a crash has prevented, because they still have pruned records. The second has all others.
fn trims(opening: &Opening, sealed: &VecDeque<Sealed>) -> (Trims, Trims) {
    let has_stale_bytes = |(id, _): &(SegmentId, u64)| {
        let SegmentFile { bytes, header: HeaderRead::Valid(header), .. } = &opening.found[id] else {
            return false;
        };
        header.is_recycled() && *bytes == header.capacity
    };
    let too_long = sealed.iter().filter(|old| opening.found[&old.id].bytes > old.end);
    too_long.map(|old| (old.id, old.end)).partition(has_stale_bytes)
}

/// Continues a clean newest segment where it ends. Otherwise seals it at its proven end and requests a new one. If
/// there is no space for that, the old segment can continue in place.
fn continue_from(
    bytes: &Bytes,
    header: &SegmentHeader,
    recovered: &Recovered,
) -> (Active, Option<RotationRequest>, Option<InPlace>) {
    let active = |view: &SegmentIndex, end, chain| Active {
        base_lsn: header.base_lsn,
        capacity: header.capacity,
        prev_chain: header.prev_chain,
        ends_with_mark: recovered.ends_with_mark,
        is_recycled: header.is_recycled(),
        stale_end: recovered.stale_end,
        ..Active::durable_until(header.id, header.key(), view.clone(), end, chain)
    };
    let whole = active(&recovered.view, recovered.end, recovered.end_chain);
    if recovered.is_clean() {
        return (whole, None, None);
    }
    let proven = active(&recovered.proven_view, recovered.proven, recovered.proven_chain);
    let proven = Active { keep_until: recovered.evidence_end, ..proven };
    let first_index = Some(recovered.relocate_from);
    let unproven = recovered.view.part(&(recovered.relocate_from..recovered.view.next_index()));
    let first_moved = unproven.offset_of(recovered.relocate_from);
    assert!(
        first_moved.is_none_or(|at| at >= recovered.proven),
        "a record that is proven durable must not be moved"
    );
    let relocated = Some(Relocated::new(bytes.clone(), unproven));
    let request = RotationRequest { first_index, relocated, is_recovery: true, ..RotationRequest::default() };
    let tail_end = recovered.nonzero_end.max(recovered.end);
    let tail = bytes.slice(to_usize(recovered.proven)..to_usize(tail_end).min(bytes.len()));
    (proven, Some(request), Some(InPlace { active: whole, tail, tail_start: recovered.proven }))
}

/// Whether the block is a valid header except for one flipped bit.
fn is_one_bit_from_valid(block: &[u8]) -> bool {
    let mut block = block.to_vec();
    (0..block.len().min(to_usize(BLOCK_END)) * 8).any(|bit| {
        // After the fields all bits must be zero, so only a set bit can have flipped.
        if bit >= 128 * 8 && block[bit / 8] & (1 << (bit % 8)) == 0 {
            return false;
        }
        block[bit / 8] ^= 1 << (bit % 8);
        let is_valid = matches!(SegmentHeader::decode(&block), HeaderRead::Valid(_));
        block[bit / 8] ^= 1 << (bit % 8);
        is_valid
    })
}

fn report(opening: &Opening, outcome: OpenOutcome, tail: TailFound) -> RecoveryReport {
    RecoveryReport {
        outcome,
        tail,
        dropped_bytes: 0,
        rehomed_entries: 0,
        first_index: opening.options.first_index,
        next_index: opening.options.first_index,
        segment_count: 0,
        removed_segments: 0,
        discarded_segment: None,
        is_meta_rebuilt: !opening.meta.intact,
    }
}
