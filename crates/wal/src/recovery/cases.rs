//! The cases in which recovery must distinguish the trace of a crash from corruption, as tables.
//!
//! A crash can leave two things unfinished: the header of a new segment, and the tail of the newest one. Each has a table,
//! with a column per fact. Exactly one row matches any combination of facts. All other defects are corruption.

/// The facts about a newest file without a valid header.
#[derive(Clone, Copy)]
pub(super) struct HeaderFacts {
    /// Column `named`: `wal.meta` records that the segment was activated.
    pub(super) is_named: bool,
    /// Column `frame`: a valid frame in the file records that the header was durable.
    pub(super) has_later_frame: bool,
    /// Column `flip`: `wal.meta` is not intact, and flipping one bit makes the header valid.
    pub(super) has_flip_without_meta: bool,
}

#[derive(Clone, Copy)]
pub(super) enum HeaderDecision {
    /// The file is removed.
    Discard,
    Corrupt,
}

impl HeaderFacts {
    pub(super) fn decide(self) -> HeaderDecision {
        select(HEADER_CASES, [self.is_named, self.has_later_frame, self.has_flip_without_meta])
    }
}

#[rustfmt::skip]
const HEADER_CASES: &[Case<3, HeaderDecision>] = {
    use HeaderDecision::{Corrupt, Discard};
    &[
        //                             named frame flip
        // `wal.meta` names a segment only after its header is synced.
        case("lost header",            [YES, ANY,  ANY], Corrupt),
        // Such a frame is written only after the header is synced.
        case("lost header and meta",   [NO,  YES,  ANY], Corrupt),
        // The lost `wal.meta` may have named the segment, and its header was once complete.
        case("flipped header",         [NO,  NO,   YES], Corrupt),
        // No record in a segment is acknowledged before an intact `wal.meta` names the segment.
        case("unfinished rotation",    [NO,  NO,   NO ], Discard),
    ]
};

/// The facts about the bytes after the last complete batch. The *defect* is the first frame that is not valid and chained.
#[derive(Clone, Copy)]
#[expect(clippy::struct_excessive_bools, reason = "each is a column of the table")]
pub(super) struct TailFacts {
    /// Column `proven`: a frame, the header or `wal.meta` records that some of these bytes were durable.
    pub(super) is_proven: bool,
    /// Column `batch`: valid frames of an incomplete batch precede the defect.
    pub(super) has_open_batch: bool,
    /// Column `bit`: at least one bit is set from the defect on.
    pub(super) has_one_bit: bool,
    /// Column `bits`: at least two are.
    pub(super) has_two_bits: bool,
    /// Column `sector`: the defect was examined under the sector model.
    pub(super) sectors: Option<SectorFacts>,
}

/// The facts about the header or payload that fails its checksum.
#[derive(Clone, Copy, Default)]
#[expect(clippy::struct_excessive_bools, reason = "each is a column of the table")]
pub(super) struct SectorFacts {
    /// Column `own`: the defect is in a sector that this segment has provably written, with the bytes of the defect.
    pub(super) is_written: bool,
    /// Column `flip`: flipping one bit makes it valid, and no stale sector can explain that.
    pub(super) has_flip: bool,
    /// Column `torn`: an interrupted write explains it at least as well as that flip.
    pub(super) is_torn_as_likely: bool,
    /// Column `hole`: in some sector it has only zeros, or bytes that may be stale.
    pub(super) has_hole: bool,
}

#[derive(Clone, Copy)]
pub(super) enum TailDecision {
    /// The log ends with the last complete batch, and any later bytes are dropped.
    End(Tail),
    Corrupt,
    /// The open fails, and the operator decides.
    Ambiguous,
}

/// The bytes after the last complete batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tail {
    /// Only zeros: no write was in progress there.
    Zero,
    /// A single set bit in zeros.
    StrayBit,
    /// A write that a crash interrupted.
    Torn,
    /// Either a write that a crash interrupted, or a complete write that was corrupted later.
    Unexplained,
}

impl TailFacts {
    pub(super) fn decide(self) -> TailDecision {
        let sectors = self.sectors.unwrap_or_default();
        let facts = [
            self.is_proven,
            self.has_open_batch,
            self.has_one_bit,
            self.has_two_bits,
            self.sectors.is_some(),
            sectors.is_written,
            sectors.has_flip,
            sectors.is_torn_as_likely,
            sectors.has_hole,
        ];
        select(TAIL_CASES, facts)
    }
}

