//! Decides when a node campaigns. raft-rs would draw its timeouts from the operating system, and would spend them while
//! votes wait for slow disks.

use samestep_provider_traits::{RandomProvider, SeededRandom};

use crate::options::TIMEOUT;

pub(crate) struct ElectionTimer {
    random: SeededRandom,
    ticks_left: u64,
    /// The last term whose leader this node has known.
    led_term: u64,
    has_deferred: bool,
    is_off: bool,
}

impl ElectionTimer {
    pub(crate) fn new(random: SeededRandom, term: u64) -> Self {
        let mut timer = Self { random, ticks_left: 0, led_term: term, has_deferred: false, is_off: false };
        timer.restart(term);
        timer
    }

    /// Counts a tick, and returns whether the timeout has elapsed. If `must_wait`, the timeout begins again.
    pub(crate) fn handle_tick(&mut self, term: u64, has_leader: bool, must_wait: bool) -> bool {
        if has_leader {
            self.led_term = term;
            self.has_deferred = false;
        }
        if must_wait {
            self.restart(term);
        }
        self.ticks_left = self.ticks_left.saturating_sub(1);
        self.ticks_left == 0
    }

    pub(crate) fn handle_campaign(&mut self, term: u64) {
        self.restart(term);
        self.has_deferred = false;
    }

    /// Lets another candidate go first, and returns `true`. The node does so once per campaign of its own, because that
    /// candidate may be unable to win.
    pub(crate) fn defer(&mut self, term: u64) -> bool {
        if self.has_deferred {
            return false;
        }
        self.has_deferred = true;
        self.restart(term);
        true
    }

    pub(crate) fn expire(&mut self) {
        self.ticks_left = 0;
    }

    /// A node that closes does not campaign.
    pub(crate) fn turn_off(&mut self) {
        self.is_off = true;
    }

    pub(crate) fn is_off(&self) -> bool {
        self.is_off
    }

    /// The timeout doubles with each further election that fails, because the network may be slower than it.
    fn restart(&mut self, term: u64) {
        let doublings = (term - self.led_term).saturating_sub(2).min(3);
        self.ticks_left = self.random.random_range(TIMEOUT..2 * TIMEOUT) << doublings;
    }
}

#[cfg(test)]
mod tests {
    use super::{ElectionTimer, SeededRandom, TIMEOUT};

    fn ticks_until_due(timer: &mut ElectionTimer, term: u64) -> u64 {
        (1..1000).find(|_| timer.handle_tick(term, false, false)).unwrap()
    }

    #[test]
    fn the_timeout_doubles_after_failed_elections_up_to_a_limit() {
        let mut timer = ElectionTimer::new(SeededRandom::new(1), 5);
        for (term, factor) in [(5, 1), (7, 1), (8, 2), (9, 4), (10, 8), (50, 8)] {
            timer.handle_campaign(term);
            assert!((factor * TIMEOUT..2 * factor * TIMEOUT).contains(&ticks_until_due(&mut timer, term)));
        }
        timer.handle_tick(50, true, true);
        assert!(ticks_until_due(&mut timer, 50) < 2 * TIMEOUT);
    }

    #[test]
    fn a_node_that_must_wait_does_not_campaign() {
        let mut timer = ElectionTimer::new(SeededRandom::new(1), 1);
        assert!((0..100).all(|_| !timer.handle_tick(1, false, true)));
    }

    #[test]
    fn a_node_defers_once_per_campaign() {
        let mut timer = ElectionTimer::new(SeededRandom::new(1), 1);
        timer.expire();
        assert!(timer.defer(1) && !timer.defer(1));
        assert!(ticks_until_due(&mut timer, 1) >= TIMEOUT);
        timer.handle_campaign(1);
        assert!(timer.defer(1));
    }
}
