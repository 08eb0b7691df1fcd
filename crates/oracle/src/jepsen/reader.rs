//! Pairs the invocations and completions of a history.

use std::collections::BTreeMap;
use std::io::BufRead;
use std::time::Duration;

use serde::Deserialize;
use serde_json::value::RawValue;

use super::events::{self, Limits};
use super::formats::MISMATCH;
use super::json::{brief, cause};
use super::{Format, ReadError};
use crate::history::CallId;
use crate::recording::{Answer, Brief, Recording};

const LIMITS: Limits = Limits { event_bytes: 64 << 20, total_bytes: 2 << 30, calls: 10_000_000 };

/// Reads a history in the [format](super) of a checker. Each process becomes the client with the same number,
/// unless its calls name a session.
pub fn read<F: Format>(
    _checker: &F,
    input: impl BufRead,
) -> Result<Recording<F::Operation, F::Outcome>, ReadError> {
    read_within::<F>(input, LIMITS, |_, _| {})
}

/// Like [`read`], but also calls `locate` for each invocation and each completion, with the call's id and the
/// line number, counted from 1.
pub fn read_with_lines<F: Format>(
    _checker: &F,
    input: impl BufRead,
    locate: impl FnMut(CallId, u64),
) -> Result<Recording<F::Operation, F::Outcome>, ReadError> {
    read_within::<F>(input, LIMITS, locate)
}

fn read_within<F: Format>(
    input: impl BufRead,
    limits: Limits,
    mut locate: impl FnMut(CallId, u64),
) -> Result<Recording<F::Operation, F::Outcome>, ReadError> {
    let mut reader = Reader::<F> { recording: Recording::new(), open: BTreeMap::new(), latest: None };
    events::for_each(input, limits, |line, text| {
        let handled = Event::parse(text).and_then(|event| reader.handle(line, &event));
        if let Some(call) = handled.map_err(|reason| ReadError::Malformed { line, reason })? {
            locate(call, line);
        }
        if reader.recording.calls().len() as u64 > limits.calls {
            return Err(ReadError::TooLarge { line, limit: limits.calls, unit: "calls" });
        }
        Ok(())
    })?;
    Ok(reader.recording)
}

/// The fields of an event, as JSON text. A nemesis may put anything into them.
#[derive(Deserialize)]
struct Event<'a> {
    #[serde(borrow)]
    process: Option<&'a RawValue>,
    session: Option<&'a RawValue>,
    r#type: Option<&'a RawValue>,
    f: Option<&'a RawValue>,
    value: Option<&'a RawValue>,
    time: Option<&'a RawValue>,
    error: Option<&'a RawValue>,
}

impl<'a> Event<'a> {
    fn parse(text: &'a [u8]) -> Result<Self, String> {
        const NEXT_STEP: &str = "write one JSON object per line";
        match text {
            [b'{', fields @ ..] if !fields.trim_ascii_start().starts_with(b":") => {}
            [b'{' | b'(' | b';' | b'#', ..] => return Err(format!("the event looks like EDN; {NEXT_STEP}")),
            _ => return Err(format!("the event does not begin with `{{`; {NEXT_STEP}")),
        }
        serde_json::from_slice(text).map_err(|error| {
            if error.is_eof() {
                format!("the event is truncated; remove it if its writer was killed, or else {NEXT_STEP}")
            } else {
                format!("the event is not valid JSON: {}; {NEXT_STEP}", cause(&error))
            }
        })
    }
}

fn text(field: Option<&RawValue>) -> &str {
    field.map_or("null", RawValue::get)
}

/// The field's value, unless it is missing or has another type.
fn typed<'a, T: Deserialize<'a>>(field: Option<&'a RawValue>) -> Option<T> {
    serde_json::from_str(field?.get()).ok()
}

fn unexpected(name: &str, field: Option<&RawValue>, expected: &str) -> String {
    let found = field.map_or_else(|| "missing".to_owned(), brief);
    format!("`{name}` is {found}; use {expected}")
}

struct Reader<F: Format> {
    recording: Recording<F::Operation, F::Outcome>,
    /// The open call of each process.
    open: BTreeMap<u64, Invocation>,
    /// The highest time at which a completed call was invoked, and the line of that invocation.
    latest: Option<(Duration, u64)>,
}

struct Invocation {
    call: CallId,
    line: u64,
    time: Option<Duration>,
    /// [`Reader::latest`] at the invocation.
    predecessor: Option<(Duration, u64)>,
}

