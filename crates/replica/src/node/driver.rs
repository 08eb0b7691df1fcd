//! The task that starts all work of the core.

use std::rc::Rc;
use std::time::{Duration, UNIX_EPOCH};

use samestep_provider_traits::{Providers, TaskProvider, TimeProvider};

use super::Node;
use crate::consensus::Core;
use crate::consensus::checks::Digest;
use crate::error::Error;
use crate::intake::BATCH_BYTES;
use crate::machine::Machine;
use crate::net::protocol::Record;

/// The wait of a group for further callers.
#[derive(Default)]
struct Gathering {
    /// The time since which the group could have left.
    since: Option<Duration>,
    /// The number of its callers, and the time at which the last one was seen.
    calls: usize,
    grown_at: Duration,
}

impl<M: Machine, P: Providers> Node<M, P> {
    pub(super) async fn drive(self: Rc<Self>) -> Result<(), Error> {
        let (time, mut gathering, mut leader) = (self.world.time(), Gathering::default(), None);
        loop {
            let wake_at = self.gather(&mut gathering);
            let has_more = self.turn()?;
            let current = self.core.borrow().leader();
            if std::mem::replace(&mut leader, current) != current {
                self.notices.publish(self.core.borrow().metrics(), None);
            }
            if has_more {
                self.world.task().yield_to_io().await;
            } else if let Some(wake_at) = wake_at {
                let _or_it_is_time =
                    time.timeout(wake_at.saturating_sub(time.now()), self.intake.signal.wait()).await;
            } else {
                self.intake.signal.wait().await;
            }
        }
    }

    pub(super) fn set_clock(&self, core: &mut Core<M, P::Storage>) -> Duration {
        let (time, now) = (self.world.time(), self.world.time().now());
        core.set_clock(time.wall_clock().duration_since(UNIX_EPOCH).unwrap_or_default(), now);
        now
    }

    /// Passes the waiting commands to the core, or returns the time until which they wait for more.
    ///
    /// Callers that have just got their replies often come back at once, and one large group is cheaper than two small
    /// ones. So a group waits for the commit of the one before, and then for its callers, until none has come for a
    /// moment. It waits at most for the time of a sync, so a slow network adds nothing.
    fn gather(&self, gathering: &mut Gathering) -> Option<Duration> {
        let (mut core, waiting) = (self.core.borrow_mut(), self.intake.waiting());
        if waiting.calls == 0 || !core.can_send_calls() || self.deliveries.are_overloaded(&core) {
            *gathering = Gathering::default();
            return None;
        }
        let now = self.world.time().now();
        if std::mem::replace(&mut gathering.calls, waiting.calls) != waiting.calls || core.has_sent_calls() {
            gathering.grown_at = now;
        }
        let limit = *gathering.since.get_or_insert(now) + self.sync_time.get();
        let until = if waiting.bytes >= BATCH_BYTES || core.has_inbox() {
            now
        } else if core.has_sent_calls() {
            gathering.calls = 0;
            limit
        } else if waiting.calls < self.intake.expected() {
            limit.min(gathering.grown_at + QUIET_TIME)
        } else {
            now
        };
        if now < until {
            return Some(until);
        }
        *gathering = Gathering::default();
        core.seal_calls();
        None
    }

    /// Starts all work that the core has. Returns whether it has more.
    fn turn(self: &Rc<Self>) -> Result<bool, Error> {
        let mut core = self.core.borrow_mut();
        let end = self.set_clock(&mut core) + self.options.tick() / 10;
        let (time, mut steps) = (self.world.time(), 0_u32);
        let is_late = std::cell::Cell::new(false);
        // A simulated clock stands still meanwhile, so the steps have a limit too.
        let mut must_pause = || {
            steps += 1;
            is_late
                .set(is_late.get() || (steps.is_multiple_of(8) && (steps >= STEPS_MAX || time.now() >= end)));
            is_late.get()
        };
        let (applied, mut image) = (core.state.applied(), None);
        loop {
            let has_advanced = core.advance()?;
            while !is_late.get() && core.apply_until(&mut must_pause)? {
                image = image.or_else(|| core.poll_snapshot());
                must_pause();
            }
            if !has_advanced || must_pause() {
                break;
            }
        }
        let (messages, statuses) = (core.poll_messages(), core.poll_statuses());
        let (flush, fetch, digest) = (core.poll_flush(), core.poll_fetch(), core.poll_digest());
        let (image, restore) = (image.or_else(|| core.poll_snapshot()), core.poll_restore());
        if core.state.applied() != applied && self.intake.waiting().calls > 0 {
            self.intake.signal.set();
        }
        drop(core);
        // The links come first, so that the followers sync while this node does.
        for (peer, status) in statuses {
            self.send(peer, Record::Status(status));
        }
        for message in messages {
            self.send(message.to, Record::Message(message));
        }
        if let Some(flush) = flush {
            self.spawn("replica flush", |node| node.flush(flush));
        }
        if let Some(fetch) = fetch {
            self.spawn("replica fetch", async |node| {
                fetch.await.map(|fetched| node.update(|core| core.handle_fetched(fetched)))
            });
        }
        if let Some((index, parts)) = digest {
            self.spawn("replica digest", move |node| node.digest(index, parts));
        }
        if let Some(image) = image {
            self.spawn("replica snapshot", async |node| {
                let (header, bytes) = node.directory.save(image).await?;
                node.update(|core| core.handle_saved(&header, bytes))?;
                node.remove_old_snapshots().await
            });
        }
        if let Some(index) = restore {
            self.spawn("replica restore", async move |node| {
                let (_, state, bytes) = node.directory.load(index).await?;
                node.update(|core| core.handle_restored(state, bytes));
                node.remove_old_snapshots().await
            });
        }
        Ok(is_late.get())
    }

    async fn flush(self: Rc<Self>, flush: impl Future<Output = Result<(), Error>>) -> Result<(), Error> {
        let began = self.world.time().now();
        flush.await?;
        // One stall must not make later groups wait long.
        let old = self.sync_time.get();
        self.sync_time.set((old * 3 + (self.world.time().now() - began).min(old * 4 + QUIET_TIME)) / 4);
        self.update(Core::handle_flushed);
        Ok(())
    }

    async fn digest(self: Rc<Self>, index: u64, parts: impl Iterator<Item = Vec<u8>>) -> Result<(), Error> {
        let (mut digest, mut paused_at) = (Digest::default(), 0);
        for part in parts {
            digest.add(&part);
            if digest.cost >= paused_at + DIGEST_COST_PER_TURN {
                paused_at = digest.cost;
                self.world.task().yield_to_io().await;
            }
        }
        self.update(|core| core.handle_digest(index, digest));
        Ok(())
    }

    async fn remove_old_snapshots(&self) -> Result<(), Error> {
        let index = self.core.borrow().snapshot_index();
        self.directory.remove_snapshots_before(index).await
    }
}

const QUIET_TIME: Duration = Duration::from_micros(100);
/// Maximum number of commands and entries per turn.
const STEPS_MAX: u32 = 1 << 14;
const DIGEST_COST_PER_TURN: u64 = 100_000;
