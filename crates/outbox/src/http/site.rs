//! Refuses the requests that a browser sends for a page of another origin.
//!
//! A form, an image or a script can send such a request without a preflight, also to a loopback address. Programs send
//! neither of the two headers that reveal it.

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{StatusCode, header};

use super::Failure;

/// Proves that no page of another origin has sent the request. Each handler that changes state needs it.
pub(crate) struct SameOrigin;

impl SameOrigin {
    pub(crate) fn check(head: &Parts) -> Result<Self, Failure> {
        let is_own = match (head.headers.get("sec-fetch-site"), head.headers.get(header::ORIGIN)) {
            // With `none`, the user has typed the address.
            (Some(site), _) => site == "same-origin" || site == "none",
            (None, Some(origin)) => origin.to_str().is_ok_and(|origin| is_target(origin, head)),
            (None, None) => true,
        };
        is_own.then_some(Self).ok_or_else(|| Failure(StatusCode::FORBIDDEN, OTHER_ORIGIN.into()))
    }
}

impl<S: Sync> FromRequestParts<S> for SameOrigin {
    type Rejection = Failure;

    async fn from_request_parts(head: &mut Parts, _: &S) -> Result<Self, Failure> {
        Self::check(head)
    }
}

/// Whether `origin` names the host and port that the request is for. HTTP/2 has them in the URI.
fn is_target(origin: &str, head: &Parts) -> bool {
    let host = head.headers.get(header::HOST).and_then(|host| host.to_str().ok());
    let target = host.or_else(|| Some(head.uri.authority()?.as_str()));
    origin
        .split_once("://")
        .zip(target)
        .is_some_and(|((_, origin), target)| origin.eq_ignore_ascii_case(target))
}

const OTHER_ORIGIN: &str = "a page of another origin may not change this outbox: to allow an origin, let your proxy or \
                            layer check it, and remove the headers Origin and Sec-Fetch-Site";