impl<F: Format> Reader<F> {
    /// Returns the call of the event, unless the event is skipped.
    fn handle(&mut self, line: u64, event: &Event<'_>) -> Result<Option<CallId>, String> {
        let Some(process) = typed(event.process) else {
            return match typed::<String>(event.process).as_deref() {
                Some("nemesis") => Ok(None),
                _ => Err(unexpected("process", event.process, r#"an integer from 0, or "nemesis""#)),
            };
        };
        let time = typed(event.time).map(Duration::from_nanos);
        let kind: String = typed(event.r#type).unwrap_or_default();
        if !["invoke", "ok", "fail", "info"].contains(&kind.as_str()) {
            return Err(unexpected("type", event.r#type, r#"one of ["invoke", "ok", "fail", "info"]"#));
        }
        let f = match (event.f, F::FUNCTIONS) {
            (None, [only]) => Some(*only),
            _ => {
                typed::<String>(event.f).and_then(|f| F::FUNCTIONS.iter().copied().find(|known| *known == f))
            }
        };
        let f = f.ok_or_else(|| {
            unexpected("f", event.f, &format!("one of {:?}, or another checker", F::FUNCTIONS))
        })?;

        let call = match (kind.as_str(), self.open.remove(&process)) {
            ("invoke", None) => {
                let client = match event.session.filter(|_| F::HAS_SESSIONS) {
                    None => process,
                    session => {
                        typed(session).ok_or_else(|| unexpected("session", session, "an integer from 0"))?
                    }
                };
                let call = self.recording.invoke_at(client, F::parse_operation(f, text(event.value))?, time);
                self.open.insert(process, Invocation { call, line, time, predecessor: self.latest });
                call
            }
            ("invoke", Some(open)) => {
                return Err(format!(
                    "process {process} has an open call from line {}; complete it first, or use another process",
                    open.line
                ));
            }
            (_, None) => {
                return Err(format!(
                    r#"process {process} has no open call; write an "invoke" before its "{kind}""#
                ));
            }
            (_, Some(open)) => {
                self.check_order(&open, time)?;
                let answer = self.answer(&open, &kind, f, event)?;
                self.recording.answer_at(open.call, answer, time);
                open.call
            }
        };
        Ok(Some(call))
    }

    /// Fails if the lines put a call wholly after another one, and the times wholly before it. A delay between taking a
    /// time and writing its line cannot cause that.
    fn check_order(&mut self, open: &Invocation, completed: Option<Duration>) -> Result<(), String> {
        if let Some((completed, (invoked, line))) = completed.zip(open.predecessor)
            && completed < invoked
        {
            return Err(format!(
                "by its `time`, this call ends before the call of line {line} begins; sort the events by time, or \
                 remove `time` if the clients' clocks differ"
            ));
        }
        self.latest = self.latest.max(open.time.map(|time| (time, open.line)));
        Ok(())
    }

    fn answer(
        &self,
        open: &Invocation,
        kind: &str,
        f: &str,
        event: &Event<'_>,
    ) -> Result<Answer<F::Outcome>, String> {
        let invoked = self.recording.call(open.call).operation();
        let differs = |completed: String| {
            format!(
                "the completion is of {completed}, but line {} invokes {}; repeat the invocation's `f` and arguments",
                open.line,
                Brief(invoked)
            )
        };
        if f != F::function(invoked) {
            return Err(differs(format!("{f:?}")));
        }
        let is_error_text = kind != "ok" && text(event.value).starts_with('"');
        match event.value.map(|value| F::parse_operation(f, value.get())) {
            Some(Ok(completed)) if !is_error_text && !F::is_same(&completed, invoked) => {
                return Err(differs(Brief(&completed).to_string()));
            }
            Some(Err(reason)) if kind == "ok" => return Err(reason),
            _ => {}
        }
        Ok(match kind {
            "ok" => Answer::Done(F::parse_outcome(invoked, text(event.value))?),
            "fail" if typed::<String>(event.error).as_deref() == Some(MISMATCH) => {
                F::mismatch(invoked).map_or(Answer::Refused, Answer::Done)
            }
            "fail" => Answer::Refused,
            _ => Answer::Unknown,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Set;

    #[test]
    fn skipped_lines_count_for_the_lines_of_calls() {
        let history = r#"{"process": 0, "type": "invoke", "f": "read"}

            {"process": "nemesis"}
            {"process": 1, "type": "invoke", "f": "read"}
            {"process": 0, "type": "info", "f": "read"}"#;
        let mut lines = Vec::new();
        read_with_lines(&Set::<u64>::new(), history.as_bytes(), |call, line| lines.push((call.0, line)))
            .unwrap();
        assert_eq!(lines, [(0, 1), (1, 4), (0, 5)]);
    }

    #[test]
    fn each_limit_accepts_its_value_and_refuses_one_more() {
        let line = |process| format!("{{\"process\":{process},\"type\":\"invoke\",\"f\":\"read\"}}\n");
        let history = line(0) + &line(10);
        let exact = Limits { event_bytes: 41, total_bytes: 83, calls: 2 };
        assert_eq!(read_within::<Set>(history.as_bytes(), exact, |_, _| {}).unwrap().calls().len(), 2);
        for (limits, limit) in [
            (Limits { event_bytes: 40, ..exact }, "40 bytes per event"),
            (Limits { total_bytes: 82, ..exact }, "82 bytes"),
            (Limits { calls: 1, ..exact }, "1 calls"),
        ] {
            assert_eq!(
                read_within::<Set>(history.as_bytes(), limits, |_, _| {}).unwrap_err().to_string(),
                format!("line 2: the history exceeds the limit of {limit}; record a shorter test")
            );
        }
    }
}
