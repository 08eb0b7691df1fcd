//! Passes each request of the server to its handler.

use std::convert::Infallible;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::response::{IntoResponse, Response};
use hyper::body::Incoming;
use hyper::http::request::Parts;
use hyper::service::{Service, service_fn};
use hyper::{Method, Request, StatusCode, header};
use hyper_util::service::TowerToHyperService;
use samestep_emission::backlog::check_name;

use super::admin;
use crate::Outbox;
use crate::http::{Content, Gauges, Hangup, Shared};

#[derive(Clone)]
pub(super) struct Routes(Arc<(Shared, TowerToHyperService<Router>, SocketAddr)>);

impl Routes {
    pub(super) fn new(
        outbox: &Outbox,
        token: Option<&str>,
        streams_max: usize,
        gauges: Gauges,
        address: SocketAddr,
    ) -> Self {
        let shared = Shared::new(outbox, streams_max, gauges);
        let router = admin::router(outbox, shared.clone().router(), token);
        Self(Arc::new((shared, TowerToHyperService::new(router), address)))
    }

    /// The service for one connection.
    pub(super) fn service(
        &self,
        hangup: Hangup,
    ) -> impl Service<Request<Incoming>, Response = Response, Error = Infallible, Future: Send> + use<> {
        let routes = self.clone();
        service_fn(move |request| routes.clone().answer(request, hangup.clone()))
    }

    /// A publish bypasses the router, which would cost more than the rest of the call.
    async fn answer(self, request: Request<Incoming>, hangup: Hangup) -> Result<Response, Infallible> {
        let (shared, router, address) = &*self.0;
        let (mut head, body) = request.into_parts();
        if address.ip().is_loopback() && is_rebound(&head, address.port()) {
            return Ok((StatusCode::FORBIDDEN, REBOUND).into_response());
        }
        if let Some((topic, content)) = parse_publish(head.uri.path()).filter(|_| head.method == Method::POST)
        {
            return Ok(shared.publish(topic, content, &head, Body::new(body)).await.into_response());
        }
        head.extensions.insert(hangup);
        Box::pin(router.call(Request::from_parts(head, body))).await
    }
}

/// Returns `None` for a topic that needs decoding, or that is invalid.
fn parse_publish(path: &str) -> Option<(&str, Content)> {
    let rest = path.strip_prefix("/topics/")?;
    let (topic, content) =
        rest.strip_suffix("/batch").map_or((rest, Content::Event), |it| (it, Content::Batch));
    check_name(topic).ok().map(|()| (topic, content))
}

/// Whether a request has reached this loopback `port` under a name of the DNS. The owner of a name can point it at the
/// loopback address, and a browser then takes this server for a part of the owner's site. A proxy has another port.
fn is_rebound(head: &Parts, port: u16) -> bool {
    let host = head.headers.get(header::HOST).and_then(|host| host.to_str().ok()?.rsplit_once(':'));
    host.is_some_and(|(name, named_port)| {
        let is_local = name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
            || name.rsplit('.').next().is_some_and(|last| last.eq_ignore_ascii_case("localhost"));
        named_port.parse() == Ok(port) && !is_local
    })
}

const REBOUND: &str =
    "this server listens on a loopback address: use that address or `localhost` in the URL\n";
