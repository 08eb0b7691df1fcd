//! One subscriber follows the feed through all crashes. A second one reads the history afterwards.

use futures_util::{SinkExt, StreamExt};
use programs_common::Fallible;
use programs_support::{RETRY_DELAY, TIMEOUT, check};
use tokio::time::{sleep, timeout};
use tokio_tungstenite::connect_async;
use tokio_tungstenite::tungstenite::Message;

const READINGS: usize = 32;

#[tokio::main]
async fn subscribers() {
    let live = subscribe().await;
    assert_eq!(subscribe().await, live, "a published reading has changed");
}

async fn subscribe() -> Vec<String> {
    let mut readings = Vec::new();
    while resume(&mut readings).await.is_err() {
        sleep(RETRY_DELAY).await;
    }
    readings
}

/// Receives the missing readings on one connection.
async fn resume(readings: &mut Vec<String>) -> Fallible {
    let (mut socket, _) = timeout(TIMEOUT, connect_async("ws://server/")).await??;
    socket.send(Message::text(readings.len().to_string())).await?;
    while readings.len() < READINGS {
        let message = timeout(TIMEOUT, socket.next()).await?.ok_or("the feed has ended")??;
        let reading = message.to_text().unwrap();
        assert!(reading.starts_with(&format!("{} ", readings.len())), "{reading:?} follows {readings:?}");
        readings.push(reading.to_owned());
    }
    Ok(())
}

#[test]
fn the_feed_has_no_gap_and_never_changes_across_crashes() {
    check(crate::main, subscribers);
}
