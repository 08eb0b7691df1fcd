//! Bodies that report their state to the [`Activity`] of their connection.

use std::io::IoSlice;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use hyper::body::{Body, Buf, Bytes, Frame, Incoming, SizeHint};

use super::FRAME_BYTES;
use super::activity::{Activity, Guard, State};

/// The body of a request to [`ServeOptions::serve`](crate::ServeOptions::serve). An axum `Router` accepts it.
#[derive(Debug)]
pub struct RequestBody {
    pub(super) incoming: Incoming,
    activity: Arc<Activity>,
    /// Either [`State::Receiving`] or [`State::Unread`], until the body has ended.
    state: Option<Guard>,
}

pub(super) struct ResponseBody<B: Body> {
    body: Pin<Box<B>>,
    /// The end of a long part. While hyper waits for room for it, the stream's task runs and can time out.
    tail: Option<Box<B::Data>>,
    in_flight: Guard,
    working: Option<Guard>,
}

/// A part of a response. HTTP/2 drops a body while its last part is still in a queue.
pub(super) struct Part<D> {
    data: Data<D>,
    in_flight: Guard,
}

enum Data<D> {
    Original(D),
    /// The bytes before a [`ResponseBody::tail`].
    Head(Bytes),
}

impl RequestBody {
    pub(super) fn new(incoming: Incoming, activity: Arc<Activity>) -> Self {
        let state = (!incoming.is_end_stream()).then(|| activity.enter(State::Unread));
        Self { incoming, activity, state }
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let this = self.get_mut();
        let polled = Pin::new(&mut this.incoming).poll_frame(cx);
        match &polled {
            Poll::Pending if this.state.as_ref().is_some_and(|guard| guard.state() == State::Receiving) => {}
            Poll::Pending => this.state = Some(this.activity.enter(State::Receiving)),
            Poll::Ready(Some(Ok(frame))) => {
                this.activity.note_request_bytes(frame.data_ref().map_or(0, Bytes::len));
                this.state = (!this.incoming.is_end_stream()).then(|| this.activity.enter(State::Unread));
            }
            Poll::Ready(_) => this.state = None,
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.incoming.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.incoming.size_hint()
    }
}

impl<B: Body> ResponseBody<B> {
    pub(super) fn new(body: B, in_flight: Guard) -> Self {
        Self { body: Box::pin(body), tail: None, in_flight, working: None }
    }

    fn part(&mut self, mut data: B::Data) -> Part<B::Data> {
        let activity = self.in_flight.activity();
        let data = if activity.is_stream() && data.remaining() > 2 * FRAME_BYTES {
            let head = data.copy_to_bytes(data.remaining() - FRAME_BYTES);
            self.tail = Some(Box::new(data));
            Data::Head(head)
        } else {
            Data::Original(data)
        };
        Part { data, in_flight: activity.enter(State::InFlight) }
    }
}

impl<B: Body> Body for ResponseBody<B> {
    type Data = Part<B::Data>;
    type Error = B::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Self::Data>, Self::Error>>> {
        let this = self.get_mut();
        let polled = match this.tail.take() {
            Some(tail) => Poll::Ready(Some(Ok(Frame::data(*tail)))),
            None => this.body.as_mut().poll_frame(cx),
        };
        if polled.is_pending() {
            this.working.get_or_insert_with(|| this.in_flight.activity().enter(State::Working));
        } else {
            this.working = None;
        }
        polled.map_ok(|frame| frame.map_data(|data| this.part(data)))
    }

    fn is_end_stream(&self) -> bool {
        self.tail.is_none() && self.body.is_end_stream()
    }

    /// hyper asks before the first frame.
    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl<D: Buf> Part<D> {
    fn bytes(&self) -> &dyn Buf {
        match &self.data {
            Data::Original(data) => data,
            Data::Head(head) => head,
        }
    }
}

impl<D: Buf> Buf for Part<D> {
    fn remaining(&self) -> usize {
        self.bytes().remaining()
    }

    fn chunk(&self) -> &[u8] {
        self.bytes().chunk()
    }

    fn chunks_vectored<'a>(&'a self, slices: &mut [IoSlice<'a>]) -> usize {
        self.bytes().chunks_vectored(slices)
    }

    fn advance(&mut self, count: usize) {
        match &mut self.data {
            Data::Original(data) => data.advance(count),
            Data::Head(head) => head.advance(count),
        }
        self.in_flight.activity().note_response_bytes(count);
    }
}
