//! Producers that use any node, and one consumer per node.

use std::rc::Rc;
use std::time::Duration;

use samestep_provider_traits::RandomProvider;
use samestep_sim::{SimContext, assert_reachable, mark_progress};

use super::http::{Request, Response};
use super::ledger::Event;
use super::{Disks, Outcome, Shared, pause, wait_until};

/// Publishes until the operator is done, and then up to a large event, if the run has such events.
pub(super) async fn produce(node: SimContext, shared: Rc<Shared>) -> Outcome {
    let (producer, size) = (node.number(), shared.plan.size);
    let mut machine = producer % size;
    loop {
        wait_until(&node, || !shared.is_quiet.get()).await;
        let number = shared.ledger.borrow().confirmed[producer] + 1;
        let is_last = shared.is_operator_done.get() && number.is_multiple_of(LARGE_EVERY);
        let headers = &format!("Idempotency-Key: {producer}:{number}\r\n");
        let request =
            Request { line: "POST /topics/orders", headers, body: &payload(&shared, producer, number) };
        match request.send(&node, &shared, machine).await {
            Some(Response { status: status @ (200 | 201), .. }) => {
                shared.ledger.borrow_mut().confirmed[producer] = number;
                mark_progress("confirmed events");
                if status == 200 {
                    assert_reachable!("a repeated event is recognized");
                }
                // After a restore, the outbox may have higher numbers than a repeated one.
                if is_last && status == 201 {
                    shared.producers_left.set(shared.producers_left.get() - 1);
                    return Ok(());
                }
                pause(&node, if shared.is_operator_done.get() { 10 } else { 1200 }).await;
                continue;
            }
            Some(Response { status: 429, .. }) => assert_reachable!("a full backlog refuses an event"),
            Some(Response { status: 507, .. }) => assert_reachable!("a full disk refuses an event"),
            Some(Response { status: 500.., .. }) | None => {}
            Some(response) => return Err(refused(request.line, response).await),
        }
        machine = node.random().random_range(0..size);
        pause(&node, 400).await;
    }
}

/// Reads all events from the machine with its own number, and acknowledges some.
pub(super) async fn consume(node: SimContext, shared: Rc<Shared>) -> Outcome {
    let mut consumer = Consumer { node, shared, epoch: 0, position: 0 };
    while !consumer.is_done() {
        wait_until(&consumer.node, || !consumer.shared.is_quiet.get()).await;
        consumer.read_stream().await?;
        // A full backlog gets no further event before an acknowledgement.
        if !consumer.shared.is_quiet.get() && consumer.epoch == consumer.shared.ledger.borrow().epoch {
            consumer.acknowledge().await?;
        }
        pause(&consumer.node, 500).await;
    }
    while !consumer.acknowledge().await? {
        pause(&consumer.node, 500).await;
    }
    // The node must know of the acknowledgement, and of no further event.
    let Consumer { node, shared, .. } = consumer;
    let idle = format!("outbox_lag{{topic=\"orders\",subscriber=\"reader-{}\"}} 0\n", node.number());
    loop {
        if let Some(response) = Request::new("GET /metrics").send(&node, &shared, node.number()).await
            && response.text().await.contains(&idle)
        {
            return Ok(());
        }
        node.sleep(Duration::from_secs(1)).await;
    }
}

pub(super) fn subscription(consumer: usize) -> String {
    format!("/topics/orders/subscribers/reader-{consumer}")
}

struct Consumer {
    node: SimContext,
    shared: Rc<Shared>,
    epoch: u64,
    /// Number of events that it has processed.
    position: usize,
}

impl Consumer {
    fn is_done(&self) -> bool {
        let ledger = self.shared.ledger.borrow();
        self.shared.producers_left.get() == 0
            && (self.epoch, self.position) == (ledger.epoch, ledger.confirmed_count())
    }

    async fn read_stream(&mut self) -> Outcome {
        let headers = {
            let ledger = self.shared.ledger.borrow();
            self.position = ledger.rewind(self.epoch, self.position);
            self.epoch = ledger.epoch;
            format!("Last-Event-ID: {}\r\n", ledger.token(self.position))
        };
        let line = format!("GET {}", subscription(self.node.number()));
        let request = Request { headers: &headers, ..Request::new(&line) };
        let mut response = match request.send(&self.node, &self.shared, self.node.number()).await {
            Some(response) if response.status == 200 => response,
            Some(response) => return Err(refused("a subscription", response).await),
            None => return Ok(()),
        };
        while !self.is_done()
            && let Some(block) = response.read_until("\n\n").await
            && self.epoch == self.shared.ledger.borrow().epoch
        {
            if let Some((token, data)) = block.strip_prefix("id: ").and_then(|it| it.split_once("\ndata: ")) {
                self.process(token, data)?;
                if self.node.random().random_range(0..6) == 0 {
                    self.acknowledge().await?;
                }
            }
        }
        Ok(())
    }

    fn process(&mut self, token: &str, data: &str) -> Outcome {
        let data: serde_json::Value = serde_json::from_str(data)?;
        let (seq, text) = (data["seq"].as_u64().unwrap().try_into()?, data["text"].as_str().unwrap());
        let (producer, number) = text.trim_end().split_once(' ').unwrap();
        let event = Event { producer: producer.parse()?, number: number.parse()?, token: token.into() };
        assert!(text == payload(&self.shared, event.producer, event.number), "{event:?} has another payload");
        self.shared.ledger.borrow_mut().deliver(self.position, seq, event)?;
        self.position += 1;
        mark_progress("delivered events");
        Ok(())
    }

    /// Returns whether the node has confirmed the acknowledgement.
    async fn acknowledge(&self) -> Outcome<bool> {
        let token = {
            let ledger = self.shared.ledger.borrow();
            ledger.token(self.position.min(ledger.acknowledged_max.unwrap_or(usize::MAX)))
        };
        if token.is_empty() {
            return Ok(false);
        }
        let line = format!("POST {}/ack", subscription(self.node.number()));
        let request = Request { body: &token, ..Request::new(&line) };
        match request.send(&self.node, &self.shared, self.node.number()).await {
            Some(Response { status: 204, .. }) => Ok(true),
            Some(Response { status: 500.., .. }) | None => Ok(false),
            Some(response) => Err(refused("an acknowledgement", response).await),
        }
    }
}

/// The padding fills segments. On a slow link, a large event takes longer than a heartbeat interval.
fn payload(shared: &Shared, producer: usize, number: u64) -> String {
    let is_large = shared.plan.has_large_events && number.is_multiple_of(LARGE_EVERY);
    let padding = match (shared.plan.disks, is_large) {
        (Disks::Documented, true) => 30 << 10,
        (Disks::Documented, false) => 8 << 10,
        (_, true) => 64 << 10,
        (_, false) => 700,
    };
    format!("{producer} {number}") + &" ".repeat(padding)
}

async fn refused(call: &str, response: Response) -> Box<dyn std::error::Error> {
    let status = response.status;
    format!("{call} is refused with status {status}: {}", response.text().await).into()
}

const LARGE_EVERY: u64 = 10;
