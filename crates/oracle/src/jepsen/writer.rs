//! Writes the events of a recording in their order.

use std::collections::BTreeMap;
use std::io::{self, BufWriter, Write};

use super::Format;
use super::formats::MISMATCH;
use crate::recording::{Answer, RecordedCall, Recording};

/// Writes a recording in the [format](super) of a checker, and flushes `output`.
///
/// A client's first process gets the client's number. Jepsen forbids a process to make another call after an
/// open call or one with an unknown outcome, so such a client continues as a new process. No completion is
/// written for a call that is still open. For [`Sessions`](crate::Sessions), each event also records its
/// client as `session`.
///
/// # Errors
///
/// [`io::ErrorKind::InvalidInput`] if a call's outcome belongs to another kind of operation, or if JSON
/// cannot represent a value. After any error, `output` may contain a part of the history.
pub fn write<F: Format>(
    _checker: &F,
    recording: &Recording<F::Operation, F::Outcome>,
    output: impl Write,
) -> io::Result<()> {
    let calls = recording.calls();
    let mut events = Vec::with_capacity(2 * calls.len());
    for (call, process) in calls.iter().zip(processes(calls)) {
        events.push((call.invoked, call, process));
        events.extend(call.answered.map(|event| (event, call, process)));
    }
    events.sort_unstable_by_key(|(event, ..)| event.position);

    let mut output = BufWriter::new(output);
    for (event, call, process) in events {
        let (kind, outcome, error) = match &call.answer {
            _ if event.position == call.invoked.position => ("invoke", None, None),
            Answer::Done(outcome) if F::is_mismatch(&call.operation, outcome) => {
                ("fail", None, Some(MISMATCH))
            }
            Answer::Done(outcome) => ("ok", Some(outcome), None),
            Answer::Refused => ("fail", None, None),
            Answer::Unknown => ("info", None, None),
        };
        let value = F::print(&call.operation, outcome).map_err(|reason| {
            io::Error::new(io::ErrorKind::InvalidInput, format!("cannot write call {call}: {reason}"))
        })?;
        let (index, f) = (event.position, F::function(&call.operation));
        write!(output, r#"{{"index":{index},"process":{process},"type":"{kind}","f":"{f}","value":{value}"#)?;
        if F::HAS_SESSIONS {
            write!(output, r#","session":{}"#, call.client)?;
        }
        if let Some(time) = event.time {
            write!(output, r#","time":{}"#, time.as_nanos())?;
        }
        if let Some(error) = error {
            write!(output, r#","error":"{error}""#)?;
        }
        output.write_all(b"}\n")?;
    }
    output.flush()
}

/// The process of each call.
fn processes<O, T>(calls: &[RecordedCall<O, T>]) -> Vec<u64> {
    struct Process {
        number: u64,
        /// The position from which the process may invoke again.
        free_from: u64,
    }

    let mut clients: BTreeMap<u64, Process> =
        calls.iter().map(|call| (call.client, Process { number: call.client, free_from: 0 })).collect();
    let mut unused = 0;
    let assign = |call: &RecordedCall<O, T>| {
        let mut number = clients[&call.client].number;
        if call.invoked.position < clients[&call.client].free_from {
            number = (unused..u64::MAX)
                .find(|number| !clients.contains_key(number))
                .expect("calls are fewer than 2^63");
            unused = number + 1;
        }
        let ended = call.answered.filter(|_| !matches!(call.answer, Answer::Unknown));
        clients.insert(
            call.client,
            Process { number, free_from: ended.map_or(u64::MAX, |event| event.position) },
        );
        number
    };
    calls.iter().map(assign).collect()
}
