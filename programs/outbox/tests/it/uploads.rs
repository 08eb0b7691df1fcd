//! Stalled uploads, in simulated time.

use std::time::Duration;

use samestep_outbox::Outbox;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::site::{block_on, simulate};

/// Announces `announced` bytes and sends `sent`. Returns the status, and the seconds until it came.
async fn upload(announced: usize, sent: usize) -> (String, u64) {
    let (start, mut status) = (Instant::now(), [0; 12]);
    let mut stream = TcpStream::connect("127.0.0.1:80").await.unwrap();
    let head = format!("POST /topics/orders HTTP/1.0\r\nContent-Length: {announced}\r\n\r\n");
    stream.write_all(&[head.as_bytes(), &vec![0; sent]].concat()).await.unwrap();
    stream.read_exact(&mut status).await.unwrap();
    (String::from_utf8_lossy(&status[9..]).into(), start.elapsed().as_secs())
}

#[test]
fn stalled_uploads_give_their_memory_to_waiting_ones() {
    simulate(|| {
        block_on(async {
            let router = Outbox::open("outbox").await.unwrap().router();
            tokio::spawn(axum::serve(TcpListener::bind("127.0.0.1:80").await.unwrap(), router).into_future());
            let stalled: JoinSet<_> = (0..64).map(|_| upload(1 << 20, 20_000)).collect();
            sleep(Duration::from_millis(500)).await;
            assert_eq!(upload(100, 100).await, ("201".into(), 0));
            assert_eq!(upload(20_000, 20_000).await, ("201".into(), 1));
            let outcomes = stalled.join_all().await;
            assert!(
                outcomes.iter().all(|(status, seconds)| status == "408" && *seconds < 70),
                "{outcomes:?}"
            );
        });
    });
}
