//! The operations that wait for a thread of the threads driver.

use std::collections::BTreeMap;

use super::sqe::Sqe;

/// Chains of operations in the order of their submission. Removing one does not scan the others.
#[derive(Default)]
pub(super) struct JobQueue {
    chains: BTreeMap<u64, Chain>,
    /// The number of each operation's chain, by its user data.
    numbers: BTreeMap<u64, u64>,
}

/// Operations that run in order. Each runs only if the previous one has succeeded in full.
pub(super) struct Chain(pub(super) Vec<Sqe>);

impl JobQueue {
    pub(super) fn push(&mut self, chain: Chain) {
        let number = self.chains.last_key_value().map_or(0, |(last, _)| last + 1);
        self.numbers.extend(chain.0.iter().map(|sqe| (sqe.user_data, number)));
        self.chains.insert(number, chain);
    }

    /// Removes the oldest chain.
    pub(super) fn pop(&mut self) -> Option<Chain> {
        self.take(*self.chains.first_key_value()?.0)
    }

    /// Removes the chain that contains an operation.
    pub(super) fn remove(&mut self, user_data: u64) -> Option<Chain> {
        self.take(*self.numbers.get(&user_data)?)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.chains.is_empty()
    }

    fn take(&mut self, number: u64) -> Option<Chain> {
        let chain = self.chains.remove(&number)?;
        for sqe in &chain.0 {
            self.numbers.remove(&sqe.user_data);
        }
        Some(chain)
    }
}

#[cfg(test)]
mod tests {
    use super::{Chain, JobQueue, Sqe};
    use crate::sys::ring::sqe::Opcode;

    fn push(queue: &mut JobQueue, chain: &[u64]) {
        let sqe =
            |&user_data| Sqe { user_data, is_linked: false, may_block: false, op: Opcode::Close { fd: -1 } };
        queue.push(Chain(chain.iter().map(sqe).collect()));
    }

    fn user_data(chain: Option<Chain>) -> Vec<u64> {
        chain.into_iter().flat_map(|chain| chain.0).map(|sqe| sqe.user_data).collect()
    }

    #[test]
    fn any_operation_removes_its_chain_and_the_others_keep_their_order() {
        let mut queue = JobQueue::default();
        for chain in [&[9][..], &[8, 7], &[6], &[5]] {
            push(&mut queue, chain);
        }
        assert_eq!(user_data(queue.remove(7)), [8, 7]);
        assert_eq!(user_data(queue.remove(5)), [5]);
        push(&mut queue, &[4]);
        assert!(queue.remove(8).is_none() && queue.remove(5).is_none());
        assert_eq!([(); 3].map(|()| user_data(queue.pop())), [[9], [6], [4]]);
        assert!(queue.is_empty() && queue.numbers.is_empty());
    }
}
