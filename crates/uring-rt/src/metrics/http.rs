//! The part of HTTP/1.1 (RFC 9112) that a metrics page needs: one request without a body and one answer per connection.
//!
//! This module does no I/O. It turns received bytes into a request or a refusal, and looks at no more than
//! [`HEAD_BYTES_MAX`] of them. httparse parses the request.

/// The result of parsing the bytes that were received so far.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Parsed {
    /// The beginning of a request.
    Incomplete,
    /// A request for a page.
    Request {
        /// The path of the page, without the query.
        path: String,
        /// Whether the answer includes the page, or only its length.
        body: Body,
    },
    /// Not a valid request for a page.
    Refused(Status),
}

/// Whether an answer has a body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Body {
    Sent,
    /// For `HEAD`: the answer has only the length.
    Withheld,
}

/// The status of an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Status {
    Ok,
    BadRequest,
    NotFound,
    MethodNotAllowed,
    RequestTimeout,
    HeadTooLarge,
    VersionNotSupported,
}

impl Status {
    /// The code and the reason phrase.
    pub(crate) fn line(self) -> &'static str {
        match self {
            Self::Ok => "200 OK",
            Self::BadRequest => "400 Bad Request",
            Self::NotFound => "404 Not Found",
            Self::MethodNotAllowed => "405 Method Not Allowed",
            Self::RequestTimeout => "408 Request Timeout",
            Self::HeadTooLarge => "431 Request Header Fields Too Large",
            Self::VersionNotSupported => "505 HTTP Version Not Supported",
        }
    }
}

/// Parses all bytes received so far. If they belong to another protocol, it refuses them at once and does not wait for
/// more.
pub(crate) fn parse(bytes: &[u8]) -> Parsed {
    let seen = &bytes[..bytes.len().min(HEAD_BYTES_MAX)];
    let mut fields = [httparse::EMPTY_HEADER; FIELDS_MAX];
    let mut request = httparse::Request::new(&mut fields);
    match request.parse(seen) {
        Ok(httparse::Status::Complete(_)) => route(&request).unwrap_or_else(Parsed::Refused),
        Ok(httparse::Status::Partial) if seen.len() < HEAD_BYTES_MAX => Parsed::Incomplete,
        Ok(httparse::Status::Partial) | Err(httparse::Error::TooManyHeaders) => {
            Parsed::Refused(Status::HeadTooLarge)
        }
        Err(httparse::Error::Version) => Parsed::Refused(Status::VersionNotSupported),
        Err(_) => Parsed::Refused(Status::BadRequest),
    }
}

/// A complete answer. The connection is closed after it.
pub(crate) fn answer(status: Status, text: &str, body: Body) -> Vec<u8> {
    let allow = if status == Status::MethodNotAllowed { "Allow: GET, HEAD\r\n" } else { "" };
    let (line, len) = (status.line(), text.len());
    let head = format!(
        "HTTP/1.1 {line}\r\nContent-Type: {CONTENT_TYPE}\r\nContent-Length: {len}\r\n{allow}Connection: close\r\n\r\n"
    );
    let mut answer = head.into_bytes();
    if body == Body::Sent {
        answer.extend_from_slice(text.as_bytes());
    }
    answer
}

/// The requested page, or the status with which to refuse the request.
fn route(request: &httparse::Request<'_, '_>) -> Result<Parsed, Status> {
    let hosts = request.headers.iter().filter(|field| field.name.eq_ignore_ascii_case("host")).count();
    if hosts > 1 || (hosts == 0 && request.version != Some(0)) {
        return Err(Status::BadRequest);
    }
    let path = request.path.and_then(path_of).ok_or(Status::BadRequest)?;
    let body = match request.method {
        Some("GET") => Body::Sent,
        Some("HEAD") => Body::Withheld,
        _ => return Err(Status::MethodNotAllowed),
    };
    Ok(Parsed::Request { path, body })
}

/// The path of `/path?query` or `http://host/path?query`.
fn path_of(target: &str) -> Option<String> {
    let target = match target.split_once("://") {
        Some((_, rest)) if !target.starts_with('/') => &rest[rest.find('/')?..],
        _ => target,
    };
    let path = target.split_once('?').map_or(target, |(path, _)| path);
    (path.starts_with('/') && path.bytes().all(|byte| byte.is_ascii_graphic())).then(|| path.to_owned())
}

