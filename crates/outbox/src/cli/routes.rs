//! Passes each request of the server to its handler.

use std::convert::Infallible;
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::response::{IntoResponse, Response};
use hyper::body::Incoming;
use hyper::service::{Service, service_fn};
use hyper::{Method, Request};
use hyper_util::service::TowerToHyperService;
use samestep_emission::backlog::check_name;

use super::admin;
use crate::Outbox;
use crate::http::{Content, Gauges, Shared};

#[derive(Clone)]
pub(super) struct Routes(Arc<(Shared, TowerToHyperService<Router>)>);

impl Routes {
    pub(super) fn new(outbox: &Outbox, token: Option<&str>, streams_max: usize, gauges: Gauges) -> Self {
        let shared = Shared::new(outbox, streams_max, gauges);
        let router = admin::router(outbox, shared.clone().router(), token);
        Self(Arc::new((shared, TowerToHyperService::new(router))))
    }

    /// The service for one connection.
    pub(super) fn service(
        &self,
    ) -> impl Service<Request<Incoming>, Response = Response, Error = Infallible, Future: Send> + use<> {
        let routes = self.clone();
        service_fn(move |request| routes.clone().answer(request))
    }

    /// A publish bypasses the router, which would cost more than the rest of the call.
    async fn answer(self, request: Request<Incoming>) -> Result<Response, Infallible> {
        let (shared, router) = &*self.0;
        let (head, body) = request.into_parts();
        match parse_publish(head.uri.path()).filter(|_| head.method == Method::POST) {
            Some((topic, content)) => {
                Ok(shared.publish(topic, content, &head, Body::new(body)).await.into_response())
            }
            None => Box::pin(router.call(Request::from_parts(head, body))).await,
        }
    }
}

/// Returns `None` for a topic that needs decoding, or that is invalid.
fn parse_publish(path: &str) -> Option<(&str, Content)> {
    let rest = path.strip_prefix("/topics/")?;
    let (topic, content) =
        rest.strip_suffix("/batch").map_or((rest, Content::Event), |it| (it, Content::Batch));
    check_name(topic).ok().map(|()| (topic, content))
}
