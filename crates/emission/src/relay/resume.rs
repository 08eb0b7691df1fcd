//! Answers clients that connect with a resume token.

use super::reconnect::{Answer, Position, Reconnect, Restart, restart};
use super::{NotLeading, Relay};
use crate::ids::client::ClientId;
use crate::ids::number::{Seq, Term, Tick};
use crate::outbox::Outbox;
use crate::outbox::history::History;
use crate::outbox::subscription::Subscription;
use crate::relay::token::ResumeToken;

/// Whether the caller of [`Relay::handle_resume`] knows that no later leader exists. This enum is exhaustive.
///
/// If a token's term is higher than the relay's, either the relay was deposed or its log was restored from a
/// backup. The log alone cannot always distinguish these cases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Leadership {
    /// A later leader may exist. Use it in a cluster.
    Assumed,
    /// No later leader exists: this is the only node, or a quorum confirmed its leadership after the request
    /// arrived.
    Confirmed,
}

/// The reason why [`Relay::handle_resume`] returned no response. The client is not connected, and its token
/// stays valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ResumeError {
    /// This node is not the leader. Send the request to the leader.
    #[error(transparent)]
    NotLeading(#[from] NotLeading),
    /// The client's token comes from a later leader. Send the request to that leader. If a quorum confirms
    /// this node, for example through Raft's read index, its log was restored from a backup: call again with
    /// [`Leadership::Confirmed`].
    #[error(
        "the client has seen term {seen}, but this node has term {own}: it is deposed, or was restored from a \
         backup; ask the leader, or confirm that this node leads"
    )]
    Behind {
        /// The term of this node's relay.
        own: Term,
        /// The term in the client's token.
        seen: Term,
    },
    /// The log contains no upgrade record, so the outbox tracks no history hash.
    #[error("resume tokens need the upgrade of the log: propose `Outbox::upgrade_record()` first")]
    NeedsUpgrade,
}

impl Relay {
    /// Handles the request of `client`, which connects with its stored token. Send the response and the
    /// returned token to the client, for [`Receiver::handle_resumed`](crate::Receiver::handle_resumed).
    ///
    /// The response follows the table of [`Outbox::reconnect`], with two more checks. It is
    /// [`Answer::NotFound`] if the subscription's topic differs from the token's. It is [`Answer::Invalid`]
    /// if the log's history at the token's position differs from the token's.
    ///
    /// Unless the response is `NotFound`, the client is [connected](Self::connection). [`Self::poll`] then
    /// returns its events as [`Output::DeliverWithToken`](crate::Output::DeliverWithToken). Close the
    /// subscription's previous connection.
    ///
    /// ```
    /// # use samestep_emission::*;
    /// # let (mut outbox, mut relay) = (Outbox::new(), Relay::new(Term::new(1), RelayOptions::default())?);
    /// # for (index, entry) in (1..).zip(relay.start_epoch(&outbox, NodeId::new(1))) { outbox.apply_entry(Index::new(index), &entry)??; }
    /// # let (fingerprint, token, stall) = (Fingerprint::new(7), Token::new([1; 16]), OverflowPolicy::Suspend);
    /// # outbox.try_apply(Index::new(3), &Change::Subscribe { client: b"ada", fingerprint, token, stall })?;
    /// # outbox.try_apply(Index::new(4), &Change::Emit { target: Target::Topic(fingerprint), origin: None, payload: b"42" })?;
    /// # let (client, id, now) = (ClientId::new("ada")?, SubscriptionId::new(1), Tick::new(0));
    /// let stored = ResumeToken::new(id, fingerprint, Position::START); // from the client
    /// let (answer, _token) = relay.handle_resume(&outbox, &client, stored, Leadership::Confirmed, now)?;
    /// assert_eq!(answer, Answer::Ok { next: Seq::new(1) });
    /// # Ok::<_, Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`ResumeError`] if this node's response could be stale, or if the log contains no upgrade record.
    pub fn handle_resume(
        &mut self,
        outbox: &Outbox,
        client: &ClientId,
        token: ResumeToken,
        leadership: Leadership,
        now: Tick,
    ) -> Result<(Answer, ResumeToken), ResumeError> {
        self.check_leads(outbox)?;
        if !outbox.is_upgraded() {
            return Err(ResumeError::NeedsUpgrade);
        }
        let ResumeToken { subscription: id, fingerprint, position, .. } = token;
        let found = outbox.subscription(id);
        let found = found.filter(|found| found.client() == client && found.fingerprint() == fingerprint);
        let history = found.and_then(|found| found.history_at(position.seq));
        // A deposed leader has a prefix of the true log. So it may lack the event, but never has a different one.
        let has_forked = token.history != History::UNKNOWN && history.is_some_and(|own| own != token.history);
        if token.term > self.term && leadership == Leadership::Assumed && !has_forked {
            return Err(ResumeError::Behind { own: self.term, seen: token.term });
        }
        let answer = match found {
            None => Answer::NotFound,
            Some(found) if has_forked => {
                let (next, restart) = restart(found);
                Answer::Invalid { next, restart }
            }
            Some(_) => outbox.reconnect(&Reconnect { subscription: id, client: client.clone(), position }),
        };
        self.connect(outbox, id, answer, true, now);
        let start = found.map(|found| start_of(answer, found));
        let (position, history) = start.unwrap_or((position, token.history));
        Ok((answer, ResumeToken { term: self.term, position, history, ..token }))
    }
}

/// The position of a client that has followed `answer` and awaits its first delivery, and the history there.
fn start_of(answer: Answer, subscription: &Subscription) -> (Position, History) {
    let seq = match answer {
        Answer::Stale { restart: Restart::Snapshot, .. }
        | Answer::Invalid { restart: Restart::Snapshot, .. }
        | Answer::NotFound => return (Position::START, History::UNKNOWN),
        Answer::Ok { next } | Answer::Stale { next, .. } | Answer::Invalid { next, .. } => {
            Seq::new(next.get() - 1)
        }
    };
    let epoch = subscription.epoch_at(seq).unwrap_or_default();
    (Position { epoch, seq }, subscription.history_at(seq).unwrap_or_default())
}
