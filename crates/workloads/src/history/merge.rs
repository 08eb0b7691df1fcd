//! Makes one history of the lines of many processes, which share neither a clock nor a numbering of clients.

use std::collections::{BTreeMap, BTreeSet};

use samestep_provider_traits::simulator::{HistoryLine, Writer};
use serde::de::DeserializeOwned;
use serde_json::value::{RawValue, to_raw_value};

/// Gives each line the simulated time, and a `process` that no other writer uses at that time. A malformed line stays
/// as it is, for the reader to refuse.
///
/// With `has_sessions`, each invocation also gets a `session`, unless it states one.
pub(super) fn merge(lines: &[&HistoryLine], has_sessions: bool) -> Vec<u8> {
    let mut clients = Clients::default();
    let mut sessions = has_sessions.then(|| Sessions::new(lines));
    let mut history = Vec::new();
    for line in lines {
        history.extend(rewrite(line, &mut clients, sessions.as_mut()).as_ref().unwrap_or(&line.text));
        history.push(b'\n');
    }
    history
}

/// The value of a field of `line`, unless the line is malformed, or the field is missing or has another type.
pub(super) fn field<T: DeserializeOwned>(line: &HistoryLine, name: &str) -> Option<T> {
    serde_json::from_str(parse(line)?.get(name)?.get()).ok()
}

fn parse(line: &HistoryLine) -> Option<BTreeMap<String, Box<RawValue>>> {
    serde_json::from_slice(&line.text).ok()
}

fn rewrite(line: &HistoryLine, clients: &mut Clients, sessions: Option<&mut Sessions>) -> Option<Vec<u8>> {
    let mut event = parse(line)?;
    let stated = serde_json::from_str(event.get("process")?.get()).ok()?;
    let client = match serde_json::from_str::<String>(event.get("type")?.get()).ok()?.as_str() {
        "invoke" => {
            if let Some(sessions) = sessions
                && event.get("session").is_none_or(|session| session.get() == "null")
            {
                event.insert("session".to_owned(), to_raw_value(&sessions.of(line.writer, stated)).ok()?);
            }
            clients.invoke(line.writer, stated)
        }
        _ => clients.complete(line.writer, stated),
    };
    event.insert("process".to_owned(), to_raw_value(&client).ok()?);
    event.insert("time".to_owned(), to_raw_value(&line.time.as_nanos()).ok()?);
    serde_json::to_vec(&event).ok()
}

#[derive(Default)]
struct Clients {
    /// The client of each open call, by its stated number and its writer. The call of a crashed writer stays open.
    open: BTreeMap<(u64, Writer), u64>,
    /// The values of `open`.
    busy: BTreeSet<u64>,
    substitutes: u64,
}

impl Clients {
    fn invoke(&mut self, writer: Writer, stated: u64) -> u64 {
        let idle = self.idle(stated);
        let client = *self.open.entry((stated, writer)).or_insert(idle);
        self.busy.insert(client);
        client
    }

    /// A script can write each line with another child. So without a call of its own, a writer completes that of the
    /// youngest process beside it.
    fn complete(&mut self, writer: Writer, stated: u64) -> u64 {
        let client = self.open.remove(&(stated, writer)).or_else(|| {
            let [first, last] = [0, u32::MAX].map(|process| (stated, Writer { process, ..writer }));
            let (&key, _) = self.open.range(first..=last).next_back()?;
            self.open.remove(&key)
        });
        let client = client.unwrap_or_else(|| self.idle(stated));
        self.busy.remove(&client);
        client
    }

    /// A client without an open call: the stated one, if possible.
    fn idle(&mut self, stated: u64) -> u64 {
        let mut client = stated;
        while self.busy.contains(&client) {
            client = FIRST_SUBSTITUTE + self.substitutes;
            self.substitutes += 1;
        }
        client
    }
}

/// A restarted program and a program on another node may state the same `process`, but know nothing of each other's calls.
struct Sessions {
    /// By the stated process and its writer.
    assigned: BTreeMap<(u64, Writer), u64>,
    /// The values of `assigned`, and the sessions that any line states.
    taken: BTreeSet<u64>,
    substitutes: u64,
}

impl Sessions {
    fn new(lines: &[&HistoryLine]) -> Self {
        let taken = lines.iter().filter_map(|line| field(line, "session")).collect();
        Self { assigned: BTreeMap::new(), taken, substitutes: 0 }
    }

    /// A session that no other writer has: the stated process, if possible.
    fn of(&mut self, writer: Writer, stated: u64) -> u64 {
        *self.assigned.entry((stated, writer)).or_insert_with(|| {
            let mut session = stated;
            while !self.taken.insert(session) {
                session = FIRST_SUBSTITUTE + self.substitutes;
                self.substitutes += 1;
            }
            session
        })
    }
}

const FIRST_SUBSTITUTE: u64 = 1_000_000;
