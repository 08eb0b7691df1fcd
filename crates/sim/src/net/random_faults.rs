//! Random faults at rates per simulated second.

use super::config::resolved::Rates;
use super::link::{LinkFault, link_between};
use super::{NetDue, Network};
use crate::kernel::event_queue::EventId;
use crate::kernel::fault_log::incident::Happened;
use crate::kernel::time::SimTime;
use crate::kernel::{Kernel, NodeId};
use crate::net::tcp::connection::{EndId, Side, TcpState};
use crate::random::choice::{Chance, ChoiceFamily};
use crate::random::stream::exponential;

/// Kind of random fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Arrival {
    Partition,
    Clog,
    Cut,
    Swizzle,
    Close,
    HalfOpen,
    SlowLink,
}

impl Arrival {
    /// All kinds, in order.
    pub(crate) const ALL: [Self; 7] =
        [Self::Partition, Self::Clog, Self::Cut, Self::Swizzle, Self::Close, Self::HalfOpen, Self::SlowLink];
}

/// The next arrival of each kind of random fault, and the cooldowns after faults.
#[derive(Debug, Default)]
pub(super) struct FaultSchedule {
    arrivals: [Option<EventId>; Arrival::ALL.len()],
    pub(super) no_partition_before: SimTime,
    pub(super) no_close_before: SimTime,
    pub(super) no_flip_before: SimTime,
}

impl FaultSchedule {
    /// Schedules the first arrival of each kind that has none.
    fn start<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, rates: &Rates) {
        for arrival in Arrival::ALL {
            if self.arrivals[arrival as usize].is_none() {
                self.schedule(kernel, rates, arrival);
            }
        }
    }

    /// Schedules the next arrival of this kind, unless its rate is zero.
    fn schedule<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, rates: &Rates, arrival: Arrival) {
        let mean = rates.gaps[arrival as usize];
        if mean == 0 {
            return;
        }
        let value = kernel.choices.seeded(ChoiceFamily::Network, arrival as u32, 0..u64::MAX);
        let event = kernel.schedule_background(exponential(value, mean), NetDue::Arrival(arrival).into());
        self.arrivals[arrival as usize] = Some(event);
    }

    /// Cancels all arrivals.
    fn cancel<E>(&mut self, kernel: &mut Kernel<E>) {
        for event in self.arrivals.iter_mut().filter_map(Option::take) {
            kernel.events.cancel(event);
        }
    }
}

