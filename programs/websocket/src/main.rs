//! A feed of meter readings over WebSockets. A reading is published after it is durable.
//!
//! A subscriber sends the index of the first reading that it wants. It then receives `INDEX TIME` for each reading.

#[cfg(test)]
mod tests;

use std::error::Error;
use std::thread;
use std::time::{Duration, UNIX_EPOCH};

use futures_util::{SinkExt, StreamExt};
use programs_common::{Fallible, IDLE_TIMEOUT, Journal};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_tungstenite::tungstenite::Message;

const INTERVAL: Duration = Duration::from_millis(350);

#[tokio::main]
async fn main() -> Fallible {
    let (journal, readings) = Journal::open("readings")?;
    let (publisher, feed) = watch::channel(readings);
    thread::spawn(move || read_meter(journal, &publisher));
    let listener = TcpListener::bind("0.0.0.0:80").await?;
    loop {
        tokio::spawn(send_feed(listener.accept().await?.0, feed.clone()));
    }
}

fn read_meter(mut journal: Journal, publisher: &watch::Sender<Vec<String>>) {
    loop {
        thread::sleep(INTERVAL);
        let index = publisher.borrow().len();
        let reading = format!("{index} {}", UNIX_EPOCH.elapsed().unwrap_or_default().as_micros());
        journal.append(&reading);
        publisher.send_modify(|readings| readings.push(reading));
    }
}

/// Serves one subscriber until its connection breaks.
async fn send_feed(
    stream: TcpStream,
    mut feed: watch::Receiver<Vec<String>>,
) -> Result<(), Box<dyn Error + Send + Sync>> {
    let mut socket = timeout(IDLE_TIMEOUT, tokio_tungstenite::accept_async(stream)).await??;
    let mut index: usize =
        timeout(IDLE_TIMEOUT, socket.next()).await?.ok_or("no subscription")??.to_text()?.parse()?;
    loop {
        let reading = feed.wait_for(|readings| index < readings.len()).await?[index].clone();
        socket.send(Message::text(reading)).await?;
        index += 1;
    }
}
