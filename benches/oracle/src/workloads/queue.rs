//! A queue whose consumers acknowledge most elements, and a final drain.

use std::collections::{BTreeSet, VecDeque};

use samestep_bench_harness::Rng;
use samestep_oracle::{Queue, QueueOperation, QueueOutcome};

use super::{Row, System, record, record_last, scattered, time_check};

pub fn rows() -> Vec<Row> {
    vec![row("valid", false), row("lost elements", true)]
}

fn row(variant: &str, loses_elements: bool) -> Row {
    let measure = move |calls: usize| {
        let mut broker = Broker::default();
        let mut recording = record(&mut broker, 10, calls);
        if loses_elements {
            broker.stored.retain(|element| element % 100 != 0);
        }
        record_last(&mut broker, &mut recording, QueueOperation::Drain);
        time_check(&Queue::new().forbid_duplicates(), &recording, !loses_elements)
    };
    Row { name: format!("queue: {variant}"), measure: Box::new(measure) }
}

#[derive(Default)]
struct Broker {
    /// The elements without an ack.
    stored: BTreeSet<u64>,
    waiting: VecDeque<u64>,
    /// The elements that consumers have received.
    held: VecDeque<u64>,
}

impl System for Broker {
    type Operation = QueueOperation;
    type Outcome = QueueOutcome;

    fn operation(&mut self, call: usize, rng: &mut Rng) -> QueueOperation {
        match rng.below(10) {
            0..4 => QueueOperation::Enqueue(scattered(call)),
            4..7 => QueueOperation::Dequeue,
            _ => self.held.pop_front().map_or(QueueOperation::Dequeue, QueueOperation::Ack),
        }
    }

    fn apply(&mut self, operation: &QueueOperation, is_answered: bool) -> QueueOutcome {
        match operation {
            QueueOperation::Enqueue(element) => {
                self.stored.insert(*element);
                self.waiting.push_back(*element);
                QueueOutcome::Changed
            }
            QueueOperation::Dequeue => {
                let element = self.waiting.pop_front();
                if is_answered { &mut self.held } else { &mut self.waiting }.extend(element);
                QueueOutcome::Delivered(element)
            }
            QueueOperation::Ack(element) => {
                self.stored.remove(element);
                QueueOutcome::Changed
            }
            QueueOperation::Drain => QueueOutcome::Drained(self.stored.iter().copied().collect()),
        }
    }
}
