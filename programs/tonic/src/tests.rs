//! Two workers compete for the lease over one channel, which reconnects by itself.

use std::cell::RefCell;
use std::collections::BTreeSet;

use programs_support::{PAUSE, RETRY_DELAY, ROUNDS, TIMEOUT, check};
use tokio::time::{sleep, timeout};
use tonic::transport::{Channel, Endpoint};
use tonic::{Response, Status};

use crate::proto::Worker;
use crate::proto::leases_client::LeasesClient;

#[tokio::main]
async fn workers() {
    // The timeout of a call leaves its connection open. Only pings notice that the server's end is gone.
    let server = Endpoint::from_static("http://server:80").keep_alive_while_idle(true);
    let server = server.http2_keep_alive_interval(TIMEOUT).keep_alive_timeout(TIMEOUT);
    let client = LeasesClient::new(server.connect_lazy());
    let granted = RefCell::default();
    tokio::join!(work(1, client.clone(), &granted), work(2, client, &granted));
    assert_eq!(granted.borrow().len(), ROUNDS as usize, "a token was granted twice: {granted:?}");
}

async fn work(id: u32, mut client: LeasesClient<Channel>, granted: &RefCell<BTreeSet<u64>>) {
    for _ in 0..ROUNDS / 2 {
        let newest = granted.borrow().last().copied().unwrap_or(0);
        let token = retry(async || client.acquire(Worker { id }).await).await;
        assert!(token.number > newest, "token {} was granted after token {newest}", token.number);
        granted.borrow_mut().insert(token.number);
        sleep(PAUSE).await;
        retry(async || client.release(token).await).await;
        sleep(PAUSE).await;
    }
}

async fn retry<T>(mut call: impl AsyncFnMut() -> Result<Response<T>, Status>) -> T {
    loop {
        if let Ok(Ok(response)) = timeout(TIMEOUT, call()).await {
            return response.into_inner();
        }
        sleep(RETRY_DELAY).await;
    }
}

#[test]
fn fencing_tokens_ascend_across_crashes() {
    check(crate::main, workers);
}
