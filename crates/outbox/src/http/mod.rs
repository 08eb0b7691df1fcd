//! The outbox over HTTP, for curl and browsers.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{FromRef, Path, RawQuery, Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{delete, get, post};
use axum::{Extension, Router};
use base64::prelude::{BASE64_STANDARD, Engine};
use futures_util::{StreamExt, stream};
use samestep_emission::backlog::{Published, Refusal, Token};
use samestep_emission::{Origin, ProducerId};
use serde_json::json;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

use crate::error::Error;
use crate::event::Event;
use crate::handle::Outbox;
use crate::handle::subscription::Subscription;
use crate::metrics::Gauge;

mod batch;
mod site;
mod upload;

pub(crate) use site::SameOrigin;
use upload::Uploads;

impl Outbox {
    /// Returns an axum router with the HTTP API. Requires the feature `http`. The router performs no
    /// authentication, so add your own as a layer.
    ///
    /// | Request | Effect |
    /// |---|---|
    /// | `POST /topics/{topic}` | Publishes the body: 201. With `Idempotency-Key: {producer}:{number}`, a retry gets 200. |
    /// | `POST /topics/{topic}/batch` | The same for 1 to 4,096 events, atomically. The body is JSON: `[{"text":"…"},{"base64":"…"}]`. |
    /// | `GET /topics/{topic}/subscribers/{name}` | Subscribes, and sends server-sent events. Resumes after the token in `Last-Event-ID`, or else in `?after=`. |
    /// | `POST /topics/{topic}/subscribers/{name}/ack` | Acknowledges up to the token in the body: 204. |
    /// | `DELETE /topics/{topic}/subscribers/{name}` | Unsubscribes: 204. |
    /// | `GET /producers` | Lists the producers and their highest numbers: `[{"number":1,"producer":7}]`. |
    /// | `DELETE /producers/{producer}` | Retires the producer: 204. |
    /// | `GET /ready` | 200 if the outbox can serve calls, and 503 with the reason if it failed or [lacks a quorum](crate::Metrics::has_quorum). |
    /// | `GET /metrics` | [`Metrics::to_prometheus`](crate::Metrics::to_prometheus). |
    ///
    /// Each event of a batch is an object with one field: `text` for a UTF-8 payload, or `base64` for any
    /// payload, in the standard alphabet with padding. One idempotency key covers the whole batch.
    /// [`publish_bytes_max`](crate::Options::publish_bytes_max) limits the total size of the decoded
    /// payloads, and the body may be up to twice that size plus 256 KiB.
    ///
    /// The id of an event is its token. Its data is `{"seq":1,"text":"…"}`, or `{"seq":1,"base64":"…"}` if the payload
    /// is not UTF-8. An event of type `failure`, with `{"error":"…"}`, ends the stream, and a browser then reconnects.
    ///
    /// The body of any other error is one line of text. A request that gets a 4xx status had no effect: 400
    /// malformed, 403 cross-origin, 404 not subscribed, 409 unknown token or forgotten number, 410 expired
    /// token, 413 too large, 415 compressed, 422 idempotency key reused for other content, 429 a limit is
    /// reached. After a 5xx, retry the request.
    ///
    /// Cross-origin requests from a browser can neither change anything nor subscribe. To allow an origin,
    /// add a layer that checks the origin and removes the request headers `Origin` and `Sec-Fetch-Site`.
    ///
    /// Request bodies above 16 KiB share 64 MiB of memory. While that memory is in use, further large bodies
    /// wait. An upload gets 408 if less than 16 KiB arrives within a minute, or within 2 seconds while other
    /// uploads wait.
    ///
    /// Streams end when the outbox is [closed](Self::close), so close it at the start of a graceful shutdown.
    pub fn router<S>(&self) -> Router<S> {
        Shared::new(self, Semaphore::MAX_PERMITS, Arc::new(Vec::new)).router()
    }
}

