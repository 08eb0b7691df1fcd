//! The replicated state: a map with expiries, and an event for each change of it.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use immutable_chunkmap::map::Map;
use samestep_durable_kv::Error;
use samestep_durable_kv::resp::{self, Reply};
use samestep_replica::{Events, Machine};
use smallvec::SmallVec;

use crate::operation::{Action, decode, encode, split};

/// The keys and their values.
#[derive(Debug, Default)]
pub struct Keys {
    /// A clone takes constant time, and a later write copies only its chunk of 64 keys. So a snapshot of millions of
    /// keys does not delay the node's heartbeats.
    map: Map<Key, Entry, 64>,
    /// The keys that expire, in the order of their deadlines. `restore` rebuilds this from the entries.
    deadlines: BTreeSet<(u64, Key)>,
}

/// A short key lies in its chunk of the map, so a search follows no pointer for a comparison.
type Key = SmallVec<[u8; 23]>;

#[derive(Clone, Debug)]
struct Entry {
    value: Bytes,
    /// In milliseconds since 1970.
    deadline: Option<u64>,
}

impl Keys {
    /// The reply to `GET`.
    pub fn get(&self, key: &[u8]) -> Reply {
        self.map.get(key).map_or(Reply::Nil, |entry| Reply::Bulk(entry.value.clone()))
    }

    fn execute(&mut self, operation: &[u8], events: &mut Events) -> Reply {
        let Some((key, action)) = decode(operation) else {
            return Reply::Error("ERR invalid command".into());
        };
        match action {
            Action::Get => return self.get(key),
            Action::Delete => return Reply::Integer(self.delete(key, events).into()),
            Action::Set(value) => {
                self.set(key, value, None);
                emit(key, operation, events);
            }
            Action::SetExpiring(value, lifetime) => {
                self.set(key, value, Some(millis(events).saturating_add(lifetime)));
                emit(key, &encode(key, Action::Set(value)), events);
            }
        }
        resp::OK
    }

    fn set(&mut self, key: &[u8], value: &[u8], deadline: Option<u64>) {
        let (key, entry) = (Key::from_slice(key), Entry { value: Bytes::copy_from_slice(value), deadline });
        if let Some(Entry { deadline: Some(old), .. }) = self.map.insert_cow(key.clone(), entry) {
            self.deadlines.remove(&(old, key.clone()));
        }
        self.deadlines.extend(deadline.map(|deadline| (deadline, key)));
    }

    /// Returns whether the key existed.
    fn delete(&mut self, key: &[u8], events: &mut Events) -> bool {
        let Some(entry) = self.map.remove_cow(key) else { return false };
        if let Some(deadline) = entry.deadline {
            self.deadlines.remove(&(deadline, Key::from_slice(key)));
        }
        emit(key, &encode(key, Action::Delete), events);
        true
    }
}

impl Machine for Keys {
    /// One reply for each operation of the command.
    type Reply = Vec<Reply>;

    fn apply(&mut self, command: &[u8], events: &mut Events) -> Vec<Reply> {
        split(command).map(|operation| self.execute(operation, events)).collect()
    }

    fn deadline(&self) -> Option<SystemTime> {
        let (deadline, _) = self.deadlines.first()?;
        SystemTime::UNIX_EPOCH.checked_add(Duration::from_millis(*deadline))
    }

    /// The node calls this again while more keys are due, and sends its heartbeats in between.
    fn expire(&mut self, events: &mut Events) {
        let due = self.deadlines.iter().take_while(|(deadline, _)| *deadline <= millis(events));
        for key in due.take(256).map(|(_, key)| key.clone()).collect::<Vec<_>>() {
            assert!(self.delete(&key, events), "each deadline must belong to a key");
        }
    }

    fn snapshot(&self) -> Box<dyn Iterator<Item = Vec<u8>>> {
        // An iterator of the map would borrow it. So each step searches for its start, and takes a few entries.
        let (map, mut start) = (self.map.clone(), Bound::Unbounded);
        let step = move || {
            let rest = map.range::<Key, _>((start.clone(), Bound::Unbounded));
            let entries: Vec<_> = rest.take(256).map(|(key, entry)| (key.clone(), entry.clone())).collect();
            start = Bound::Excluded(entries.last()?.0.clone());
            Some(entries)
        };
        Box::new(std::iter::from_fn(step).flatten().map(|(key, Entry { value, deadline })| {
            encode(
                &key,
                deadline.map_or(Action::Set(&value), |deadline| Action::SetExpiring(&value, deadline)),
            )
        }))
    }

    fn restore(&mut self, part: &[u8]) -> Result<(), Error> {
        match decode(part) {
            Some((key, Action::Set(value))) => self.set(key, value, None),
            Some((key, Action::SetExpiring(value, deadline))) => self.set(key, value, Some(deadline)),
            _ => return Err("a part is no key with a value".into()),
        }
        Ok(())
    }
}

fn emit(key: &[u8], change: &[u8], events: &mut Events) {
    events.emit(topic(key), change);
    events.emit(ALL_KEYS, change);
}

/// The cluster's time, in milliseconds since 1970.
fn millis(events: &Events) -> u64 {
    let time = events.time().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    time.as_millis().try_into().unwrap_or(u64::MAX)
}

/// The topic with the changes of one key.
pub fn topic(key: &[u8]) -> SmallVec<[u8; 64]> {
    let mut topic = SmallVec::from_slice(b"key ");
    topic.extend_from_slice(key);
    topic
}

/// The topic with the changes of all keys, for a `Watch`, which has no prefixes.
pub const ALL_KEYS: &[u8] = b"all";
