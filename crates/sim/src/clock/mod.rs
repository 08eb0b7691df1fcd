//! The clocks of nodes. This file has the wall clocks, and owns the [monotonic] ones and the [jiffy] of file timestamps.

pub(crate) mod jiffy;
pub(crate) mod monotonic;

use std::time::{Duration, SystemTime};

use crate::kernel::fault_arrivals::Arrivals;
use crate::kernel::fault_log::FaultFamily;
use crate::kernel::setters::setters;
use crate::kernel::time::SimTime;
use crate::kernel::{Kernel, NodeId};
use crate::random::choice::ChoiceFamily;
use jiffy::Jiffy;
use monotonic::{MonotonicClock, MonotonicFaults};

/// The errors of the nodes' wall clocks. By default, all clocks are right.
///
/// The errors affect only [`wall_clock`](samestep_provider_traits::TimeProvider::wall_clock), and not the
/// [monotonic clock](crate::SimTimeProvider). Each node has one wall clock for all its boots, so a reboot does not correct it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClockConfiguration {
    /// Maximum offset of a node's clock at the start, forward or back. The offset is random. Default: zero.
    pub offset_max: Duration,
    /// Maximum drift of a node's clock, in parts per million, faster or slower. The drift is random. Default: 0. A
    /// cheap crystal has less than 100.
    pub drift_ppm_max: u32,
    /// Mean number of jumps of each node's clock, per simulated second. A program sees a jump when it next reads the
    /// clock. Default: 0.
    pub steps_per_second: f64,
    /// Maximum size of a jump, forward or back. Default: zero.
    pub step_max: Duration,
}

setters!(ClockConfiguration {
    offset_max: Duration,
    drift_ppm_max: u32,
    steps_per_second: f64,
    step_max: Duration,
});

/// The clocks of all nodes, and that of the test itself, whose only error is the drift of [`SeedTimer`].
#[derive(Debug, Default)]
pub(crate) struct Clocks {
    configuration: ClockConfiguration,
    of_test: SeedTimer,
    nodes: Vec<NodeClock>,
    monotonic_faults: MonotonicFaults,
    monotonic: Vec<MonotonicClock>,
    jiffy: Option<Jiffy>,
}

#[derive(Debug)]
struct NodeClock {
    /// Offset at [`Self::since`]. Negative if the clock is behind.
    ahead_nanos: i64,
    /// Drift after [`Self::since`], in parts per million. Negative if the clock is slow.
    drift_ppm: i64,
    since: SimTime,
    /// The further offset by [`FaultFamily::WrongClock`].
    wrong_by_nanos: i64,
    steps: Arrivals,
    timer: SeedTimer,
}

/// The `timer` of FoundationDB and moonpool-sim: a clock that runs ahead, by an amount that changes with each read.
#[derive(Debug, Default)]
struct SeedTimer {
    nanos: u64,
}

impl Clocks {
    /// No clocks. Each node that is added gets a clock with the errors of `configuration`.
    pub(crate) fn new(configuration: ClockConfiguration, monotonic_faults: MonotonicFaults) -> Self {
        Self { configuration, monotonic_faults, ..Self::default() }
    }

    /// Adds the clocks of a new node. Nodes must be added in the order of their ids.
    pub(crate) fn node_added<E>(&mut self, kernel: &mut Kernel<E>, node: NodeId, seed: u64) {
        self.add_wall_clock(kernel, node);
        let mut clock = MonotonicClock::new(node, seed);
        if self.monotonic_faults.has_drift && kernel.progress.is_server(Some(node)) {
            clock.draw_origin(kernel);
            clock.draw_rate(kernel);
        }
        self.monotonic.push(clock);
    }

    pub(crate) fn node_booted<E>(&mut self, kernel: &mut Kernel<E>, node: NodeId) {
        let may_reset = self.monotonic_faults.has_resets && kernel.progress.is_server(Some(node));
        self.monotonic(node).handle_boot(kernel, may_reset);
    }

