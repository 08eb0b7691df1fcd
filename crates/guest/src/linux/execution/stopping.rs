//! The events that interrupt the wait of a program: signals, the request to stop, and the end of the grace period.

use std::future::{pending, poll_fn};
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use samestep_provider_traits::{Providers, TimeProvider};

use super::registration::Registration;
use crate::linux::wire::Answer;
use crate::settings::Stop;

pub(super) struct Stopping {
    request: Option<Stop>,
    grace: Duration,
    /// Monotonic time at which the program is killed. Set when the signal was sent.
    until: Option<Duration>,
}

pub(super) enum Raced {
    Answer(Answer),
    Stop,
    Kill,
    /// The test sent this signal.
    Signal(u8),
    /// The program needs a signal, and the test can send none.
    Deadlock,
}

impl Stopping {
    pub(super) fn new(request: Option<Stop>, grace: Duration) -> Self {
        Self { request, grace, until: None }
    }

    pub(super) fn has_begun(&self) -> bool {
        self.until.is_some()
    }

    /// Waits for the answer, a signal, the request to stop, or the end of the grace period. If `is_stalled`, also waits
    /// until the test can send no more signals.
    pub(super) async fn race<P: Providers>(
        &mut self,
        providers: &P,
        registration: &Registration,
        is_stalled: bool,
        answer: impl Future<Output = Answer>,
    ) -> Raced {
        let until = self.until;
        let mut answer = pin!(answer);
        let mut end = pin!(async {
            match until {
                Some(until) => providers.time().sleep_until(until).await,
                None => pending().await,
            }
        });
        let raced = poll_fn(|cx| {
            if self.request.as_mut().is_some_and(|request| request.as_mut().poll(cx).is_ready()) {
                return Poll::Ready(Raced::Stop);
            }
            match registration.poll_signal(cx) {
                Poll::Ready(Some(signal)) => return Poll::Ready(Raced::Signal(signal)),
                Poll::Ready(None) if is_stalled => return Poll::Ready(Raced::Deadlock),
                Poll::Ready(None) | Poll::Pending => {}
            }
            if let Poll::Ready(answer) = answer.as_mut().poll(cx) {
                return Poll::Ready(Raced::Answer(answer));
            }
            end.as_mut().poll(cx).map(|()| Raced::Kill)
        });
        let raced = raced.await;
        if matches!(raced, Raced::Stop) {
            self.request = None;
            self.until = Some(providers.time().now().saturating_add(self.grace));
        }
        raced
    }
}
