//! The part of RESP, the protocol of Redis, that this server speaks.

use std::io::Write;

use bytes::Bytes;

use crate::store::{Command, DELETE, GET, Reply, SET};

/// A complete request.
#[derive(Debug)]
pub enum Request {
    /// A command for the shard that owns its key.
    Command(Command),
    /// A request that needs no shard, with its encoded reply.
    Answered(&'static str),
    /// A request whose reply is this string.
    Echo(Bytes),
    /// The words of a request that this server does not have. Its reply is [`UNKNOWN_COMMAND`].
    Other(Vec<Bytes>),
}

/// The reason why the input does not start with a request.
#[derive(Debug)]
pub enum NoRequest {
    /// More bytes must arrive.
    Incomplete,
    /// The connection must end with this encoded error.
    Refused(&'static str),
    /// The client has asked to end the connection.
    Quit,
}

/// The state of one connection.
#[derive(Debug, Default)]
pub struct Session {
    /// Whether the client has sent `HELLO 3`.
    pub is_resp3: bool,
    /// Whether the client has sent `MULTI`, and no `EXEC` or `DISCARD` since.
    is_in_transaction: bool,
}

/// Takes the request at the start of `input`: an array of bulk strings, or a line of words.
pub fn parse(input: &mut &[u8], session: &mut Session) -> Result<Request, NoRequest> {
    let is_inline = input.first().is_some_and(|byte| byte.is_ascii_alphabetic() || b"\r\n".contains(byte));
    let (words, end) = if is_inline { parse_line(input)? } else { parse_array(input)? };
    let is_word = |at: usize, word: &str| words[at].eq_ignore_ascii_case(word.as_bytes());
    let is = |name| is_word(0, name);
    let request = match words[..] {
        [] if is_inline => Request::Answered(""),
        [_] if is("QUIT") => return Err(NoRequest::Quit),
        // Redis answers in the same way if it refuses a command of a transaction, so each client understands it.
        [_] if is("MULTI") && !session.is_in_transaction => {
            session.is_in_transaction = true;
            Request::Answered(OK)
        }
        [_] if session.is_in_transaction && (is("EXEC") || is("DISCARD")) => {
            session.is_in_transaction = false;
            Request::Answered(if is("EXEC") { ABORTED } else { OK })
        }
        _ if session.is_in_transaction => Request::Answered(NO_TRANSACTIONS),
        [_, key] if is("GET") => Request::Command(Command::new(GET, key, b"")),
        [_, key, value] if is("SET") => Request::Command(Command::new(SET, key, value)),
        [_, key] if is("DEL") => Request::Command(Command::new(DELETE, key, b"")),
        // Clients send the others by themselves, to open and check a connection.
        [_] if is("PING") => Request::Answered("+PONG\r\n"),
        [_, text] if is("PING") || is("ECHO") => Request::Echo(Bytes::copy_from_slice(text)),
        [_, ..] if is("INFO") => {
            Request::Echo("# Server\r\nredis_mode:standalone\r\nloading:0\r\nrole:master\r\n".into())
        }
        [_, b"0"] if is("SELECT") => Request::Answered(OK),
        [_, _, _, ..] if is("CLIENT") && (is_word(1, "SETNAME") || is_word(1, "SETINFO")) => {
            Request::Answered(OK)
        }
        [_, version @ (b"2" | b"3"), ref rest @ ..]
            if is("HELLO") && (rest.is_empty() || rest.len() == 2 && is_word(2, "SETNAME")) =>
        {
            session.is_resp3 = version == b"3";
            Request::Answered(if session.is_resp3 {
                "%1\r\n$5\r\nproto\r\n:3\r\n"
            } else {
                "*2\r\n$5\r\nproto\r\n:2\r\n"
            })
        }
        _ => Request::Other(words.into_iter().map(Bytes::copy_from_slice).collect()),
    };
    *input = &input[end..];
    Ok(request)
}

/// Appends the encoding of `reply` to `output`.
pub fn encode(reply: &Reply, is_resp3: bool, output: &mut Vec<u8>) {
    match reply {
        Reply::Done => output.extend(OK.as_bytes()),
        Reply::Refused => output.extend(DISK_FULL.as_bytes()),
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

/// Returns the words of an array, and the position after it.
fn parse_array(input: &[u8]) -> Result<(Vec<&[u8]>, usize), NoRequest> {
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
    Ok((words, end))
}

/// Returns the words of a line, and the position after it.
fn parse_line(input: &[u8]) -> Result<(Vec<&[u8]>, usize), NoRequest> {
    let Some(len) = input.iter().take(REQUEST_BYTES_MAX).position(|byte| *byte == b'\n') else {
        return Err(if input.len() < REQUEST_BYTES_MAX { NoRequest::Incomplete } else { TOO_LARGE });
    };
    let line = &input[..len];
    let words: Vec<_> = line.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty()).collect();
    // Any web page can send an HTTP request to this port, with commands in its body.
    let is_http = words.last().is_some_and(|word| word.starts_with(b"HTTP/"));
    if is_http || line.iter().any(|byte| b"\"'".contains(byte)) {
        return Err(MALFORMED);
    }
    Ok((words, len + 1))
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
const MALFORMED: NoRequest = NoRequest::Refused(
    "-ERR a request must be a RESP array of bulk strings, or a line of words without quotes\r\n",
);
/// The reply to a request that has succeeded.
pub const OK: &str = "+OK\r\n";
const NO_TRANSACTIONS: &str = "-ERR this server has no transactions: use a pipeline without MULTI\r\n";
const ABORTED: &str = "-EXECABORT this server has no transactions: use a pipeline without MULTI\r\n";
const DISK_FULL: &str = "-ERR the disk is full, or refuses new files: delete keys, or free some space\r\n";
/// The reply to [`Request::Other`].
pub const UNKNOWN_COMMAND: &str =
    "-ERR unknown command or arguments: use GET key, SET key value, DEL key or PING\r\n";