    #[inline]
    pub(crate) fn monotonic(&mut self, node: NodeId) -> &mut MonotonicClock {
        &mut self.monotonic[node.0 as usize]
    }

    /// Decides whether file timestamps are coarse from now on.
    pub(crate) fn draw_jiffy<E>(&mut self, kernel: &mut Kernel<E>) {
        self.jiffy = Jiffy::draw(kernel);
    }

    fn add_wall_clock<E>(&mut self, kernel: &mut Kernel<E>, node: NodeId) {
        assert_eq!(node.0 as usize, self.nodes.len(), "nodes must be added in the order of their numbers");
        let site = site_of(node);
        let choices = &mut kernel.choices;
        let offset_max = nanos(self.configuration.offset_max);
        let drift_ppm_max = i64::from(self.configuration.drift_ppm_max);
        let ahead_nanos = signed(choices.pick(ChoiceFamily::Clock, site, outcomes(offset_max)));
        let drift_ppm = signed(choices.pick(ChoiceFamily::Clock, site, outcomes(drift_ppm_max)));
        let per_second = self.configuration.steps_per_second;
        let steps = Arrivals::new(per_second, kernel.now, choices, ChoiceFamily::Clock, site);
        let timer = SeedTimer::default();
        self.nodes.push(NodeClock {
            ahead_nanos,
            drift_ppm,
            since: kernel.now,
            wrong_by_nanos: 0,
            steps,
            timer,
        });
    }

    /// Gives correct clocks the errors of `configuration`. Programs may have read them, so an offset counts as a jump.
    /// A monotonic clock cannot jump, so it keeps its origin.
    pub(crate) fn reconfigure<E>(
        &mut self,
        kernel: &mut Kernel<E>,
        configuration: ClockConfiguration,
        monotonic_faults: MonotonicFaults,
    ) {
        self.configuration = configuration;
        self.monotonic_faults = monotonic_faults;
        for (node, _) in (0..).map(NodeId).zip(std::mem::take(&mut self.nodes)) {
            self.add_wall_clock(kernel, node);
            let offset = std::mem::take(&mut self.nodes[node.0 as usize].ahead_nanos);
            if kernel.allows(FaultFamily::ClockStep) {
                self.step(kernel, node, offset);
            }
            if monotonic_faults.has_drift && kernel.progress.is_server(Some(node)) {
                self.monotonic(node).draw_rate(kernel);
            }
        }
    }

    /// Reads the wall clock of `node`, or of the test itself, in nanoseconds since the start of the world. The result
    /// can be negative. `drift_nanos_max` is the limit of [`Self::timer`].
    pub(crate) fn wall_clock<E>(
        &mut self,
        kernel: &mut Kernel<E>,
        node: Option<NodeId>,
        drift_nanos_max: u64,
    ) -> i128 {
        let timer = self.timer(kernel, node, drift_nanos_max);
        let Some(node) = node else { return i128::from(timer) };
        self.step_if_due(kernel, node);
        let clock = &self.nodes[node.0 as usize];
        let ahead = clock.ahead_at(kernel.now);
        // Without that family, the error is the sum of jumps, which are logged already.
        if ahead != 0 && kernel.allows(FaultFamily::ClockDrift) {
            let direction = if ahead < 0 { "behind" } else { "ahead" };
            let text = || {
                format!("the wall clock is {:.3?} {direction}", Duration::from_nanos(ahead.unsigned_abs()))
            };
            kernel.fault(FaultFamily::ClockDrift, Some(node), text);
        }
        i128::from(timer) + self.error_at(node, kernel.now)
    }

    /// The timestamp that a file of `node` gets now. Draws no decision and logs no fault.
    pub(crate) fn file_time<E>(&self, kernel: &Kernel<E>, node: NodeId) -> SystemTime {
        let at = self.jiffy.map_or(kernel.now, |jiffy| jiffy.floor(kernel.now));
        // A read of the wall clock sets the timer to the present. Only a timer that runs ahead may count.
        let timer = SimTime::from_nanos(self.nodes[node.0 as usize].timer.nanos);
        let time = kernel.epoch + if timer > kernel.now { timer } else { at }.since_start();
        let ahead = self.error_at(node, at);
        let error = Duration::from_nanos(u64::try_from(ahead.unsigned_abs()).unwrap_or(u64::MAX));
        if ahead < 0 { (time - error).max(SystemTime::UNIX_EPOCH) } else { time + error }
    }