impl Network {
    /// Starts random faults, as configured.
    pub(crate) fn start_faults<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>) {
        self.faults.start(kernel, &self.settings.rates);
    }

    /// Stops random faults, and heals all faults that are active.
    pub(crate) fn end_faults<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>) {
        kernel.incident(None, || Happened::FaultsEnded);
        self.faults.cancel(kernel);
        self.end_slow_down();
        self.settings.end_faults();
        self.heal_all(kernel);
        self.end_send_stalls(kernel);
        self.send_faults = None;
        self.dns_outage = None;
        self.have_faults_ended = true;
        for end in self.connections.ends() {
            self.reset_if_severed(kernel, end);
        }
    }

    /// Schedules the next fault of this kind. A choice decides whether the current one acts.
    pub(super) fn handle_arrival<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, arrival: Arrival) {
        self.faults.schedule(kernel, &self.settings.rates, arrival);
        if kernel.spared.network
            || !kernel.choices.happens(ChoiceFamily::Network, arrival as u32, Chance::ALWAYS)
        {
            return;
        }
        match arrival {
            Arrival::Partition => self.start_partition(kernel),
            Arrival::Clog => self.stall_connection(kernel, arrival, &Side::BOTH[..1]),
            Arrival::Cut => self.stall_connection(kernel, arrival, &Side::BOTH),
            Arrival::Swizzle => self.start_swizzle(kernel),
            Arrival::Close => {
                if let Some(end) = self.pick_end(kernel, arrival) {
                    let link = self.connections.get(end.connection).map(|state| state.end(end.side).link);
                    let site = link.unwrap_or_default().site(LinkFault::Close);
                    self.close_randomly(kernel, end, site);
                }
            }
            Arrival::HalfOpen => {
                if let Some(end) = self.pick_end(kernel, arrival) {
                    self.sever(kernel, end);
                }
            }
            Arrival::SlowLink => self.slow_link(kernel),
        }
    }

    fn start_partition<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>) {
        if kernel.now < self.faults.no_partition_before {
            return;
        }
        let site = Arrival::Partition as u32;
        let rates = &self.settings.rates;
        let strategies = rates.partition_strategies.len();
        let number = kernel.choices.pick(ChoiceFamily::Network, site, strategies as u64);
        let strategy =
            rates.partition_strategies[usize::try_from(number).expect("an index must fit a `usize`")];
        let nanos = rates.partition_time.pick(&mut kernel.choices, ChoiceFamily::Network, site);
        let pause = rates.partition_pause.pick(&mut kernel.choices, ChoiceFamily::Network, site);
        self.faults.no_partition_before = kernel.now.after_nanos(nanos.saturating_add(pause));
        let links = self.draw_partition(kernel, strategy);
        self.partition_for(kernel, links, nanos);
    }

    fn stall_connection<E>(&mut self, kernel: &mut Kernel<E>, arrival: Arrival, sides: &[Side]) {
        let Some(end) = self.pick_end(kernel, arrival) else { return };
        let time = self.settings.rates.clog_time;
        let nanos = time.pick(&mut kernel.choices, ChoiceFamily::Network, arrival as u32);
        for side in sides {
            let flow = if *side == Side::Near { end } else { end.other() };
            self.stall(kernel, flow, nanos);
        }
    }

    /// Cuts off some nodes one after the other, and reconnects them in another order.
    fn start_swizzle<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>) {
        let (site, time) = (Arrival::Swizzle as u32, self.settings.rates.clog_time);
        for node in self.interfaces.ids() {
            if kernel.choices.pick(ChoiceFamily::Network, site, 2) == 0 {
                continue;
            }
            let start = time.pick(&mut kernel.choices, ChoiceFamily::Network, site) - time.start;
            let end = start.saturating_add(time.pick(&mut kernel.choices, ChoiceFamily::Network, site));
            let until = kernel.now.after_nanos(end);
            kernel.schedule_background(start, NetDue::Swizzle { node, until }.into());
        }
    }

    /// Clogs all links from and to `node` until the given time, as a step of a swizzle. Does nothing if faults have
    /// ended since the swizzle began. A fault is counted only when it delays a message.
    pub(super) fn clog_node<E>(&mut self, kernel: &mut Kernel<E>, node: NodeId, until: SimTime) {
        if self.settings.rates.gaps[Arrival::Swizzle as usize] == 0 || kernel.choices.are_faults_stopped() {
            return;
        }
        self.is_undisturbed = false;
        for other in self.interfaces.ids() {
            if other != node {
                for id in [link_between(node, other), link_between(other, node)] {
                    let link = self.link_mut(id);
                    link.clogged_until = link.clogged_until.max(until);
                }
            }
        }
    }

    fn slow_link<E>(&mut self, kernel: &mut Kernel<E>) {
        let site = Arrival::SlowLink as u32;
        let nodes = self.interfaces.len() as u64;
        let mut node = || {
            let number = kernel.choices.pick(ChoiceFamily::Network, site, nodes);
            NodeId(u32::try_from(number).expect("a node's number must fit into a `u32`"))
        };
        let (from, to) = (node(), node());
        let rates = &self.settings.rates;
        let by = rates.slow_link_delay.pick(&mut kernel.choices, ChoiceFamily::Network, site);
        let time = rates.slow_link_time.pick(&mut kernel.choices, ChoiceFamily::Network, site);
        if from == to && self.interfaces[from].runs_program {
            return;
        }
        let until = kernel.now.after_nanos(time);
        let link = self.link_mut(link_between(from, to));
        link.slow_by = by;
        link.slow_until = until;
        link.note_change();
    }

    /// Chooses an end of an open connection that is not exempt from random faults.
    fn pick_end<E>(&self, kernel: &mut Kernel<E>, arrival: Arrival) -> Option<EndId> {
        let mut ends = Vec::new();
        for connection in self.connections.ids() {
            let state = self.connections.get(connection)?;
            if !state.is_stable
                && state.ends.iter().all(|end| end.is_owned && end.tcp_state == TcpState::Open)
            {
                ends.extend(Side::BOTH.map(|side| EndId { connection, side }));
            }
        }
        let number = kernel.choices.pick(ChoiceFamily::Network, arrival as u32, ends.len() as u64);
        ends.get(usize::try_from(number).ok()?).copied()
    }
}
