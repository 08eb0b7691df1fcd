//! The workload that increments a counter, by default over HTTP. The counter must never go back.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use samestep_provider_traits::{TcpStream, TimeProvider};
use samestep_sim::{SimContext, Test};

/// Adds two clients of the node `server`.
pub(crate) fn add_clients(test: &mut Test) {
    add_clients_with(test, increment);
}

/// Adds two clients. `increment` returns the counter's new value, or `None` if its request failed.
pub(crate) fn add_clients_with<R>(test: &mut Test, increment: impl Fn(SimContext) -> R + 'static)
where
    R: Future<Output = Option<u64>> + 'static,
{
    let increment = Rc::new(increment);
    let confirmed = Rc::new(RefCell::new(BTreeSet::new()));
    test.clients("client", 2, move |node| {
        let (confirmed, increment) = (Rc::clone(&confirmed), Rc::clone(&increment));
        async move {
            let mut left = INCREMENTS;
            while left > 0 {
                let before = confirmed.borrow().last().copied().unwrap_or(0);
                if let Ok(Some(count)) = node.time().timeout(TIMEOUT, increment(node.clone())).await {
                    let is_new = confirmed.borrow_mut().insert(count);
                    assert!(
                        is_new && count > before,
                        "a confirmed increment is lost: the counter was {before}, and is now {count}"
                    );
                    left -= 1;
                }
                node.sleep(PAUSE).await;
            }
            Ok(())
        }
    });
}

/// `None` if the stream ends or fails first.
pub(crate) async fn read_exactly(stream: &impl TcpStream, length: usize) -> Option<Vec<u8>> {
    let (result, bytes) = stream.read_exact(Vec::with_capacity(length)).await;
    result.ok().map(|()| bytes)
}

/// The client is a task, so it costs no process.
async fn increment(node: SimContext) -> Option<u64> {
    let stream = node.connect("server:80").await.ok()?;
    stream.write_all(b"POST / HTTP/1.0\r\nContent-Length: 0\r\n\r\n".to_vec()).await.0.ok()?;
    let mut response = Vec::new();
    loop {
        let (length, buffer) = stream.read(Box::new([0; 1024])).await;
        response.extend(&buffer[..length.ok().filter(|length| *length > 0)?]);
        if let Some(body) = body(&response) {
            return Some(body.parse().expect("the body must be a number"));
        }
    }
}

/// The body of a response, if it is complete and the status is 200.
fn body(response: &[u8]) -> Option<&str> {
    let (head, body) = str::from_utf8(response).ok()?.split_once("\r\n\r\n")?;
    let length =
        head.lines().find_map(|line| line.to_lowercase().strip_prefix("content-length: ")?.parse().ok());
    (head.split(' ').nth(1) == Some("200") && length == Some(body.len())).then_some(body)
}

/// Confirmed increments per client. With [`PAUSE`], the clients outlast the scenario's own crash.
const INCREMENTS: u32 = 10;
const PAUSE: Duration = Duration::from_millis(500);
/// Time after which a client abandons a request.
const TIMEOUT: Duration = Duration::from_secs(2);
