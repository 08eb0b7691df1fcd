//! One client of a [`Service`]: its requests run in batches, and the replies return in the order of the requests.

use std::cell::RefCell;
use std::pin::pin;

use bytes::{Buf, BytesMut};
use futures_util::future::{Either, pending, select};
use futures_util::stream::{self, Stream, StreamExt, TryStreamExt};
use samestep_provider_traits::{IoBuf, TcpStream};

use crate::Error;
use crate::clients::Permit;
use crate::resp::{self, NoRequest, Output, Reply, Request, Session};

/// The part of a server that differs from other servers. Each client has its own value.
pub trait Service {
    /// A decoded request.
    type Command;

    /// Decodes the words of a request, or returns the text of its error reply.
    fn decode(words: &[&[u8]]) -> Result<Self::Command, &'static str>;

    /// Runs all commands that have arrived together, and returns one reply for each. They have at most 2 MiB. An error
    /// ends the connection without a reply.
    fn execute(&mut self, commands: Vec<Self::Command>) -> impl Future<Output = Result<Vec<Reply>, Error>>;

    /// Whether the client has a subscription.
    fn is_subscribed(&self) -> bool {
        false
    }

    /// Waits for the next messages of the subscriptions. The future may be dropped at any time. An error is the client's
    /// last reply.
    fn messages(&mut self) -> impl Future<Output = Result<Vec<Reply>, Reply>> {
        pending()
    }
}

/// The requests that run together.
struct Batch<C> {
    commands: Vec<C>,
    /// For each request, its reply unless it is a command, and whether its reply uses RESP3.
    slots: Vec<(Option<Reply>, bool)>,
}

/// The bytes that have arrived, and are not parsed yet.
struct Input {
    bytes: BytesMut,
    permit: Permit,
}

/// The sending half of a connection. It also receives, because some clients read nothing until they have sent all.
struct Sender<'a, T, R> {
    stream: &'a T,
    reads: R,
    output: Output,
}

/// Serves a client until it leaves.
pub async fn serve<S: Service>(stream: impl TcpStream, permit: Permit, mut service: S) -> Result<(), Error> {
    let input = RefCell::new(Input { bytes: BytesMut::new(), permit });
    let reads = pin!(receive(&stream, &input));
    let mut sender = Sender { stream: &stream, reads, output: Output::default() };
    let (mut session, mut batch) = (Session::default(), Batch { commands: Vec::new(), slots: Vec::new() });
    let last_reply = loop {
        session.is_subscribed = service.is_subscribed();
        let stop = input.borrow_mut().take_requests::<S>(&mut session, &mut batch)?;
        if batch.slots.is_empty() {
            match stop {
                NoRequest::Incomplete => {}
                NoRequest::Refused(error) => break Reply::Error(error.into()),
                NoRequest::Quit => break resp::OK,
            }
            let messages = match select(pin!(service.messages()), sender.reads.try_next()).await {
                Either::Left((Ok(messages), _)) => messages,
                Either::Left((Err(reply), _)) => break reply,
                Either::Right((Ok(Some(())), _)) => continue,
                Either::Right((end, _)) => return end.map(drop),
            };
            sender
                .send(messages.into_iter().map(|message| (session.adapt(message), session.is_resp3)))
                .await?;
        } else {
            let mut replies = service.execute(std::mem::take(&mut batch.commands)).await?.into_iter();
            let fill = |(reply, is_resp3): (Option<Reply>, bool)| {
                (reply.or_else(|| replies.next()).expect("each command must have a reply"), is_resp3)
            };
            sender.send(batch.slots.drain(..).map(fill)).await?;
        }
    };
    drop(service);
    sender.send([(last_reply, session.is_resp3)]).await?;
    // A close with unread input would reset the connection, and the client might not get the reply.
    stream.shutdown().await?;
    while sender.reads.try_next().await?.is_some() {
        input.borrow_mut().bytes = BytesMut::new();
    }
    Ok(())
}

