//! One client: its requests go to the shards that own their keys, and the replies return in the order of the requests.

use std::cell::RefCell;
use std::pin::pin;

use bytes::{Buf, Bytes, BytesMut};
use futures_util::future::{Either, join_all, pending, select};
use futures_util::stream::{self, Stream, StreamExt, TryStreamExt};
use samestep_provider_traits::TcpStream;

use crate::Error;
use crate::resp::{self, NoRequest, Request, Session};
use crate::store::{Command, Reply};

/// The source of the next reply.
enum Source {
    Shard { shard: usize, is_resp3: bool },
    Encoded(&'static str),
    Text(Bytes),
}

/// Serves a client until it leaves. `execute` runs commands on the shard with the given number.
///
/// All requests that have arrived run together, so a pipeline needs one call and one sync per shard. If a shard fails,
/// the connection ends without a reply, because the outcome of its writes is unknown.
pub async fn serve(
    stream: impl TcpStream,
    shard_count: usize,
    execute: impl AsyncFn(usize, Vec<Command>) -> Result<Vec<Reply>, Error>,
) -> Result<(), Error> {
    let (input, mut output) = (RefCell::new(BytesMut::new()), Vec::new());
    let mut reads = pin!(receive(&stream, &input));
    let (mut sources, mut session) = (Vec::new(), Session::default());
    let mut batches: Vec<Vec<Command>> = (0..shard_count).map(|_| Vec::new()).collect();
    let mut replies: Vec<_> = (0..shard_count).map(|_| Vec::new().into_iter()).collect();
    loop {
        let stop = take_requests(&mut input.borrow_mut(), &mut session, &mut sources, &mut batches);
        if sources.is_empty() {
            let last_reply = match stop {
                NoRequest::Incomplete if reads.try_next().await?.is_some() => continue,
                NoRequest::Incomplete => return Ok(()),
                NoRequest::Refused(error) => error,
                NoRequest::Quit => resp::OK,
            };
            output.extend(last_reply.bytes());
            send(&stream, &mut output, &mut reads).await?;
            // A close with unread input would reset the connection, and the client might not get the reply.
            stream.shutdown().await?;
            while reads.try_next().await?.is_some() {
                input.take();
            }
            return Ok(());
        }

        let wanted = batches.iter_mut().enumerate().filter(|(_, batch)| !batch.is_empty());
        let calls = wanted.map(async |(shard, batch)| (shard, execute(shard, std::mem::take(batch)).await));
        for (shard, outcome) in join_all(calls).await {
            replies[shard] = outcome?.into_iter();
        }

        for source in sources.drain(..) {
            match source {
                Source::Shard { shard, is_resp3 } => {
                    resp::encode(&replies[shard].next().expect("one per command"), is_resp3, &mut output);
                }
                Source::Encoded(reply) => output.extend(reply.bytes()),
                Source::Text(text) => resp::encode(&Reply::Value(Some(text)), false, &mut output),
            }
            // Short requests can ask for many large values.
            if output.len() > CHUNK_BYTES {
                send(&stream, &mut output, &mut reads).await?;
            }
        }
        send(&stream, &mut output, &mut reads).await?;
    }
}

/// Moves the first requests of `input` to `sources`, and their commands to `batches`. If it moves none, the result says why.
fn take_requests(
    input: &mut BytesMut,
    session: &mut Session,
    sources: &mut Vec<Source>,
    batches: &mut [Vec<Command>],
) -> NoRequest {
    let mut rest = &input[..];
    let stop = loop {
        if input.len() - rest.len() > ROUND_BYTES {
            break NoRequest::Incomplete;
        }
        sources.push(match resp::parse(&mut rest, session) {
            Ok(Request::Command(command)) => {
                let shard = crc32fast::hash(command.key()) as usize % batches.len();
                batches[shard].push(command);
                Source::Shard { shard, is_resp3: session.is_resp3 }
            }
            Ok(Request::Answered(reply)) => Source::Encoded(reply),
            Ok(Request::Echo(text)) => Source::Text(text),
            Ok(Request::Other(_)) => Source::Encoded(resp::UNKNOWN_COMMAND),
            Err(stop) => break stop,
        });
    };
    let taken = input.len() - rest.len();
    input.advance(taken);
    // An idle client must not keep the memory of a long pipeline.
    if input.is_empty() && input.try_reclaim(4 * CHUNK_BYTES) {
        *input = BytesMut::new();
    }
    stop
}

/// Each item has added bytes to `input`. A read in flight belongs to the result, so a caller may stop waiting for it.
pub fn receive(stream: &impl TcpStream, input: &RefCell<BytesMut>) -> impl Stream<Item = Result<(), Error>> {
    let read = move |buffer: Vec<u8>| async move {
        let (count, buffer) = stream.read(buffer).await;
        let count = count?;
        input.borrow_mut().extend_from_slice(&buffer[..count]);
        if input.borrow().len() > INPUT_BYTES_MAX {
            return Err("the client sends too many requests before it reads a reply".into());
        }
        Ok((count > 0).then_some(((), buffer)))
    };
    stream::try_unfold(Vec::with_capacity(CHUNK_BYTES), read).fuse()
}

/// Sends the content of `buffer`, and empties it. Receives meanwhile: some clients read nothing until they have sent all.
pub async fn send(
    stream: &impl TcpStream,
    buffer: &mut Vec<u8>,
    reads: &mut (impl Stream<Item = Result<(), Error>> + Unpin),
) -> Result<(), Error> {
    let read_ahead = async {
        while reads.try_next().await?.is_some() {}
        pending().await
    };
    match select(pin!(stream.write_all(std::mem::take(buffer))), pin!(read_ahead)).await {
        Either::Left(((sent, used), _)) => {
            *buffer = used;
            buffer.clear();
            Ok(sent?)
        }
        Either::Right((failed, _)) => failed,
    }
}

const CHUNK_BYTES: usize = 16 << 10;
/// The requests that run together end after this many bytes, so that their batch stays far below the limit of the log.
const ROUND_BYTES: usize = 1 << 20;
/// Maximum number of bytes that a client may send ahead of the replies that it reads. Beyond it, the connection ends.
const INPUT_BYTES_MAX: usize = 256 << 20;
