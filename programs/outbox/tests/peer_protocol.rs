//! Reads both directions of a connection that the first release recorded, with each of its calls and replies.
//!
//! The protocol is private, so this test compiles its source files, with a fixed nonce.

use std::fmt::Debug;

use serde::de::DeserializeOwned;
use tokio::io::{join, sink};

use channel::Channel;
use cluster_identity::ClusterIdentity;
use hello::Hello;
use types::{Call, Reply};

#[path = "../../../crates/outbox/src/cluster/protocol/channel.rs"]
mod channel;
#[path = "../../../crates/outbox/src/command.rs"]
#[expect(dead_code, reason = "a node uses more of it")]
mod command;
#[path = "../../../crates/outbox/src/cluster/protocol/hello.rs"]
mod hello;
#[path = "../../../crates/outbox/src/cluster/protocol/types.rs"]
#[expect(dead_code, reason = "a node uses more of it")]
mod types;

#[tokio::test]
async fn a_server_reads_the_calls_of_version_1() {
    read::<Call>(include_bytes!("golden/peer-v1/calls"), false, include_str!("golden/peer-v1/calls.txt"))
        .await;
}

#[tokio::test]
async fn a_client_reads_the_replies_of_version_1() {
    read::<Reply>(include_bytes!("golden/peer-v1/replies"), true, include_str!("golden/peer-v1/replies.txt"))
        .await;
}

async fn read<T: Debug + DeserializeOwned>(recorded: &'static [u8], is_client: bool, expected: &str) {
    let stream = Box::new(join(recorded, sink()));
    let hello = Hello::new(1, [1; 16], ClusterIdentity::Founded);
    let (mut channel, peer) =
        Channel::open(stream, b"the secret of the test", is_client, &hello).await.unwrap();
    assert_eq!(
        (peer.id, peer.log, peer.cluster(), peer.process),
        (2, [2; 16], ClusterIdentity::Founded, None)
    );
    assert!(channel.receive::<bool>().await.unwrap(), "the peer admits this node");
    for line in expected.lines() {
        let message = format!("{:?}", channel.receive::<T>().await.unwrap());
        // A field that the recording lacks has its default.
        assert_eq!(message.replace(", witness: None", ""), line);
    }
    channel.receive::<T>().await.expect_err("the recording has no further message");
}

// The included files use these modules of their crate.

mod error {
    pub(crate) use samestep_outbox::Error;
}

mod cluster_identity {
    pub(crate) type ClusterId = [u8; 16];

    #[derive(Clone, Copy, Debug, Default, PartialEq, serde::Serialize, serde::Deserialize)]
    pub(crate) enum ClusterIdentity {
        #[default]
        Founded,
        Named(ClusterId),
    }
}

mod store {
    #[expect(clippy::unnecessary_wraps, reason = "the real function can fail")]
    pub(crate) fn random() -> std::io::Result<&'static str> {
        Ok("0123456789abcdef")
    }
}

mod transport {
    use tokio::io::{AsyncRead, AsyncWrite};

    pub(crate) trait Stream: AsyncRead + AsyncWrite + Unpin {}

    impl<T: AsyncRead + AsyncWrite + Unpin> Stream for T {}
}
