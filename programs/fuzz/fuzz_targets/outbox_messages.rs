//! Decodes arbitrary bytes as a call and as a reply between nodes, and applies the commands of a call to a backlog.
//! Nothing panics, a decoded message survives its encoding, and the records of the commands replay.
#![no_main]

use libfuzzer_sys::fuzz_target;
use openraft::EntryPayload;
use samestep_emission::backlog::Backlog;
use serde::Serialize;
use serde::de::DeserializeOwned;

use types::{Call, Proposal, Reply, decode, encode};

#[path = "../../../crates/outbox/src/command.rs"]
#[expect(dead_code, reason = "a node uses more of it")]
mod command;
#[path = "../../../crates/outbox/src/cluster/protocol/types.rs"]
#[expect(dead_code, reason = "a node uses more of it")]
mod types;

mod error {
    pub(crate) use samestep_outbox::Error;
}

fuzz_target!(|data: &[u8]| {
    round_trip::<Reply>(data);
    let proposals = match round_trip(data) {
        Some(Call::Propose(proposal)) => vec![proposal],
        Some(Call::Append(request)) => {
            let payloads = request.entries.into_iter().map(|entry| entry.payload);
            payloads
                .filter_map(|it| if let EntryPayload::Normal(it) = it { Some(it) } else { None })
                .collect()
        }
        _ => Vec::new(),
    };
    let (mut backlog, mut replica, mut records) = (Backlog::new(), Backlog::new(), Vec::new());
    for Proposal { commands, issuer, .. } in proposals {
        for command in commands {
            let _may_be_refused = command.apply(&mut backlog, issuer, &mut records);
        }
    }
    records.iter().for_each(|record| replica.replay(record).expect("the record of a command must replay"));
    assert_eq!(replica, backlog);
});

fn round_trip<T: Serialize + DeserializeOwned>(data: &[u8]) -> Option<T> {
    let message = decode::<T>(data).ok()?;
    let bytes = encode(&message);
    assert_eq!(encode(&decode::<T>(&bytes).expect("an encoded message must decode")), bytes);
    Some(message)
}