impl Input {
    /// Moves the first requests to `batch`. If it moves none, the result says why.
    fn take_requests<S: Service>(
        &mut self,
        session: &mut Session,
        batch: &mut Batch<S::Command>,
    ) -> Result<NoRequest, Error> {
        let mut rest = &self.bytes[..];
        let mut stop = NoRequest::Incomplete;
        while self.bytes.len() - rest.len() < BATCH_BYTES && batch.slots.len() < BATCH_REQUESTS_MAX {
            match resp::parse(&mut rest, session) {
                Ok(Request::Answered(reply)) => batch.slots.push((Some(reply), session.is_resp3)),
                Ok(Request::Command(words)) => {
                    let error = S::decode(&words).map(|command| batch.commands.push(command)).err();
                    batch.slots.push((error.map(|error| Reply::Error(error.into())), session.is_resp3));
                    // The meaning of the next request depends on the outcome of this one.
                    if resp::changes_subscriptions(&words) {
                        break;
                    }
                }
                Err(reason) => {
                    stop = reason;
                    break;
                }
            }
        }
        let taken = self.bytes.len() - rest.len();
        self.bytes.advance(taken);
        // A client must not keep the memory of a long pipeline.
        if taken > 0 && self.bytes.len() < CHUNK_BYTES && self.bytes.try_reclaim(4 * CHUNK_BYTES) {
            self.bytes = self.bytes[..].into();
        }
        self.permit.hold(self.bytes.len()).map(|()| stop)
    }
}

/// Each item has added bytes to `input`. A read in flight belongs to the result, so a caller may stop waiting for it.
fn receive(stream: &impl TcpStream, input: &RefCell<Input>) -> impl Stream<Item = Result<(), Error>> {
    let read = move |buffer: Vec<u8>| async move {
        let (count, buffer) = stream.read(buffer).await;
        let count = count?;
        let Input { bytes, permit } = &mut *input.borrow_mut();
        bytes.extend_from_slice(&buffer[..count]);
        permit.hold(bytes.len())?;
        Ok((count > 0).then_some(((), buffer)))
    };
    stream::try_unfold(Vec::with_capacity(CHUNK_BYTES), read).fuse()
}

impl<T: TcpStream, R: Stream<Item = Result<(), Error>> + Unpin> Sender<'_, T, R> {
    /// Encodes only as much as the client reads, because short requests can ask for many large values.
    async fn send(&mut self, replies: impl IntoIterator<Item = (Reply, bool)>) -> Result<(), Error> {
        for (reply, is_resp3) in replies {
            self.output.push(reply, is_resp3);
            if !self.output.shared.is_empty() || self.output.tail.len() > CHUNK_BYTES {
                self.flush().await?;
            }
        }
        self.flush().await
    }

    async fn flush(&mut self) -> Result<(), Error> {
        let Output { shared, mut tail } = std::mem::take(&mut self.output);
        for bytes in shared {
            self.write(bytes).await?;
        }
        if !tail.is_empty() {
            tail = self.write(tail).await?;
            tail.clear();
        }
        self.output.tail = tail;
        Ok(())
    }

    async fn write<B: IoBuf>(&mut self, buffer: B) -> Result<B, Error> {
        let read_ahead = async {
            while self.reads.try_next().await?.is_some() {}
            pending().await
        };
        match select(pin!(self.stream.write_all(buffer)), pin!(read_ahead)).await {
            Either::Left(((sent, buffer), _)) => Ok(sent.map(|()| buffer)?),
            Either::Right((failed, _)) => failed,
        }
    }
}

const CHUNK_BYTES: usize = 16 << 10;
/// A batch ends after this many bytes, so that it stays far below the limits of a log.
const BATCH_BYTES: usize = 1 << 20;
/// Maximum number of requests in a batch. It bounds the time for which one client occupies its thread.
const BATCH_REQUESTS_MAX: usize = 4096;
