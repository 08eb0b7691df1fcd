//! Notices when a handler drops its tunnel over HTTP/2.
//!
//! hyper's task for the tunnel does not notice that while its last messages wait for the client's window. So the handler
//! gets a wrapper. Only a connection of hyper can make an `Upgraded` from it, so the wrapper first acts as the client of
//! an HTTP/1 upgrade.

use std::cell::Cell;
use std::convert::Infallible;
use std::future::{Future, ready};
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker, ready};

use hyper::rt::{Read, ReadBufCursor, Write};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::upgrade::{self, OnUpgrade, Upgraded};
use hyper::{Request, Response, StatusCode};
use tokio::sync::oneshot;

/// Passes the tunnel to the handler, and completes when the handler has dropped it.
pub(super) type Handover = Pin<Box<dyn Future<Output = ()>>>;

struct Wrapper {
    /// The part of the HTTP/1 request that hyper has not read.
    request: &'static [u8],
    upgrade: OnUpgrade,
    /// Exists from the HTTP/1 response on.
    tunnel: Option<Upgraded>,
    _alive: oneshot::Sender<()>,
}

/// Replaces the upgrade of `request`, which is a `CONNECT` over HTTP/2.
pub(super) fn intercept<B>(request: &mut Request<B>) -> Handover {
    let (alive, dropped) = oneshot::channel();
    let wrapper =
        Wrapper { request: REQUEST, upgrade: upgrade::on(&mut *request), tunnel: None, _alive: alive };
    let replacement = Rc::new(Cell::new(None));
    let slot = Rc::clone(&replacement);
    let service = service_fn(move |request| {
        slot.set(Some(upgrade::on(request)));
        let mut response = Response::new(String::new());
        *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
        ready(Ok::<_, Infallible>(response))
    });
    let connection = http1::Builder::new().auto_date_header(false).serve_connection(wrapper, service);
    let mut handover = Box::pin(async move {
        let _reported_to_the_handler = connection.with_upgrades().await;
        let _ = dropped.await;
    });
    let polled = handover.as_mut().poll(&mut Context::from_waker(Waker::noop()));
    assert!(polled.is_pending(), "the response must wait for the tunnel");
    request.extensions_mut().insert(replacement.take().expect("hyper must have read the request"));
    handover
}

impl Read for Wrapper {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        mut buf: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        if let Some(tunnel) = &mut self.tunnel {
            return Pin::new(tunnel).poll_read(cx, buf);
        }
        let count = buf.remaining().min(self.request.len());
        buf.put_slice(self.request.split_off(..count).unwrap_or_default());
        // The write of the response wakes the task.
        if count == 0 { Poll::Pending } else { Poll::Ready(Ok(())) }
    }
}

impl Write for Wrapper {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if let Some(tunnel) = &mut self.tunnel {
            return Pin::new(tunnel).poll_write(cx, bytes);
        }
        assert!(bytes.ends_with(b"\r\n\r\n"), "hyper must write the response in one piece");
        self.tunnel = Some(ready!(Pin::new(&mut self.upgrade).poll(cx)).map_err(io::Error::other)?);
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.tunnel.as_mut().map_or(Poll::Ready(Ok(())), |tunnel| Pin::new(tunnel).poll_flush(cx))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.tunnel.as_mut().map_or(Poll::Ready(Ok(())), |tunnel| Pin::new(tunnel).poll_shutdown(cx))
    }
}

const REQUEST: &[u8] = b"GET / HTTP/1.1\r\nUpgrade: tunnel\r\n\r\n";
