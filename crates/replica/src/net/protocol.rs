//! The first frame of a connection in each direction, and the records between peers. A later release may add variants,
//! and may append fields to the end of a frame's outermost value.

use std::io;

use bytes::Bytes;
use protobuf::Message as _;
use raft::eraftpb::Message;
use serde::{Deserialize, Serialize};

use super::channel::{MALFORMED, invalid};
use super::queue::Frame;
use crate::consensus::state::Source;
use crate::consensus::status::{Credentials, Status};
use crate::consensus::watchers::{Cursor, WatchId};
use crate::disk::Identity;
use crate::mechanisms::generations::Process;
use crate::members::MemberRecord;
use crate::records::{self, decode, encode};

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    /// Asks for [`Response::Identity`].
    Identify,
    /// Frames of [`Record`]s follow.
    Link(Hello, LinkKind, #[serde(deserialize_with = "records::appended")] Option<Credentials>),
    /// A frame with Raft's message follows, then one for each block of the file, and an empty one.
    Snapshot(Hello, #[serde(deserialize_with = "records::appended")] Option<Credentials>),
    /// Starts the watch if there is no cursor. Frames of acknowledgements follow.
    Watch(WatchId, Option<Cursor>),
    /// Removes the watch.
    Cancel(WatchId),
    /// A frame with an id and an optional address follows. It adds or moves that member, or removes it.
    Change { cluster: u128 },
}

/// A node has two connections to each peer, so that no heartbeat or vote waits behind entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum LinkKind {
    Control,
    Entries,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Hello {
    pub(crate) cluster: u128,
    pub(crate) from: MemberRecord,
    /// The node that the caller expects.
    pub(crate) to: MemberRecord,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Response {
    Accepted,
    /// The text is for the caller's operator.
    Refused(String),
    /// The caller is no member any more.
    Removed,
    Identity(Box<NodeInfo>),
    NotLeading {
        leader: Option<String>,
    },
    /// Frames of the events after `after` follow. An empty one shows that the node still leads.
    Watching {
        after: Cursor,
        members: Vec<String>,
    },
    /// The watch does not exist.
    Gone,
    Busy,
    /// The change may have taken effect.
    Unknown,
    /// A later copy of the caller's directory has replaced it.
    Superseded,
    /// The caller is a copy, and its original still responds.
    Duplicate,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct NodeInfo {
    pub(crate) identity: Identity,
    pub(crate) founders: Vec<(u64, String)>,
    /// The version of the node's machine.
    pub(crate) version: u32,
    /// Whether the node has a state to restore.
    pub(crate) restores: bool,
    #[serde(deserialize_with = "records::appended")]
    pub(crate) details: Option<NodeDetails>,
}

/// The fields that release 0.3.0 lacks.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct NodeDetails {
    pub(crate) credentials: Credentials,
    /// The source that the node has read for a new cluster.
    pub(crate) source: Option<Source>,
    /// The node's own address in its options.
    pub(crate) configured_address: Option<String>,
}

impl NodeInfo {
    pub(crate) fn process(&self) -> Process {
        self.details.as_ref().map_or_default(|details| details.credentials.process)
    }
}

pub(crate) enum Record {
    Message(Message),
    Status(Box<Status>),
}

impl Record {
    /// The data of each entry follows its message as a record of its own, so that no one copies it.
    pub(crate) fn write(self, frame: &mut Frame) {
        match self {
            Self::Status(status) => {
                records::push(&mut frame.tail, |out| out.extend(encode(&(STATUS, status))));
            }
            Self::Message(mut message) => {
                let data: Vec<Bytes> =
                    message.entries.iter_mut().map(raft::prelude::Entry::take_data).collect();
                records::push(&mut frame.tail, |out| {
                    out.push(MESSAGE);
                    out.reserve(message.compute_size() as usize);
                    message.write_to_vec(out).expect("a vector must accept all bytes");
                });
                for data in &data {
                    frame.push_record(data, || data.clone());
                }
            }
        }
    }

    /// Removes the first record from `frame`. Skips the kinds of later releases.
    pub(crate) fn take(frame: &mut Bytes) -> io::Result<Option<Self>> {
        while let Some(record) = records::take_shared(frame) {
            match record.split_first() {
                Some((&STATUS, bytes)) => {
                    return Ok(Some(Self::Status(decode(bytes).ok_or_else(|| invalid(MALFORMED))?)));
                }
                Some((&MESSAGE, bytes)) => {
                    let mut message = Message::parse_from_bytes(bytes).map_err(|_| invalid(MALFORMED))?;
                    for entry in &mut message.entries {
                        entry.data = records::take_shared(frame).ok_or_else(|| invalid(MALFORMED))?;
                    }
                    return Ok(Some(Self::Message(message)));
                }
                _ => {}
            }
        }
        Ok(None)
    }
}

// The first byte of a record.
const MESSAGE: u8 = 1;
const STATUS: u8 = 2;

#[cfg(test)]
mod tests {
    use super::{Cursor, Hello, Identity, LinkKind, MemberRecord, NodeInfo, Request, Response, WatchId};
    use crate::records::{decode, encode};

    /// Nodes of two releases work together during an upgrade.
    #[test]
    fn version_2_keeps_its_bytes() {
        let member = |id| MemberRecord { id, address: "a:1".into(), is_voter: true, directory: 9 };
        let hello = || Hello { cluster: 300, from: member(1), to: member(2) };
        let identity = Identity { id: 1, directory: 2, cluster: Some(3) };
        let info = NodeInfo { identity, founders: Vec::new(), version: 4, restores: true, details: None };
        let (watch, after) = (WatchId { name: 5, fingerprint: 6 }, Cursor { seq: 7, history: 8 });
        for (found, expected) in [
            (encode(&Request::Identify), &b"\0"[..]),
            (
                encode(&Request::Link(hello(), LinkKind::Entries, None)),
                b"\x01\xac\x02\x01\x03a:1\x01\x09\x02\x03a:1\x01\x09\x01\0",
            ),
            (encode(&Request::Snapshot(hello(), None))[..1].to_vec(), b"\x02"),
            (encode(&Request::Watch(watch, Some(after))), b"\x03\x05\x06\x01\x07\x08"),
            (encode(&Request::Cancel(watch)), b"\x04\x05\x06"),
            (encode(&Request::Change { cluster: 1 }), b"\x05\x01"),
            (encode(&Response::Accepted), b"\0"),
            (encode(&Response::Refused("r".into())), b"\x01\x01r"),
            (encode(&Response::Removed), b"\x02"),
            (encode(&Response::Identity(info.into())), b"\x03\x01\x02\x01\x03\0\x04\x01\0"),
            (encode(&Response::NotLeading { leader: None }), b"\x04\0"),
            (encode(&Response::Watching { after, members: Vec::new() }), b"\x05\x07\x08\0"),
            (encode(&[Response::Gone, Response::Busy, Response::Unknown]), b"\x06\x07\x08"),
        ] {
            assert_eq!(found, expected);
        }
    }

    #[test]
    fn the_values_of_release_0_3_0_end_before_the_appended_fields() {
        let link = decode(b"\x01\xac\x02\x01\x03a:1\x01\x09\x02\x03a:1\x01\x09\x01");
        assert!(matches!(link, Some(Request::Link(_, LinkKind::Entries, None))));
        let identity = decode(b"\x03\x01\x02\x01\x03\0\x04\x01");
        assert!(
            matches!(identity, Some(Response::Identity(node)) if node.restores && node.details.is_none())
        );
        // This status has one digest, and one voter.
        let status: super::Status =
            decode(b"\x01\x02\x03\x03\x09\0\x08\x01\x01\0\x03\x01\x08\x05\0\0\0\0\0\x01").unwrap();
        assert_eq!(status.applied, 8);
    }
}
