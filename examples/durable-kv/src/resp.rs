//! The part of RESP, the protocol of Redis, that does not depend on a server's commands.

use std::borrow::Cow;
use std::io::Write;

use bytes::Bytes;

/// A complete request.
#[derive(Debug)]
pub enum Request<'a> {
    /// The words of a request for the server.
    Command(Vec<&'a [u8]>),
    /// A request that concerns only the connection, with its reply.
    Answered(Reply),
}

/// The reason why the input does not start with a request.
#[derive(Debug)]
pub enum NoRequest {
    /// More bytes must arrive.
    Incomplete,
    /// The connection must end with this error.
    Refused(&'static str),
    /// The client has asked to end the connection.
    Quit,
}

/// A reply, or a message of a subscription.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// Bytes that are RESP already.
    Encoded(&'static str),
    /// A code such as `ERR`, and a message.
    Error(Cow<'static, str>),
    /// A number.
    Integer(usize),
    /// A string.
    Bulk(Bytes),
    /// A missing value.
    Nil,
    /// An array that belongs to a subscription.
    Push(Vec<Self>),
    /// Any number of replies to one request.
    Several(Vec<Self>),
}

/// Encoded replies.
#[derive(Debug, Default)]
pub(crate) struct Output {
    /// These come first. A large value is not copied, so all clients that wait for it share its memory.
    pub(crate) shared: Vec<Bytes>,
    pub(crate) tail: Vec<u8>,
}

/// The state of one connection.
#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct Session {
    /// Whether the client has sent `HELLO 3`.
    pub is_resp3: bool,
    /// Whether the client has a subscription.
    pub is_subscribed: bool,
    /// Whether the client has sent `MULTI`, and no `EXEC` or `DISCARD` since.
    is_in_transaction: bool,
    /// Whether the client has named ioredis as its library.
    is_ioredis: bool,
}

/// Takes the request at the start of `input`: an array of bulk strings, or a line of words.
pub fn parse<'a>(input: &mut &'a [u8], session: &mut Session) -> Result<Request<'a>, NoRequest> {
    let is_inline = input.first().is_some_and(|byte| byte.is_ascii_alphabetic() || b"\r\n".contains(byte));
    let (words, end) = if is_inline { parse_line(input)? } else { parse_array(input)? };
    if matches!(words[..], [name] if name.eq_ignore_ascii_case(b"QUIT")) {
        return Err(NoRequest::Quit);
    }
    *input = &input[end..];
    let reply = if is_inline && words.is_empty() { Some(Reply::Encoded("")) } else { session.answer(&words) };
    Ok(reply.map_or(Request::Command(words), Request::Answered))
}

/// Whether a request is `SUBSCRIBE`, `PSUBSCRIBE`, or one of their opposites.
pub(crate) fn changes_subscriptions(words: &[&[u8]]) -> bool {
    let names = ["SUBSCRIBE", "PSUBSCRIBE", "UNSUBSCRIBE", "PUNSUBSCRIBE"];
    words.first().is_some_and(|first| names.iter().any(|name| first.eq_ignore_ascii_case(name.as_bytes())))
}

impl Session {
    /// ioredis throws on nil in a `pmessage`, and turns it into an empty string in a `message`. So it gets that string.
    pub(crate) fn adapt(&self, mut message: Reply) -> Reply {
        if let Reply::Push(elements) = &mut message
            && let Some(last @ Reply::Nil) = elements.last_mut()
            && self.is_ioredis
        {
            *last = Reply::bulk("");
        }
        message
    }

