//! The requests of one node's clients. durable-kv has the loop of a connection, and the protocol.

use std::fmt::Write;

use bytes::Bytes;
use samestep_durable_kv::connection::{self, Service};
use samestep_durable_kv::resp::{self, Reply};
use samestep_durable_kv::{Error, clients};
use samestep_provider_traits::{Providers, TaskProvider, TcpListener};
use samestep_replica::{CallError, Metrics, Replica};

use crate::machine::Keys;
use crate::operation::{Action, batch, decode, encode};
use crate::peer_address;
use crate::subscriptions::{Kind, Subscriptions};

/// The service of one client.
struct Client<P: Providers> {
    replica: Replica<Keys, P>,
    subscriptions: Subscriptions,
}

enum Command {
    /// An encoded operation on a key.
    Operation(Vec<u8>),
    Subscribe(Kind, Vec<Bytes>),
    Unsubscribe(Kind, Vec<Bytes>),
    Status,
    AddMember(u64, String),
    RemoveMember(u64),
    Backup(String),
}

/// Serves each client of `listener` in a task of its own. It never returns.
pub async fn accept<P: Providers>(
    world: &P,
    replica: &Replica<Keys, P>,
    listener: impl TcpListener,
    clients_max: usize,
) {
    clients::accept(world.time(), listener, clients_max, async |stream, permit| {
        let client = Client { replica: replica.clone(), subscriptions: Subscriptions::default() };
        drop(world.task().spawn("client", connection::serve(stream, permit, client)));
    })
    .await;
}

impl<P: Providers> Service for Client<P> {
    type Command = Command;

    fn decode(words: &[&[u8]]) -> Result<Command, &'static str> {
        let is_word = |at: usize, word: &str| words[at].eq_ignore_ascii_case(word.as_bytes());
        let is = |name| is_word(0, name);
        let number = |word| str::from_utf8(word).ok()?.parse::<u64>().ok().filter(|number| *number > 0);
        let names = || words[1..].iter().map(|name| Bytes::copy_from_slice(name)).collect();
        Ok(match *words {
            [_, key] if is("GET") => Command::Operation(encode(key, Action::Get)),
            [_, key] if is("DEL") => Command::Operation(encode(key, Action::Delete)),
            [_, key, value] if is("SET") => Command::Operation(encode(key, Action::Set(value))),
            [_, key, value, _, count] if is("SET") && (is_word(3, "EX") || is_word(3, "PX")) => {
                let millis = number(count)
                    .and_then(|count| count.checked_mul(if is_word(3, "EX") { 1000 } else { 1 }));
                let millis = millis.ok_or("ERR invalid expire time: use a whole number from 1")?;
                Command::Operation(encode(key, Action::SetExpiring(value, millis)))
            }
            [_, _, ..] if is("SUBSCRIBE") => Command::Subscribe(Kind::Key, names()),
            [_, _, ..] if is("PSUBSCRIBE") => Command::Subscribe(Kind::Pattern, names()),
            [_, ..] if is("UNSUBSCRIBE") => Command::Unsubscribe(Kind::Key, names()),
            [_, ..] if is("PUNSUBSCRIBE") => Command::Unsubscribe(Kind::Pattern, names()),
            [_] if is("STATUS") => Command::Status,
            [_, _, id, address] if is("MEMBER") && is_word(1, "ADD") => {
                let address = str::from_utf8(address).ok().and_then(|address| peer_address(address).ok());
                Command::AddMember(number(id).ok_or(USAGE)?, address.ok_or(USAGE)?)
            }
            [_, _, id] if is("MEMBER") && is_word(1, "REMOVE") => {
                Command::RemoveMember(number(id).ok_or(USAGE)?)
            }
            // A client must not be able to name a directory, or a file of the operator.
            [_, name] if is("BACKUP") => {
                if !name.iter().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(byte)) {
                    return Err("ERR a backup's name may have only letters, digits, - and _");
                }
                Command::Backup(format!("{}.backup", name.escape_ascii()))
            }
            _ => return Err(USAGE),
        })
    }

    async fn execute(&mut self, commands: Vec<Command>) -> Result<Vec<Reply>, Error> {
        let (mut replies, mut operations) = (Vec::with_capacity(commands.len()), Vec::new());
        for command in commands {
            if let Command::Operation(operation) = command {
                operations.push(operation);
            } else {
                replies.extend(self.operate(&std::mem::take(&mut operations)).await);
                // The box keeps the large future of these rare commands out of each client's task.
                replies
                    .push(Box::pin(self.administer(command)).await.unwrap_or_else(|error| refusal(&error)));
            }
        }
        replies.extend(self.operate(&operations).await);
        Ok(replies)
    }

    fn is_subscribed(&self) -> bool {
        !self.subscriptions.is_empty()
    }

    async fn messages(&mut self) -> Result<Vec<Reply>, Reply> {
        let advice = "ERR the subscription has ended, so subscribe and read the keys again";
        self.subscriptions.messages().await.map_err(|error| Reply::Error(format!("{advice}: {error}").into()))
    }
}

