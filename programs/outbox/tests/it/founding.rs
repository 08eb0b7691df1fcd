//! A crash in the first election of a cluster.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt, copy};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::sleep;

use crate::site::{Site, block_on, simulate};

static DROPS_ENTRIES: AtomicBool = AtomicBool::new(true);

/// Passes on the connections to node `id`. One that has entries ends, while [`DROPS_ENTRIES`] is set.
async fn filter(id: u16) {
    let listener = TcpListener::bind(("127.0.0.1", 8000 + id)).await.unwrap();
    while let Ok((client, _)) = listener.accept().await {
        let Ok(server) = TcpStream::connect(("127.0.0.1", 7000 + id)).await else { continue };
        let ((mut calls, mut to_client), (mut replies, mut to_server)) =
            (client.into_split(), server.into_split());
        tokio::spawn(async move { copy(&mut replies, &mut to_client).await });
        tokio::spawn(async move {
            let mut buffer = vec![0; 1 << 16];
            while let Ok(count @ 1..) = calls.read(&mut buffer).await {
                let is_append = buffer[..count].windows(6).any(|word| word == b"Append");
                if is_append && DROPS_ENTRIES.load(Ordering::Relaxed) {
                    return;
                }
                let _peer_may_be_gone = to_server.write_all(&buffer[..count]).await;
            }
        });
    }
}

#[test]
fn a_cluster_forms_although_its_first_leader_has_sent_no_entry() {
    simulate(|| {
        block_on(async {
            let mut site = Site::new();
            site.public_port = 8000;
            (1..=3).for_each(|id| drop(tokio::spawn(filter(id))));
            site.start(&[1, 2], &[1, 2, 3]).await;
            sleep(Duration::from_secs(1)).await;
            // Node 3 has no answer from node 2, so it votes before it writes the list of founders.
            site.stop(&[2]).await;
            site.start(&[3], &[1, 2, 3]).await;
            while site.node(1).metrics().await.unwrap().leader.is_none() {
                sleep(Duration::from_millis(500)).await;
            }
            sleep(Duration::from_secs(1)).await;
            site.stop(&[1]).await;
            DROPS_ENTRIES.store(false, Ordering::Relaxed);
            site.start(&[1, 2], &[1, 2, 3]).await;
            site.publish(2, "a").await;
        });
    });
}
