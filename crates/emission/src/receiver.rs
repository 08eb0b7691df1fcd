//! The client's side: at-least-once delivery becomes exactly-once processing, by deduplication.

use crate::ids::client::ClientId;
use crate::ids::number::{Seq, SubscriptionId, Term};
use crate::relay::reconnect::{Answer, Position, Reconnect, Restart};
use crate::relay::token::ResumeToken;
use crate::relay::{Delivery, DeliveryKind};

/// Removes duplicates and detects gaps at the client. Each delivery gets a [`Verdict`].
///
/// Store the effects of each event and its [`ResumeToken`] atomically. After a crash,
/// [`resume`](Self::resume) from the stored token. Then each event is processed once, even if it is sent
/// several times.
///
/// 1. After connecting, send [`token`](Self::token), and pass the response to
///    [`handle_resumed`](Self::handle_resumed).
/// 2. Pass each delivery to [`handle_delivery`](Self::handle_delivery), and act on the returned [`Verdict`].
///    Confirm it with [`confirm_with_token`](Self::confirm_with_token).
/// 3. Send the acknowledgements that [`poll_ack`](Self::poll_ack) returns.
///
/// A client may instead store the bare [`Position`], and use [`new`](Self::new), [`request`](Self::request),
/// [`handle_answer`](Self::handle_answer) and [`confirm`](Self::confirm). It then cannot detect a log that was restored
/// from a backup, and after a restart it trusts a deposed leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Receiver {
    subscription: SubscriptionId,
    client: ClientId,
    position: Position,
    /// The highest term seen. A leader with a lower term is deposed.
    term: Term,
    /// The newest position acknowledged on this connection.
    acked: Seq,
    state: State,
    /// `None` if the receiver works with bare positions.
    tokens: Option<Tokens>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Tokens {
    /// The token of `position`.
    current: ResumeToken,
    /// The token of the last answer. [`Receiver::restart`] continues from it.
    answered: ResumeToken,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// Not connected, or the client must connect again.
    Waiting,
    /// The next delivery is an event.
    Streaming,
    /// The next delivery is a snapshot.
    Restarting,
    /// The client must call [`Receiver::restart`] to continue at `next`, or connect again.
    Stopped { next: Seq, restart: Restart },
    /// There is no such subscription.
    Gone,
}

/// The action that the client must take for a delivery. This enum is exhaustive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Process the event. Atomically store its effects and its token or [`Position`], and then confirm the
    /// delivery.
    Process,
    /// Replace the client's state with the snapshot. Atomically store this state and the snapshot's token or
    /// [`Position`], and then confirm the delivery.
    Replace,
    /// The event was processed before. Ignore it.
    Duplicate,
    /// The delivery comes from a deposed leader. Ignore it.
    Fenced,
    /// The delivery is not the next one after the last processed event, so deliveries were lost. Reconnect.
    Gap,
    /// The delivery is for another subscription. Ignore it.
    Foreign,
    /// The delivery arrived before the response to the reconnect request, or before a call of
    /// [`Receiver::restart`] that the response requires. Ignore the delivery: the leader will send it again.
    Unexpected,
}

/// How a client continues after the response to its [`Reconnect`] request. This enum is exhaustive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resumption {
    /// No event is missing. The deliveries continue after the last processed event.
    Continue,
    /// Some events were removed, but a snapshot covers them. The snapshot is the first delivery, and later
    /// events follow.
    Replace,
    /// Events were removed, and no snapshot covers them. Reconnect later, when there may be a snapshot, or
    /// accept the loss with [`Receiver::restart`].
    Lost {
        /// Position of the first removed event.
        first: Seq,
        /// Position of the first event that is available.
        next: Seq,
    },
    /// The client has processed events that are not in this log. Undo their effects, then call [`Receiver::restart`].
    Diverged {
        /// Position of the first delivery: a snapshot, or the first available event.
        next: Seq,
    },
    /// The subscription does not exist, or belongs to another client. Subscribe to the topic again.
    Gone,
    /// The response does not match the request of this receiver, or comes from a deposed leader. Reconnect.
    Mismatch,
}

impl Receiver {
    /// Creates the receiver of a client that has processed everything up to `position`. For a new subscription, this is
    /// [`Position::START`].
    pub fn new(subscription: SubscriptionId, client: ClientId, position: Position) -> Self {
        let (term, acked) = (Term::default(), Seq::default());
        Self { subscription, client, position, term, acked, state: State::Waiting, tokens: None }
    }

