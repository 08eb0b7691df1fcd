//! The task that starts all work of the core.

use std::rc::Rc;
use std::time::{Duration, UNIX_EPOCH};

use samestep_provider_traits::{Providers, TaskProvider, TimeProvider};

use super::Node;
use crate::consensus::Core;
use crate::error::Error;
use crate::machine::Machine;
use crate::mechanisms::hashes::StateHash;
use crate::net::protocol::Record;

impl<M: Machine, P: Providers> Node<M, P> {
    pub(super) async fn drive(self: Rc<Self>) -> Result<(), Error> {
        let time = self.world.time();
        let mut leader = None;
        loop {
            let wake_at = self
                .core
                .borrow_mut()
                .gather_calls(|| time.now(), |core| self.deliveries.are_overloaded(core));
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
        let (flush, fetch, hash) = (core.poll_flush(), core.poll_fetch(), core.poll_hash());
        let (image, restore) = (image.or_else(|| core.poll_snapshot()), core.poll_restore());
        if core.state.applied() != applied && self.intake.waiting().calls > 0 {
            self.intake.signal.set();
        }
        drop(core);
        // The links come first, so that the followers sync while this node does.
        for (peer, status) in statuses {
            self.send(peer, Record::Status(Box::new(status)));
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
        if let Some((index, parts)) = hash {
            self.spawn("replica hash", move |node| node.hash(index, parts));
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
        self.update(|core| {
            core.handle_sync_time(self.world.time().now() - began);
            core.handle_flushed();
        });
        Ok(())
    }

    async fn hash(self: Rc<Self>, index: u64, parts: impl Iterator<Item = Vec<u8>>) -> Result<(), Error> {
        let (mut hash, mut paused_at) = (StateHash::default(), 0);
        for part in parts {
            hash.add(&part);
            if hash.cost() >= paused_at + HASH_COST_PER_TURN {
                paused_at = hash.cost();
                self.world.task().yield_to_io().await;
            }
        }
        self.update(|core| core.handle_hash(index, hash));
        Ok(())
    }

    async fn remove_old_snapshots(&self) -> Result<(), Error> {
        let index = self.core.borrow().snapshot_index();
        self.directory.remove_snapshots_before(index).await
    }
}

/// Maximum number of commands and entries per turn.
const STEPS_MAX: u32 = 1 << 14;
const HASH_COST_PER_TURN: u64 = 100_000;
