//! Splits the commands of a client among the shards that own their keys.

use futures_util::future::join_all;

use crate::Error;
use crate::connection::Service;
use crate::resp;
use crate::store::{Command, DELETE, GET, Reply, SET};

/// The service of one client. A pipeline needs one call and one sync per shard.
#[derive(Debug)]
pub struct Router<F> {
    /// The number of shards.
    pub shard_count: usize,
    /// Runs commands on the shard with the given number.
    pub execute: F,
}

impl<F: AsyncFn(usize, Vec<Command>) -> Result<Vec<Reply>, Error>> Service for Router<F> {
    type Command = Command;

    fn decode(words: &[&[u8]]) -> Result<Command, &'static str> {
        let is = |name: &str| words[0].eq_ignore_ascii_case(name.as_bytes());
        match words {
            [_, key] if is("GET") => Ok(Command::new(GET, key, b"")),
            [_, key, value] if is("SET") => Ok(Command::new(SET, key, value)),
            [_, key] if is("DEL") => Ok(Command::new(DELETE, key, b"")),
            _ => Err("ERR unknown command or arguments: use GET key, SET key value, DEL key or PING"),
        }
    }

    /// If a shard fails, the client gets no reply, because the outcome of its writes is unknown.
    async fn execute(&mut self, commands: Vec<Command>) -> Result<Vec<resp::Reply>, Error> {
        let mut replies = vec![resp::Reply::Nil; commands.len()];
        // For each shard, the positions of its commands, and the commands.
        let mut batches: Vec<(Vec<_>, Vec<_>)> = (0..self.shard_count).map(|_| Default::default()).collect();
        for (position, command) in commands.into_iter().enumerate() {
            batches[crc32fast::hash(command.key()) as usize % self.shard_count].extend([(position, command)]);
        }
        let wanted = batches.into_iter().enumerate().filter(|(_, (positions, _))| !positions.is_empty());
        let calls =
            wanted.map(async |(shard, (positions, batch))| (positions, (self.execute)(shard, batch).await));
        for (positions, outcome) in join_all(calls).await {
            for (position, reply) in positions.into_iter().zip(outcome?) {
                replies[position] = match reply {
                    Reply::Done => resp::OK,
                    Reply::Value(value) => value.map_or(resp::Reply::Nil, resp::Reply::Bulk),
                    Reply::Deleted(existed) => resp::Reply::Integer(existed.into()),
                    Reply::Refused => resp::Reply::Error(DISK_FULL.into()),
                };
            }
        }
        Ok(replies)
    }
}

const DISK_FULL: &str = "ERR the disk is full, or refuses new files: delete keys, or free some space";
