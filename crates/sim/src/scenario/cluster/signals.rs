//! Signals from a plan of faults to the members.

use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use samestep_provider_traits::simulator::SignalledEnd;

use super::Cluster;
use crate::kernel::Down;
use crate::kernel::fault_log::FaultFamily;
use crate::kernel::fault_log::incident::Happened;
use crate::world::{SimWorld, enter, registry};

impl Cluster {
    /// Sends a signal to a member. Has no effect on a member that is down.
    ///
    /// # Panics
    ///
    /// If the signal needs a program, and the member runs none.
    pub(crate) fn signal(&self, index: usize, signal: u8) {
        let Some(world) = self.world().filter(|_| self.is_up(index)) else { return };
        let node = self.node(index);
        registry::note("signal", &format!("{signal} to {}", self.peer(index).name));
        enter(world.shared.id, |core| {
            core.programs.signalled.insert(node);
            core.kernel.incident(Some(node), || Happened::Signalled(signal));
        });
        match signal {
            SIGKILL => self.end_process(index, Some(FaultFamily::Crash)),
            SIGSTOP => world.pause(node),
            SIGCONT => {
                world.resume(node);
                if self.is_host(&world, index) {
                    self.signal_program(&world, index, signal);
                }
            }
            _ => {
                self.assert_receiver(&world, index, signal);
                self.signal_program(&world, index, signal);
            }
        }
    }

    fn is_host(&self, world: &SimWorld, index: usize) -> bool {
        enter(world.shared.id, |core| core.programs.is_host(self.node(index)))
    }

    /// Panics if the member has run, but has started no program.
    fn assert_receiver(&self, world: &SimWorld, index: usize, signal: u8) {
        let member = &self.shared.members[index];
        assert!(
            self.is_host(world, index) || !member.was_polled.get(),
            "cannot send signal {signal} to {}, because it has started no program of samestep-guest: a plain task \
             takes only SIGKILL (9), SIGCONT (18) and SIGSTOP (19)",
            member.plan.peer.name
        );
    }

    fn signal_program(&self, world: &SimWorld, index: usize, signal: u8) {
        let member = &self.shared.members[index];
        enter(world.shared.id, |core| core.programs.send_signal(&mut core.kernel, member.node, signal));
        let boot = world.boot_count(member.node);
        if member.signalled_boot.replace(Some(boot)) != Some(boot) {
            drop(world.spawn(None, "signal", self.clone().await_signalled_end(index, boot)));
        }
        if !self.is_host(world, index) {
            // The member has not run yet, so it may still start a program.
            let cluster = self.clone();
            let started = world.sleep(START_TIME);
            drop(world.spawn(None, "signal", async move {
                started.await;
                if let Some(world) = cluster.world() {
                    cluster.assert_receiver(&world, index, signal);
                }
            }));
        }
    }

    /// Takes the member down if a signal ends its program in this boot.
    async fn await_signalled_end(self, index: usize, boot: u32) {
        let Some(id) = self.world().map(|world| world.shared.id) else { return };
        let node = self.node(index);
        let end = poll_fn(|cx| {
            if !enter(id, |core| core.nodes.is_booted(node, boot)) {
                return Poll::Ready(None);
            }
            let waker = cx.waker().clone();
            let end = enter(id, |core| core.programs.take_signalled_end(&mut core.kernel, node, waker));
            end.map_or(Poll::Pending, |end| Poll::Ready(Some(end)))
        });
        let Some(end) = end.await else { return };
        if let (SignalledEnd::Failed(error), Some(world)) = (&end, self.world()) {
            self.report_shutdown_error(&world, index, error);
        }
        match end {
            SignalledEnd::Killed => self.end_process(index, Some(FaultFamily::Crash)),
            SignalledEnd::Exited | SignalledEnd::Failed(_) => self.take_down(index, Down::Graceful),
        }
        if self.refuses_faults() {
            self.bring_up(index);
        }
    }
}

const SIGKILL: u8 = 9;
const SIGCONT: u8 = 18;
const SIGSTOP: u8 = 19;
/// Time in which a member that was just booted starts its program.
const START_TIME: Duration = Duration::from_millis(1);
