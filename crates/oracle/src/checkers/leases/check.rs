//! Compares the token of each grant and each write with the highest one before it.

use std::collections::BTreeMap;
use std::fmt;

use super::{LeaseOperation, LeaseOutcome};
use crate::checkers::error::{Anomaly, CheckError};
use crate::checkers::evidence::{Span, Tally, require_change, verdict, wrong_outcome};
use crate::recording::{Answer, Recording};

/// The confirmed calls to one lease, in the order of their invocations.
struct Lease<'a, N> {
    grants: Vec<Use<'a, N>>,
    writes: Vec<Use<'a, N>>,
    /// The first acquisition with an unknown outcome. It may have got any token.
    unknown: Option<Span>,
}

/// A call with a token.
struct Use<'a, N> {
    span: Span,
    token: u64,
    holder: Option<&'a N>,
}

pub(super) fn check<N: Ord + fmt::Debug>(
    recording: &Recording<LeaseOperation<N>, LeaseOutcome>,
) -> Result<(), CheckError> {
    let mut leases = leases(recording)?;
    let mut stale = Tally::new(Anomaly::Stale, "writes with an outdated token are accepted");
    let mut duplicated = Tally::new(Anomaly::Duplicated, "grants repeat a token");
    let mut reordered = Tally::new(Anomaly::Reordered, "the tokens of grants go back");
    let mut invented = Tally::new(Anomaly::Invented, "writes have a token that was not granted");
    let mut has_evidence = false;
    for Lease { grants, writes, unknown } in leases.values_mut() {
        has_evidence |= has_sequence(grants) && has_sequence(writes);
        for_each_descent(grants, |higher, grant| {
            let (id, token) = (higher.span.id, higher.token);
            let predicate = format_args!("got token {}, but began after {id} got token {token}", grant.token);
            reordered.add(grant.span.id, [id], predicate);
        });
        grants.sort_by_key(|grant| grant.token);
        find_duplicates(grants, &mut duplicated);
        find_inventions(grants, writes, *unknown, &mut invented);
        for_each_descent(writes, |higher, write| {
            let (id, token) = (higher.span.id, higher.token);
            let calls = [grant_of(grants, write.token), grant_of(grants, token), Some(higher.span)];
            let predicate = format_args!(
                "wrote with token {}, but began after {id} wrote with token {token}",
                write.token
            );
            stale.add(write.span.id, calls.into_iter().flatten().map(|call| call.id), predicate);
        });
    }
    let grants = || leases.values().flat_map(|lease| &lease.grants).map(|grant| grant.span);
    let writes = || leases.values().flat_map(|lease| &lease.writes).map(|write| write.span);
    verdict([
        stale.explain(recording, writes().count()),
        duplicated.explain(recording, grants().count()),
        reordered.explain(recording, grants().count()),
        invented.explain(recording, writes().count()),
    ])?;
    require_change(recording, "acquire", grants())?;
    require_change(recording, "write", writes())?;
    let reason = "no lease has a grant after a grant, and a write after a write; end the test with two turns, in \
                  each of which a client acquires the lease and writes";
    if has_evidence { Ok(()) } else { Err(CheckError::Incomplete { reason: reason.to_owned() }) }
}

fn leases<N: Ord + fmt::Debug>(
    recording: &Recording<LeaseOperation<N>, LeaseOutcome>,
) -> Result<BTreeMap<&N, Lease<'_, N>>, CheckError> {
    let mut leases = BTreeMap::new();
    let new = || Lease { grants: Vec::new(), writes: Vec::new(), unknown: None };
    for call in recording.calls() {
        let span = Span::of(call);
        if let (LeaseOperation::Acquire { lease, .. }, Answer::Unknown) = (&call.operation, &call.answer) {
            leases.entry(lease).or_insert_with(new).unknown.get_or_insert(span);
        }
        let Answer::Done(outcome) = &call.answer else { continue };
        match (&call.operation, *outcome) {
            (LeaseOperation::Acquire { lease, holder }, LeaseOutcome::Granted(token)) => {
                leases.entry(lease).or_insert_with(new).grants.push(Use {
                    span,
                    token,
                    holder: holder.as_ref(),
                });
            }
            (LeaseOperation::Write { lease, token }, LeaseOutcome::Written) => {
                leases.entry(lease).or_insert_with(new).writes.push(Use {
                    span,
                    token: *token,
                    holder: None,
                });
            }
            _ => return Err(wrong_outcome(call, outcome)),
        }
    }
    Ok(leases)
}

/// Whether one of `calls` begins after another has ended. They are in the order of their invocations.
fn has_sequence<N>(calls: &[Use<'_, N>]) -> bool {
    calls.last().is_some_and(|last| calls.iter().any(|call| call.span.precedes(last.span)))
}

/// Finds each call that begins after one with a higher token has ended. Passes the highest such call, and the later one.
fn for_each_descent<'a, N>(calls: &[Use<'a, N>], mut handle: impl FnMut(&Use<'a, N>, &Use<'a, N>)) {
    let mut by_end: Vec<&Use<'a, N>> = calls.iter().collect();
    by_end.sort_by_key(|call| call.span.end);
    let mut by_end = by_end.into_iter().peekable();
    let mut highest: Option<&Use<'a, N>> = None;
    for call in calls {
        while let Some(ended) = by_end.next_if(|ended| ended.span.precedes(call.span)) {
            highest = highest.filter(|highest| highest.token >= ended.token).or(Some(ended));
        }
        if let Some(highest) = highest.filter(|highest| highest.token > call.token) {
            handle(highest, call);
        }
    }
}

/// `grants` are sorted by token.
fn find_duplicates<N: Eq>(grants: &[Use<'_, N>], duplicated: &mut Tally) {
    for equal in grants.chunk_by(|left, right| left.token == right.token) {
        let first = &equal[0];
        for grant in equal[1..].iter().filter(|grant| grant.holder.is_none() || grant.holder != first.holder)
        {
            let (id, token) = (first.span.id, first.token);
            let predicate =
                format_args!("got token {token} as {id} did, and they do not name the same holder");
            duplicated.add(grant.span.id, [id], predicate);
        }
    }
}

/// Finds each write that ended before any call began that may have got its token. `grants` are sorted by token.
fn find_inventions<N>(
    grants: &[Use<'_, N>],
    writes: &[Use<'_, N>],
    unknown: Option<Span>,
    invented: &mut Tally,
) {
    for write in writes {
        let grant = grant_of(grants, write.token);
        if grant.into_iter().chain(unknown).all(|source| write.span.precedes(source)) {
            let cause = if grant.is_some() {
                "but ended before its acquire began"
            } else {
                "which no acquire of this lease got"
            };
            let predicate = format_args!("wrote with token {}, {cause}", write.token);
            invented.add(write.span.id, grant.map(|grant| grant.id), predicate);
        }
    }
}

/// The first grant of `token`. `grants` are sorted by token.
fn grant_of<N>(grants: &[Use<'_, N>], token: u64) -> Option<Span> {
    let grant = grants.get(grants.partition_point(|grant| grant.token < token))?;
    (grant.token == token).then_some(grant.span)
}
