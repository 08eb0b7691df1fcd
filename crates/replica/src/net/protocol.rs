//! The first frame of a connection in each direction.

use samestep_emission::ClientId;
use serde::{Deserialize, Serialize};

use crate::disk::Identity;
use crate::members::Member;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    /// Asks for [`Response::Identity`].
    Identify,
    /// Frames of Raft's messages follow.
    Raft(Greeting),
    /// A frame with Raft's message follows, then one for each block of the file, and an empty one.
    Snapshot(Greeting),
    /// Starts the watch `name` if there is no token. Frames of acknowledgements follow.
    Watch { name: u128, topic: Vec<u8>, token: Option<Vec<u8>> },
    /// Removes the watch `name`.
    Cancel { name: u128, topic: Vec<u8> },
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Greeting {
    pub(crate) cluster: u128,
    pub(crate) from: Member,
    /// The node that the caller expects.
    pub(crate) to: Member,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Response {
    Accepted,
    /// The text is for the caller's operator.
    Refused(String),
    /// The caller is no member any more.
    Removed,
    Identity {
        identity: Identity,
        founders: Vec<(u64, String)>,
    },
    NotLeading {
        leader: Option<String>,
    },
    /// Frames of deliveries follow. An empty one shows that the node still leads.
    Watching {
        answer: Vec<u8>,
        token: Vec<u8>,
        members: Vec<String>,
    },
}

/// The outbox's name for the watch `name`.
pub(crate) fn client(name: u128) -> ClientId {
    ClientId::new(name.to_le_bytes()).expect("16 bytes must be a valid name")
}

#[cfg(test)]
mod tests {
    use super::{Greeting, Identity, Member, Request, Response};
    use crate::records::encode;

    /// Nodes of two releases work together during an upgrade.
    #[test]
    fn version_1_keeps_its_bytes() {
        let member = |id| Member { id, address: "a:1".into(), is_voter: true, directory: 9 };
        let greeting = || Greeting { cluster: 300, from: member(1), to: member(2) };
        let identity = Identity { id: 1, directory: 2, cluster: Some(3) };
        for (found, expected) in [
            (encode(&Request::Identify), &b"\0"[..]),
            (encode(&Request::Raft(greeting())), b"\x01\xac\x02\x01\x03a:1\x01\x09\x02\x03a:1\x01\x09"),
            (encode(&Request::Snapshot(greeting()))[..1].to_vec(), b"\x02"),
            (encode(&Request::Watch { name: 5, topic: b"t".into(), token: None }), b"\x03\x05\x01t\0"),
            (encode(&Request::Cancel { name: 5, topic: b"t".into() }), b"\x04\x05\x01t"),
            (encode(&Response::Accepted), b"\0"),
            (encode(&Response::Refused("r".into())), b"\x01\x01r"),
            (encode(&Response::Removed), b"\x02"),
            (encode(&Response::Identity { identity, founders: Vec::new() }), b"\x03\x01\x02\x01\x03\0"),
            (encode(&Response::NotLeading { leader: None }), b"\x04\0"),
            (
                encode(&Response::Watching { answer: vec![7], token: vec![8], members: Vec::new() }),
                b"\x05\x01\x07\x01\x08\0",
            ),
        ] {
            assert_eq!(found, expected);
        }
    }
}
