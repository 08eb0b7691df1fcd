//! Channels between all pairs of shards.

use std::fmt;
use std::future::poll_fn;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};

use crate::base::budget;
use crate::shards::channel::{ShardReceiver, ShardSender, shard_channel};

/// Channels between several peers: one from each peer to every peer, including itself. Create the mesh before the
/// shards start; each shard then joins it.
///
/// ```
/// use samestep_uring_rt::{Mesh, Runtime, run_shards};
///
/// let mesh = Mesh::new(3, 8);
/// let builder = Runtime::builder();
/// let sums = run_shards(3, &builder, move |shard| {
///     let (mut senders, mut receivers) = mesh.join(shard.number()).expect("each shard joins once");
///     async move {
///         for target in 0..shard.count() {
///             senders.send_to(target, shard.number()).await.expect("no receiver was dropped");
///         }
///         drop(senders);
///         let mut sum = 0;
///         while let Some((from, number)) = receivers.recv().await {
///             assert_eq!(from, number);
///             sum += number;
///         }
///         sum
///     }
/// })?;
/// assert_eq!(sums, [3, 3, 3]);
/// # Ok::<_, Box<dyn std::error::Error>>(())
/// ```
pub struct Mesh<T>(Arc<Mutex<Vec<Option<Endpoint<T>>>>>);

type Endpoint<T> = (MeshSenders<T>, MeshReceivers<T>);

/// The sending ends of one peer: one channel to each peer of the [`Mesh`], including itself.
pub struct MeshSenders<T>(Vec<ShardSender<T>>);

/// The receiving ends of one peer: one channel from each peer of the [`Mesh`], including itself.
pub struct MeshReceivers<T> {
    /// `None` once the channel has ended.
    from: Vec<Option<ShardReceiver<T>>>,
    /// The peer to check first: the one after the peer whose value was received last.
    next: usize,
}

/// The reason why a value was not sent, together with the value. This enum is exhaustive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MeshSendError<T> {
    /// There is no peer with this number: it must be below [`MeshSenders::peers`].
    #[error("the mesh has no peer with this number: use a number below `MeshSenders::peers`")]
    NoSuchPeer(T),
    /// The peer has dropped its receivers, or the mesh was dropped before the peer joined.
    #[error("the peer receives no more values: it dropped its receivers, or never joined the mesh")]
    Closed(T),
    /// The channel is full. Only [`MeshSenders::try_send_to`] returns this.
    #[error("the channel to the peer is full: wait with `MeshSenders::send_to`")]
    Full(T),
}

impl<T: Send> Mesh<T> {
    /// Creates `peers` × `peers` channels that hold up to `capacity` values each. A capacity of 0 counts as 1.
    pub fn new(peers: usize, capacity: usize) -> Self {
        let mut endpoints: Vec<Endpoint<T>> = (0..peers)
            .map(|_| (MeshSenders(Vec::new()), MeshReceivers { from: Vec::new(), next: 0 }))
            .collect();
        for from in 0..peers {
            for to in 0..peers {
                let (sender, receiver) = shard_channel(capacity);
                endpoints[from].0.0.push(sender);
                endpoints[to].1.from.push(Some(receiver));
            }
        }
        Self(Arc::new(Mutex::new(endpoints.into_iter().map(Some).collect())))
    }

    /// Returns the senders and receivers of peer `number`. Returns `None` if that peer has already joined, or if there
    /// is no such peer.
    pub fn join(&self, number: usize) -> Option<(MeshSenders<T>, MeshReceivers<T>)> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).get_mut(number)?.take()
    }
}

impl<T> Clone for Mesh<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T: Send> MeshSenders<T> {
    /// The number of peers.
    pub fn peers(&self) -> usize {
        self.0.len()
    }

    /// Sends a value to peer `target`. If the channel to that peer is full, this waits for capacity.
    ///
    /// # Errors
    ///
    /// [`MeshSendError`], with the reason and the unsent value.
    pub async fn send_to(&mut self, target: usize, value: T) -> Result<(), MeshSendError<T>> {
        let Some(sender) = self.0.get_mut(target) else {
            budget::charge().await;
            return Err(MeshSendError::NoSuchPeer(value));
        };
        sender.send(value).await.map_err(MeshSendError::Closed)
    }

    /// Sends a value to peer `target` if the channel to that peer has capacity, without waiting.
    ///
    /// # Errors
    ///
    /// [`MeshSendError`], with the reason and the unsent value.
    pub fn try_send_to(&mut self, target: usize, value: T) -> Result<(), MeshSendError<T>> {
        let Some(sender) = self.0.get_mut(target) else { return Err(MeshSendError::NoSuchPeer(value)) };
        sender.try_send(value).map_err(|value| {
            if sender.is_closed() { MeshSendError::Closed(value) } else { MeshSendError::Full(value) }
        })
    }
}

impl<T: Send> MeshReceivers<T> {
    /// Waits for the next value from any peer, and returns it with the number of its sender. Returns `None`
    /// once all senders were dropped and all values were received. The values of one peer arrive in order,
    /// and the peers are served round-robin. Cancel-safe.
    pub async fn recv(&mut self) -> Option<(usize, T)> {
        budget::charge().await;
        poll_fn(|cx| self.poll_recv(cx)).await
    }

    /// Waits for the next value from `peer`. Returns `None` if there is no such peer, or once its sender was dropped
    /// and all its values were received.
    pub async fn recv_from(&mut self, peer: usize) -> Option<T> {
        let Some(Some(receiver)) = self.from.get_mut(peer) else {
            budget::charge().await;
            return None;
        };
        receiver.recv().await
    }

    fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Option<(usize, T)>> {
        let count = self.from.len();
        for step in 0..count {
            let peer = (self.next + step) % count;
            let Some(receiver) = &mut self.from[peer] else { continue };
            match receiver.poll_recv(cx) {
                Poll::Ready(Some(value)) => {
                    self.next = peer + 1;
                    return Poll::Ready(Some((peer, value)));
                }
                Poll::Ready(None) => self.from[peer] = None,
                Poll::Pending => {}
            }
        }
        if self.from.iter().all(Option::is_none) { Poll::Ready(None) } else { Poll::Pending }
    }
}

impl<T> fmt::Debug for Mesh<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Mesh").finish_non_exhaustive()
    }
}

impl<T> fmt::Debug for MeshSenders<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MeshSenders").field("peers", &self.0.len()).finish()
    }
}

impl<T> fmt::Debug for MeshReceivers<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MeshReceivers").field("peers", &self.from.len()).finish_non_exhaustive()
    }
}
