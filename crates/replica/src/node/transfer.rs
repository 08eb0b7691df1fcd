//! Sends the file of a snapshot to a follower, block by block, on a connection of its own.

use std::io;
use std::rc::Rc;
use std::time::Duration;

use protobuf::Message as _;
use raft::eraftpb::Message;
use samestep_provider_traits::{Providers, TimeProvider, assert_reachable};

use super::Node;
use super::server::Ended;
use crate::error::Error;
use crate::machine::Machine;
use crate::net::channel::{Channel, MALFORMED, invalid};
use crate::net::protocol::{Request, Response};

impl<M: Machine, P: Providers> Node<M, P> {
    pub(super) async fn send_snapshot(self: Rc<Self>, message: Message) -> Result<(), Error> {
        let has_arrived = match self.send_blocks(&message).await {
            Ok(()) => true,
            Err(Ended::Node(error)) => return Err(error),
            Err(Ended::Connection) => {
                assert_reachable!("the transfer of a snapshot breaks");
                self.world.time().sleep(self.options.election_timeout / 2).await;
                false
            }
        };
        self.update(|core| core.handle_snapshot_sent(message.to, message.term, has_arrived));
        Ok(())
    }

    /// Makes the file durable before Raft learns of it. A snapshot has only committed entries, so it is safe to start
    /// from it, even if Raft finds it obsolete.
    pub(super) async fn receive_snapshot(
        &self,
        mut channel: Channel<P>,
        incarnation: u64,
    ) -> Result<(), Ended> {
        let receiving = self.receiving.try_lock().filter(|_| !self.core.borrow().refuses_snapshots());
        let Some(_receiving) = receiving else {
            return Ok(channel.sender.send_value(&Response::Busy).await?);
        };
        channel.allow_large_frames();
        channel.sender.send_value(&Response::Accepted).await?;
        let mut next = async || channel.reader.next(self.world.time(), SENDER_PAUSE_MAX).await;
        let message = Message::parse_from_bytes(&next().await?).map_err(|_| invalid(MALFORMED))?;
        let mut file = self.directory.receive_blocks().await?;
        loop {
            let block = next().await?;
            if block.is_empty() {
                break;
            }
            file.write(&block).await?;
        }
        file.finish(&self.directory.snapshot_path(message.get_snapshot().get_metadata().index)).await?;
        if !self.core.borrow().is_current(message.from, incarnation) {
            return Err(Ended::Connection);
        }
        self.update(|core| {
            self.set_clock(core);
            core.handle_message(message)
        })?;
        Ok(channel.sender.send_value(&Response::Accepted).await?)
    }

    /// Ends if the follower takes no block for a long time, for example because its disk hangs.
    async fn send_blocks(&self, message: &Message) -> Result<(), Ended> {
        let time = self.world.time();
        let mut channel = self.call_peer(message.to, Request::Snapshot).await??;
        channel.allow_pauses(RECEIVER_PAUSE_MAX);
        let index = message.get_snapshot().get_metadata().index;
        let unreadable = |error: Error| {
            self.replace_snapshot(index, &error.causes());
            Ended::Connection
        };
        let mut file =
            self.directory.read_blocks(self.directory.snapshot_path(index)).await.map_err(unreadable)?;
        let mut block = Some(message.write_to_bytes().map_err(io::Error::other)?);
        while let Some(bytes) = block {
            time.timeout(RECEIVER_PAUSE_MAX, channel.sender.send(&bytes.into()))
                .await
                .map_err(io::Error::from)??;
            self.core.borrow_mut().handle_block_sent(message.to);
            block = file.next().await.map_err(unreadable)?;
        }
        time.timeout(RECEIVER_PAUSE_MAX, channel.sender.ping()).await.map_err(io::Error::from)??;
        Ok(channel.reader.next_value::<Response>(time, RECEIVER_PAUSE_MAX).await.map(drop)?)
    }
}

const SENDER_PAUSE_MAX: Duration = Duration::from_secs(5);
const RECEIVER_PAUSE_MAX: Duration = Duration::from_secs(15);