/// The state of the routes. A layer for the uploads would cost several allocations per request.
#[derive(Clone)]
pub(crate) struct Shared {
    outbox: Outbox,
    uploads: Uploads,
    /// Has a permit for each further stream of events.
    streams: Arc<Semaphore>,
    streams_max: usize,
    gauges: Gauges,
}

/// Returns the gauges of the server around the routes.
pub(crate) type Gauges = Arc<dyn Fn() -> Vec<Gauge> + Send + Sync>;

/// Asks the server to close the connection of a request.
#[derive(Clone, Default)]
pub(crate) struct Hangup(pub(crate) Arc<Notify>);

pub(crate) struct Failure(pub(crate) StatusCode, pub(crate) String);

/// The content of a request that publishes.
#[derive(Clone, Copy)]
pub(crate) enum Content {
    Event,
    Batch,
}

impl Shared {
    pub(crate) fn new(outbox: &Outbox, streams_max: usize, gauges: Gauges) -> Self {
        let streams = Arc::new(Semaphore::new(streams_max));
        Self { outbox: outbox.clone(), uploads: Uploads::new(), streams, streams_max, gauges }
    }

    pub(crate) fn router<S>(self) -> Router<S> {
        let publish = |content| {
            post(move |State(shared): State<Self>, Path(topic): Path<String>, request: Request| async move {
                let (head, body) = request.into_parts();
                shared.publish(&topic, content, &head, body).await
            })
        };
        Router::new()
            .route("/topics/{topic}", publish(Content::Event))
            .route("/topics/{topic}/batch", publish(Content::Batch))
            .route("/topics/{topic}/subscribers/{name}", get(subscribe).head(refuse_head).delete(unsubscribe))
            .route("/topics/{topic}/subscribers/{name}/ack", post(ack))
            .route("/producers", get(producers))
            .route("/producers/{producer}", delete(retire_producer))
            .route("/ready", get(ready))
            .route("/metrics", get(metrics))
            .with_state(self)
    }

    pub(crate) async fn publish(
        &self,
        topic: &str,
        content: Content,
        head: &Parts,
        body: Body,
    ) -> Result<StatusCode, Failure> {
        let Self { outbox, uploads, .. } = self;
        SameOrigin::check(head)?;
        if head.headers.get_all(header::CONTENT_ENCODING).iter().any(|encoding| encoding != "identity") {
            let problem = "the outbox decodes no Content-Encoding: send the body without that header";
            return Err(Failure(StatusCode::UNSUPPORTED_MEDIA_TYPE, problem.into()));
        }
        let origin = single_header(&head.headers, "idempotency-key")?.map(parse_origin).transpose()?;
        let bytes_max = outbox.publish_bytes_max();
        let published = match content {
            Content::Event => {
                let upload = uploads.read(body, bytes_max).await?;
                outbox.publish_batch([(topic, upload.bytes.clone())], origin).await?
            }
            Content::Batch => {
                let mut upload = uploads.read(body, batch::body_bytes_max(bytes_max)).await?;
                // The payloads replace the body, and are no larger. The upload keeps its share of the memory for them.
                let payloads = batch::parse(&std::mem::take(&mut upload.bytes))?;
                outbox.publish_batch(payloads.map(|payload| (topic, payload)), origin).await?
            }
        };
        Ok(match published {
            Published::New => StatusCode::CREATED,
            Published::Duplicate => StatusCode::OK,
        })
    }
}