    /// Like [`Self::file_time`]. `None` if timestamps are exact.
    pub(crate) fn coarse_time<E>(&self, kernel: &Kernel<E>, node: NodeId) -> Option<SystemTime> {
        self.jiffy.map(|_| self.file_time(kernel, node))
    }

    /// Sets the error of a wall clock beside its drift and its jumps.
    pub(crate) fn set_wrong(&mut self, node: NodeId, by_nanos: i64) {
        self.nodes[node.0 as usize].wrong_by_nanos = by_nanos;
    }

    /// The nanoseconds by which the wall clock of `node` is ahead at `time`.
    fn error_at(&self, node: NodeId, time: SimTime) -> i128 {
        let clock = &self.nodes[node.0 as usize];
        i128::from(clock.ahead_at(time))
            + i128::from(clock.wrong_by_nanos)
            + self.monotonic[node.0 as usize].gain_at(time)
    }

    /// Reads the drifting clock of moonpool-sim, in nanoseconds since the start of the world. The result is never
    /// behind simulated time, at most `drift_nanos_max` ahead of it, and never decreases.
    pub(crate) fn timer<E>(
        &mut self,
        kernel: &mut Kernel<E>,
        node: Option<NodeId>,
        drift_nanos_max: u64,
    ) -> u64 {
        let now = kernel.now.as_nanos();
        let (timer, site) = match node {
            Some(node) => (&mut self.nodes[node.0 as usize].timer, site_of(node)),
            None => (&mut self.of_test, 0),
        };
        // Each read advances the clock by at most half of the distance to its limit.
        let way = now.saturating_add(drift_nanos_max).saturating_sub(timer.nanos);
        let step = if drift_nanos_max == 0 {
            0
        } else {
            kernel.choices.pick(ChoiceFamily::Clock, site, way / 2 + 1)
        };
        timer.nanos = (timer.nanos + step).max(now);
        let (shown, ahead) = (timer.nanos, timer.nanos - now);
        if ahead > 0 {
            kernel.fault(FaultFamily::ClockDrift, node, || {
                format!("`timer` is {:.3?} ahead", Duration::from_nanos(ahead))
            });
        }
        shown
    }

    /// Makes the clock jump, forward or back.
    pub(crate) fn step<E>(&mut self, kernel: &mut Kernel<E>, node: NodeId, by_nanos: i64) {
        let clock = &mut self.nodes[node.0 as usize];
        clock.ahead_nanos = clock.ahead_nanos.saturating_add(by_nanos);
        if by_nanos != 0 {
            let direction = if by_nanos < 0 { "back" } else { "forward" };
            let text = || format!("{direction} by {:.3?}", Duration::from_nanos(by_nanos.unsigned_abs()));
            kernel.fault(FaultFamily::ClockStep, Some(node), text);
        }
    }

    /// Sets the drift of the clock, in parts per million. A negative value makes it slower.
    pub(crate) fn drift(&mut self, now: SimTime, node: NodeId, ppm: i32) {
        let clock = &mut self.nodes[node.0 as usize];
        clock.ahead_nanos = clock.ahead_at(now);
        (clock.since, clock.drift_ppm) = (now, i64::from(ppm));
    }

    /// Ends all random jumps. Clocks keep their present errors.
    pub(crate) fn end_steps(&mut self) {
        self.nodes.iter_mut().for_each(|clock| clock.steps = Arrivals::default());
    }

