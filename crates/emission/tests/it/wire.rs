//! The bytes of deliveries and answers.

use samestep_emission::{
    Answer, Delivery, DeliveryKind, Epoch, Fingerprint, Restart, Seq, SubscriptionId, Term,
};

/// Checks that `decodes` accepts `bytes`, but no part of them, no longer bytes and no later version.
fn assert_exact(bytes: &[u8], decodes: impl Fn(&[u8]) -> bool) {
    assert!(decodes(bytes) && (0..bytes.len()).all(|len| !decodes(&bytes[..len])));
    assert!(!decodes(&[bytes, &[0]].concat()) && !decodes(&[&[2], &bytes[1..]].concat()));
}

#[test]
fn a_delivery_has_the_documented_bytes() {
    for (kind, number) in [(DeliveryKind::Event, 0), (DeliveryKind::Snapshot, 1)] {
        let (subscription, term, epoch, seq) =
            (SubscriptionId::new(300), Term::new(7), Epoch::new(2), Seq::new(5));
        let delivery = Delivery {
            subscription,
            fingerprint: Fingerprint::new(9),
            term,
            epoch,
            seq,
            kind,
            payload: b"ab",
        };
        let mut bytes = Vec::new();
        delivery.encode(&mut bytes);
        assert_eq!(bytes, [1, number, 0xac, 2, 7, 2, 5, 9, 0, 0, 0, 0, 0, 0, 0, 2, b'a', b'b']);
        assert_eq!(Delivery::decode(&bytes), Ok(delivery));
        assert_exact(&bytes, |bytes| Delivery::decode(bytes).is_ok());
    }
}

#[test]
fn each_answer_has_the_documented_bytes() {
    let next = Seq::new(5);
    for (answer, expected) in [
        (Answer::NotFound, &[1, 0][..]),
        (Answer::Ok { next }, &[1, 1, 5]),
        (Answer::Stale { next, restart: Restart::Snapshot }, &[1, 2, 5, 0]),
        (Answer::Stale { next, restart: Restart::Wanted { epoch: Epoch::new(3) } }, &[1, 2, 5, 2, 3]),
        (Answer::Invalid { next, restart: Restart::Beginning }, &[1, 3, 5, 1]),
    ] {
        let mut bytes = Vec::new();
        answer.encode(&mut bytes);
        assert_eq!((&bytes[..], Answer::decode(&bytes)), (expected, Ok(answer)));
        assert_exact(&bytes, |bytes| Answer::decode(bytes).is_ok());
    }
}
