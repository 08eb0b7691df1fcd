//! Groups the calls by their element, and judges each element alone.

use std::fmt;

use super::{QueueOperation, QueueOutcome};
use crate::checkers::error::{Anomaly, CheckError};
use crate::checkers::evidence::{Finding, Span, require_change, verdict, wrong_outcome};
use crate::history::CallId;
use crate::recording::{Answer, Recording};

type Calls<E> = Recording<QueueOperation<E>, QueueOutcome<E>>;

/// An element in the arguments or the outcome of a call.
struct Mention<E> {
    /// With a reference, most comparisons would miss the cache.
    element: E,
    role: Role,
    span: Span,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    /// An enqueue that is confirmed or unknown.
    Offered,
    Refused,
    Delivered,
    /// An ack that is confirmed or unknown.
    Acked,
    Drained,
}

struct Findings<'a, E> {
    lost_confirmed: Finding<'a, E>,
    lost_delivered: Finding<'a, E>,
    invented: Finding<'a, E>,
    undelivered: Finding<'a, E>,
    duplicated: Finding<'a, E>,
    /// The confirmed enqueues whose loss no drain could have shown.
    uncovered: Vec<CallId>,
}

pub(super) fn check<E: Clone + Ord + fmt::Debug>(
    recording: &Calls<E>,
    forbids_duplicates: bool,
) -> Result<(), CheckError> {
    let mut mentions = mentions(recording)?;
    mentions.sort_by(|left, right| left.element.cmp(&right.element));
    let drains = recording.calls().iter().filter(|call| matches!(call.operation, QueueOperation::Drain));
    let drains: Vec<Span> = drains.filter(|call| call.answer != Answer::Refused).map(Span::of).collect();
    let last_drain = drains.iter().copied().rfind(|drain| drain.is_confirmed());
    // The first call that may have delivered any element.
    let mut unknown = recording.calls().iter().filter(|call| call.answer == Answer::Unknown);
    let unknown_delivery = unknown
        .find(|call| matches!(call.operation, QueueOperation::Dequeue | QueueOperation::Drain))
        .map(Span::of);

    let mut findings = Findings::new();
    let (mut offered, mut confirmed) = (0, 0);
    for group in mentions.chunk_by(|left, right| left.element == right.element) {
        offered += usize::from(spans(group, &[Role::Offered]).next().is_some());
        confirmed += usize::from(first_confirmed(group, &[Role::Offered]).is_some());
        findings.find_invention(group);
        let deliveries = spans(group, &[Role::Delivered, Role::Drained]).chain(unknown_delivery);
        let first_delivery = deliveries.min_by_key(|delivery| delivery.begin);
        findings.find_early_ack(group, first_delivery);
        // Without a delivery, an unknown ack cannot have had an effect.
        if !spans(group, &[Role::Acked]).any(|ack| ack.is_confirmed() || first_delivery.is_some()) {
            findings.find_loss(group, last_drain);
        }
        if forbids_duplicates {
            findings.find_duplicate(group);
        }
    }
    let lost = (findings.lost_confirmed.explain(recording, Some(confirmed)))
        .or_else(|| findings.lost_delivered.explain(recording, Some(offered)));
    let may_hide_loss =
        |drain: &&Span| !drain.is_confirmed() && last_drain.is_some_and(|last| !last.precedes(**drain));
    let unknown_drain = drains.iter().find(may_hide_loss).filter(|_| lost.is_some());
    verdict([
        lost.filter(|_| unknown_drain.is_none()),
        findings.invented.explain(recording, None),
        findings.undelivered.explain(recording, None),
        findings.duplicated.explain(recording, Some(offered)),
    ])?;
    require_change(recording, "enqueue", spans(&mentions, &[Role::Offered]))?;
    let reason = match (unknown_drain, findings.uncovered.iter().min()) {
        (None, None) => return Ok(()),
        (Some(drain), _) => format!(
            "elements are missing, but drain {} has an unknown outcome and may have taken them; retry a drain \
             within one call",
            drain.id
        ),
        (None, Some(first)) => format!(
            "no ack and no later drain covers {} of the confirmed enqueues, from {first} on; end the test with a \
             drain",
            findings.uncovered.len()
        ),
    };
    Err(CheckError::Incomplete { reason })
}

/// In the order of the invocations.
fn mentions<E: Clone + fmt::Debug>(recording: &Calls<E>) -> Result<Vec<Mention<E>>, CheckError> {
    use QueueOperation::{Ack, Dequeue, Drain, Enqueue};
    use QueueOutcome::{Changed, Delivered, Drained};

    let mut mentions = Vec::with_capacity(recording.calls().len());
    for call in recording.calls() {
        let one = std::slice::from_ref;
        let (role, elements) = match (&call.operation, &call.answer) {
            (Enqueue(element), Answer::Done(Changed) | Answer::Unknown) => (Role::Offered, one(element)),
            (Enqueue(element), Answer::Refused) => (Role::Refused, one(element)),
            (Dequeue, Answer::Done(Delivered(element))) => (Role::Delivered, element.as_slice()),
            (Ack(element), Answer::Done(Changed) | Answer::Unknown) => (Role::Acked, one(element)),
            (Drain, Answer::Done(Drained(elements))) => (Role::Drained, elements.as_slice()),
            (_, Answer::Done(outcome)) => return Err(wrong_outcome(call, outcome)),
            (_, Answer::Refused | Answer::Unknown) => continue,
        };
        let span = Span::of(call);
        mentions.extend(elements.iter().map(|element| Mention { element: element.clone(), role, span }));
    }
    Ok(mentions)
}