/// The longest request head, including its empty line. A longer one is refused.
pub(crate) const HEAD_BYTES_MAX: usize = 8 * 1024;
/// The maximum number of header fields.
const FIELDS_MAX: usize = 64;
/// The content type of the Prometheus text format.
const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::{Body, HEAD_BYTES_MAX, Parsed, Status, parse};

    fn check(request: &str, expected: &Parsed) {
        assert_eq!(parse(request.as_bytes()), *expected, "{request:?}");
    }

    fn page(path: &str) -> Parsed {
        Parsed::Request { path: path.into(), body: Body::Sent }
    }

    #[test]
    fn valid_requests_are_parsed() {
        check("GET /metrics HTTP/1.1\r\nHost: a\r\n\r\n", &page("/metrics"));
        check("GET /metrics?name[]=x HTTP/1.1\r\nhOST: a\r\nAccept: */*\r\n\r\nrest", &page("/metrics"));
        check("GET http://a:1/tasks HTTP/1.1\r\nHost: a:1\r\n\r\n", &page("/tasks"));
        check("GET / HTTP/1.0\r\n\r\n", &page("/"));
        let head = Parsed::Request { path: "/metrics".into(), body: Body::Withheld };
        check("HEAD /metrics HTTP/1.1\r\nHost: a\r\n\r\n", &head);
    }

    #[test]
    fn invalid_requests_are_refused() {
        for (status, request) in [
            (Status::MethodNotAllowed, "POST /metrics HTTP/1.1\r\nHost: a\r\n\r\n"),
            (Status::MethodNotAllowed, "get /metrics HTTP/1.1\r\nHost: a\r\n\r\n"),
            (Status::VersionNotSupported, "GET /metrics HTTP/2.0\r\nHost: a\r\n\r\n"),
            (Status::BadRequest, "GET /metrics HTTP/1.1\r\n\r\n"),
            (Status::BadRequest, "GET /metrics HTTP/1.1\r\nHost: a\r\nHost: b\r\n\r\n"),
            (Status::BadRequest, "GET /metrics\r\nHost: a\r\n\r\n"),
            (Status::BadRequest, "GET  /metrics HTTP/1.1\r\nHost: a\r\n\r\n"),
            (Status::BadRequest, "GET metrics HTTP/1.1\r\nHost: a\r\n\r\n"),
            (Status::BadRequest, "GET http://host HTTP/1.1\r\nHost: a\r\n\r\n"),
            (Status::BadRequest, "GET /a\tb HTTP/1.1\r\nHost: a\r\n\r\n"),
            (Status::BadRequest, "GET / HTTP/1.1\r\nHost : a\r\n\r\n"),
            (Status::BadRequest, "GET / HTTP/1.1\r\nHost: a\r\n folded\r\n\r\n"),
            (Status::VersionNotSupported, "GET / HTTQ/1.1\r\nHost: a\r\n\r\n"),
            (Status::BadRequest, "GET / HTTP/1.11\r\nHost: a\r\n\r\n"),
            (Status::BadRequest, "GET / HTTP/1.1\r\nHost: a\r\nb\0: c\r\n\r\n"),
            (Status::BadRequest, " "),
            // The first bytes of a TLS connection.
            (Status::BadRequest, "\u{16}\u{3}\u{1}"),
        ] {
            check(request, &Parsed::Refused(status));
        }
    }

    #[test]
    fn oversized_request_head_is_refused() {
        let mut request = b"GET / HTTP/1.1\r\nHost: ".to_vec();
        request.resize(HEAD_BYTES_MAX - 1, b'a');
        assert_eq!(parse(&request), Parsed::Incomplete);
        request.push(b'a');
        assert_eq!(parse(&request), Parsed::Refused(Status::HeadTooLarge));
        request.extend_from_slice(b"\r\n\r\n");
        assert_eq!(parse(&request), Parsed::Refused(Status::HeadTooLarge));
    }

    proptest! {
        /// No input panics, and the result for a complete request does not change when more bytes arrive.
        #[test]
        fn arbitrary_bytes_do_not_panic_the_parser(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            for end in 0..bytes.len() {
                let before = parse(&bytes[..end]);
                if before != Parsed::Incomplete {
                    prop_assert_eq!(before, parse(&bytes));
                    return Ok(());
                }
            }
        }

        /// A request that arrives in fragments is complete with its last byte, and not before.
        #[test]
        fn fragmented_request_completes_with_its_last_byte(end in 1..42_usize) {
            let request = "GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n";
            let begin = &request.as_bytes()[..end];
            prop_assert_eq!(parse(begin), if end == 42 { page("/metrics") } else { Parsed::Incomplete });
        }
    }
}
