//! Decides whether the calls for one element are linearizable.
//!
//! An element is added once, so it is present during at most one interval. The interval begins within the add, and
//! ends within a remove or never. It must overlap each read that has the element. It must not enclose a read that
//! lacks the element, or a confirmed remove.

use crate::checkers::evidence::Span;

/// The calls that bound the interval in which an element is present.
pub(super) struct Lifetime {
    pub(super) add: Span,
    /// The first call to end that shows the add's effect: the add itself, or a read.
    pub(super) added: Span,
    /// The removes that were not refused.
    pub(super) removes: Vec<Span>,
    /// The last read to begin that has the element.
    pub(super) last_present: Option<Span>,
    /// The first read to end that lacks the element and follows `added`.
    pub(super) first_absent: Option<Span>,
}

/// A read that fits no interval.
#[derive(Clone, Copy)]
pub(super) enum Contradiction {
    /// `read` lacks the element, and no remove accounts for it.
    Absent { read: Span },
    /// `read` has the element, although `removed` showed the effect of `remove` before.
    Present { remove: Span, removed: Span, read: Span },
}

impl Lifetime {
    pub(super) fn new(add: Span) -> Self {
        Self { add, added: add, removes: Vec::new(), last_present: None, first_absent: None }
    }

    /// Notes a read that has the element.
    pub(super) fn observe(&mut self, read: Span) {
        self.added = self.added.earlier(read);
        if self.last_present.is_none_or(|last| last.begin < read.begin) {
            self.last_present = Some(read);
        }
    }

    /// Checks the changes against one read that has the element and one that lacks it.
    pub(super) fn contradiction(&self, present: Option<Span>, absent: Option<Span>) -> Option<Contradiction> {
        let removes = || self.removes.iter().copied();
        let gone = removes()
            .chain(absent)
            .filter(|call| call.is_confirmed() && self.added.precedes(*call))
            .reduce(Span::earlier)?;
        // Of the removes that can end the interval in time, this one can end it latest.
        let remove = removes()
            .filter(|remove| !remove.precedes(self.add) && !gone.precedes(*remove))
            .max_by_key(|remove| remove.end);
        match (remove, present) {
            (None, _) => Some(Contradiction::Absent { read: gone }),
            (Some(remove), Some(read)) if gone.precedes(read) => {
                let remove = removes().find(|remove| remove.id == gone.id).unwrap_or(remove);
                Some(Contradiction::Present { remove, removed: gone, read })
            }
            (Some(remove), Some(read)) if remove.precedes(read) => Some(Contradiction::Absent { read: gone }),
            (Some(_), _) => None,
        }
    }
}
