//! etcd with its default settings, through gRPC.

use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::{Buf, Bytes, BytesMut};
use h2::client::SendRequest;
use h2::{RecvStream, SendStream};
use tokio::net::TcpStream;

use super::{Client, VALUE};
use crate::Result;

pub(crate) struct Etcd(SendRequest<Bytes>);

/// The messages of one response.
struct Messages(RecvStream, BytesMut);

impl Etcd {
    /// The request stays open for as long as the returned sender exists, unless it `is_unary`.
    async fn start(
        &mut self,
        method: &str,
        message: &[u8],
        is_unary: bool,
    ) -> Result<(Messages, SendStream<Bytes>)> {
        let request = http::Request::post(format!("http://etcd/etcdserverpb.{method}"));
        let request = request.header("content-type", "application/grpc").header("te", "trailers").body(())?;
        let (response, mut sender) = self.0.clone().ready().await?.send_request(request, false)?;
        sender.send_data(
            [&[0], &u32::try_from(message.len())?.to_be_bytes()[..], message].concat().into(),
            is_unary,
        )?;
        Ok((Messages(response.await?.into_body(), BytesMut::new()), sender))
    }

    /// A call that fails has no message.
    async fn call(&mut self, method: &str, message: &[u8]) -> Result<Bytes> {
        let (mut messages, _) = self.start(method, message, true).await?;
        let reply = messages.next().await?;
        messages.0.trailers().await?;
        Ok(reply)
    }
}

impl Messages {
    async fn next(&mut self) -> Result<Bytes> {
        while self.1.len() < 5 || self.1.len() < 5 + (&self.1[1..]).get_u32() as usize {
            let data = self.0.data().await.ok_or("etcd has refused the call")??;
            self.0.flow_control().release_capacity(data.len())?;
            self.1.extend_from_slice(&data);
        }
        self.1.advance(1);
        let len = self.1.get_u32() as usize;
        Ok(self.1.split_to(len).freeze())
    }
}

/// The command that runs node `id`, from 1 to 3.
pub(crate) fn command(dir: &Path, base_port: u16, id: u16) -> Command {
    let url = |id: u16| format!("http://127.0.0.1:{}", base_port + id);
    let (for_clients, for_peers) = (url(id), url(id + 5));
    let mut command = Command::new("etcd");
    command.args(["--name", &id.to_string(), "--data-dir"]).arg(dir.join(id.to_string()));
    command.args(["--listen-client-urls", &for_clients, "--advertise-client-urls", &for_clients]);
    command.args(["--listen-peer-urls", &for_peers, "--initial-advertise-peer-urls", &for_peers]);
    command.args(["--initial-cluster", &[1, 2, 3].map(|id| format!("{id}={}", url(id + 5))).join(",")]);
    command.stderr(std::process::Stdio::null());
    command
}

impl Client for Etcd {
    async fn connect(port: u16) -> Result<Self> {
        let stream = TcpStream::connect(("127.0.0.1", port)).await?;
        stream.set_nodelay(true)?;
        let mut builder = h2::client::Builder::new();
        let (sender, connection) = builder
            .initial_window_size(1 << 22)
            .initial_connection_window_size(1 << 22)
            .handshake(stream)
            .await?;
        tokio::spawn(connection);
        Ok(Self(sender))
    }

    async fn leads(&mut self) -> Result<bool> {
        // The header has the node's own id in field 2, and the status has the leader's in field 4.
        let status = self.call("Maintenance/Status", &[]).await?;
        let field =
            |message, wanted| fields(message).find(|(number, _)| *number == wanted).map(|(_, bytes)| bytes);
        let own = field(&status, 1).and_then(|header| field(header, 2));
        Ok(own.is_some() && own == field(&status, 4))
    }

    async fn set(&mut self, keys: &[String]) -> Result<()> {
        for key in keys {
            self.call("KV/Put", &[field(1, key.as_bytes()), field(2, &VALUE)].concat()).await?;
        }
        Ok(())
    }

    async fn get(&mut self, keys: &[String]) -> Result<()> {
        for key in keys {
            let reply = self.call("KV/Range", &field(1, key.as_bytes())).await?;
            if !fields(&reply).any(|(number, pair)| number == 2 && pair.ends_with(&VALUE)) {
                return Err("a read has a wrong value".into());
            }
        }
        Ok(())
    }

    async fn watch(mut self, events: Arc<AtomicUsize>) -> Result<()> {
        let all_keys = [field(1, b"key"), field(2, b"kez")].concat();
        let (mut messages, sender) = self.start("Watch/Watch", &field(1, &all_keys), false).await?;
        messages.next().await?;
        tokio::spawn(async move {
            while let Ok(message) = messages.next().await {
                events.fetch_add(
                    fields(&message).filter(|(number, _)| *number == 11).count(),
                    Ordering::Relaxed,
                );
            }
            drop((self, sender));
        });
        Ok(())
    }
}

/// A protobuf field of fewer than 16,384 bytes.
fn field(number: u8, bytes: &[u8]) -> Vec<u8> {
    [&[number << 3 | 2, bytes.len() as u8 | 0x80, (bytes.len() >> 7) as u8], bytes].concat()
}

/// The numbers and bytes of a message's fields, which must be varints or have a length.
fn fields(mut rest: &[u8]) -> impl Iterator<Item = (u8, &[u8])> {
    std::iter::from_fn(move || {
        let tag = *rest.split_off_first()?;
        let varint = rest.split_off(..=rest.iter().position(|byte| *byte < 0x80)?)?;
        let len = varint.iter().rev().fold(0, |len, byte| len << 7 | usize::from(byte & 0x7f));
        Some((tag >> 3, if tag & 7 == 2 { rest.split_off(..len)? } else { varint }))
    })
}