    /// Creates the receiver of a client that stored `token`. A new client starts with [`ResumeToken::new`].
    pub fn resume(client: ClientId, token: ResumeToken) -> Self {
        let tokens = Some(Tokens { current: token, answered: token });
        Self { term: token.term, tokens, ..Self::new(token.subscription, client, token.position) }
    }

    /// The token of the newest processed event, with the newest term. Send it after connecting. `None` if the
    /// receiver uses only bare positions.
    pub fn token(&self) -> Option<ResumeToken> {
        self.tokens.map(|tokens| ResumeToken { term: self.term, ..tokens.current })
    }

    /// Handles the result of [`Relay::handle_resume`](crate::Relay::handle_resume) for [`Self::token`].
    ///
    /// The relay already checked the term. If the response carries a lower term, the relay's log was restored
    /// from a backup, and the receiver adopts that term. So pass only the response that arrives on the
    /// current connection.
    pub fn handle_resumed(&mut self, answer: Answer, token: ResumeToken) -> Resumption {
        let Some(Tokens { current, .. }) = self.tokens.filter(|_| token.subscription == self.subscription)
        else {
            self.handle_disconnect();
            return Resumption::Mismatch;
        };
        self.term = token.term;
        let resumption = self.handle_answer(answer, token.term);
        // A token without a history gets one here.
        let current = if resumption == Resumption::Continue { token } else { current };
        self.tokens = Some(Tokens { current, answered: token });
        resumption
    }

    /// Handles the response to [`Self::request`]. `term` is the term of the leader that responded.
    pub fn handle_answer(&mut self, answer: Answer, term: Term) -> Resumption {
        if term < self.term {
            return Resumption::Mismatch;
        }
        self.term = term;
        // Acknowledgements of the old connection may be lost.
        self.acked = Seq::default();
        let processed = self.position.seq;
        let (state, resumption) = match answer {
            Answer::Ok { next } if next.get() == processed.get() + 1 => {
                (State::Streaming, Resumption::Continue)
            }
            Answer::Stale { next, restart: Restart::Snapshot } if next > processed => {
                (State::Restarting, Resumption::Replace)
            }
            Answer::Stale { next, restart } if next.get() > processed.get() + 1 => {
                (State::Stopped { next, restart }, Resumption::Lost { first: processed.next(), next })
            }
            Answer::Invalid { next, restart } => {
                (State::Stopped { next, restart }, Resumption::Diverged { next })
            }
            Answer::NotFound => (State::Gone, Resumption::Gone),
            Answer::Ok { .. } | Answer::Stale { .. } => (State::Waiting, Resumption::Mismatch),
        };
        self.state = state;
        resumption
    }

    /// Decides what to do with a delivery. [`Self::position`] stays the same until [`Self::confirm`].
    ///
    /// ```
    /// # use samestep_emission::*;
    /// # let (mut outbox, mut relay) = (Outbox::new(), Relay::new(Term::new(1), RelayOptions::default())?);
    /// # for (index, entry) in (1..).zip(relay.start_epoch(&outbox, NodeId::new(1))) { outbox.apply_entry(Index::new(index), &entry)??; }
    /// # let (fingerprint, token, stall) = (Fingerprint::new(7), Token::new([1; 16]), OverflowPolicy::Suspend);
    /// # outbox.try_apply(Index::new(3), &Change::Subscribe { client: b"ada", fingerprint, token, stall })?;
    /// # outbox.try_apply(Index::new(4), &Change::Emit { target: Target::Topic(fingerprint), origin: None, payload: b"42" })?;
    /// # let (client, id, now) = (ClientId::new("ada")?, SubscriptionId::new(1), Tick::new(0));
    /// # let stored = ResumeToken::new(id, fingerprint, Position::START);
    /// # let (answer, token) = relay.handle_resume(&outbox, &client, stored, Leadership::Confirmed, now)?;
    /// # let Some(Output::DeliverWithToken { delivery, token: next }) = relay.poll(&mut outbox, now) else { panic!() };
    /// let mut receiver = Receiver::resume(client, stored);
    /// assert_eq!(receiver.handle_resumed(answer, token), Resumption::Continue);
    /// assert_eq!(receiver.handle_delivery(&delivery), Verdict::Process);
    /// receiver.confirm_with_token(&delivery, next); // once its effects are stored
    /// assert_ne!(receiver.handle_delivery(&delivery), Verdict::Process);
    /// # Ok::<_, Box<dyn std::error::Error>>(())
    /// ```
    pub fn handle_delivery(&mut self, delivery: &Delivery<'_>) -> Verdict {
        if delivery.subscription != self.subscription {
            return Verdict::Foreign;
        }
        if delivery.term < self.term {
            return Verdict::Fenced;
        }
        match self.state {
            State::Streaming | State::Restarting => {}
            State::Waiting | State::Stopped { .. } | State::Gone => return Verdict::Unexpected,
        }
        self.term = delivery.term;
        if delivery.seq <= self.position.seq {
            // It was sent again, so the acknowledgement was lost.
            self.acked = Seq::default();
            return Verdict::Duplicate;
        }
        match delivery.kind {
            DeliveryKind::Snapshot => Verdict::Replace,
            DeliveryKind::Event
                if self.state == State::Streaming
                    && delivery.seq == self.position.seq.next()
                    && self.position.may_precede(delivery.epoch) =>
            {
                Verdict::Process
            }
            DeliveryKind::Event => {
                self.state = State::Waiting;
                Verdict::Gap
            }
        }
    }

