//! Leases whose holders write once. Without a fence, some of them write late.

use samestep_bench_harness::Rng;
use samestep_oracle::{Answer, LeaseOperation, LeaseOutcome, Leases, Recording};

use super::{Row, time_check};

pub fn rows() -> Vec<Row> {
    vec![row("one lease, valid", 1, true), row("1,000 leases, valid", 1000, true), row("no fence", 1, false)]
}

fn row(variant: &str, leases: u64, has_fence: bool) -> Row {
    let measure =
        move |calls: usize| time_check(&Leases::new(), &record(leases, has_fence, calls), has_fence);
    Row { name: format!("leases: {variant}"), measure: Box::new(measure) }
}

/// As [`super::record`], but a client's operation depends on its last outcome, and a write may be refused.
fn record(leases: u64, has_fence: bool, calls: usize) -> Recording<LeaseOperation, LeaseOutcome> {
    let mut rng = Rng::new(1);
    let mut recording = Recording::new();
    // The last token that was granted, and the highest one that has written.
    let mut tokens = vec![(0, 0); leases as usize];
    // The open call of each client, with its lease and its answer.
    let mut clients = [const { None }; 10];
    while recording.calls().len() < calls {
        let client = rng.below(10);
        let mut operation = LeaseOperation::Acquire { lease: rng.below(leases), holder: Some(client) };
        if let Some((call, lease, answer)) = clients[client as usize].take() {
            if let Answer::Done(LeaseOutcome::Granted(token)) = answer {
                operation = LeaseOperation::Write { lease, token };
            }
            recording.answer(call, answer);
        }
        let (LeaseOperation::Acquire { lease, .. } | LeaseOperation::Write { lease, .. }) = operation;
        let (granted, fence) = &mut tokens[lease as usize];
        let answer = match operation {
            LeaseOperation::Acquire { .. } => {
                *granted += 1;
                Answer::Done(LeaseOutcome::Granted(*granted))
            }
            LeaseOperation::Write { token, .. } if has_fence && token < *fence => Answer::Refused,
            LeaseOperation::Write { token, .. } => {
                *fence = token;
                Answer::Done(LeaseOutcome::Written)
            }
        };
        let answer = if rng.below(20) == 0 { Answer::Unknown } else { answer };
        clients[client as usize] = Some((recording.invoke(client, operation), lease, answer));
    }
    recording
}
