//! The network of openraft: appends are streamed over TCP, without authentication or encryption.

use std::io;

use futures_util::{Stream, StreamExt, stream};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, StreamAppendError, VoteRequest, VoteResponse,
};
use openraft::type_config::alias::{SnapshotOf, VoteOf};
use openraft::{BasicNode, RaftNetworkFactory, RaftNetworkV2};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};

use super::{C, Raft};

struct Input(BufReader<OwnedReadHalf>, Vec<u8>);
struct Output(OwnedWriteHalf, Vec<u8>);

fn halves(stream: TcpStream) -> (Input, Output) {
    stream.set_nodelay(true).unwrap();
    let (read, write) = stream.into_split();
    (Input(BufReader::with_capacity(64 << 10, read), Vec::new()), Output(write, Vec::new()))
}

impl Input {
    async fn next<T: DeserializeOwned>(&mut self) -> io::Result<T> {
        let len = self.0.read_u32_le().await? as usize;
        self.1.resize(len.max(self.1.len()), 0);
        self.0.read_exact(&mut self.1[..len]).await?;
        Ok(postcard::from_bytes(&self.1[..len]).unwrap())
    }

    async fn answer(&mut self) -> Result<AppendResult<C>, RPCError<C>> {
        let answer: Result<_, StreamAppendError<C>> = self.next().await.map_err(unreachable)?;
        Ok(answer.map_err(Into::into))
    }

    fn all<T: DeserializeOwned + Send>(self) -> impl Stream<Item = T> + Send {
        stream::unfold(self, |mut input| async { Some((input.next().await.ok()?, input)) })
    }
}

impl Output {
    /// Sends `values` with one write.
    async fn send<T: Serialize + Send>(&mut self, values: Vec<T>) -> io::Result<()> {
        self.1.clear();
        for value in values {
            let start = self.1.len() + 4;
            self.1.resize(start, 0);
            postcard::to_extend(&value, &mut self.1).unwrap();
            let len = (self.1.len() - start) as u32;
            self.1[start - 4..start].copy_from_slice(&len.to_le_bytes());
        }
        self.0.write_all(&self.1).await
    }
}

/// The address of a peer, and an idle connection for single appends.
#[derive(Default)]
pub(super) struct Link(String, Option<(Input, Output)>);

fn unreachable(error: io::Error) -> RPCError<C> {
    RPCError::Unreachable(Unreachable::new(&error))
}

impl Link {
    async fn connect(&self, is_vote: bool) -> Result<(Input, Output), RPCError<C>> {
        let (input, mut output) = halves(TcpStream::connect(&self.0).await.map_err(unreachable)?);
        output.send(vec![is_vote]).await.map_err(unreachable)?;
        Ok((input, output))
    }
}

impl RaftNetworkFactory<C> for Link {
    type Network = Self;

    async fn new_client(&mut self, _: u64, node: &BasicNode) -> Self {
        Self(node.addr.clone(), None)
    }
}

impl RaftNetworkV2<C> for Link {
    type SnapshotData = u64;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<C>,
        _: RPCOption,
    ) -> Result<AppendResult<C>, RPCError<C>> {
        let (mut input, mut output) = match self.1.take() {
            Some(idle) => idle,
            None => self.connect(false).await?,
        };
        output.send(vec![rpc]).await.map_err(unreachable)?;
        let result = input.answer().await?;
        self.1 = result.is_ok().then_some((input, output));
        Ok(result)
    }

    fn stream_append<'s, S>(
        &'s mut self,
        requests: S,
        _: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult<C>, RPCError<C>>>, RPCError<C>>>
    where
        S: Stream<Item = AppendEntriesRequest<C>> + Send + Unpin + 'static,
    {
        Box::pin(async move {
            let idle = self.1.take();
            let (input, mut output) = match idle {
                Some(idle) => idle,
                None => self.connect(false).await?,
            };
            // A task sends, and counts the answers that are due. A stream that ends in order leaves its connection.
            let (due, wanted) = tokio::sync::mpsc::unbounded_channel();
            let sender = tokio::spawn(async move {
                let mut requests = requests.ready_chunks(16);
                while let Some(chunk) = requests.next().await {
                    chunk.iter().try_for_each(|_| due.send(())).ok()?;
                    output.send(chunk).await.ok()?;
                }
                Some(output)
            });
            let answers = stream::unfold(
                (self, input, wanted, sender, true),
                |(link, mut input, mut wanted, sender, is_ok)| async move {
                    if wanted.recv().await.is_none() {
                        link.1 = sender.await.ok().flatten().filter(|_| is_ok).map(|output| (input, output));
                        return None;
                    }
                    let answer = input.answer().await;
                    let is_ok = is_ok && matches!(answer, Ok(Ok(_)));
                    Some((answer, (link, input, wanted, sender, is_ok)))
                },
            );
            Ok(Box::pin(answers) as BoxStream<'s, _>)
        })
    }

    async fn vote(&mut self, rpc: VoteRequest<C>, _: RPCOption) -> Result<VoteResponse<C>, RPCError<C>> {
        let (mut input, mut output) = self.connect(true).await?;
        output.send(vec![rpc]).await.map_err(unreachable)?;
        input.next().await.map_err(unreachable)
    }

    async fn full_snapshot(
        &mut self,
        _: VoteOf<C>,
        _: SnapshotOf<C, u64>,
        _: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<C>, StreamingError<C>> {
        panic!("a follower has fallen behind")
    }
}

/// Answers the requests of one connection.
pub(super) async fn serve(raft: Raft, stream: TcpStream) -> io::Result<()> {
    let (mut input, mut output) = halves(stream);
    if input.next().await? {
        return output.send(vec![raft.vote(input.next().await?).await.unwrap()]).await;
    }
    let mut answers = Box::pin(
        raft.stream_append(input.all())
            .map(|answer| answer.unwrap().map_err(StreamAppendError::<C>::from))
            .ready_chunks(64),
    );
    while let Some(chunk) = answers.next().await {
        output.send(chunk).await?;
    }
    Ok(())
}
