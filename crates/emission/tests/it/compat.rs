//! Programs written against version 0.1.0 still compile and behave the same.
#![expect(deprecated, reason = "the names under test are old")]

use samestep_emission::StallPolicy::Suspend;
use samestep_emission::{
    Canonicalizer, Change, ClientId, Fingerprint, Index, LineVersion, NodeId, Notifier, NotifierOptions,
    NotifierOptionsError, Numbering, Outbox, Output, Position, Receiver, Refused, Reign, Seq, StallPolicy,
    SubscriptionId, Target, Term, Tick, Token,
};

#[test]
fn old_names_are_aliases_of_the_new_ones() {
    let options = NotifierOptions { window_entries: 0, ..NotifierOptions::default() };
    let refused: Result<Notifier, NotifierOptionsError> = Notifier::new(Term::new(1), options);
    assert_eq!(refused.map(|relay| relay.term()), Err(NotifierOptionsError { name: "window_entries" }));
    assert_eq!(Canonicalizer::new(LineVersion::V2, Numbering::Own).line_count(), 0);
    assert_eq!(Outbox::new().reign(), Reign::default());
    let stall: StallPolicy = Suspend;
    assert_eq!(stall, Suspend);
    assert_eq!(
        Refused::NoEpoch.to_string(),
        "the outbox has no epoch yet: the leader must first propose `Change::StartEpoch`"
    );
}

/// The old calls name a subscription instead of a connection: they mean its newest connection.
#[test]
fn a_server_of_version_0_1_0_sends_the_same_deliveries() {
    let topic = Fingerprint::new(7);
    let (token, stall) = (Token::new([1; 16]), Suspend);
    let mut outbox = Outbox::new();
    let changes = [
        Change::StartEpoch { term: Term::new(1), node: NodeId::new(1) },
        Change::Subscribe { client: b"c", fingerprint: topic, token, stall },
        Change::Emit { target: Target::Topic(topic), origin: None, payload: b"event" },
    ];
    for (index, change) in (1..).zip(changes) {
        outbox.apply(Index::new(index), &change).unwrap().unwrap();
    }
    let id = SubscriptionId::new(1);
    let options =
        NotifierOptions { resend_ticks_min: 10, resend_ticks_max: 10, ..NotifierOptions::default() };
    let mut notifier = Notifier::new(outbox.reign().term, options).unwrap();
    let request = Receiver::new(id, ClientId::new("c").unwrap(), Position::START).request();

    let mut sent_at = Vec::new();
    for now in 0..100 {
        match now {
            20 => assert!(notifier.handle_reconnect(&outbox, &request, Tick::new(now)).is_ok()),
            25 => notifier.handle_unsent(id, Seq::new(1), Tick::new(now)),
            50 => notifier.handle_disconnect(id),
            _ => {}
        }
        while let Some(output) = notifier.poll(&mut outbox, Tick::new(now)) {
            assert!(matches!(output, Output::Deliver(_)), "{output:?}");
            sent_at.push(now);
        }
    }
    // At once, ten ticks after the failure, and every ten ticks until the client is gone.
    assert_eq!(sent_at, [20, 35, 45]);
}
