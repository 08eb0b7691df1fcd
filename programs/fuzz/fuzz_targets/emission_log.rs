//! Applies arbitrary bytes as log entries to an outbox, restores it from its snapshot, and delivers its events.
//! Nothing panics, each record has exactly one encoding, and all totals are right.
#![no_main]

use libfuzzer_sys::fuzz_target;
use samestep_emission::{ApplyError, Change, Index, Outbox, Position, Receiver, Relay, RelayOptions, Tick};

fuzz_target!(|data: &[u8]| {
    let mut outbox = Outbox::new();
    let mut rest = data;
    let mut index = 0;
    // The byte before each entry gives its length. An empty entry becomes the upgrade record.
    while let Some((&len, behind)) = rest.split_first() {
        let (entry, behind) = behind.split_at(usize::from(len).min(behind.len()));
        rest = behind;
        index += 1;
        let upgrade = Outbox::upgrade_record();
        let entry = if entry.is_empty() { &upgrade } else { entry };
        if let Ok(change) = Change::decode(entry) {
            let mut again = Vec::new();
            change.encode(&mut again).expect("what was decoded can be encoded");
            assert_eq!(again, entry);
        }
        if let Err(error) = outbox.apply_entry(Index::new(index), entry) {
            assert!(outbox.is_upgraded() && matches!(error, ApplyError::Unsupported { .. }), "{error}");
            outbox.skip(Index::new(index)).expect("the entry is the next one");
        }
    }
    let bytes = outbox.snapshot();
    let restored = Outbox::restore(&bytes).expect("a snapshot can be restored");
    assert_eq!(restored.snapshot(), bytes);
    assert_eq!(restored.pending_bytes(), outbox.pending_bytes());
    assert_eq!(restored.pending_entries(), outbox.pending_entries());

    let mut notifier =
        Relay::new(outbox.leader_epoch().term, RelayOptions::default()).expect("they are in range");
    let clients: Vec<_> = outbox.subscriptions().map(|(id, found)| (id, found.client().clone())).collect();
    for (id, client) in clients {
        let receiver = Receiver::new(id, client, Position::START);
        let _answer =
            notifier.handle_reconnect(&outbox, &receiver.request(), Tick::new(0)).expect("it leads");
    }
    let pending = outbox.pending_entries() + outbox.subscriptions().len() as u64;
    let mut outputs = 0;
    while notifier.poll(&mut outbox, Tick::new(1)).is_some() {
        outputs += 1;
        assert!(outputs <= pending, "more is handed out than waits");
    }
});
