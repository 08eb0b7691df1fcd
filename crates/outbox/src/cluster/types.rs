//! The entries of the Raft log, and the messages between nodes. All are encoded as MessagePack with field names.

use std::io::{self, Cursor};

use bytes::Bytes;
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse,
};
use openraft::{BasicNode, SnapshotMeta, Vote};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::Members;
use super::history::Witness;
use crate::command::{Command, Issuer};

openraft::declare_raft_types!(pub(super) Types: D = Proposal, R = ());

pub(super) type Raft = openraft::Raft<Types>;

/// A group of commands. Its node repeats it until it is applied, and replicas apply it once.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Proposal {
    pub(super) node: u64,
    pub(super) serial: Serial,
    pub(super) issuer: Issuer,
    pub(super) commands: Vec<Command>,
    /// The leader's state when it accepted the proposal. The first release neither writes nor reads it.
    #[serde(default)]
    pub(super) witness: Option<Witness>,
}

/// Orders the proposals of one node, across its restarts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Serial {
    /// The index of the empty proposal with which the process began. That one has 0.
    pub(super) session: u64,
    pub(super) number: u64,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Call {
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
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Reply {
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
}

pub(super) fn encode(value: &impl Serialize) -> Vec<u8> {
    rmp_serde::to_vec_named(value).expect("our types must be encodable")
}

pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
    rmp_serde::from_slice(bytes).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}
