//! The administrative routes of the server, and the token that guards them.

use std::io;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::{DefaultBodyLimit, Path, RawQuery, Request, State};
use axum::http::{Method, StatusCode, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use base64::prelude::{BASE64_STANDARD, Engine};
use futures_util::stream;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tokio::sync::mpsc;

use super::address::parse_members;
use crate::cluster::Node;
use crate::http::{Failure, SameOrigin, json_response, parameter, parse_token};
use crate::{Error, Event, Outbox};

/// Adds the administrative routes to the `public` ones. Without a token, they are refused.
pub(super) fn router(outbox: &Outbox, public: Router, token: Option<&str>) -> Router {
    Router::new()
        .route("/admin/status", get(status))
        .route("/admin/topics", get(topics))
        .route("/admin/topics/{topic}/events", get(peek))
        .route("/admin/topics/{topic}/subscribers/{name}/skip", post(skip))
        .route("/admin/subscribers", get(subscribers))
        .route(
            "/admin/members",
            get(members).put(set_members).layer(DefaultBodyLimit::max(MEMBERS_BYTES_MAX)),
        )
        .route("/admin/hand-over", post(hand_over))
        .route("/admin/backup", get(backup))
        .with_state(outbox.clone())
        .merge(public)
        .layer(middleware::from_fn_with_state(token.map(|token| digest(token.as_bytes())), authorize))
}

/// The time of a comparison of digests reveals nothing about the token.
fn digest(token: &[u8]) -> [u8; 32] {
    Sha256::digest(token).into()
}

async fn authorize(State(expected): State<Option<[u8; 32]>>, request: Request, next: Next) -> Response {
    let path = request.uri().path();
    // Removing a subscriber drops events, and retiring a producer allows duplicates.
    if path.starts_with("/admin") || path.starts_with("/producers") || request.method() == Method::DELETE {
        let Some(expected) = expected else {
            let problem = "this server refuses administrative requests: start it with --admin-token-file";
            return Failure(StatusCode::FORBIDDEN, problem.into()).into_response();
        };
        let credentials = request.headers().get(header::AUTHORIZATION).and_then(|value| value.to_str().ok());
        let is_valid = credentials.and_then(|text| text.split_once(' ')).is_some_and(|(scheme, token)| {
            scheme.eq_ignore_ascii_case("bearer") && digest(token.trim().as_bytes()) == expected
        });
        if !is_valid {
            let problem = "the token is wrong or missing: send that of the server's --admin-token-file, as \
                           `Authorization: Bearer TOKEN`";
            let failure = Failure(StatusCode::UNAUTHORIZED, problem.into());
            return ([(header::WWW_AUTHENTICATE, "Bearer")], failure).into_response();
        }
    }
    next.run(request).await
}

async fn status(State(outbox): State<Outbox>) -> Result<Response, Failure> {
    let metrics = outbox.metrics().await?;
    let obstacle = outbox.obstacle().await?;
    Ok(json_response(&json!({
        "node": outbox.node().map(Node::id),
        "voters": outbox.node().map(Node::voter_count),
        "ready": obstacle.is_none(),
        "problem": obstacle,
        "leader": metrics.leader,
        "corrupt": metrics.is_corrupt,
        "backlog_bytes": metrics.backlog_bytes,
        "backlog_bytes_max": metrics.backlog_bytes_max,
    })))
}

async fn topics(State(outbox): State<Outbox>) -> Result<Response, Failure> {
    let topics = outbox.metrics().await?.topics.into_iter().map(|it| {
        json!({ "topic": it.name, "published": it.published, "pending": it.kept, "subscribers": it.subscriber_count })
    });
    Ok(json_response(&topics.collect()))
}

async fn subscribers(State(outbox): State<Outbox>) -> Result<Response, Failure> {
    let subscribers = outbox.metrics().await?.subscribers.into_iter().map(|it| {
        json!({
            "topic": it.topic,
            "subscriber": it.name,
            "acknowledged": it.acknowledged,
            "lag": it.lag,
            "connected": it.is_connected,
        })
    });
    Ok(json_response(&subscribers.collect()))
}

async fn members(State(outbox): State<Outbox>) -> Result<Response, Failure> {
    check_is_node(&outbox)?;
    let metrics = outbox.metrics().await?;
    let members = metrics.members.iter().map(|it| {
        let role = if it.is_voter { "voter" } else { "learner" };
        let follower = metrics.followers.iter().find(|follower| follower.id == it.id);
        json!({
            "id": it.id,
            "address": it.address,
            "role": if metrics.leader == Some(it.id) { "leader" } else { role },
            "lag": follower.map(|follower| follower.lag),
            "connected": follower.map(|follower| follower.is_connected),
            "problem": outbox.node().and_then(|node| node.failure(it.id)),
        })
    });
    Ok(json_response(&members.collect()))
}

async fn set_members(
    _: SameOrigin,
    State(outbox): State<Outbox>,
    body: String,
) -> Result<StatusCode, Failure> {
    let node = check_is_node(&outbox)?;
    let members = parse_members(&body).map_err(|problem| Failure(StatusCode::BAD_REQUEST, problem))?;
    tracing::info!(?members, "changing the members");
    let Err(error) = outbox.set_members(members.clone()).await else { return Ok(StatusCode::NO_CONTENT) };
    let mut causes = Vec::new();
    if let Error::Unreachable { nodes } = &error {
        for (id, address) in members.iter().filter(|(id, _)| nodes.contains(id)) {
            causes.extend(node.probe_failure(*id, address).await);
        }
    }
    let Failure(status, problem) = bad_argument(error);
    Err(Failure(
        status,
        if causes.is_empty() { problem } else { format!("{problem} ({})", causes.join("; ")) },
    ))
}

async fn hand_over(_: SameOrigin, State(outbox): State<Outbox>) -> Result<StatusCode, Failure> {
    check_is_node(&outbox)?;
    outbox.hand_over().await.map_err(bad_argument)?;
    Ok(StatusCode::NO_CONTENT)
}

async fn peek(
    State(outbox): State<Outbox>,
    Path(topic): Path<String>,
    RawQuery(query): RawQuery,
) -> Result<Response, Failure> {
    let after = parameter(query.as_deref(), "after").map(parse_token).transpose()?;
    let count = parameter(query.as_deref(), "count").map_or(Ok(10), str::parse);
    let count = count.map_err(|_| Failure(StatusCode::BAD_REQUEST, "the count must be a number".into()))?;
    let events = outbox.topic(&topic).peek(after, count).await.map_err(bad_argument)?;
    Ok(json_response(&events.iter().map(describe).collect()))
}

fn describe(Event { payload, token, .. }: &Event) -> Value {
    let mut event = json!({ "seq": token.seq(), "token": token.to_string() });
    match str::from_utf8(payload) {
        Ok(text) => event["text"] = text.into(),
        Err(_) => event["base64"] = BASE64_STANDARD.encode(payload).into(),
    }
    event
}

async fn skip(
    _: SameOrigin,
    State(outbox): State<Outbox>,
    Path((topic, name)): Path<(String, String)>,
) -> Result<Response, Failure> {
    let skipped = outbox.topic(&topic).skip_corrupt(&name).await?;
    Ok(json_response(&json!({ "first": skipped.start, "count": skipped.end - skipped.start })))
}

/// A backup holds the log. So a task produces it, which gives up if the client stalls.
async fn backup(State(outbox): State<Outbox>) -> Result<Response, Failure> {
    let mut backup = outbox.start_backup().await.map_err(|error| match error {
        Error::Unavailable => Failure(StatusCode::SERVICE_UNAVAILABLE, NO_MAJORITY.into()),
        _ => error.into(),
    })?;
    // `None` follows the last bytes of a complete backup.
    let (sender, chunks) = mpsc::channel::<Option<Bytes>>(1);
    tokio::spawn(async move {
        loop {
            let chunk = match backup.next().await {
                Ok(chunk) => chunk,
                Err(error) => return tracing::error!(error = error.chain(), "a backup has failed"),
            };
            let is_last = chunk.is_none();
            if sender.send_timeout(chunk, BACKUP_PATIENCE).await.is_err() {
                return tracing::warn!("the client of a backup has stalled or left");
            }
            if is_last {
                return;
            }
        }
    });
    let body = stream::try_unfold(chunks, async |mut chunks| match chunks.recv().await {
        Some(chunk) => Ok(chunk.map(|bytes| (bytes, chunks))),
        None => Err(io::Error::other("the backup is incomplete")),
    });
    Ok(([(header::CONTENT_TYPE, "application/octet-stream")], Body::from_stream(body)).into_response())
}

fn check_is_node(outbox: &Outbox) -> Result<&Node, Failure> {
    let problem = "this server is no node of a cluster; to make one from it, use `restore --founder`";
    outbox.node().ok_or_else(|| Failure(StatusCode::CONFLICT, problem.into()))
}

/// On these routes, a value that is out of range is no payload.
fn bad_argument(error: Error) -> Failure {
    match error {
        Error::OutOfRange { .. } => Failure(StatusCode::BAD_REQUEST, error.chain()),
        _ => error.into(),
    }
}

const NO_MAJORITY: &str = "a backup needs a majority of the cluster: start the other nodes. If they are lost, stop \
                           this node, and give its directory to `restore`";
const MEMBERS_BYTES_MAX: usize = 4096;
/// The time in which a client must take each part of a backup, of about 1 MiB.
const BACKUP_PATIENCE: Duration = Duration::from_secs(60);
