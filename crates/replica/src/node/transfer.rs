//! Sends the file of a snapshot to a follower, block by block, on a connection of its own.

use std::io;
use std::pin::pin;
use std::rc::Rc;

use futures_util::future::{Either, select};
use protobuf::Message as _;
use raft::eraftpb::Message;
use samestep_provider_traits::Providers;

use super::server::Ended;
use super::{Node, PING_INTERVAL};
use crate::disk::blocks::RECEIVED;
use crate::error::Error;
use crate::machine::Machine;
use crate::net::channel::{Channel, MALFORMED, Reader, SILENCE_MAX, Sender, invalid};
use crate::net::protocol::Request;
use crate::queue::Queue;

impl<M: Machine, P: Providers> Node<M, P> {
    pub(super) async fn send_snapshot(self: Rc<Self>, message: Message) -> Result<(), Error> {
        let transfer = async {
            let Channel { mut sender, mut reader } = self.call_peer(message.to, Request::Snapshot).await??;
            let restored = async {
                while reader.next_within(self.world.time(), SILENCE_MAX).await?.is_empty() {}
                Ok(())
            };
            match select(pin!(self.send_blocks(&message, &mut sender)), pin!(restored)).await {
                Either::Left((sent, restored)) => sent.map(|()| restored)?.await,
                Either::Right((restored, _)) => restored,
            }
        };
        let has_arrived = match transfer.await {
            Ok(()) => true,
            Err(Ended::Connection) => false,
            Err(Ended::Node(error)) => return Err(error),
        };
        self.update(|core| core.handle_snapshot_sent(message.to, has_arrived));
        Ok(())
    }

    /// Answers with empty frames while the work lasts, and with one byte after it.
    pub(super) async fn receive_snapshot(&self, channel: Channel<P>) -> Result<(), Ended> {
        let (Channel { mut sender, mut reader }, answers) = (channel, Queue::new(1));
        let mut pump = pin!(sender.pump(self.world.time(), &answers, PING_INTERVAL));
        // A failed connection must not drop the work, which may be renaming the file.
        match select(pin!(self.install(&mut reader)), &mut pump).await {
            Either::Left((installed, _)) => installed?,
            Either::Right((_, install)) => return install.await,
        }
        answers.push(|_| {});
        // The leader closes the connection.
        select(pump, pin!(reader.next_within(self.world.time(), SILENCE_MAX))).await;
        Ok(())
    }

    async fn send_blocks(&self, message: &Message, sender: &mut Sender<P>) -> Result<(), Ended> {
        let file = self.directory.read_blocks(message.get_snapshot().get_metadata().index).await?;
        let mut file = file.ok_or(Ended::Connection)?;
        sender.send(&message.write_to_bytes().map_err(io::Error::other)?).await?;
        while let Some(block) = file.next().await? {
            sender.send(&block).await?;
        }
        Ok(sender.send(&[]).await?)
    }

    /// Makes the file durable before Raft learns of it. A snapshot has only committed entries, so it is safe to start
    /// from it, even if Raft finds it obsolete.
    async fn install(&self, reader: &mut Reader<P>) -> Result<(), Ended> {
        let (time, _receiving) = (self.world.time(), self.receiving.lock().await);
        let message = Message::parse_from_bytes(reader.next_within(time, SILENCE_MAX).await?);
        let message = message.map_err(|_| invalid(MALFORMED))?;
        let mut file = self.directory.write_blocks(RECEIVED).await?;
        while !reader.next_within(time, SILENCE_MAX).await?.is_empty() {
            file.write(reader.body()).await?;
        }
        file.finish(message.get_snapshot().get_metadata().index).await?;
        self.update(|core| core.handle_message(message))?;
        while self.core.borrow().is_restoring() {
            self.sleep_a_tick().await;
        }
        Ok(())
    }
}
