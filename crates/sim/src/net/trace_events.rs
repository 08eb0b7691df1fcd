//! Trace events of the network.

use crate::kernel::trace::Traced;
use crate::kernel::triggers::Risk;
use crate::kernel::{Kernel, NodeId};

/// The current node starts `connection` to `to`.
pub(super) fn connecting<E>(kernel: &mut Kernel<E>, connection: u64, to: Option<NodeId>) {
    let target = to.map_or(u64::MAX, |node| u64::from(node.0));
    kernel.record([CONNECTING, connection, target, 0], || Traced::Connecting { connection, to });
    match (kernel.node, to) {
        (Some(from), Some(to)) => kernel.progress.connect(from, to),
        (Some(from), None) => kernel.progress.connect_to_unknown(from, None),
        (None, _) => {}
    }
}

/// `connection` is established, as seen by its end at `node`.
pub(super) fn connected<E>(kernel: &mut Kernel<E>, node: NodeId, connection: u64) {
    kernel.progress.connected(node);
    kernel.record_on(Some(node), [CONNECTED, connection, 0, 0], || Traced::Connected { connection });
}

/// `node` sends a message with the bytes `payload`.
#[expect(clippy::inline_always, reason = "a few instructions that run for every message")]
#[inline(always)]
pub(super) fn sent<E>(kernel: &mut Kernel<E>, node: NodeId, message: &SentMessage, payload: &[u8]) {
    let &SentMessage { number, connection, kind, to, bytes, digest } = message;
    let kind = u64::from(kind.unwrap_or(u8::MAX));
    let target = to.map_or(u64::from(u32::MAX), |node| u64::from(node.0));
    let words = [
        SENT | (kind << 16) | (target << 32),
        number,
        connection.unwrap_or(u64::MAX) ^ (bytes << 40),
        digest,
    ];
    kernel.record_on(Some(node), words, || Traced::Sent { message: number, connection, to, bytes, digest });
    kernel.record_payload(payload);
    kernel.send(node, to, bytes);
    if bytes > 0 && to.is_some_and(|to| kernel.progress.send(node, to, kernel.now)) {
        kernel.data_at_risk(node, Risk::Confirmation);
    }
}

/// Properties of a sent message.
pub(super) struct SentMessage {
    pub(super) number: u64,
    pub(super) connection: Option<u64>,
    pub(super) kind: Option<u8>,
    pub(super) to: Option<NodeId>,
    pub(super) bytes: u64,
    pub(super) digest: u64,
}

/// A message arrived at `node`.
#[expect(clippy::inline_always, reason = "a few instructions that run for every message")]
#[inline(always)]
pub(super) fn delivered<E>(kernel: &mut Kernel<E>, node: NodeId, message: u64, digest: u64) {
    kernel.record_on(Some(node), [DELIVERED, message, digest, 0], || Traced::Delivered { message, digest });
}

/// A message to `node` was dropped.
pub(super) fn dropped<E>(kernel: &mut Kernel<E>, node: Option<NodeId>, message: u64) {
    kernel.record_on(node, [DROPPED, message, 0, 0], || Traced::Dropped { message });
}

/// `connection` was closed or reset at `node`.
pub(super) fn closed<E>(kernel: &mut Kernel<E>, node: NodeId, connection: u64, reset: bool) {
    kernel.record_on(Some(node), [CLOSED, connection, u64::from(reset), 0], || Traced::Closed {
        connection,
        reset,
    });
}

const CONNECTING: u64 = 0x4e01;
const CONNECTED: u64 = 0x4e02;
const SENT: u64 = 0x4e03;
const DELIVERED: u64 = 0x4e04;
const DROPPED: u64 = 0x4e05;
const CLOSED: u64 = 0x4e06;
