//! The cluster's time, which no single wall clock can change.
//!
//! A leader advances the time by its monotonic clock. It steps forward only to a time that the wall clocks of a majority
//! have reached. The other nodes follow the leader's time, so that the next leader continues from it.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::members::majority;

/// All times are microseconds.
pub(crate) struct Clock {
    id: u64,
    wall: i64,
    uptime: i64,
    /// The cluster's time minus the uptime.
    offset: Option<i64>,
    /// Whether the offset comes from a leader's time, and not only from an entry of unknown age.
    is_synchronized: bool,
    /// The last reading of each peer's wall clock. A node of release 0.3.0 reports none.
    samples: BTreeMap<u64, Sample>,
    /// A sample counts for this time, so that brief errors of two clocks cannot add up to a majority.
    sample_age_max: i64,
    skewed_since: BTreeMap<u64, i64>,
}

/// The times of a node, in microseconds since 1970.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Reading {
    wall: i64,
    cluster: Option<i64>,
}

struct Sample {
    wall: Option<i64>,
    taken_at: i64,
}

impl Clock {
    pub(crate) fn new(id: u64, sample_age_max: Duration) -> Self {
        Self {
            id,
            wall: 0,
            uptime: 0,
            offset: None,
            is_synchronized: false,
            samples: BTreeMap::new(),
            sample_age_max: micros(sample_age_max),
            skewed_since: BTreeMap::new(),
        }
    }

    /// Sets the time since 1970, and that of a monotonic clock. The other methods need current values.
    pub(crate) fn set(&mut self, wall: Duration, uptime: Duration) {
        self.wall = micros(wall);
        self.uptime = micros(uptime);
    }

    /// The cluster's time, in milliseconds since 1970.
    pub(crate) fn now_ms(&self) -> u64 {
        self.now().map_or(0, millis)
    }

    pub(crate) fn reading(&self) -> Reading {
        Reading { wall: self.wall, cluster: self.now().filter(|_| self.is_synchronized) }
    }

    pub(crate) fn handle_reading(&mut self, from: u64, reading: Option<Reading>, is_leader: bool) {
        self.samples.insert(from, Sample { wall: reading.map(|it| it.wall), taken_at: self.uptime });
        // The time may also move back here, so the drift of this node's monotonic clock does not accumulate.
        if let Some(time) = reading.and_then(|it| it.cluster).filter(|_| is_leader || !self.is_synchronized) {
            self.offset = Some(time.saturating_sub(self.uptime));
            self.is_synchronized = true;
        }
    }

    /// Steps forward to a time that the log contains.
    pub(crate) fn keep_up_with(&mut self, time_ms: u64) {
        self.step_to(micros(Duration::from_millis(time_ms)));
    }

    /// Steps forward to the time that a majority of `voters` has reached. Only a leader calls it.
    pub(crate) fn lead(&mut self, voters: &[u64]) {
        self.is_synchronized = true;
        if let Some(time) = self.majority_time(voters) {
            self.step_to(time);
        }
    }

    /// Returns each of `members` whose wall clock has long differed from the majority's, and its lead in seconds.
    pub(crate) fn poll_skewed(
        &mut self,
        voters: &[u64],
        members: impl Iterator<Item = u64>,
    ) -> Vec<(u64, i64)> {
        let Some(time) = self.majority_time(voters) else { return Vec::new() };
        let leads = members.filter_map(|id| Some((id, self.wall_of(id)?.saturating_sub(time))));
        let mut skewed: Vec<(u64, i64)> =
            leads.filter(|(_, lead)| lead.saturating_abs() > SKEW_MAX).collect();
        let since = |id: u64| self.skewed_since.get(&id).copied().unwrap_or(self.uptime);
        self.skewed_since = skewed.iter().map(|(id, _)| (*id, since(*id))).collect();
        // A delayed reading looks like a clock that is behind.
        skewed.retain(|(id, _)| self.uptime > self.skewed_since[id] + 2 * self.sample_age_max);
        skewed
            .into_iter()
            .map(|(id, lead)| (id, lead.saturating_add(lead.signum() * SECOND / 2) / SECOND))
            .collect()
    }

    fn now(&self) -> Option<i64> {
        self.offset.map(|offset| offset.saturating_add(self.uptime))
    }

    fn step_to(&mut self, time: i64) {
        self.offset = self.offset.max(Some(time.saturating_sub(self.uptime)));
    }

    fn majority_time(&self, voters: &[u64]) -> Option<i64> {
        let heard = voters.iter().filter(|id| **id == self.id || self.sample(**id).is_some());
        reached_by_majority(heard.map(|id| self.wall_of(*id)), voters.len())
    }