async fn subscribe(
    _: SameOrigin,
    State(Shared { outbox, streams, streams_max, .. }): State<Shared>,
    Path((topic, name)): Path<(String, String)>,
    RawQuery(query): RawQuery,
    hangup: Option<Extension<Hangup>>,
    headers: HeaderMap,
) -> Result<Response, Failure> {
    let after = parameter(query.as_deref(), "after");
    let last_id = single_header(&headers, "last-event-id")?.filter(|id| !id.is_empty());
    let token = last_id.or(after).filter(|text| !text.is_empty()).map(parse_token).transpose()?;
    // A browser never reconnects after a status other than 200, so a passing failure is an event.
    let fail = |problem: &str| {
        (STREAM_HEADERS, [(header::CONNECTION, "close")], RETRY.to_owned() + &failure_text(problem))
    };
    let Ok(permit) = streams.try_acquire_owned() else {
        let problem = format!(
            "the server has reached its limit of {streams_max} streams: close some, or raise its limit of open files"
        );
        return Ok(fail(&problem).into_response());
    };
    match outbox.topic(&topic).resume(&name, token).await {
        Ok(subscription) => {
            if let Some(Extension(Hangup(hangup))) = hangup {
                // A client that does not read would keep its connection, and never see that the stream has ended.
                let is_stalled = subscription.outlives_its_end(END_TIMEOUT);
                tokio::spawn(async move { is_stalled.await.then(|| hangup.notify_one()) });
            }
            let texts =
                stream::iter([RETRY.to_owned()]).chain(stream::unfold((subscription, permit), next_text));
            Ok((STREAM_HEADERS, Body::from_stream(texts.map(Ok::<_, Infallible>))).into_response())
        }
        Err(error) if status_of(&error).is_server_error() => Ok(fail(&error.chain()).into_response()),
        Err(error) => Err(error.into()),
    }
}

/// axum would answer it with `subscribe`, which replaces the consumer.
async fn refuse_head() -> impl IntoResponse {
    (StatusCode::METHOD_NOT_ALLOWED, [(header::ALLOW, "GET, DELETE")])
}

async fn ack(
    _: SameOrigin,
    State(Shared { outbox, uploads, .. }): State<Shared>,
    Path((topic, name)): Path<(String, String)>,
    body: Body,
) -> Result<StatusCode, Failure> {
    let token = parse_token(String::from_utf8_lossy(&uploads.read(body, ACK_BYTES_MAX).await?.bytes).trim())?;
    outbox.topic(&topic).ack(&name, token).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn unsubscribe(
    _: SameOrigin,
    State(outbox): State<Outbox>,
    Path((topic, name)): Path<(String, String)>,
) -> Result<StatusCode, Failure> {
    outbox.topic(&topic).unsubscribe(&name).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn producers(State(outbox): State<Outbox>) -> Result<impl IntoResponse, Failure> {
    let describe = |it: &Origin| json!({ "number": it.number, "producer": it.producer.get() });
    Ok(json_response(&outbox.producers().await?.iter().map(describe).collect()))
}

async fn retire_producer(
    _: SameOrigin,
    State(outbox): State<Outbox>,
    Path(id): Path<String>,
) -> Result<StatusCode, Failure> {
    let malformed =
        |_| Failure(StatusCode::BAD_REQUEST, "the producer id must be a number, such as 7".into());
    outbox.retire_producer(ProducerId::new(id.parse().map_err(malformed)?)).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn ready(State(outbox): State<Outbox>) -> Result<&'static str, Failure> {
    match outbox.obstacle().await.unwrap_or_else(|error| Some(error.chain())) {
        Some(obstacle) => Err(Failure(StatusCode::SERVICE_UNAVAILABLE, obstacle)),
        None => Ok("ready\n"),
    }
}

async fn metrics(State(Shared { outbox, gauges, .. }): State<Shared>) -> Result<impl IntoResponse, Failure> {
    let text = outbox.metrics().await?.into_prometheus(gauges());
    Ok(([(header::CONTENT_TYPE, "text/plain; version=0.0.4")], text))
}

async fn next_text(
    (mut subscription, permit): (Subscription, OwnedSemaphorePermit),
) -> Option<(String, (Subscription, OwnedSemaphorePermit))> {
    let text = match tokio::time::timeout(KEEP_ALIVE, subscription.next()).await {
        Ok(item) => item?.map_or_else(|error| failure_text(&error.chain()), |event| event_text(&event)),
        Err(_) => ":\n\n".into(),
    };
    Some((text, (subscription, permit)))
}

/// JSON has no raw line break, so a payload cannot begin a field. All events have one type, so no listener misses one.
fn event_text(Event { payload, token, .. }: &Event) -> String {
    let data = match str::from_utf8(payload) {
        Ok(text) => format!(r#""text":{}"#, json!(text)),
        Err(_) => format!(r#""base64":"{}""#, BASE64_STANDARD.encode(payload)),
    };
    format!("id: {token}\ndata: {{\"seq\":{},{data}}}\n\n", token.seq())
}

fn failure_text(problem: &str) -> String {
    format!("event: failure\ndata: {}\n\n", json!({ "error": problem }))
}

pub(crate) fn json_response(value: &serde_json::Value) -> Response {
    ([(header::CONTENT_TYPE, "application/json")], format!("{value}\n")).into_response()
}

/// The value of the parameter `name` in `query`.
pub(crate) fn parameter<'a>(query: Option<&'a str>, name: &str) -> Option<&'a str> {
    query?.split('&').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))
}

