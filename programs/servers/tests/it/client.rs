//! One request per connection. Clients are tasks of the simulator, so they cost no process.

use std::time::Duration;

use samestep_provider_traits::{TcpStream, TimeProvider};
use samestep_sim::SimContext;

/// Sends `request` to `target`, and reads until `parse` accepts the response. Returns `None` if the connection fails
/// or closes before that, or after [`TIMEOUT`]. The request may then have taken effect.
pub(crate) async fn exchange<T>(
    node: &SimContext,
    target: &str,
    request: impl Into<Vec<u8>>,
    parse: impl Fn(&[u8]) -> Option<T>,
) -> Option<T> {
    let attempt = async {
        let stream = node.connect(target).await.ok()?;
        stream.write_all(request.into()).await.0.ok()?;
        let mut response = Vec::new();
        loop {
            let (length, buffer) = stream.read(Box::new([0; 1024])).await;
            response.extend(&buffer[..length.ok().filter(|length| *length > 0)?]);
            if let Some(parsed) = parse(&response) {
                break Some(parsed);
            }
        }
    };
    node.time().timeout(TIMEOUT, attempt).await.ok().flatten()
}

/// Sends an HTTP POST. Returns the response's body, if it is complete and the status is 200.
pub(crate) async fn post(node: &SimContext, target: &str, path: &str, body: &str) -> Option<String> {
    let request = format!("POST {path} HTTP/1.0\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    let parse = |response: &[u8]| {
        let (head, body) = str::from_utf8(response).ok()?.split_once("\r\n\r\n")?;
        let length = head.lines().find_map(|line| line.strip_prefix("Content-Length: "))?;
        (head.split(' ').nth(1) == Some("200") && length.parse() == Ok(body.len())).then(|| body.to_owned())
    };
    exchange(node, target, request, parse).await
}

/// Time after which a client abandons a request.
const TIMEOUT: Duration = Duration::from_secs(2);
