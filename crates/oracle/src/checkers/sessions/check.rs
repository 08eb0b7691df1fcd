//! Decides whether the versions that a session sees can ascend.
//!
//! A write takes effect between its invocation and the end of the first call that shows it. So the versions of a session
//! can ascend exactly if none returns after another one, and none was visible before the write of an earlier one began.

use std::collections::BTreeMap;
use std::fmt;

use super::order::{self, Edge};
use super::versions::{self, Calls, Role, Step};
use crate::checkers::error::{Anomaly, CheckError};
use crate::checkers::evidence::{Span, Tally, require_change, verdict};
use crate::history::CallId;

struct Findings {
    missed_writes: Tally,
    regressions: Tally,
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
    let mut invented = Tally::new(Anomaly::Invented, "reads have values that were not written");
    let mut findings = Findings {
        missed_writes: Tally::new(Anomaly::Stale, "reads miss a write of their own session"),
        regressions: Tally::new(Anomaly::Stale, "reads go back within a session"),
        edges: Vec::new(),
        has_evidence: false,
    };
    let mut disputed =
        Tally::new(Anomaly::Divergent, "keys have no order of writes that all sessions agree on");
    let mut keys = 0;
    for of_key in mentions.chunk_by(|left, right| left.key == right.key) {
        let mut steps = versions::steps(of_key, &mut invented);
        steps.sort_unstable_by_key(|step| (step.client, step.span.begin));
        for session in steps.chunk_by(|left, right| left.client == right.client) {
            require_sequence(session)?;
            findings.judge(session);
        }
        order::find_cycle(&std::mem::take(&mut findings.edges), &mut disputed);
        keys += 1;
    }
    let reads = mentions.iter().filter(|mention| mention.role == Role::Read).count();
    verdict([
        invented.explain(recording, reads),
        findings.missed_writes.explain(recording, reads),
        findings.regressions.explain(recording, reads),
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
    let Some(pair) = session.windows(2).find(|pair| !pair[0].span.precedes(pair[1].span)) else {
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
    fn judge(&mut self, session: &[Step]) {
        let mut last_write: Option<&Step> = None;
        // The step whose version has the write that began last.
        let mut newest: Option<&Step> = None;
        let mut previous: Option<&Step> = None;
        // The first step with each version, by its write.
        let mut seen: BTreeMap<CallId, CallId> = BTreeMap::new();
        for step in session {
            let id = step.span.id;
            let source = step.source();
            if source == Some(id) {
                last_write = Some(step);
            } else if let Some((newest, previous)) = newest.zip(previous) {
                self.has_evidence = true;
                if let Some(write) = last_write.filter(|write| step.is_older_than(write)) {
                    let predicate = format_args!("reads an older value than {} wrote", write.span.id);
                    self.missed_writes.add(id, step.proof_of_age(write), predicate);
                    continue;
                }
                if step.is_older_than(newest) {
                    let predicate = format_args!("reads an older value than {} did", newest.span.id);
                    self.regressions.add(id, step.proof_of_age(newest), predicate);
                    continue;
                }
                if source != previous.source()
                    && let Some(&first) = source.and_then(|write| seen.get(&write))
                {
                    let between = previous.span.id;
                    let predicate = format_args!("reads the value of {first} again, after that of {between}");
                    self.regressions.add(id, [first, between], predicate);
                    continue;
                }
            }
            let Some(source) = source else { continue };
            seen.entry(source).or_insert(id);
            newest = newest.filter(|newest| newest.source() >= Some(source)).or(Some(step));
            self.edges.extend(previous.and_then(|previous| Edge::between(previous, step)));
            previous = Some(step);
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