fn single_header<'a>(headers: &'a HeaderMap, name: &str) -> Result<Option<&'a str>, Failure> {
    let mut values = headers.get_all(name).iter().map(|value| value.to_str());
    match (values.next().transpose(), values.next()) {
        (Ok(value), None) => Ok(value),
        _ => {
            Err(Failure(StatusCode::BAD_REQUEST, format!("the header {name} must be ASCII, and appear once")))
        }
    }
}

fn parse_origin(text: &str) -> Result<Origin, Failure> {
    let parse = |(producer, number): (&str, &str)| {
        let number = number.parse().ok().filter(|number| *number > 0)?;
        Some(Origin { producer: ProducerId::new(producer.parse().ok()?), number })
    };
    let advice = "Idempotency-Key must be a producer id and a number from 1, such as 7:1";
    text.trim_matches('"')
        .split_once(':')
        .and_then(parse)
        .ok_or_else(|| Failure(StatusCode::BAD_REQUEST, advice.into()))
}

pub(crate) fn parse_token(text: &str) -> Result<Token, Failure> {
    text.parse().map_err(|_| {
        Failure(StatusCode::BAD_REQUEST, "the token is malformed: pass the id of an event".into())
    })
}

fn status_of(error: &Error) -> StatusCode {
    match error {
        Error::Refused(Refusal::Name { .. }) => StatusCode::BAD_REQUEST,
        Error::Refused(Refusal::NotSubscribed { .. }) => StatusCode::NOT_FOUND,
        Error::Refused(Refusal::Expired { .. }) => StatusCode::GONE,
        Error::Refused(Refusal::Full { .. } | Refusal::TooMany { .. }) => StatusCode::TOO_MANY_REQUESTS,
        Error::Refused(Refusal::Reused { .. }) => StatusCode::UNPROCESSABLE_ENTITY,
        Error::Refused(_) => StatusCode::CONFLICT,
        Error::OutOfRange { .. } => StatusCode::PAYLOAD_TOO_LARGE,
        Error::NoSpace(_) => StatusCode::INSUFFICIENT_STORAGE,
        Error::Unavailable | Error::Unreachable { .. } | Error::Stopped { .. } | Error::Closed => {
            StatusCode::SERVICE_UNAVAILABLE
        }
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

impl FromRef<Shared> for Outbox {
    fn from_ref(shared: &Shared) -> Self {
        shared.outbox.clone()
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self(status_of(&error), error.chain())
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        (self.0, [(header::X_CONTENT_TYPE_OPTIONS, "nosniff")], self.1 + "\n").into_response()
    }
}

/// Without the last one, nginx holds events back until its buffer is full.
const STREAM_HEADERS: [(&str, &str); 3] =
    [("content-type", "text/event-stream"), ("cache-control", "no-store"), ("x-accel-buffering", "no")];
/// Makes a browser reconnect after a second.
const RETRY: &str = "retry: 1000\n\n";
/// A comment after this time keeps proxies from closing the stream, and reveals a client that is gone.
const KEEP_ALIVE: Duration = Duration::from_secs(15);
/// The time that a client gets to read up to the end of its stream.
const END_TIMEOUT: Duration = Duration::from_secs(2);
const ACK_BYTES_MAX: usize = 256;
