//! The parser, on requests that are cut, changed or too large.

use samestep_durable_kv::resp::{NoRequest, Reply, Request, Session};

use crate::client::request;

fn parse<'a>(input: &mut &'a [u8]) -> Result<Request<'a>, NoRequest> {
    samestep_durable_kv::resp::parse(input, &mut Session::default())
}

#[test]
fn each_prefix_of_a_request_is_incomplete() {
    let whole = request(&["set", "key\r\n", "a longer value"]);
    for len in 0..whole.len() {
        assert!(matches!(parse(&mut &whole[..len]), Err(NoRequest::Incomplete)), "{len}");
    }
    let mut input = &whole.repeat(2)[..];
    assert!(matches!(parse(&mut input), Ok(Request::Command(set)) if set[1] == b"key\r\n"));
    assert_eq!(input, whole);
}

#[test]
fn each_wrong_byte_of_the_framing_is_refused() {
    let whole = request(&["GET", "k"]);
    for position in (0..whole.len()).filter(|&position| !whole[position].is_ascii_alphabetic()) {
        for byte in (0..=255).filter(|&byte| byte != whole[position]) {
            let mut changed = whole.clone();
            changed[position] = byte;
            let outcome = parse(&mut &changed[..]);
            // A digit can make another valid request, or the start of one. Another first byte can make a line of words.
            let is_line = position == 0 && outcome.is_ok();
            assert!(
                byte.is_ascii_digit() || is_line || matches!(outcome, Err(NoRequest::Refused(_))),
                "{changed:?}"
            );
        }
    }
}

#[test]
fn a_request_beyond_a_limit_is_refused_before_it_has_arrived() {
    let endless_number = format!("*{}", "0".repeat(10));
    for start in ["*1026\r\n", "*1\r\n$1048576\r\n", "*1\r\n$99999999999999999999", &endless_number] {
        let outcome = parse(&mut start.as_bytes());
        assert!(matches!(outcome, Err(NoRequest::Refused(error)) if error.contains("at most")), "{start}");
    }
}

#[test]
fn no_command_of_a_transaction_runs() {
    for end in ["EXEC", "discard"] {
        let mut session = Session::default();
        let requests: [&[&str]; 5] = [&["MULTI"], &["SET", "a", "1"], &["DEL", "b"], &[end], &["GET", "a"]];
        let runs = requests.map(|words| {
            let request = request(words);
            let parsed = samestep_durable_kv::resp::parse(&mut &request[..], &mut session);
            matches!(parsed.expect("the connection must stay open"), Request::Command(_))
        });
        assert_eq!(runs, [false, false, false, false, true]);
    }
}

#[test]
fn a_line_of_words_is_a_request_unless_it_has_quotes_or_is_http() {
    assert!(matches!(parse(&mut &b"set  key 1\r\n"[..]), Ok(Request::Command(set)) if set[1] == b"key"));
    assert!(matches!(parse(&mut &b"\r\n"[..]), Ok(Request::Answered(Reply::Encoded("")))));
    assert!(matches!(parse(&mut &b"PING\r"[..]), Err(NoRequest::Incomplete)));
    for line in ["SET key \"a\"\n", "POST / HTTP/1.1\r\n", "GET /a HTTP/1.1\r\n", &"a".repeat(1 << 20)] {
        assert!(matches!(parse(&mut line.as_bytes()), Err(NoRequest::Refused(_))), "{line:.20}");
    }
}
