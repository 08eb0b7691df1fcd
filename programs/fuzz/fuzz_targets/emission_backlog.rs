//! Restores a backlog from arbitrary bytes with a valid checksum, and then replays arbitrary records and makes calls.
//! Nothing panics, the state survives its snapshot, and a replica that replays the calls' records has the same state.
#![no_main]

use libfuzzer_sys::arbitrary::{Result, Unstructured};
use libfuzzer_sys::fuzz_target;
use samestep_emission::backlog::{Backlog, Event, Token};
use samestep_emission::{Index, Origin, ProducerId};
use xxhash_rust::xxh64::xxh64;

fuzz_target!(|data: &[u8]| {
    let _input_may_end = run(&mut Unstructured::new(data));
});

fn run(input: &mut Unstructured<'_>) -> Result<()> {
    let (mut backlog, mut tokens) = (Backlog::new(), vec![Token::default()]);
    while !input.is_empty() {
        match input.int_in_range(0..=9)? {
            0 => {
                let snapshot = backlog.snapshot();
                let forged = seal(splice(&snapshot[..snapshot.len() - 8], input)?);
                backlog = Backlog::restore(&forged).unwrap_or(backlog);
            }
            1 => {
                let mut records = Vec::new();
                call(&mut backlog.clone(), &tokens, input, &mut records)?;
                let (forged, before) = (splice(&records.concat(), input)?, backlog.clone());
                tokens.extend(tokens_of(backlog.next_index(), &forged));
                if backlog.replay(&forged).is_err() {
                    assert_eq!(backlog, before, "a refused record must change nothing");
                }
            }
            2 => {
                let text = input.choose(&tokens)?.to_string();
                let digits =
                    (0..text.len() - 16).step_by(2).map(|at| u8::from_str_radix(&text[at..at + 2], 16));
                let forged = seal(splice(&digits.flatten().collect::<Vec<_>>(), input)?);
                let text: String = forged.iter().map(|byte| format!("{byte:02x}")).collect();
                if let Ok(token) = text.parse::<Token>() {
                    assert_eq!(token.to_string(), text, "a token must have one text");
                    tokens.push(token);
                }
            }
            _ => {
                let (mut replica, mut records) = (backlog.clone(), Vec::new());
                call(&mut backlog, &tokens, input, &mut records)?;
                for record in records {
                    tokens.extend(tokens_of(replica.next_index(), &record));
                    replica.replay(&record).expect("the record of a call must replay");
                }
                assert_eq!(replica, backlog);
            }
        }
        check(&backlog);
    }
    Ok(())
}

fn call(
    backlog: &mut Backlog,
    tokens: &[Token],
    input: &mut Unstructured<'_>,
    records: &mut Vec<Vec<u8>>,
) -> Result<()> {
    let (topic, name) = (*input.choose(&["a", "b"])?, *input.choose(&["x", "y", "z"])?);
    let producer = ProducerId::new(input.int_in_range(0..=1)?);
    let _may_be_refused = match input.int_in_range(0..=6)? {
        0 => backlog.subscribe(topic, name, records),
        1 => backlog.unsubscribe(topic, name, records),
        2 => backlog.acknowledge(topic, name, *input.choose(tokens)?, records),
        3 => backlog.check_token(topic, name, *input.choose(tokens)?, None),
        4 => {
            backlog.retire_producer(producer, records);
            Ok(())
        }
        kind => {
            let number = if input.arbitrary()? { input.arbitrary()? } else { input.int_in_range(0..=255)? };
            let origin = (kind == 5).then_some(Origin { producer, number });
            backlog.publish([(topic, name.as_bytes())], origin, 7, 1 << 12, records).map(drop)
        }
    };
    Ok(())
}

fn check(backlog: &Backlog) {
    assert_eq!(Backlog::restore(&backlog.snapshot()).as_ref(), Ok(backlog));
    assert!(backlog.needed_from() <= backlog.next_index() && backlog.bytes() <= backlog.total_bytes());
    for (_, _, cursor) in backlog.cursors() {
        assert!(cursor.acknowledged <= cursor.published && cursor.read_from <= backlog.next_index());
    }
}

/// The tokens that a reader can derive from the record at `index`.
fn tokens_of(index: Index, record: &[u8]) -> impl Iterator<Item = Token> {
    Event::decode(index, record).ok().flatten().into_iter().flat_map(|it| [it.token, it.token_before()])
}

/// Replaces a part of `bytes` by bytes of the input.
fn splice(bytes: &[u8], input: &mut Unstructured<'_>) -> Result<Vec<u8>> {
    let start = input.int_in_range(0..=bytes.len())?;
    let end = input.int_in_range(start..=bytes.len())?;
    let count = input.int_in_range(0..=63)?;
    Ok([&bytes[..start], input.bytes(count)?, &bytes[end..]].concat())
}

fn seal(mut bytes: Vec<u8>) -> Vec<u8> {
    bytes.extend(xxh64(&bytes, 0).to_le_bytes());
    bytes
}
