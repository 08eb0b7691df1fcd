//! `serve` of provider-adapters on the providers of sim.

use std::time::Duration;

use axum::Router;
use samestep_provider_traits::{NetworkProvider, TcpStream};
use samestep_sim::SimContext;

type Fallible = Result<(), Box<dyn std::error::Error>>;

/// Another thread would make the run differ from its replay, and sim's feature `intercept` fails such a run.
#[test]
fn the_tasks_of_a_handler_run_on_the_simulators_thread() {
    crate::search(2, |test| {
        test.node("server", 1, server);
        test.client("client", client);
    });
}

#[expect(clippy::disallowed_methods, reason = "the test compares two threads")]
async fn server(node: SimContext) -> Fallible {
    let handler = async || {
        let thread = tokio::spawn(async { std::thread::current().id() }).await.unwrap();
        (thread == std::thread::current().id()).to_string()
    };
    let (listener, router) = (node.network().bind_to("0.0.0.0:80").await?, Router::new().fallback(handler));
    Ok(samestep_provider_adapters::serve(&node.providers(), listener, router, std::future::pending()).await?)
}

async fn client(node: SimContext) -> Fallible {
    node.sleep(Duration::from_secs(1)).await;
    let stream = node.network().connect_to("server:80").await?;
    stream.write_all("GET / HTTP/1.0\r\n\r\n").await.0?;
    let mut response = Vec::new();
    while let (Ok(1..), bytes) = stream.read(Vec::with_capacity(256)).await {
        response.extend(bytes);
    }
    assert!(response.ends_with(b"true"), "{}", response.escape_ascii());
    Ok(())
}