    fn wall_of(&self, id: u64) -> Option<i64> {
        if id == self.id {
            return Some(self.wall);
        }
        let sample = self.sample(id)?;
        Some(sample.wall?.saturating_add(self.uptime - sample.taken_at))
    }

    fn sample(&self, id: u64) -> Option<&Sample> {
        self.samples.get(&id).filter(|sample| self.uptime <= sample.taken_at + self.sample_age_max)
    }
}

/// The first time of a cluster, in milliseconds since 1970, from the reading of each founder.
pub(crate) fn first_time_ms(readings: &[Option<Reading>]) -> u64 {
    let clocks = readings.iter().map(|reading| reading.map(|it| it.wall));
    reached_by_majority(clocks, readings.len()).map_or(0, millis)
}

/// `clocks` has an item for each voter that is heard. A voter that reports no clock counts for the lowest of the others.
fn reached_by_majority(clocks: impl Iterator<Item = Option<i64>>, voters: usize) -> Option<i64> {
    let mut clocks: Vec<Option<i64>> = clocks.collect();
    clocks.sort_unstable_by(|one, other| other.cmp(one));
    clocks.get(..majority(voters))?.iter().rev().find_map(|clock| *clock)
}

fn micros(time: Duration) -> i64 {
    i64::try_from(time.as_micros()).unwrap_or(i64::MAX)
}

fn millis(micros: i64) -> u64 {
    u64::try_from(micros / 1000).unwrap_or(0)
}

const SECOND: i64 = 1_000_000;
const SKEW_MAX: i64 = 2 * SECOND;

#[cfg(test)]
mod tests {
    use super::{Clock, Duration, Reading, SECOND, first_time_ms};

    const VOTERS: [u64; 3] = [1, 2, 3];

    /// Sets the clocks of node 1, and passes those of the next nodes. All are in seconds.
    fn observe(clock: &mut Clock, uptime: u64, walls: &[i64]) {
        clock.set(Duration::from_secs(walls[0].unsigned_abs()), Duration::from_secs(uptime));
        for (id, wall) in (2..).zip(&walls[1..]) {
            clock.handle_reading(id, Some(Reading { wall: wall * SECOND, cluster: None }), false);
        }
    }

    fn lead(clock: &mut Clock, uptime: u64, walls: &[i64]) -> u64 {
        observe(clock, uptime, walls);
        clock.lead(&VOTERS);
        clock.now_ms() / 1000
    }

    fn clock() -> Clock {
        Clock::new(1, Duration::from_secs(1))
    }

    #[test]
    fn one_wrong_clock_does_not_change_the_time() {
        for wrong in 0..3 {
            for error in [-900, 900] {
                let mut clock = clock();
                assert_eq!(lead(&mut clock, 0, &[1000; 3]), 1000);
                let mut walls = [1005; 3];
                walls[wrong] += error;
                assert_eq!(lead(&mut clock, 5, &walls), 1005);
                // Node 3 fails.
                assert_eq!(lead(&mut clock, 9, &[walls[0] + 4, walls[1] + 4]), 1009);
            }
        }
    }

    #[test]
    fn the_time_steps_forward_with_a_majority_and_never_back() {
        let mut clock = clock();
        assert_eq!(lead(&mut clock, 0, &[1000, 5000, 6000]), 5000);
        assert_eq!(lead(&mut clock, 1, &[1001; 3]), 5001);
    }

    #[test]
    fn errors_at_different_times_form_no_majority() {
        let mut clock = clock();
        assert_eq!(lead(&mut clock, 0, &[1000, 1000, 9000]), 1000);
        assert_eq!(lead(&mut clock, 2, &[9002, 1002]), 1002);
    }

    #[test]
    fn a_peer_without_a_clock_counts_for_the_lowest_one() {
        let reading = |seconds| Some(Reading { wall: seconds * SECOND, cluster: None });
        assert_eq!(first_time_ms(&[reading(9), reading(1), None]), 1000);
        assert_eq!(first_time_ms(&[reading(9), None, None]), 9000);
    }

    #[test]
    fn a_follower_adopts_the_time_of_its_leader_or_after_a_restart_of_any_peer() {
        let mut clock = clock();
        for (cluster, is_leader, expected) in [(70, false, 70), (90, false, 70), (60, true, 60)] {
            clock.handle_reading(2, Some(Reading { wall: 0, cluster: Some(cluster * SECOND) }), is_leader);
            assert_eq!(clock.now_ms() / 1000, expected);
        }
    }

    #[test]
    fn only_a_lasting_skew_is_reported() {
        let mut clock = clock();
        for (uptime, expected) in [(0, &[][..]), (1, &[]), (3, &[(3, -60)])] {
            observe(&mut clock, uptime, &[1000, 1001, 940]);
            assert_eq!(clock.poll_skewed(&VOTERS, VOTERS.into_iter()), expected);
        }
    }
}
