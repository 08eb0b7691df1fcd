//! Four kiosks draw tickets concurrently, each on its own connection.

use std::collections::BTreeSet;
use std::io;

use programs_support::{PAUSE, RETRY_DELAY, ROUNDS, TIMEOUT, check};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

#[tokio::main(worker_threads = 4)]
async fn kiosks() {
    let kiosks: JoinSet<_> = (0..4).map(|_| kiosk()).collect();
    let tickets = kiosks.join_all().await.concat();
    let distinct: BTreeSet<_> = tickets.iter().collect();
    assert_eq!(distinct.len(), 4 * ROUNDS as usize, "a ticket was issued twice: {tickets:?}");
}

async fn kiosk() -> Vec<u64> {
    let mut tickets = Vec::new();
    while tickets.len() < ROUNDS as usize {
        if draw_tickets(&mut tickets).await.is_err() {
            sleep(RETRY_DELAY).await;
        }
    }
    assert!(tickets.is_sorted(), "the numbers went back: {tickets:?}");
    tickets
}

/// Draws the missing tickets on one connection.
async fn draw_tickets(tickets: &mut Vec<u64>) -> io::Result<()> {
    let mut stream = timeout(TIMEOUT, TcpStream::connect("server:80")).await??;
    while tickets.len() < ROUNDS as usize {
        stream.write_u8(0).await?;
        tickets.push(timeout(TIMEOUT, stream.read_u64()).await??);
        sleep(PAUSE).await;
    }
    Ok(())
}

#[test]
fn no_ticket_is_issued_twice_across_crashes() {
    check(crate::main, kiosks);
}