fn spans<E>(group: &[Mention<E>], roles: &[Role]) -> impl Iterator<Item = Span> {
    group.iter().filter(|mention| roles.contains(&mention.role)).map(|mention| mention.span)
}

fn first_confirmed<E>(group: &[Mention<E>], roles: &[Role]) -> Option<Span> {
    spans(group, roles).filter(|span| span.is_confirmed()).reduce(Span::earlier)
}

/// Each `group` has all mentions of one element.
impl<'a, E: Ord + fmt::Debug> Findings<'a, E> {
    fn new() -> Self {
        Self {
            lost_confirmed: Finding::new(Anomaly::Lost, "confirmed enqueues are lost"),
            lost_delivered: Finding::new(Anomaly::Lost, "elements that were delivered are lost"),
            invented: Finding::new(Anomaly::Invented, "elements came out but were not enqueued"),
            undelivered: Finding::new(Anomaly::Invented, "elements have an ack but no delivery"),
            duplicated: Finding::new(Anomaly::Duplicated, "elements of the queue are duplicated"),
            uncovered: Vec::new(),
        }
    }

    fn find_invention(&mut self, group: &'a [Mention<E>]) {
        let Some(seen) = first_confirmed(group, &[Role::Delivered, Role::Acked, Role::Drained]) else {
            return;
        };
        let (enqueue, cause) = match spans(group, &[Role::Offered]).next() {
            Some(enqueue) if !seen.precedes(enqueue) => return,
            Some(enqueue) => (Some(enqueue), "which ended before its enqueue began"),
            None => match spans(group, &[Role::Refused]).next() {
                Some(enqueue) => (Some(enqueue), "but its enqueue was refused"),
                None => (None, "but no call enqueued it"),
            },
        };
        let calls = enqueue.into_iter().chain([seen]).map(|span| span.id);
        self.invented.add(&group[0].element, calls, format_args!("is in {}, {cause}", seen.id));
    }

    fn find_early_ack(&mut self, group: &'a [Mention<E>], first_delivery: Option<Span>) {
        if let Some(ack) = first_confirmed(group, &[Role::Acked])
            && first_delivery.is_none_or(|delivery| ack.precedes(delivery))
        {
            let predicate = format_args!("is in ack {}, but no dequeue or drain had returned it", ack.id);
            self.undelivered.add(&group[0].element, [ack.id], predicate);
        }
    }

    /// The element has no ack that counts.
    fn find_loss(&mut self, group: &'a [Mention<E>], last_drain: Option<Span>) {
        let Some(offer) = spans(group, &[Role::Offered]).next() else { return };
        if spans(group, &[Role::Drained]).next().is_some() {
            return;
        }
        let confirmed = first_confirmed(group, &[Role::Offered]);
        self.uncovered.extend(confirmed.filter(|it| it.is_unread(last_drain)).map(|it| it.id));
        let Some(drain) = last_drain else { return };
        let confirmed = confirmed.filter(|enqueue| enqueue.precedes(drain));
        let element = &group[0].element;
        match (confirmed, spans(group, &[Role::Delivered]).max_by_key(|delivery| delivery.end)) {
            (_, Some(delivery)) if delivery.precedes(drain) => {
                let (finding, enqueue) = match confirmed {
                    Some(enqueue) => (&mut self.lost_confirmed, enqueue),
                    None => (&mut self.lost_delivered, offer),
                };
                let predicate = format_args!(
                    "was delivered by {}, has no ack, and is missing in drain {}",
                    delivery.id, drain.id
                );
                finding.add(element, [enqueue.id, delivery.id, drain.id], predicate);
            }
            (Some(enqueue), None) => {
                let predicate = format_args!("was never delivered, and is missing in drain {}", drain.id);
                self.lost_confirmed.add(element, [enqueue.id, drain.id], predicate);
            }
            _ => {}
        }
    }

    fn find_duplicate(&mut self, group: &'a [Mention<E>]) {
        let element = &group[0].element;
        if let Some(ack) = first_confirmed(group, &[Role::Acked])
            && let Some(late) = spans(group, &[Role::Delivered, Role::Drained]).find(|it| ack.precedes(*it))
        {
            let predicate = format_args!("is in {}, which began after ack {} ended", late.id, ack.id);
            self.duplicated.add(element, [ack.id, late.id], predicate);
        } else if let Some(pair) = group.windows(2).find(|pair| pair[0].span.id == pair[1].span.id) {
            let drain = pair[0].span.id;
            self.duplicated.add(element, [drain], format_args!("is more than once in drain {drain}"));
        }
    }
}
