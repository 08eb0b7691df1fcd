//! A node that reaches its peers, although they cannot reach it.

use std::time::Duration;

use samestep_outbox::{Cluster, Error, Outbox};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::sleep;

use crate::site::{SECRET, Site, block_on, simulate};

async fn open_on_a_wrong_port(site: &Site, id: u16) -> Outbox {
    let options = site.options.clone().cluster(Cluster::new(id.into(), 7009, SECRET));
    Outbox::open_with(id.to_string(), options).await.unwrap()
}

/// The response to `GET /ready`.
pub(crate) async fn readiness(outbox: &Outbox) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let server = tokio::spawn(axum::serve(listener, outbox.router::<()>()).into_future());
    stream.write_all(b"GET /ready HTTP/1.0\r\n\r\n").await.unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    server.abort();
    response
}

pub(crate) async fn expect_obstacle(outbox: &Outbox, text: &str) {
    let response = readiness(outbox).await;
    assert!(response.contains(" 503 ") && response.contains(text), "{response}");
    assert!(!outbox.metrics().await.unwrap().has_quorum);
}

#[test]
fn an_unreachable_node_does_not_take_the_leadership() {
    async fn restart(position: usize) {
        let mut site = Site::new();
        let mut ids = site.found().await.to_vec();
        let id = ids.remove(position);
        site.stop(&[id]).await;
        let unreachable = open_on_a_wrong_port(&site, id).await;
        sleep(Duration::from_secs(12)).await;
        expect_obstacle(&unreachable, &format!("does not call this node at 127.0.0.1:700{id}")).await;
        for id in ids {
            site.publish(id, "a").await;
        }
    }
    simulate(|| block_on(restart(0)));
    simulate(|| block_on(restart(1)));
}

#[test]
fn an_unreachable_node_does_not_lead_although_no_other_can() {
    simulate(|| {
        block_on(async {
            let mut site = Site::new();
            let [leader, lost, behind] = site.found().await;
            site.stop(&[behind]).await;
            site.publish(leader, "a").await;
            site.stop(&[leader, lost]).await;
            site.start(&[behind], &[]).await;
            let unreachable = open_on_a_wrong_port(&site, leader).await;
            sleep(Duration::from_secs(12)).await;
            assert!(matches!(unreachable.publish("orders", "b").await, Err(Error::Unavailable)));
            let cause = format!("node {leader} at 127.0.0.1:700{leader}: Connection refused");
            expect_obstacle(site.node(behind), &cause).await;
            unreachable.close().await.unwrap();
            site.start(&[leader], &[]).await;
            assert_eq!(site.delivered(behind).await.unwrap(), "a");
        });
    });
}

#[test]
fn a_founder_names_the_one_that_it_waits_for() {
    simulate(|| {
        block_on(async {
            let mut site = Site::new();
            site.start(&[1, 2], &[1, 2, 3]).await;
            let options = site.options.clone().cluster(Cluster::new(3, 7003, "another long secret"));
            let _stranger = Outbox::open_with("3", options).await.unwrap();
            sleep(Duration::from_secs(1)).await;
            expect_obstacle(
                site.node(1),
                "the founder node 3 at 127.0.0.1:7003: the peer has another secret",
            )
            .await;
        });
    });
}

#[test]
fn a_node_says_why_it_is_not_ready() {
    simulate(|| {
        block_on(async {
            let mut site = Site::new();
            let [leader, stays, removed] = site.found().await;
            site.start(&[4], &[]).await;
            expect_obstacle(site.node(4), "is no member yet").await;
            site.node(leader).set_members(site.members(&[leader, stays])).await.unwrap();
            sleep(Duration::from_secs(4)).await;
            assert!(readiness(site.node(stays)).await.ends_with("ready\n"));
            expect_obstacle(site.node(removed), "is removed from its cluster").await;
            site.stop(&[leader]).await;
            sleep(Duration::from_secs(4)).await;
            expect_obstacle(
                site.node(stays),
                &format!("no leader with a majority is in contact (node {leader} at"),
            )
            .await;
        });
    });
}
