//! The replicated state: a map, and an event for each change of it.

use bytes::Bytes;
use indexmap::IndexMap;
use samestep_durable_kv::Error;
use samestep_durable_kv::store::Reply;
use samestep_replica::{Events, Machine};

/// The keys and their values.
#[derive(Debug, Default)]
pub struct Keys(pub IndexMap<Bytes, Bytes>);

impl Keys {
    fn set(&mut self, key: &[u8], value: &[u8]) {
        match self.0.get_mut(key) {
            Some(old) => *old = Bytes::copy_from_slice(value),
            None => drop(self.0.insert(Bytes::copy_from_slice(key), Bytes::copy_from_slice(value))),
        }
    }
}

impl Machine for Keys {
    type Reply = Reply;

    fn apply(&mut self, command: &[u8], events: &mut Events) -> Reply {
        let Some((key, value)) = decode(command) else { return Reply::Refused };
        let reply = match value {
            Some(value) => {
                self.set(key, value);
                Reply::Done
            }
            None if self.0.swap_remove(key).is_some() => Reply::Deleted(true),
            None => return Reply::Deleted(false),
        };
        events.emit(topic(key), command);
        events.emit(ALL_KEYS, command);
        reply
    }

    fn snapshot(&self) -> Box<dyn Iterator<Item = Vec<u8>>> {
        // The clones share their bytes with the map.
        let pairs: Vec<_> = self.0.iter().map(|(key, value)| (key.clone(), value.clone())).collect();
        Box::new(pairs.into_iter().map(|(key, value)| encode(&key, Some(&value))))
    }

    fn restore(&mut self, part: &[u8]) -> Result<(), Error> {
        let Some((key, Some(value))) = decode(part) else {
            return Err("a part is no key with a value".into());
        };
        self.set(key, value);
        Ok(())
    }
}

/// A change is a command, an event, and a part of a snapshot. Without a value, it deletes the key.
pub fn encode(key: &[u8], value: Option<&[u8]>) -> Vec<u8> {
    let key_len = u32::try_from(key.len()).expect("a request has at most 1 MiB").to_le_bytes();
    [&[u8::from(value.is_some())], &key_len[..], key, value.unwrap_or_default()].concat()
}

/// The key and the value of a change.
pub fn decode(change: &[u8]) -> Option<(&[u8], Option<&[u8]>)> {
    let ([has_value, key_len @ ..], rest) = change.split_first_chunk::<5>()?;
    let (key, value) = rest.split_at_checked(u32::from_le_bytes(*key_len) as usize)?;
    Some((key, (*has_value == 1).then_some(value)))
}

/// The topic with the changes of one key.
pub fn topic(key: &[u8]) -> Vec<u8> {
    [b"key ", key].concat()
}

/// The topic with the changes of all keys.
pub const ALL_KEYS: &[u8] = b"all";
