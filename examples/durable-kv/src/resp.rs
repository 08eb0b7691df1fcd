//! The part of RESP, the protocol of Redis, that this server speaks.

use std::io::Write;

use crate::store::{Command, DELETE, GET, Reply, SET};

/// A complete request.
#[derive(Debug)]
pub enum Request {
    /// A command for the shard that owns its key.
    Command(Command),
    /// A request that needs no shard, with its encoded reply.
    Answered(&'static str),
}

/// The reason why the input does not start with a request.
#[derive(Debug)]
pub enum NoRequest {
    /// More bytes must arrive.
    Incomplete,
    /// The connection must end with this encoded error.
    Refused(&'static str),
}

/// The state of one connection.
#[derive(Debug, Default)]
pub struct Session {
    /// Whether the client has sent `HELLO 3`.
    pub is_resp3: bool,
    /// Whether the client has sent `MULTI`, and no `EXEC` or `DISCARD` since.
    is_in_transaction: bool,
}

/// Takes the request at the start of `input`, an array of bulk strings.
pub fn parse(input: &mut &[u8], session: &mut Session) -> Result<Request, NoRequest> {
    let (count, mut end) = parse_header(input, 0, b'*')?;
    if count > WORDS_MAX {
        return Err(TOO_LARGE);
    }
    let mut words = Vec::with_capacity(count);
    for _ in 0..count {
        let (len, start) = parse_header(input, end, b'$')?;
        end = start + len + 2;
        if end > REQUEST_BYTES_MAX {
            return Err(TOO_LARGE);
        }
        let word = input.get(start..end).ok_or(NoRequest::Incomplete)?;
        words.push(word.strip_suffix(b"\r\n").ok_or(MALFORMED)?);
    }
    let is = |name: &str| words[0].eq_ignore_ascii_case(name.as_bytes());
    *input = &input[end..];
    Ok(match words[..] {
        // A client may ignore the error of `MULTI`, and reconnects after a close. Either way, a part of its transaction would run.
        [_] if is("MULTI") => {
            session.is_in_transaction = true;
            Request::Answered(NO_TRANSACTIONS)
        }
        [_] if session.is_in_transaction && (is("EXEC") || is("DISCARD")) => {
            session.is_in_transaction = false;
            Request::Answered(if is("EXEC") { NO_TRANSACTIONS } else { "+OK\r\n" })
        }
        _ if session.is_in_transaction => Request::Answered(IN_TRANSACTION),
        [_, key] if is("GET") => Request::Command(Command::new(GET, key, b"")),
        [_, key, value] if is("SET") => Request::Command(Command::new(SET, key, value)),
        [_, key] if is("DEL") => Request::Command(Command::new(DELETE, key, b"")),
        [_] if is("PING") => Request::Answered("+PONG\r\n"),
        [_, b"3"] if is("HELLO") => {
            session.is_resp3 = true;
            Request::Answered("%1\r\n$5\r\nproto\r\n:3\r\n")
        }
        _ => Request::Answered(UNKNOWN_COMMAND),
    })
}

/// Appends the encoding of `reply` to `output`.
pub fn encode(reply: &Reply, is_resp3: bool, output: &mut Vec<u8>) {
    match reply {
        Reply::Done => output.extend(b"+OK\r\n"),
        Reply::Deleted(existed) => output.extend(if *existed { b":1\r\n" } else { b":0\r\n" }),
        Reply::Value(None) if is_resp3 => output.extend(b"_\r\n"),
        Reply::Value(None) => output.extend(b"$-1\r\n"),
        Reply::Value(Some(value)) => {
            write!(output, "${}\r\n", value.len()).expect("a vector accepts all bytes");
            output.extend_from_slice(value);
            output.extend(b"\r\n");
        }
    }
}

/// Parses the line at `start`, such as `$5`. Returns its number, and the position after the line.
fn parse_header(input: &[u8], start: usize, marker: u8) -> Result<(usize, usize), NoRequest> {
    let (mut number, mut digits) = (0, 0);
    for (position, &byte) in input[start..].iter().enumerate() {
        match (position, byte) {
            (0, _) if byte == marker => {}
            (1.., b'0'..=b'9') if digits == DIGITS_MAX => return Err(TOO_LARGE),
            (1.., b'0'..=b'9') if position == digits + 1 => {
                number = 10 * number + usize::from(byte - b'0');
                digits += 1;
            }
            (2.., b'\r') if position == digits + 1 => {}
            (3.., b'\n') if position == digits + 2 => return Ok((number, start + position + 1)),
            _ => return Err(MALFORMED),
        }
    }
    Err(NoRequest::Incomplete)
}

const REQUEST_BYTES_MAX: usize = 1 << 20;
const WORDS_MAX: usize = 64;
const DIGITS_MAX: usize = 9;

const TOO_LARGE: NoRequest = NoRequest::Refused("-ERR a request may have at most 1 MiB and 64 words\r\n");
const MALFORMED: NoRequest = NoRequest::Refused("-ERR a request must be a RESP array of bulk strings\r\n");
const NO_TRANSACTIONS: &str = "-ERR this server has no transactions: use a pipeline without MULTI\r\n";
const IN_TRANSACTION: &str = "-ERR no command runs after MULTI: send DISCARD first\r\n";
const UNKNOWN_COMMAND: &str =
    "-ERR unknown command or arguments: use GET key, SET key value, DEL key or PING\r\n";