    /// Returns `None` if the request is for the server.
    fn answer(&mut self, words: &[&[u8]]) -> Option<Reply> {
        let is_word = |at: usize, word: &str| words[at].eq_ignore_ascii_case(word.as_bytes());
        let is = |name| is_word(0, name);
        // RESP2 does not mark messages, so a subscriber could mistake an ordinary reply for one.
        let only_listens = self.is_subscribed && !self.is_resp3;
        Some(match words {
            [_, text @ ..] if only_listens && is("PING") && text.len() < 2 => {
                Reply::Push(vec![Reply::bulk("pong"), Reply::bulk(text.concat())])
            }
            _ if only_listens && !changes_subscriptions(words) => Reply::Error(SUBSCRIBED.into()),
            // Redis answers in the same way if it refuses a command of a transaction, so each client understands it.
            [_] if is("MULTI") && !self.is_in_transaction => {
                self.is_in_transaction = true;
                OK
            }
            [_] if self.is_in_transaction && (is("EXEC") || is("DISCARD")) => {
                self.is_in_transaction = false;
                if is("EXEC") { Reply::Error(ABORTED.into()) } else { OK }
            }
            _ if self.is_in_transaction => Reply::Error(NO_TRANSACTIONS.into()),
            // Clients send the others by themselves, to open and check a connection.
            [_] if is("PING") => Reply::Encoded("+PONG\r\n"),
            [_, text] if is("PING") || is("ECHO") => Reply::bulk(text.to_vec()),
            [_, ..] if is("INFO") => {
                Reply::bulk("# Server\r\nredis_mode:standalone\r\nloading:0\r\nrole:master\r\n")
            }
            [_, b"0"] if is("SELECT") => OK,
            [_, _, _, ..] if is("CLIENT") && (is_word(1, "SETNAME") || is_word(1, "SETINFO")) => {
                self.is_ioredis |= is_word(2, "LIB-NAME") && words.last()?.starts_with(b"ioredis");
                OK
            }
            [_, version @ (b"2" | b"3"), rest @ ..]
                if is("HELLO") && (rest.is_empty() || rest.len() == 2 && is_word(2, "SETNAME")) =>
            {
                self.is_resp3 = version == b"3";
                Reply::Encoded(if self.is_resp3 {
                    "%1\r\n$5\r\nproto\r\n:3\r\n"
                } else {
                    "*2\r\n$5\r\nproto\r\n:2\r\n"
                })
            }
            _ => return None,
        })
    }
}

impl Reply {
    /// A string.
    pub fn bulk(bytes: impl Into<Bytes>) -> Self {
        Self::Bulk(bytes.into())
    }
}

impl Output {
    pub(crate) fn push(&mut self, reply: Reply, is_resp3: bool) {
        match reply {
            Reply::Encoded(text) => self.tail.extend(text.as_bytes()),
            // The text may quote a client's words, and a line break would end it.
            Reply::Error(text) => self.line('-', text.replace(['\r', '\n'], " ")),
            Reply::Integer(number) => self.line(':', number),
            Reply::Nil => self.tail.extend(if is_resp3 { &b"_\r\n"[..] } else { b"$-1\r\n" }),
            Reply::Bulk(value) => {
                self.line('$', value.len());
                if value.len() > COPIED_BYTES_MAX {
                    self.shared.extend([std::mem::take(&mut self.tail).into(), value]);
                } else {
                    self.tail.extend_from_slice(&value);
                }
                self.tail.extend(b"\r\n");
            }
            Reply::Push(elements) => {
                self.line(if is_resp3 { '>' } else { '*' }, elements.len());
                self.push(Reply::Several(elements), is_resp3);
            }
            Reply::Several(replies) => replies.into_iter().for_each(|reply| self.push(reply, is_resp3)),
        }
    }

    fn line(&mut self, marker: char, content: impl std::fmt::Display) {
        write!(self.tail, "{marker}{content}\r\n").expect("a vector accepts all bytes");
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
/// A client of replicated-kv renews up to 1,024 subscriptions in one request.
const WORDS_MAX: usize = 1025;
const DIGITS_MAX: usize = 9;
const COPIED_BYTES_MAX: usize = 32 << 10;

const TOO_LARGE: NoRequest = NoRequest::Refused("ERR a request may have at most 1 MiB and 1025 words");
const MALFORMED: NoRequest = NoRequest::Refused(
    "ERR a request must be a RESP array of bulk strings, or a line of words without quotes",
);
/// The reply to a request that has succeeded.
pub const OK: Reply = Reply::Encoded("+OK\r\n");
const NO_TRANSACTIONS: &str = "ERR this server has no transactions: use a pipeline without MULTI";
const ABORTED: &str = "EXECABORT this server has no transactions: use a pipeline without MULTI";
const SUBSCRIBED: &str = "ERR a subscriber may send only (P)SUBSCRIBE, (P)UNSUBSCRIBE, PING and QUIT: \
    use another connection, or HELLO 3";
