//! Limits how many calls of a service are in flight on a shard.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex};

use super::inbox::{Call, Sent};
use super::{Peers, lock};
use crate::base::contain;

/// Limits how many calls to one service are in flight on each shard. Further calls wait, and start in the order of
/// their first polls. They do not delay the calls of another group, or those without a group.
///
/// A call counts from the time it is sent until its output is available. Give each service its own group, and let
/// services call each other in one direction only. Then services cannot deadlock while they wait for permits of each
/// other's groups. Seastar has the same concept as `smp_service_group`.
///
/// A group is created by [`Caller::service_group`](crate::Caller::service_group), and used by
/// [`Caller::submit_in`](crate::Caller::submit_in). Clones are handles to the same group.
#[derive(Clone)]
pub struct ServiceGroup(Arc<Group>);

struct Group {
    name: String,
    calls_max: usize,
    /// One per shard.
    limiters: Vec<Mutex<Limiter>>,
}

/// A call passes from here to the inbox under this lock, so that no later call of the group can overtake it.
struct Limiter {
    free: usize,
    /// The calls that wait for a permit, by ticket. Tickets are issued in order. Empty unless `free` is 0.
    waiting: BTreeMap<u64, (Arc<Peers>, Call)>,
    /// The inbox's ticket for each call that has a permit and found the inbox full, until its future is dropped.
    inbox_tickets: BTreeMap<u64, u64>,
    next_ticket: u64,
}

/// A permit for one call on one shard. Dropping it passes it to the next call.
pub(super) struct Permit {
    group: ServiceGroup,
    target: usize,
}

impl ServiceGroup {
    pub(crate) fn new(name: &str, shards: usize, calls_max: usize) -> Self {
        let limiter = || Limiter {
            free: calls_max.max(1),
            waiting: BTreeMap::new(),
            inbox_tickets: BTreeMap::new(),
            next_ticket: 0,
        };
        let limiters = (0..shards).map(|_| Mutex::new(limiter())).collect();
        Self(Arc::new(Group { name: name.to_owned(), calls_max: calls_max.max(1), limiters }))
    }

    /// The name of the group.
    pub fn name(&self) -> &str {
        &self.0.name
    }

    /// The maximum number of calls in flight per shard.
    pub fn calls_max(&self) -> usize {
        self.0.calls_max
    }

    /// Returns the number of calls in flight on `shard`, and the number of calls that wait for a permit there. Both are
    /// zero if there is no such shard.
    pub fn calls(&self, shard: usize) -> (usize, usize) {
        let Some(limiter) = self.0.limiters.get(shard) else { return (0, 0) };
        let limiter = lock(limiter);
        (self.0.calls_max - limiter.free, limiter.waiting.len())
    }

    pub(super) fn has_shard(&self, target: usize) -> bool {
        target < self.0.limiters.len()
    }

    /// Sends `call` as soon as it has a permit. If the call has to wait, returns the ticket that withdraws it.
    pub(super) fn send(&self, peers: &Arc<Peers>, target: usize, call: Call) -> Option<u64> {
        let mut limiter = lock(&self.0.limiters[target]);
        let ticket = limiter.next_ticket;
        limiter.next_ticket += 1;
        if limiter.free == 0 {
            limiter.waiting.insert(ticket, (Arc::clone(peers), call));
            return Some(ticket);
        }
        let sent = self.pass_on(&mut limiter, peers, target, ticket, call);
        drop(limiter);
        sent.ok().and_then(Sent::wake_shard).map(|_| ticket)
    }

    /// Drops a call that still waits for a permit. If it has waited for the inbox instead, returns its ticket there.
    pub(super) fn withdraw(&self, target: usize, ticket: u64) -> Option<u64> {
        let (call, inbox_ticket) = {
            let mut limiter = lock(&self.0.limiters[target]);
            (limiter.waiting.remove(&ticket), limiter.inbox_tickets.remove(&ticket))
        };
        // Drops it after the lock is released, because its closure may run any code.
        drop(call);
        inbox_ticket
    }

    /// Gives a free permit to `call`, and queues it in the inbox. Returns the call if its shard has ended.
    fn pass_on(
        &self,
        limiter: &mut Limiter,
        peers: &Peers,
        target: usize,
        ticket: u64,
        call: Call,
    ) -> Result<Sent, Call> {
        let sent = peers[target].send(call, || Some(Permit { group: self.clone(), target }))?;
        limiter.free -= 1;
        limiter.inbox_tickets.extend(sent.ticket.map(|inbox_ticket| (ticket, inbox_ticket)));
        Ok(sent)
    }

    /// Sends the first waiting call. If none waits, the permit becomes free.
    fn release(&self, target: usize) {
        let (mut sent, mut refused) = (None, Vec::new());
        let mut limiter = lock(&self.0.limiters[target]);
        limiter.free += 1;
        while sent.is_none()
            && let Some((ticket, (peers, call))) = limiter.waiting.pop_first()
        {
            match self.pass_on(&mut limiter, &peers, target, ticket, call) {
                Ok(accepted) => sent = Some(accepted),
                Err(call) => refused.push(call),
            }
        }
        drop(limiter);
        sent.and_then(Sent::wake_shard);
        // The drop of a call reports the end of the shard to its caller.
        refused.into_iter().for_each(contain::discard);
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.group.release(self.target);
    }
}

impl fmt::Debug for ServiceGroup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServiceGroup")
            .field("name", &self.0.name)
            .field("calls_max", &self.0.calls_max)
            .finish_non_exhaustive()
    }
}
