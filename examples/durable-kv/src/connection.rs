//! One client: its requests go to the shards that own their keys, and the replies return in the order of the requests.

use futures_util::future::join_all;
use samestep_provider_traits::TcpStream;

use crate::Error;
use crate::resp::{self, NoRequest, Request, Session};
use crate::store::{Command, Reply};

/// The source of the next reply.
enum Source {
    Shard { shard: usize, is_resp3: bool },
    Encoded(&'static str),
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
    let (mut received, mut input, mut output) = (Vec::with_capacity(CHUNK_BYTES), Vec::new(), Vec::new());
    let (mut sources, mut session) = (Vec::new(), Session::default());
    let mut batches: Vec<Vec<Command>> = (0..shard_count).map(|_| Vec::new()).collect();
    let mut replies: Vec<_> = (0..shard_count).map(|_| Vec::new().into_iter()).collect();
    while receive(&stream, &mut received).await? {
        input.extend_from_slice(&received);
        let mut rest = &input[..];
        let stop = loop {
            sources.push(match resp::parse(&mut rest, &mut session) {
                Ok(Request::Command(command)) => {
                    let shard = crc32fast::hash(command.key()) as usize % shard_count;
                    batches[shard].push(command);
                    Source::Shard { shard, is_resp3: session.is_resp3 }
                }
                Ok(Request::Answered(reply)) => Source::Encoded(reply),
                Err(stop) => break stop,
            });
        };
        input.drain(..input.len() - rest.len());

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
            }
            // Short requests can ask for many large values.
            if output.len() > CHUNK_BYTES {
                send(&stream, &mut output).await?;
            }
        }
        send(&stream, &mut output).await?;
        if let NoRequest::Refused(error) = stop {
            stream.write_all(error).await.0?;
            // A close with unread input would reset the connection, and the client might not get the error.
            stream.shutdown().await?;
            while receive(&stream, &mut received).await? {}
            break;
        }
    }
    Ok(())
}

/// Replaces the content of `buffer` with the next bytes. Returns false at the end of the stream.
async fn receive(stream: &impl TcpStream, buffer: &mut Vec<u8>) -> Result<bool, Error> {
    let count;
    (count, *buffer) = stream.read(std::mem::take(buffer)).await;
    Ok(count? > 0)
}

/// Sends the content of `buffer`, and empties it.
async fn send(stream: &impl TcpStream, buffer: &mut Vec<u8>) -> Result<(), Error> {
    let sent;
    (sent, *buffer) = stream.write_all(std::mem::take(buffer)).await;
    buffer.clear();
    Ok(sent?)
}

const CHUNK_BYTES: usize = 16 << 10;
