//! The changes that callers ask for.

use std::sync::Arc;

use bytes::Bytes;
use samestep_emission::backlog::{Backlog, Published, Refusal, Token};
use samestep_emission::{Origin, ProducerId};
use tokio::sync::{OwnedSemaphorePermit, oneshot};

use crate::error::Error;

/// A cluster stores commands in its Raft log, so the names of variants and fields are part of a format.
#[derive(Clone, Debug)]
#[cfg_attr(feature = "openraft", derive(serde::Serialize, serde::Deserialize))]
pub(crate) enum Command {
    /// `origin` is a producer and its number.
    Publish {
        events: Vec<(Arc<str>, Bytes)>,
        origin: Option<(u64, u64)>,
    },
    Subscribe {
        topic: String,
        name: String,
    },
    Acknowledge {
        topic: String,
        name: String,
        #[cfg_attr(feature = "openraft", serde(with = "token_text"))]
        token: Token,
    },
    Unsubscribe {
        topic: String,
        name: String,
    },
    RetireProducer(u64),
    /// A read barrier, which changes nothing. Once it is applied, so is everything that was confirmed before it.
    Barrier,
}

/// The values of the process that issues a command, which decide about its outcome on every replica.
#[derive(Clone, Copy, Debug)]
#[cfg_attr(feature = "openraft", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct Issuer {
    /// Random, and new each time that the outbox is opened.
    pub(crate) nonce: u64,
    pub(crate) backlog_bytes_max: u64,
}

/// A command whose caller waits.
#[derive(Debug)]
pub(crate) struct Request {
    pub(crate) command: Command,
    /// The caller also gets its command back, because freeing the memory of another thread is slow.
    pub(crate) reply: oneshot::Sender<(Result<Published, Error>, Command)>,
    /// Its share of the memory for requests.
    pub(crate) _permit: OwnedSemaphorePermit,
}

/// All commands other than a duplicate publish give [`Published::New`].
pub(crate) type Outcome = Result<Published, Refusal>;

impl Command {
    pub(crate) fn apply(&self, backlog: &mut Backlog, issuer: Issuer, records: &mut Vec<Vec<u8>>) -> Outcome {
        match self {
            Self::Publish { events, origin } => {
                let events = events.iter().map(|(topic, payload)| (&**topic, &payload[..]));
                let origin = origin.map(|(id, number)| Origin { producer: ProducerId::new(id), number });
                return backlog.publish(events, origin, issuer.nonce, issuer.backlog_bytes_max, records);
            }
            Self::Subscribe { topic, name } => backlog.subscribe(topic, name, records)?,
            Self::Acknowledge { topic, name, token } => backlog.acknowledge(topic, name, *token, records)?,
            Self::Unsubscribe { topic, name } => backlog.unsubscribe(topic, name, records)?,
            Self::RetireProducer(id) => backlog.retire_producer(ProducerId::new(*id), records),
            Self::Barrier => {}
        }
        Ok(Published::New)
    }

    /// An upper bound of the size of its records.
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Self::Publish { events, .. } => events.iter().map(|(_, payload)| payload.len() + 512).sum(),
            _ => 1024,
        }
    }

    /// Like [`Self::bytes`], but 0 unless it has events.
    #[cfg(feature = "openraft")]
    pub(crate) fn event_bytes(&self) -> u64 {
        if matches!(self, Self::Publish { .. }) { self.bytes() as u64 } else { 0 }
    }
}

impl Request {
    /// Replies to `requests` with their outcomes, or to all with the same error.
    pub(crate) fn reply_to_all(
        requests: impl IntoIterator<Item = Self>,
        outcomes: Result<Vec<Outcome>, Error>,
    ) {
        let mut outcomes = outcomes.map(Vec::into_iter);
        for request in requests {
            let outcome = match &mut outcomes {
                Ok(rest) => rest.next().expect("each command must have an outcome").map_err(Error::from),
                Err(error) => Err(error.clone()),
            };
            let _caller_may_be_gone = request.reply.send((outcome, request.command));
        }
    }
}

#[cfg(feature = "openraft")]
mod token_text {
    use serde::{Deserialize, Deserializer, Serializer, de};

    use super::Token;

    pub(super) fn serialize<S: Serializer>(token: &Token, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(token)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Token, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(de::Error::custom)
    }
}