    /// Records that `delivery` was processed, and that its effects and its [`Position`] were stored.
    ///
    /// # Panics
    ///
    /// If the verdict on `delivery` was neither [`Verdict::Process`] nor [`Verdict::Replace`]. Without this
    /// check, an event could be lost. Also if the receiver uses tokens: call [`Self::confirm_with_token`].
    pub fn confirm(&mut self, delivery: &Delivery<'_>) {
        assert!(self.tokens.is_none(), "a receiver with a resume token needs `Receiver::confirm_with_token`");
        self.advance(delivery);
    }

    /// Records that `delivery` was processed, and that its effects and its `token` were stored.
    ///
    /// # Panics
    ///
    /// If the verdict on `delivery` was neither [`Verdict::Process`] nor [`Verdict::Replace`], or if `token` belongs to
    /// another delivery.
    pub fn confirm_with_token(&mut self, delivery: &Delivery<'_>, token: ResumeToken) {
        let position = Position { epoch: delivery.epoch, seq: delivery.seq };
        assert!(
            (token.subscription, token.position) == (delivery.subscription, position),
            "`Receiver::confirm_with_token` needs the token that came with the delivery"
        );
        self.advance(delivery);
        self.tokens = Some(Tokens { current: token, answered: token });
    }

    fn advance(&mut self, delivery: &Delivery<'_>) {
        let verdict = self.clone().handle_delivery(delivery);
        assert!(
            matches!(verdict, Verdict::Process | Verdict::Replace),
            "`Receiver::confirm` needs a delivery with the verdict `Process` or `Replace`, not `{verdict:?}`"
        );
        self.position = Position { epoch: delivery.epoch, seq: delivery.seq };
        self.state = State::Streaming;
    }

    /// After [`Resumption::Lost`] or [`Resumption::Diverged`], continues from the position in the response.
    /// In any other state, this method does nothing.
    ///
    /// After `Lost`, this call accepts the loss. After `Diverged`, first undo the effects of the events that are not in
    /// the log. Store [`Self::token`] or [`Self::position`] after the call.
    pub fn restart(&mut self) {
        let State::Stopped { next, restart } = self.state else { return };
        let before = Seq::new(next.get().saturating_sub(1));
        (self.position, self.state) = match restart {
            Restart::Snapshot => (Position::START, State::Restarting),
            Restart::Beginning => (Position::START, State::Streaming),
            Restart::Wanted { epoch } => (Position { epoch, seq: before }, State::Streaming),
        };
        if let Some(tokens) = &mut self.tokens {
            tokens.current = tokens.answered;
        }
    }

    /// Handles the loss of the connection. Connect again and send [`Self::request`].
    pub fn handle_disconnect(&mut self) {
        if self.state != State::Gone {
            self.state = State::Waiting;
        }
    }

    /// Returns the position of the newest processed event if the client must acknowledge it now, and `None` otherwise.
    ///
    /// Each position is returned once per connection. If the leader sends a processed event again, the acknowledgement
    /// was lost, and the position is returned again.
    #[must_use]
    pub fn poll_ack(&mut self) -> Option<Seq> {
        if self.state != State::Streaming || self.position.seq <= self.acked {
            return None;
        }
        self.acked = self.position.seq;
        Some(self.acked)
    }

    /// The request to send after connecting.
    pub fn request(&self) -> Reconnect {
        Reconnect { subscription: self.subscription, client: self.client.clone(), position: self.position }
    }

    /// The position of the newest processed event.
    pub fn position(&self) -> Position {
        self.position
    }

    /// Whether the client must send [`Self::token`] or [`Self::request`] before it can get events.
    pub fn needs_reconnect(&self) -> bool {
        self.state == State::Waiting
    }
}