impl<P: Providers> Client<P> {
    /// Runs a pipeline as one read, or as one command if it has a write.
    async fn operate(&self, operations: &[Vec<u8>]) -> Vec<Reply> {
        let read_keys = operations.iter().map(|operation| match decode(operation) {
            Some((key, Action::Get)) => Some(key),
            _ => None,
        });
        let replies = match read_keys.collect::<Option<Vec<_>>>() {
            Some(keys) if keys.is_empty() => Ok(Vec::new()),
            Some(keys) => self.replica.read(|state| keys.iter().map(|key| state.get(key)).collect()).await,
            None => self.replica.propose(batch(operations)).await,
        };
        replies.unwrap_or_else(|error| vec![refusal(&error); operations.len()])
    }

    async fn administer(&mut self, command: Command) -> Result<Reply, CallError> {
        let replica = &self.replica;
        match command {
            Command::Operation(_) => unreachable!("operations run in batches"),
            Command::Subscribe(kind, names) => self.subscriptions.add(replica, kind, names).await,
            Command::Unsubscribe(kind, names) => Ok(self.subscriptions.remove(kind, names)),
            Command::Status => Ok(Reply::bulk(status(&replica.metrics()))),
            Command::AddMember(id, address) => replica.add_member(id, &address).await.map(|()| resp::OK),
            Command::RemoveMember(id) => replica.remove_member(id).await.map(|()| resp::OK),
            Command::Backup(file) => {
                replica.backup(&file).await.map(|index| Reply::bulk(format!("{file} has entry {index}")))
            }
        }
    }
}

fn refusal(error: &CallError) -> Reply {
    let code = match error {
        CallError::Refused { .. } | CallError::Busy | CallError::Stopped => "TRYAGAIN",
        CallError::Invalid(_) => "ERR",
        _ => "UNKNOWN",
    };
    Reply::Error(format!("{code} {error}").into())
}

fn status(metrics: &Metrics) -> String {
    let Metrics { id, applied_index, silent, term, progress, .. } = metrics;
    let members: Vec<_> = metrics.members.iter().map(|member| member.id).collect();
    let matched: Vec<_> = progress.iter().map(|member| member.matched_index).collect();
    let in_doubt: Vec<_> =
        progress.iter().filter(|member| member.is_in_doubt).map(|member| member.id).collect();
    let mut text = format!(
        "id={id} leader={} applied={applied_index} members={members:?} silent={silent:?} term={term} \
        matched={matched:?} in_doubt={in_doubt:?} disk_stalled={}",
        metrics.leader.unwrap_or(0),
        metrics.is_disk_stalled,
    );
    if let Some(index) = metrics.restored_index {
        write!(text, " restored={index}").expect("a string accepts all text");
    }
    text
}

const USAGE: &str = "ERR unknown command or arguments: use GET key, SET key value [EX seconds | PX milliseconds], \
    DEL key, SUBSCRIBE key, PSUBSCRIBE prefix*, STATUS, BACKUP name, MEMBER ADD id host:port, or MEMBER REMOVE id";
