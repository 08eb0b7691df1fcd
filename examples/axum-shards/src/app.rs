//! The routes. They are ordinary axum code, and do not know the runtime.

use std::net::SocketAddr;

use axum::Router;
use axum::body::Bytes;
use axum::extract::ws::{CloseFrame, Message, WebSocket, WebSocketUpgrade, close_code};
use axum::extract::{ConnectInfo, DefaultBodyLimit};
use axum::routing::{any, get, post};
use tokio::sync::watch;

/// The application of one shard. `stop` changes when the server shuts down.
pub(crate) fn router(shard: usize, stop: watch::Receiver<()>) -> Router {
    let hello = async move |ConnectInfo(peer): ConnectInfo<SocketAddr>| {
        format!("shard {shard} greets {}\n", peer.ip())
    };
    Router::new()
        .route("/", get(hello))
        .route("/length", post(async |body: Bytes| format!("{}\n", body.len())))
        .route(
            "/echo",
            any(async |upgrade: WebSocketUpgrade| upgrade.on_upgrade(|socket| echo(socket, stop))),
        )
        .layer(DefaultBodyLimit::max(64 << 20))
}

async fn echo(mut socket: WebSocket, mut stop: watch::Receiver<()>) {
    loop {
        let answer = tokio::select! {
            received = socket.recv() => match received {
                Some(Ok(message @ (Message::Text(_) | Message::Binary(_)))) => message,
                // axum answers pings and closes.
                Some(Ok(_)) => continue,
                Some(Err(_)) | None => return,
            },
            _ = stop.changed() => break,
        };
        if socket.send(answer).await.is_err() {
            return;
        }
    }
    let goodbye = CloseFrame { code: close_code::AWAY, reason: "the server shuts down".into() };
    let _ = socket.send(Message::Close(Some(goodbye))).await;
}
