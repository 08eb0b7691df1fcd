//! Exactly-once processing of at-least-once delivery: the effects of an event and its resume token are stored in one
//! step.
//!
//! A client keeps a balance. Its journal is a file with one line per event: the token, and the balance after it. The
//! client crashes at the worst moments: before the line is written, in the middle of it, and between the line and the
//! acknowledgement. The final balance is always the sum of the events.

#![forbid(unsafe_code)]

use std::error::Error;

use samestep_emission::{
    Answer, Applied, Change, ClientId, Delivery, Fingerprint, Index, Leadership, NodeId, Outbox, Output,
    OverflowPolicy, Position, Receiver, Relay, RelayOptions, ResumeToken, Resumption, Seq, SubscriptionId,
    Target, Term, Tick, Token, Verdict,
};

fn main() -> Result<(), Box<dyn Error>> {
    let mut server = Server::new()?;
    for amount in 1..=10 {
        server.deposit(amount)?;
    }
    // The journal is all that survives a crash of the client.
    let mut journal = Vec::new();
    let mut crashes = 0;
    loop {
        let died = run_client(&mut server, &mut journal, crashes)?;
        let State { token, balance, .. } = State::read(&journal)?;
        println!("journal at event {:>2}, balance {balance:>2}{}", token.position().seq, describe(died));
        if died.is_none() {
            break;
        }
        crashes += 1;
    }
    let state = State::read(&journal)?;
    println!("deliveries: {}, crashes: {crashes}, balance: {}", server.deliveries, state.balance);
    assert_eq!(state.balance, 55, "each deposit counts once");
    assert!(server.deliveries > 10, "some were delivered more than once");
    Ok(())
}

/// Where a client dies.
#[derive(Clone, Copy, Debug)]
enum CrashPoint {
    BeforeTheJournal,
    InTheMiddleOfALine,
    BeforeTheAcknowledgement,
}

fn describe(died: Option<CrashPoint>) -> String {
    died.map_or_else(String::new, |death| format!("  (died: {death:?})"))
}

/// Runs a client until it dies or no event is left. Each of the first three lives dies at its third event, in its own
/// way.
fn run_client(
    server: &mut Server,
    journal: &mut Vec<u8>,
    life: usize,
) -> Result<Option<CrashPoint>, Box<dyn Error>> {
    let deaths =
        [CrashPoint::BeforeTheJournal, CrashPoint::InTheMiddleOfALine, CrashPoint::BeforeTheAcknowledgement];
    let death = deaths.get(life).copied();
    let mut state = State::read(journal)?;
    // An incomplete line does not count.
    journal.truncate(state.journal_bytes);
    let mut receiver = Receiver::resume(server.client.clone(), state.token);
    let (answer, token) = server.resume(state.token)?;
    if receiver.handle_resumed(answer, token) != Resumption::Continue {
        return Err("the journal and the log do not fit".into());
    }
    let mut processed = 0;
    while let Some((delivery, token)) = server.next_delivery() {
        if receiver.handle_delivery(&delivery) != Verdict::Process {
            continue;
        }
        let amount: u64 = std::str::from_utf8(delivery.payload)?.parse()?;
        processed += 1;
        let dies = death.filter(|_| processed == 3);
        if matches!(dies, Some(CrashPoint::BeforeTheJournal)) {
            return Ok(dies);
        }
        state.balance += amount;
        let entry = format!("{token} {}\n", state.balance);
        if matches!(dies, Some(CrashPoint::InTheMiddleOfALine)) {
            journal.extend_from_slice(&entry.as_bytes()[..entry.len() - 1]);
            return Ok(dies);
        }
        // Effect and token in one step. A real client syncs its file here.
        journal.extend_from_slice(entry.as_bytes());
        if dies.is_some() {
            return Ok(dies);
        }
        receiver.confirm_with_token(&delivery, token);
        if let Some(through) = receiver.poll_ack() {
            server.acknowledge(through)?;
        }
    }
    Ok(None)
}

/// The state that the journal holds.
struct State {
    token: ResumeToken,
    balance: u64,
    journal_bytes: usize,
}

impl State {
    fn read(journal: &[u8]) -> Result<Self, Box<dyn Error>> {
        let token = ResumeToken::new(SUBSCRIPTION, TOPIC, Position::START);
        let mut state = Self { token, balance: 0, journal_bytes: 0 };
        for line in std::str::from_utf8(journal)?.split_inclusive('\n').filter(|line| line.ends_with('\n')) {
            let (token, balance) = line.trim_end().split_once(' ').ok_or("the journal is corrupt")?;
            (state.token, state.balance) = (token.parse()?, balance.parse()?);
            state.journal_bytes += line.len();
        }
        Ok(state)
    }
}

/// A log with one replica, which leads.
struct Server {
    outbox: Outbox,
    relay: Relay,
    last_index: u64,
    client: ClientId,
    deliveries: usize,
}

impl Server {
    fn new() -> Result<Self, Box<dyn Error>> {
        let mut server = Self {
            outbox: Outbox::new(),
            relay: Relay::new(Term::new(1), RelayOptions::default())?,
            last_index: 0,
            client: ClientId::new("teller")?,
            deliveries: 0,
        };
        for entry in server.relay.start_epoch(&server.outbox, NodeId::new(1)) {
            server.last_index += 1;
            server.outbox.apply_entry(Index::new(server.last_index), &entry)??;
        }
        let token = Token::new([7; 16]);
        server.append(&Change::Subscribe {
            client: b"teller",
            fingerprint: TOPIC,
            token,
            stall: OverflowPolicy::Suspend,
        })?;
        Ok(server)
    }

    fn append(&mut self, change: &Change<'_>) -> Result<Applied, Box<dyn Error>> {
        self.last_index += 1;
        Ok(self.outbox.apply(Index::new(self.last_index), change)??)
    }

    fn deposit(&mut self, amount: u64) -> Result<(), Box<dyn Error>> {
        let target = Target::Subscription(SUBSCRIPTION);
        self.append(&Change::Emit { target, origin: None, payload: amount.to_string().as_bytes() })?;
        Ok(())
    }

    fn resume(&mut self, token: ResumeToken) -> Result<(Answer, ResumeToken), Box<dyn Error>> {
        // The only replica cannot be deposed.
        Ok(self.relay.handle_resume(
            &self.outbox,
            &self.client,
            token,
            Leadership::Confirmed,
            Tick::new(0),
        )?)
    }

    fn next_delivery(&mut self) -> Option<(Delivery<'_>, ResumeToken)> {
        match self.relay.poll(&mut self.outbox, Tick::new(0))? {
            Output::DeliverWithToken { delivery, token } => {
                self.deliveries += 1;
                Some((delivery, token))
            }
            _ => None,
        }
    }

    fn acknowledge(&mut self, through: Seq) -> Result<(), Box<dyn Error>> {
        if let Some(change) = self.relay.handle_ack(&self.outbox, SUBSCRIPTION, through)? {
            self.append(&change)?;
        }
        Ok(())
    }
}

const SUBSCRIPTION: SubscriptionId = SubscriptionId::new(1);
const TOPIC: Fingerprint = Fingerprint::new(1);
