//! The clients of one node.

use std::cell::RefCell;
use std::io::Write;
use std::pin::pin;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use futures_util::future::{Either, join_all, select};
use futures_util::{Stream, TryStreamExt};
use samestep_durable_kv::Error;
use samestep_durable_kv::connection::{receive, send};
use samestep_durable_kv::resp::{self, NoRequest, Request, Session};
use samestep_durable_kv::store::{GET, Reply, SET};
use samestep_provider_traits::{Providers, TaskProvider, TcpListener, TcpStream, TimeProvider};
use samestep_replica::{CallError, Replica, WatchError};

use crate::machine::{ALL_KEYS, Keys, decode, encode, topic};
use crate::{PEER_PORT_OFFSET, shift_port};

/// Serves each client of `listener` in a task of its own. It never returns.
pub async fn accept<P: Providers>(world: &P, replica: &Replica<Keys, P>, listener: impl TcpListener) {
    loop {
        match listener.accept().await {
            Ok((stream, _)) => drop(world.task().spawn("client", serve(replica.clone(), stream))),
            Err(_) => world.time().sleep(Duration::from_millis(100)).await,
        }
    }
}

async fn serve<P: Providers>(replica: Replica<Keys, P>, stream: impl TcpStream) -> Result<(), Error> {
    let (input, mut session, mut requests) = (RefCell::new(BytesMut::new()), Session::default(), Vec::new());
    let mut reads = pin!(receive(&stream, &input));
    loop {
        let stop = take_requests(&mut input.borrow_mut(), &mut session, &mut requests);
        match (&requests[..], stop) {
            ([], NoRequest::Incomplete) if reads.try_next().await?.is_some() => {}
            ([], NoRequest::Incomplete) => return Ok(()),
            ([], NoRequest::Refused(error)) => return Ok(stream.write_all(error).await.0?),
            ([], NoRequest::Quit) => return Ok(stream.write_all(resp::OK).await.0?),
            _ => {}
        }
        // The writes of a pipeline run together, and so do its reads. A read waits for the writes before it.
        let kind = |request: &Request| {
            if let Request::Command(command) = request { Some(command.action().0 == GET) } else { None }
        };
        for run in requests.chunk_by(|first, second| kind(first).is_some() && kind(first) == kind(second)) {
            if let [Request::Other(words)] = run
                && let [name, key] = &words[..]
                && (name.eq_ignore_ascii_case(b"SUBSCRIBE")
                    || name.eq_ignore_ascii_case(b"PSUBSCRIBE") && key == "*")
            {
                return subscribe(&replica, &stream, &mut reads, words, session.is_resp3).await;
            }
            let replies =
                join_all(run.iter().map(|request| execute(&replica, request, session.is_resp3))).await;
            send(&stream, &mut replies.concat(), &mut reads).await?;
        }
        requests.clear();
    }
}

/// Moves the first requests of `input` to `requests`. If it moves none, the result says why.
fn take_requests(input: &mut BytesMut, session: &mut Session, requests: &mut Vec<Request>) -> NoRequest {
    while requests.len() < PIPELINE_MAX {
        let mut rest = &input[..];
        match resp::parse(&mut rest, session) {
            Ok(request) => requests.push(request),
            Err(stop) => return stop,
        }
        input.advance(input.len() - rest.len());
    }
    NoRequest::Incomplete
}

async fn execute<P: Providers>(replica: &Replica<Keys, P>, request: &Request, is_resp3: bool) -> Vec<u8> {
    let reply = match request {
        Request::Answered(reply) => return reply.as_bytes().to_vec(),
        Request::Echo(text) => Ok(Reply::Value(Some(text.clone()))),
        Request::Command(command) => match command.action() {
            (GET, _) => replica.read(|keys| Reply::Value(keys.0.get(command.key()).cloned())).await,
            (kind, value) => replica.propose(encode(command.key(), (kind == SET).then_some(value))).await,
        },
        Request::Other(words) => {
            Box::pin(administer(replica, &String::from_utf8_lossy(&words.join(&b' ')))).await
        }
    };
    let mut output = Vec::new();
    match reply {
        Ok(reply) => resp::encode(&reply, is_resp3, &mut output),
        Err(CallError::Refused { leader: Some(leader) }) => {
            output =
                format!("-MOVED 0 {}\r\n", shift_port(&leader, -PEER_PORT_OFFSET).unwrap_or(leader)).into();
        }
        Err(error @ CallError::Unknown) => output = format!("-UNKNOWN {error}\r\n").into(),
        Err(error @ CallError::Invalid(_)) => output = format!("-ERR {error}\r\n").into(),
        Err(error) => output = format!("-TRYAGAIN {error}\r\n").into(),
    }
    output
}

