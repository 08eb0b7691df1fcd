//! Decides whether the versions that a session sees can ascend.
//!
//! A write takes effect between its invocation and the end of the first call that shows it. So the versions of a session
//! can ascend exactly if none returns after another one, and none was visible before the write of an earlier one began.
//!
//! If several writes can explain a read, it is judged by the newest of them, and later reads by the oldest.

use std::collections::BTreeMap;
use std::fmt;

use super::order::{self, Edge};
use super::swaps;
use super::versions::{self, Calls, Inventions, Role, Sources, Step};
use crate::checkers::error::{Anomaly, CheckError};
use crate::checkers::evidence::{Span, Tally, require_change, verdict};
use crate::history::CallId;

struct Findings {
    missed_writes: Tally,
    regressions: Tally,
    outdated_swaps: Tally,
    /// The changes of version in the sessions at the current key.
    edges: Vec<Edge>,
    /// Whether a read follows a version in its session.
    has_evidence: bool,
}

pub(super) fn check<K, V>(recording: &Calls<K, V>) -> Result<(), CheckError>
where
    K: Clone + Ord + fmt::Debug,
    V: Clone + Ord + fmt::Debug,
{
    let mentions = versions::mentions(recording)?;
    let mut invented = Inventions {
        reads: Tally::new(Anomaly::Invented, "reads have values that were not written"),
        swaps: Tally::new(Anomaly::Invented, "compare-and-sets succeed on values that were not written"),
    };
    let mut findings = Findings {
        missed_writes: Tally::new(Anomaly::Stale, "reads miss a write of their own session"),
        regressions: Tally::new(Anomaly::Stale, "reads go back within a session"),
        outdated_swaps: Tally::new(Anomaly::Stale, "compare-and-sets succeed on outdated values"),
        edges: Vec::new(),
        has_evidence: false,
    };
    let mut disputed =
        Tally::new(Anomaly::Divergent, "keys have no order of writes that all sessions agree on");
    let mut keys = 0;
    for of_key in mentions.chunk_by(|left, right| left.key == right.key) {
        let (mut steps, sources) = versions::steps(of_key, &mut invented);
        swaps::remove_outdated(&mut steps, &sources, &mut findings.outdated_swaps);
        steps.sort_unstable_by_key(|step| (step.client, step.span.begin, step.role == Role::Written));
        for session in steps.chunk_by(|left, right| left.client == right.client) {
            require_sequence(session)?;
            findings.judge(session, &sources);
        }
        order::find_cycle(&std::mem::take(&mut findings.edges), &mut disputed);
        keys += 1;
    }
    let reads = mentions.iter().filter(|mention| mention.role == Role::Read).count();
    let swaps = mentions.iter().filter(|mention| mention.role.is_expectation()).count();
    verdict([
        invented.reads.explain(recording, reads),
        invented.swaps.explain(recording, swaps),
        findings.missed_writes.explain(recording, reads),
        findings.regressions.explain(recording, reads),
        findings.outdated_swaps.explain(recording, swaps),
        disputed.explain(recording, keys),
    ])?;
    if findings.has_evidence {
        return Ok(());
    }
    require_change(recording, "call", recording.calls().iter().map(Span::of))?;
    let reason = "no session reads a key after it has written or read a value of it; let one client write unique \
                  values, and read them back";
    Err(CheckError::Incomplete { reason: reason.to_owned() })
}

fn require_sequence(session: &[Step]) -> Result<(), CheckError> {
    // A compare-and-set has two steps.
    let overlaps =
        |pair: &&[Step]| pair[0].span.id != pair[1].span.id && !pair[0].span.precedes(pair[1].span);
    let Some(pair) = session.windows(2).find(overlaps) else {
        return Ok(());
    };
    let reason = format!(
        "it overlaps call {} of its session; give concurrent calls different sessions",
        pair[0].span.id
    );
    Err(CheckError::Malformed { call: pair[1].span.id, reason })
}

impl Findings {
    /// `session` has the steps of one client at one key. A read that is a violation does not affect later ones.
    fn judge(&mut self, session: &[Step], sources: &Sources) {
        let mut last_write: Option<&Step> = None;
        // The step whose version has the write that began last.
        let mut newest: Option<Step> = None;
        // The last step whose version is certain, and a later read of another value.
        let mut previous: Option<Step> = None;
        let mut detour: Option<CallId> = None;
        // The first step with each version, by its write.
        let mut seen: BTreeMap<CallId, CallId> = BTreeMap::new();
        for step in session {
            let id = step.span.id;
            let is_read = step.role == Role::Read;
            let regressions = if is_read { &mut self.regressions } else { &mut self.outdated_swaps };
            if step.role == Role::Written {
                last_write = Some(step);
            } else if let Some(newest) = &newest {
                self.has_evidence |= is_read;
                if let Some(write) = last_write.filter(|write| step.is_older_than(write)) {
                    let predicate = format_args!("reads an older value than {} wrote", write.span.id);
                    self.missed_writes.add(id, step.proof_of_age(write), predicate);
                    continue;
                }
                if step.is_older_than(newest) {
                    let predicate = format_args!("reads an older value than {} did", newest.span.id);
                    regressions.add(id, step.proof_of_age(newest), predicate);
                    continue;
                }
            }
            let (step, is_certain) = sources.narrow(*step, newest.and_then(|newest| newest.version));
            let Some(source) = step.source() else { continue };
            if is_certain {
                let other = previous.filter(|previous| previous.source() != Some(source));
                if let Some(between) = other.map(|other| other.span.id).or(detour)
                    && let Some(&first) = seen.get(&source)
                {
                    let predicate = format_args!("reads the value of {first} again, after that of {between}");
                    regressions.add(id, [first, between], predicate);
                    continue;
                }
                seen.entry(source).or_insert(id);
                self.edges.extend(previous.and_then(|previous| Edge::between(&previous, &step)));
                previous = Some(step);
                detour = None;
            } else if previous.is_some_and(|previous| previous.value != step.value) {
                detour = Some(id);
            }
            newest = newest.filter(|newest| newest.source() >= Some(source)).or(Some(step));
        }
    }
}

impl Step {
    /// The write of the version. Ids ascend with the invocations.
    fn source(&self) -> Option<CallId> {
        self.version.map(|version| version.write.id)
    }

    /// Whether this step's version is the older one in each order that respects real time.
    fn is_older_than(&self, other: &Self) -> bool {
        other.version.is_some_and(|other| self.version.is_none_or(|own| own.visible.precedes(other.write)))
    }

    /// The other calls that show that this step [is older](Self::is_older_than).
    fn proof_of_age(&self, other: &Self) -> impl Iterator<Item = CallId> {
        let own = self.version.zip(other.version).map(|(own, other)| {
            [own.write.id, if own.write.precedes(other.write) { own.write.id } else { own.visible.id }]
        });
        own.into_iter().flatten().chain(other.source()).chain([other.span.id])
    }
}