    fn step_if_due<E>(&mut self, kernel: &mut Kernel<E>, node: NodeId) {
        let site = site_of(node);
        let clock = &mut self.nodes[node.0 as usize];
        if clock.steps.take(kernel.now, &mut kernel.choices, ChoiceFamily::Clock, site) {
            let most = nanos(self.configuration.step_max);
            let by = signed(kernel.choices.pick(ChoiceFamily::Clock, site, outcomes(most)));
            self.step(kernel, node, by);
        }
    }
}

impl NodeClock {
    fn ahead_at(&self, now: SimTime) -> i64 {
        let run = i128::from(now.as_nanos().saturating_sub(self.since.as_nanos()));
        let gained = run * i128::from(self.drift_ppm) / 1_000_000;
        self.ahead_nanos.saturating_add(i64::try_from(gained).unwrap_or(i64::MAX))
    }
}

/// Site 0 belongs to the test itself.
fn site_of(node: NodeId) -> u32 {
    node.0 + 1
}

fn nanos(duration: Duration) -> i64 {
    i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX)
}

/// Count of the numbers from `-most` to `most`.
fn outcomes(most: i64) -> u64 {
    most.unsigned_abs() * 2 + 1
}

/// Maps outcomes 0, 1, 2, 3, 4 to 0, 1, -1, 2, -2, and so on, so that smaller outcomes are simpler.
fn signed(outcome: u64) -> i64 {
    let size = i64::try_from(outcome.div_ceil(2)).expect("half of a u64");
    if outcome % 2 == 1 { size } else { -size }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{ClockConfiguration, Clocks, MonotonicFaults, outcomes, signed};
    use crate::kernel::fault_log::{FaultFamily, FaultLog};
    use crate::kernel::time::SimTime;
    use crate::kernel::trace::{Keep, Trace};
    use crate::kernel::{Kernel, NodeId};
    use crate::random::choice::Choices;

    const SECOND: i128 = 1_000_000_000;
    const A: NodeId = NodeId(0);
    const B: NodeId = NodeId(1);

    fn clocks(seed: u64, configuration: &ClockConfiguration) -> (Kernel<()>, Clocks) {
        let mut kernel =
            Kernel::new(Choices::drawn(seed), Trace::new(&Keep::Hash, false), FaultLog::keeping());
        let mut clocks = Clocks::new(configuration.clone(), MonotonicFaults::default());
        clocks.node_added(&mut kernel, A, seed);
        clocks.node_added(&mut kernel, B, seed);
        (kernel, clocks)
    }

    fn ahead(clocks: &mut Clocks, kernel: &mut Kernel<()>, node: NodeId) -> i128 {
        clocks.wall_clock(kernel, Some(node), 0) - i128::from(kernel.now.as_nanos())
    }

    #[test]
    fn clocks_are_exact_by_default() {
        let (mut kernel, mut clocks) = clocks(1, &ClockConfiguration::default());
        kernel.now = SimTime::from_nanos(1 << 50);
        assert_eq!((ahead(&mut clocks, &mut kernel, A), ahead(&mut clocks, &mut kernel, B)), (0, 0));
        assert_eq!(clocks.timer(&mut kernel, Some(A), 0), 1 << 50);
        assert_eq!(kernel.choices.made(), 0, "a clock without errors must make no decisions");
        assert!(kernel.faults.events().is_empty());
    }

    #[test]
    fn offsets_differ_between_nodes_and_keep_their_bound() {
        let offset_max = Duration::from_secs(3);
        let mut signs = [0; 2];
        for seed in 0..100 {
            let configuration = ClockConfiguration { offset_max, ..ClockConfiguration::default() };
            let (mut kernel, mut clocks) = clocks(seed, &configuration);
            let (a, b) = (ahead(&mut clocks, &mut kernel, A), ahead(&mut clocks, &mut kernel, B));
            assert!(a.abs() <= 3 * SECOND && b.abs() <= 3 * SECOND && a != b, "{a} {b}");
            signs[usize::from(a > 0)] += 1;
            kernel.now = SimTime::from_nanos(1 << 40);
            assert_eq!(ahead(&mut clocks, &mut kernel, A), a, "the offset must not change");
            assert_eq!(kernel.faults.count(FaultFamily::ClockDrift), 3);
        }
        assert!(signs[0] > 20 && signs[1] > 20, "{signs:?}");
    }

    /// A drift of 100 parts per million is 360 ms per hour.
    #[test]
    fn a_clock_drifts_and_steps_on_request() {
        let (mut kernel, mut clocks) = clocks(1, &ClockConfiguration::default());
        clocks.drift(kernel.now, A, 100);
        clocks.drift(kernel.now, B, -100);
        kernel.now = SimTime::from_nanos(3_600_000_000_000);
        assert_eq!(ahead(&mut clocks, &mut kernel, A), 360_000_000);
        assert_eq!(ahead(&mut clocks, &mut kernel, B), -360_000_000);
        clocks.drift(kernel.now, A, 0);
        clocks.step(&mut kernel, A, -1_360_000_000);
        assert_eq!(ahead(&mut clocks, &mut kernel, A), -SECOND);
        kernel.now = SimTime::from_nanos(7_200_000_000_000);
        assert_eq!(ahead(&mut clocks, &mut kernel, A), -SECOND, "the error must stay when the drift ends");
        assert_eq!(kernel.faults.count(FaultFamily::ClockStep), 1);
    }

    #[test]
    fn clocks_jump_forward_and_back_at_their_rate() {
        let step_max = Duration::from_secs(2);
        let configuration =
            ClockConfiguration { steps_per_second: 0.5, step_max, ..ClockConfiguration::default() };
        let (mut kernel, mut clocks) = clocks(3, &configuration);
        let (mut last, mut jumps) = (0, [0; 2]);
        for tenth in 0..10_000 {
            kernel.now = SimTime::from_nanos(tenth * 100_000_000);
            let found = ahead(&mut clocks, &mut kernel, A);
            assert!((found - last).abs() <= 2 * SECOND, "{last} to {found}");
            if found != last {
                jumps[usize::from(found > last)] += 1;
            }
            last = found;
        }
        clocks.end_steps();
        kernel.now = SimTime::from_nanos(1 << 50);
        assert_eq!(ahead(&mut clocks, &mut kernel, A), last, "the clock must not jump after `end_steps`");
        // Expected are 500 jumps, less those in the 49 ms that are lost after each. The bounds allow six standard
        // deviations of 22 each way.
        assert!((350..=640).contains(&(jumps[0] + jumps[1])), "{jumps:?}");
        assert!(jumps[0] > 150 && jumps[1] > 150, "{jumps:?}");
        assert_eq!(kernel.faults.count(FaultFamily::ClockStep), jumps[0] + jumps[1]);
    }

    /// The timer is never behind, never more than 100 ms ahead, never goes back, and differs between nodes.
    #[test]
    fn the_drifting_timer_stays_within_its_bounds() {
        let most = 100_000_000;
        let mut far = 0;
        for seed in 0..50 {
            let (mut kernel, mut clocks) = clocks(seed, &ClockConfiguration::default());
            let mut last = [0; 2];
            for look in 0..200_u64 {
                kernel.now = SimTime::from_nanos(look * look * 10_000);
                let now = kernel.now.as_nanos();
                let shown = [A, B].map(|node| clocks.timer(&mut kernel, Some(node), most));
                for (shown, last) in shown.iter().zip(last) {
                    assert!((now..=now + most).contains(shown) && *shown >= last, "{shown} at {now}");
                }
                assert_ne!(shown[0], shown[1]);
                far += u64::from(shown[0] - now > most / 2);
                last = shown;
            }
            assert!(kernel.faults.count(FaultFamily::ClockDrift) > 300);
        }
        assert!(far > 1000, "the timer was far ahead only {far} times");
    }

    #[test]
    fn outcomes_stand_for_all_numbers() {
        assert_eq!([0, 1, 2, 3, 4].map(signed), [0, 1, -1, 2, -2]);
        assert_eq!(signed(outcomes(i64::MAX) - 1), -i64::MAX);
    }
}