async fn administer<P: Providers>(replica: &Replica<Keys, P>, request: &str) -> Result<Reply, CallError> {
    let usage = || CallError::Invalid(USAGE.into());
    match request.to_ascii_lowercase().split_whitespace().collect::<Vec<_>>()[..] {
        ["status"] => {
            let metrics = replica.metrics();
            let members: Vec<_> = metrics.members.iter().map(|member| member.id).collect();
            let (id, leader, applied) = (metrics.id, metrics.leader.unwrap_or(0), metrics.applied_index);
            Ok(Reply::Value(Some(
                format!(
                    "id={id} leader={leader} applied={applied} members={members:?} silent={:?}",
                    metrics.silent
                )
                .into(),
            )))
        }
        ["member", "add", id, address] => {
            let address = shift_port(address, PEER_PORT_OFFSET).ok_or_else(usage)?;
            replica.add_member(id.parse().map_err(|_| usage())?, &address).await.map(|()| Reply::Done)
        }
        ["member", "remove", id] => {
            replica.remove_member(id.parse().map_err(|_| usage())?).await.map(|()| Reply::Done)
        }
        _ => Err(usage()),
    }
}

/// Sends the changes of one key or of all keys, until the client sends anything or leaves.
async fn subscribe<P: Providers>(
    replica: &Replica<Keys, P>,
    stream: &impl TcpStream,
    reads: &mut (impl Stream<Item = Result<(), Error>> + Unpin),
    words: &[Bytes],
    is_resp3: bool,
) -> Result<(), Error> {
    let (is_all, marker) = (words[0].eq_ignore_ascii_case(b"PSUBSCRIBE"), if is_resp3 { '>' } else { '*' });
    let frame = |words: &[Option<&[u8]>], count: usize| {
        let mut output = Vec::new();
        write!(output, "{marker}{}\r\n", words.len() + count).expect("a vector accepts all bytes");
        for word in words {
            resp::encode(&Reply::Value(word.map(Bytes::copy_from_slice)), is_resp3, &mut output);
        }
        output.extend(b":1\r\n".repeat(count));
        output
    };
    let mut watch = match replica.watch(if is_all { ALL_KEYS.to_vec() } else { topic(&words[1]) }).await {
        Ok(watch) => watch,
        Err(error) => return Ok(stream.write_all(format!("-TRYAGAIN {error}\r\n")).await.0?),
    };
    let mut output = frame(&[Some(&words[0].to_ascii_lowercase()), Some(&words[1])], 1);
    while send(stream, &mut output, reads).await.is_ok() {
        let Either::Left((event, _)) = select(pin!(watch.next()), reads.try_next()).await else { break };
        match event.as_ref().map(|change| decode(change)) {
            Ok(Some((key, value))) if is_all => {
                output = frame(&[Some(b"pmessage"), Some(b"*"), Some(key), value], 0);
            }
            Ok(Some((key, value))) => output = frame(&[Some(b"message"), Some(key), value], 0),
            Ok(None) | Err(WatchError::NoLeader { .. }) => {}
            Err(error) => {
                let _may_have_left = stream.write_all(format!("-ERR {error}\r\n")).await;
                break;
            }
        }
    }
    Ok(watch.cancel().await?)
}

/// Maximum number of one client's requests that run together.
const PIPELINE_MAX: usize = 32;
const USAGE: &str = "use GET key, SET key value, DEL key, SUBSCRIBE key, PSUBSCRIBE *, STATUS, \
    MEMBER ADD id host:port, or MEMBER REMOVE id";