#[rustfmt::skip]
const TAIL_CASES: &[Case<9, TailDecision>] = {
    use Tail::{StrayBit, Torn, Unexplained, Zero};
    use TailDecision::{Ambiguous, Corrupt, End};
    &[
        //                        proven batch bit  bits sector own  flip torn hole
        // These bytes may have been acknowledged, so they are never dropped.
        case("lost durable data",  [YES, ANY,  ANY, ANY, ANY,   ANY, ANY, ANY, ANY], Corrupt),
        // No write was in progress.
        case("clean end",          [NO,  NO,   NO,  NO,  ANY,   ANY, ANY, ANY, ANY], End(Zero)),
        // A bit has flipped in space that was never written.
        case("stray bit",          [NO,  NO,   YES, NO,  ANY,   ANY, ANY, ANY, ANY], End(StrayBit)),
        // The write ended between two frames. A batch is atomic, so its first frames are dropped too.
        case("incomplete batch",   [NO,  YES,  ANY, NO,  ANY,   ANY, ANY, ANY, ANY], End(Torn)),
        // Under the evidence model, a crash may leave any content in unsynced bytes.
        case("unproven bytes",     [NO,  ANY,  ANY, YES, NO,    ANY, ANY, ANY, ANY], End(Torn)),
        // No torn write changes a sector only in part.
        case("written sector",     [NO,  ANY,  ANY, YES, YES,   YES, ANY, ANY, ANY], Corrupt),
        // A sector of the frame never reached the medium.
        case("missing sector",     [NO,  ANY,  ANY, YES, YES,   NO,  NO,  ANY, YES], End(Torn)),
        // A torn write and corruption of several bits look the same. `verify` reports these bytes.
        case("garbled frame",      [NO,  ANY,  ANY, YES, YES,   NO,  NO,  ANY, NO ], End(Unexplained)),
        // The missing sector lacks only one bit, or its checksum resembles a flip by chance.
        case("hole like a flip",   [NO,  ANY,  ANY, YES, YES,   NO,  YES, YES, YES], End(Torn)),
        // The same for a write that has stopped within a sector.
        case("apparent flip",      [NO,  ANY,  ANY, YES, YES,   NO,  YES, YES, NO ], End(Unexplained)),
        // All sectors were written, so the record was complete and may have been acknowledged.
        case("flipped bit",        [NO,  ANY,  ANY, YES, YES,   NO,  YES, NO,  NO ], Corrupt),
        // A flip explains the defect, and so does a missing sector.
        case("flip beside a hole", [NO,  ANY,  ANY, YES, YES,   NO,  YES, NO,  YES], Ambiguous),
    ]
};

/// A row of a table with `N` columns.
struct Case<const N: usize, D> {
    name: &'static str,
    pattern: [Option<bool>; N],
    decision: D,
}

const fn case<const N: usize, D>(name: &'static str, pattern: [Option<bool>; N], decision: D) -> Case<N, D> {
    Case { name, pattern, decision }
}

/// The decision of the one row that matches `facts`.
fn select<const N: usize, D: Copy>(cases: &[Case<N, D>], facts: [bool; N]) -> D {
    let mut matching = cases.iter().filter(|case| {
        case.pattern.iter().zip(facts).all(|(wanted, fact)| wanted.is_none_or(|wanted| wanted == fact))
    });
    let case = matching.next().unwrap_or_else(|| panic!("recovery must have a case for {facts:?}"));
    if let Some(other) = matching.next() {
        panic!("the cases {:?} and {:?} must not overlap", case.name, other.name);
    }
    case.decision
}

const YES: Option<bool> = Some(true);
const NO: Option<bool> = Some(false);
const ANY: Option<bool> = None;

#[cfg(test)]
mod tests {
    use super::{Case, HEADER_CASES, TAIL_CASES, select};

    /// `select` panics on a gap or an overlap.
    fn select_all<const N: usize, D: Copy>(cases: &[Case<N, D>]) {
        for bits in 0..1_u32 << N {
            select(cases, std::array::from_fn(|column| bits & (1 << column) != 0));
        }
    }

    #[test]
    fn any_facts_match_exactly_one_case() {
        select_all(HEADER_CASES);
        select_all(TAIL_CASES);
    }
}
