//! Faults of operations on a stream.

use std::io::ErrorKind;

use xxhash_rust::xxh3::xxh3_64;

use super::connection::{EndId, TcpSegment, TcpState};
use crate::kernel::Kernel;
use crate::kernel::fault_log::FaultFamily;
use crate::net::link::{LinkFault, LinkId};
use crate::net::{NetDue, Network};
use crate::random::choice::{Chance, ChoiceFamily};

impl Network {
    /// Decides whether an operation of `end` closes the flow that it writes.
    ///
    /// # Errors
    ///
    /// `ConnectionReset` if the fault is reported by the operation itself.
    pub(crate) fn roll_close<E: From<NetDue>>(
        &mut self,
        kernel: &mut Kernel<E>,
        end: EndId,
    ) -> Result<(), ErrorKind> {
        let chance = self.settings.chaos.random_close;
        if chance.is_never() || kernel.now < self.faults.no_close_before {
            return Ok(());
        }
        let Some(connection) = self.connections.get(end.connection) else { return Ok(()) };
        let site = connection.end(end.side).link.site(LinkFault::Close);
        if !kernel.choices.happens(ChoiceFamily::Network, site, chance) {
            return Ok(());
        }
        self.faults.no_close_before = kernel.now.after_nanos(self.settings.chaos.random_close_pause);
        let explicit = self.settings.chaos.random_close_explicit;
        if kernel.choices.happens(ChoiceFamily::Network, site, explicit) {
            self.close_randomly(kernel, end, site);
            self.fail_end(kernel, end, ErrorKind::ConnectionReset);
            return Err(ErrorKind::ConnectionReset);
        }
        self.close_randomly(kernel, end, site);
        Ok(())
    }

