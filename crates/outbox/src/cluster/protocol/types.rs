//! The entries of the Raft log, and the messages between nodes. All are encoded as MessagePack with field names.

use std::collections::BTreeMap;
use std::io::{self, Cursor};

use bytes::Bytes;
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse,
};
use openraft::{BasicNode, SnapshotMeta, Vote};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::command::{Command, Issuer};

openraft::declare_raft_types!(pub(crate) Types: D = Proposal, R = ());

/// The id and address of each node.
pub(crate) type Members = BTreeMap<u64, String>;

/// The index of a Raft entry, and the backlog's fingerprint after it.
pub(crate) type Witness = (u64, u64);

pub(crate) type Raft = openraft::Raft<Types>;

/// A group of commands. Its node repeats it until it is applied, and replicas apply it once.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Proposal {
    pub(crate) node: u64,
    pub(crate) serial: Serial,
    pub(crate) issuer: Issuer,
    pub(crate) commands: Vec<Command>,
    /// The leader's state when it accepted the proposal. The first release neither writes nor reads it.
    #[serde(default)]
    pub(crate) witness: Option<Witness>,
}

/// Orders the proposals of one node, across its restarts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Serial {
    /// The index of the empty proposal with which the process began. That one has 0.
    pub(crate) session: u64,
    pub(crate) number: u64,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Call {
    Append(AppendEntriesRequest<Types>),
    Vote(VoteRequest<u64>),
    /// Records of the event log, which precede a snapshot.
    Records {
        needed_from: u64,
        first: u64,
        records: Vec<Bytes>,
    },
    Snapshot {
        vote: Vote<u64>,
        meta: SnapshotMeta<u64, BasicNode>,
        image: Bytes,
    },
    Propose(Proposal),
    SetMembers(Members),
    /// The node lacks entries that it has acknowledged, and must stop. The first release closes the connection instead.
    Dismiss,
    /// Asks for applied records from `first` on, below `end`. The first release closes the connection instead.
    Read {
        first: u64,
        end: u64,
    },
    /// The leader asks the node to start an election. The first release closes the connection instead.
    Elect,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Reply {
    Append(AppendEntriesResponse<u64>),
    Vote(VoteResponse<u64>),
    /// The index of the next record that the node lacks.
    Records(u64),
    Snapshot(SnapshotResponse<u64>),
    Done,
    /// Repeat the call later, perhaps on another node.
    NotYet,
    /// The new members need these nodes, which do not answer. The first release takes this for a failed call.
    Silent(Vec<u64>),
    Read(Vec<Bytes>),
    /// The caller may not act as its member, for this reason. Earlier releases take this for a failed call.
    Refused(String),
}

impl Proposal {
    /// About the size of its entry in the Raft log, and no less.
    pub(crate) fn entry_bytes(&self) -> u64 {
        let bytes = |command: &Command| match command {
            Command::Publish { events, .. } => {
                48 + events.iter().map(|(topic, payload)| topic.len() + payload.len() + 8).sum::<usize>()
            }
            Command::Subscribe { topic, name }
            | Command::Acknowledge { topic, name, .. }
            | Command::Unsubscribe { topic, name } => 136 + topic.len() + name.len(),
            Command::RetireProducer(_) | Command::Barrier => 32,
        };
        320 + self.commands.iter().map(bytes).sum::<usize>() as u64
    }
}

impl Serial {
    /// The serial that carries the identity of a cluster. See [`NAMING_NODE`].
    pub(crate) fn from_name(name: [u8; 16]) -> Self {
        let (&[session, number], _) = name.as_chunks() else { unreachable!("16 bytes must be two numbers") };
        Self { session: u64::from_le_bytes(session), number: u64::from_le_bytes(number) }
    }

    pub(crate) fn to_name(self) -> [u8; 16] {
        (u128::from(self.number) << 64 | u128::from(self.session)).to_le_bytes()
    }
}

pub(crate) fn encode(value: &impl Serialize) -> Vec<u8> {
    rmp_serde::to_vec_named(value).expect("our types must be encodable")
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
    rmp_serde::from_slice(bytes).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

/// No node has this id. The serial of its only proposal is the identity of the cluster.
pub(crate) const NAMING_NODE: u64 = u64::from_be_bytes(*b"identity");