    /// Drops all data of `end` that is in flight or written later. A reset reaches the peer, this end, or both. An
    /// end without a reset fails when its timeouts have passed.
    pub(crate) fn close_randomly<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, end: EndId, site: u32) {
        let Some(connection) = self.connections.get_mut(end.connection) else { return };
        let number = connection.number;
        let (node, link) = (connection.end(end.side).node, connection.end(end.side).link);
        let is_peer_there = {
            let peer = connection.end(end.side.other());
            peer.is_owned && peer.tcp_state == TcpState::Open
        };
        self.is_undisturbed = false;
        connection.flow_mut(end.side).is_severed = true;
        let reset_ends = match kernel.choices.pick(ChoiceFamily::Network, site, 3) {
            0 => ResetEnds::Both,
            1 if is_peer_there => ResetEnds::Peer,
            _ => ResetEnds::Own,
        };
        let soon = self.links[link].transit(&mut kernel.choices, &self.settings, kernel.now, 0);
        for (end, gets_reset) in
            [(end, reset_ends != ResetEnds::Peer), (end.other(), reset_ends != ResetEnds::Own)]
        {
            if gets_reset {
                self.expect_reset(kernel, end, soon);
            } else {
                self.expect_silence(kernel, end);
            }
        }
        kernel.fault(FaultFamily::RandomClose, Some(node), || {
            format!("connection {number}, ends that get a reset: {reset_ends:?}")
        });
    }

    /// Makes a connection half open: neither end receives anything from the other, nor a reset. Returns `false`, and
    /// does nothing, unless both ends were open.
    pub(crate) fn sever<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, end: EndId) -> bool {
        let Some(connection) = self.connections.get_mut(end.connection) else { return false };
        let number = connection.number;
        let is_there = connection.ends.iter().all(|end| end.is_owned && end.tcp_state == TcpState::Open);
        if !is_there {
            return false;
        }
        self.is_undisturbed = false;
        connection.flows.iter_mut().for_each(|flow| flow.is_severed = true);
        self.expect_silence(kernel, end);
        self.expect_silence(kernel, end.other());
        let node = self.node_of_end(end);
        kernel.fault(FaultFamily::HalfOpen, node, || format!("connection {number}"));
        true
    }

    /// Decides whether an operation stalls `flow`. The choice belongs to `link`.
    pub(crate) fn roll_clog<E>(&mut self, kernel: &mut Kernel<E>, flow: EndId, link: LinkId) {
        let chaos = &self.settings.chaos;
        let (site, time) = (link.site(LinkFault::Clog), chaos.clog_time);
        if kernel.choices.happens(ChoiceFamily::Network, site, chaos.clog) {
            let nanos = time.pick(&mut kernel.choices, ChoiceFamily::Network, site);
            self.stall(kernel, flow, nanos);
        }
    }

    /// Stalls `flow` for `nanos` from now. A fault is counted only when it delays a segment.
    pub(crate) fn stall<E>(&mut self, kernel: &Kernel<E>, flow: EndId, nanos: u64) {
        self.is_undisturbed = false;
        if let Some(connection) = self.connections.get_mut(flow.connection) {
            let flow = connection.flow_mut(flow.side);
            flow.stalled_until = flow.stalled_until.max(kernel.now.after_nanos(nanos));
        }
    }

    /// Decides whether an operation that sends over `link` starts a partition.
    pub(crate) fn roll_partition<E: From<NetDue>>(&mut self, kernel: &mut Kernel<E>, link: LinkId) {
        let chaos = &self.settings.chaos;
        let (chance, strategy, time) = (chaos.partition, chaos.partition_strategy, chaos.partition_time);
        if chance.is_never() || kernel.now < self.faults.no_partition_before {
            return;
        }
        if kernel.choices.happens(ChoiceFamily::Network, link.site(LinkFault::Partition), chance) {
            let nanos =
                time.pick(&mut kernel.choices, ChoiceFamily::Network, link.site(LinkFault::Partition));
            self.faults.no_partition_before = kernel.now.after_nanos(nanos);
            let links = self.draw_partition(kernel, strategy);
            self.partition_for(kernel, links, nanos);
        }
    }

    /// Decides whether bits of an arriving segment are flipped, and logs each flip. Returns the digest of the delivered
    /// bytes.
    pub(crate) fn flip_bits<E>(&mut self, kernel: &mut Kernel<E>, id: EndId, segment: TcpSegment) -> u64 {
        let chaos = &self.settings.chaos;
        let (chance, least, most) = (chaos.bit_flip, chaos.bit_flip_min, chaos.bit_flip_max);
        if chance.is_never() || kernel.now < self.faults.no_flip_before {
            return segment.digest;
        }
        let connection = self.connections.get_mut(id.connection).expect("the connection must exist");
        if connection.is_stable {
            return segment.digest;
        }
        let number = connection.number;
        let (from, to) = (connection.end(id.side).node, connection.end(id.side.other()).node);
        let site = connection.end(id.side).link.site(LinkFault::BitFlip);
        if !kernel.choices.happens(ChoiceFamily::Network, site, chance) {
            return segment.digest;
        }
        self.faults.no_flip_before = kernel.now.after_nanos(chaos.bit_flip_pause);
        let mut count = least;
        while count < most && kernel.choices.happens(ChoiceFamily::Network, site, Chance::one_in(1, 2)) {
            count += 1;
        }
        let flow = connection.flow_mut(id.side);
        let start = flow.arrived;
        let offset = flow.read_offset + start as u64;
        let length = segment.bytes as usize;
        let mut flipped = Vec::new();
        for _ in 0..count {
            let bit = kernel.choices.pick(ChoiceFamily::Network, site, length as u64 * 8);
            // Flipping a bit twice would log a fault that had no effect.
            if flipped.contains(&bit) {
                continue;
            }
            flipped.push(bit);
            let byte = usize::try_from(bit / 8).expect("an index must fit a `usize`");
            flow.segment_mut(start, length)[byte] ^= 1 << (bit % 8);
        }
        let digest = xxh3_64(flow.segment_mut(start, length));
        for bit in flipped {
            let (byte, bit) = (offset + bit / 8, bit % 8);
            kernel.fault(FaultFamily::BitFlip, Some(to), || {
                format!("connection {number}, {from} to {to}, byte {byte}, bit {bit}")
            });
        }
        digest
    }
}

/// The ends of a connection that get a reset after a random close.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ResetEnds {
    Both,
    Peer,
    Own,
}
