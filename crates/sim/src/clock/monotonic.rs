//! The monotonic clocks of one node.
//!
//! The node's oscillator drives two of them. The clock of its providers counts from the start of the process. The uptime
//! counts from the start of the machine, so it survives a kill. With the default outcome of each decision, the first one
//! shows the simulation's time.

use std::time::Duration;

use crate::kernel::fault_log::FaultFamily;
use crate::kernel::time::SimTime;
use crate::kernel::{Kernel, NodeId};
use crate::random::choice::{Chance, ChoiceFamily};
use crate::random::stream::Stream;

use super::signed;

/// The ways in which the monotonic clocks of servers differ from the simulation's time.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct MonotonicFaults {
    /// Whether each server has its own rate, and its own origin in its first boot.
    pub(crate) has_drift: bool,
    /// Whether the clock restarts at each later boot.
    pub(crate) has_resets: bool,
}

#[derive(Debug)]
pub(crate) struct MonotonicClock {
    node: NodeId,
    /// The drift since [`Self::since`], in parts per million. Negative if the oscillator is slow.
    ppm: i64,
    since: SimTime,
    /// The reading minus the time of the oscillator.
    offset_nanos: i128,
    /// The uptime at the reading 0.
    uptime_at_zero: Duration,
    boot_ids: Stream,
    boot_id: u64,
    has_lost_power: bool,
    /// The differences that no program has observed yet. A fault is logged only when it is observed.
    unlogged_origin: Option<Duration>,
    has_unlogged_drift: bool,
    unlogged_reset: Option<Reset>,
}

#[derive(Clone, Copy, Debug)]
struct Reset {
    /// The reading before it.
    from: Duration,
    /// Whether the uptime has restarted too.
    is_of_machine: bool,
}

/// The decisions of one node.
#[derive(Clone, Copy)]
enum Site {
    Rate,
    Origin,
    Reset,
}

impl MonotonicClock {
    /// A clock that shows the simulation's time.
    pub(super) fn new(node: NodeId, seed: u64) -> Self {
        let mut boot_ids = Stream::from_seed(seed).fork("boot ids").fork_number(node.0.into());
        Self {
            node,
            ppm: 0,
            since: SimTime::ZERO,
            offset_nanos: 0,
            uptime_at_zero: FIRST_UPTIME,
            boot_id: boot_ids.next_u64(),
            boot_ids,
            has_lost_power: false,
            unlogged_origin: None,
            has_unlogged_drift: false,
            unlogged_reset: None,
        }
    }

    /// Draws the rate from now on. The reading does not jump.
    pub(super) fn draw_rate<E>(&mut self, kernel: &mut Kernel<E>) {
        assert_eq!(self.ppm, 0, "an oscillator must get its rate only once");
        self.ppm = signed(self.draw(kernel, Site::Rate, 2 * DRIFT_PPM_MAX));
        self.since = kernel.now;
        self.has_unlogged_drift = self.ppm != 0;
    }

    /// Draws the time by which the first boot precedes the simulation. No program may have read the clock.
    pub(super) fn draw_origin<E>(&mut self, kernel: &mut Kernel<E>) {
        let origin = Duration::from_millis(self.draw(kernel, Site::Origin, ORIGIN_MILLIS_MAX));
        self.offset_nanos = origin.as_nanos().cast_signed();
        self.unlogged_origin = Some(origin).filter(|it| !it.is_zero());
    }

    /// Makes the next boot one of the machine, and not only of the process.
    pub(crate) const fn handle_power_loss(&mut self) {
        self.has_lost_power = true;
    }

    pub(super) fn handle_boot<E>(&mut self, kernel: &mut Kernel<E>, may_reset: bool) {
        let is_of_machine = std::mem::take(&mut self.has_lost_power);
        if is_of_machine {
            self.boot_id = self.boot_ids.next_u64();
        }
        let outcomes = if is_of_machine { BOOT_MILLIS_MAX } else { 1 };
        let outcome = if may_reset { self.draw(kernel, Site::Reset, outcomes) } else { 0 };
        if outcome == 0 {
            return;
        }
        let from = self.peek(kernel.now);
        self.offset_nanos -= from.as_nanos().cast_signed();
        self.uptime_at_zero = if is_of_machine {
            BOOT_TIME_MIN + Duration::from_millis(outcome)
        } else {
            self.uptime_at_zero + from
        };
        self.unlogged_origin = None;
        self.unlogged_reset = Some(Reset { from, is_of_machine });
    }

    /// Returns the uptime at the reading 0, and the id of the machine's boot, for a kernel of guest that starts now. Its
    /// programs see only the uptime.
    pub(crate) fn start_kernel(&mut self) -> (Duration, u64) {
        self.unlogged_reset.take_if(|reset| !reset.is_of_machine);
        (self.uptime_at_zero, self.boot_id)
    }

    /// Reads the clock for a program.
    #[inline]
    pub(crate) fn read<E>(&mut self, kernel: &mut Kernel<E>) -> Duration {
        self.log_origin(kernel);
        self.log_drift(kernel);
        self.peek(kernel.now)
    }

    #[cfg(any(test, all(feature = "intercept", target_os = "linux")))]
    pub(crate) fn uptime(&self, now: SimTime) -> Duration {
        self.uptime_at_zero + self.peek(now)
    }

    /// The end of a sleep that begins now.
    #[inline]
    pub(crate) fn end_of_sleep<E>(&mut self, kernel: &mut Kernel<E>, duration: Duration) -> SimTime {
        if self.ppm == 0 || duration.is_zero() {
            return kernel.now.after(duration);
        }
        self.log_drift(kernel);
        self.first_time_with(self.peek(kernel.now).saturating_add(duration))
    }

    /// The end of a sleep until the clock shows `deadline`.
    pub(crate) fn time_of<E>(&mut self, kernel: &mut Kernel<E>, deadline: Duration) -> SimTime {
        if deadline <= self.read(kernel) { kernel.now } else { self.first_time_with(deadline) }
    }

    /// The nanoseconds by which the oscillator is ahead at `time`. It drives the wall clock too.
    pub(super) fn gain_at(&self, time: SimTime) -> i128 {
        if self.ppm == 0 {
            return 0;
        }
        let elapsed = i128::from(time.as_nanos().saturating_sub(self.since.as_nanos()));
        (elapsed * i128::from(self.ppm)).div_euclid(MILLION)
    }

    fn peek(&self, time: SimTime) -> Duration {
        let nanos = i128::from(time.as_nanos()) + self.gain_at(time) + self.offset_nanos;
        Duration::from_nanos(u64::try_from(nanos.max(0)).unwrap_or(u64::MAX))
    }

    /// The inverse of [`Self::peek`], for a `reading` that is still to come.
    fn first_time_with(&self, reading: Duration) -> SimTime {
        let reading = reading.as_nanos().cast_signed();
        if reading >= i128::from(u64::MAX) {
            return SimTime::MAX;
        }
        let since = i128::from(self.since.as_nanos());
        let local = (reading - self.offset_nanos - since).cast_unsigned();
        let elapsed =
            (local * MILLION.cast_unsigned()).div_ceil((MILLION + i128::from(self.ppm)).cast_unsigned());
        self.since.after_nanos(u64::try_from(elapsed).unwrap_or(u64::MAX))
    }

    #[inline]
    fn log_drift<E>(&mut self, kernel: &mut Kernel<E>) {
        if std::mem::take(&mut self.has_unlogged_drift) {
            let direction = if self.ppm < 0 { "slow" } else { "fast" };
            let text = || format!("the monotonic clock runs {} ppm {direction}", self.ppm.abs());
            kernel.fault(FaultFamily::ClockDrift, Some(self.node), text);
        }
    }

    #[inline]
    fn log_origin<E>(&mut self, kernel: &mut Kernel<E>) {
        if let Some(origin) = self.unlogged_origin.take() {
            let text = || format!("the monotonic clock started {origin:.3?} before the simulation");
            kernel.fault(FaultFamily::ClockDrift, Some(self.node), text);
        }
        if let Some(Reset { from, is_of_machine }) = self.unlogged_reset.take() {
            let owner = if is_of_machine { "machine" } else { "process" };
            let text = || format!("with its {owner}, after {from:.3?}");
            kernel.fault(FaultFamily::ClockReset, Some(self.node), text);
        }
    }

    /// One of `1..=max`. The default outcome is 0.
    fn draw<E>(&self, kernel: &mut Kernel<E>, site: Site, max: u64) -> u64 {
        let site = FIRST_SITE + 4 * self.node.0 + site as u32;
        kernel.choices.pick_with_chance(ChoiceFamily::Clock, site, Chance::ALWAYS, max)
    }
}

/// Some programs subtract a duration from the uptime, so a machine without a reboot has run for a day.
pub(crate) const FIRST_UPTIME: Duration = Duration::from_secs(86_400);
/// Two clocks then differ by at most 500 ppm, which is the highest rate at which NTP slews a clock.
const DRIFT_PPM_MAX: u64 = 250;
const ORIGIN_MILLIS_MAX: u64 = 10_000;
/// The uptime at which a server starts after a power cut is this time, plus up to [`BOOT_MILLIS_MAX`].
const BOOT_TIME_MIN: Duration = Duration::from_secs(5);
const BOOT_MILLIS_MAX: u64 = 115_000;
/// The lower sites belong to wall clocks.
const FIRST_SITE: u32 = 1 << 24;
const MILLION: i128 = 1_000_000;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::MonotonicClock;
    use crate::kernel::fault_log::FaultLog;
    use crate::kernel::time::SimTime;
    use crate::kernel::trace::{Keep, Trace};
    use crate::kernel::{Kernel, NodeId};
    use crate::random::choice::{Choices, Tape};
    use crate::random::stream::Stream;

    fn drawn(choices: Choices) -> (Kernel<()>, MonotonicClock) {
        let mut kernel = Kernel::new(choices, Trace::new(&Keep::Hash, false), FaultLog::keeping());
        let mut clock = MonotonicClock::new(NodeId(0), 1);
        clock.draw_origin(&mut kernel);
        clock.draw_rate(&mut kernel);
        (kernel, clock)
    }

    #[test]
    fn a_sleep_ends_in_the_first_nanosecond_that_reaches_its_deadline() {
        for seed in 0..200 {
            let (mut kernel, mut clock) = drawn(Choices::drawn(seed));
            let mut random = Stream::from_seed(seed);
            for turn in 0..40 {
                let duration = Duration::from_nanos(1 + (random.next_u64() >> (20 + turn)));
                let deadline = clock.read(&mut kernel) + duration;
                let end = clock.end_of_sleep(&mut kernel, duration);
                assert_eq!(end, clock.time_of(&mut kernel, deadline));
                assert!(clock.peek(end) >= deadline, "seed {seed}");
                assert!(clock.peek(SimTime::from_nanos(end.as_nanos() - 1)) < deadline, "seed {seed}");
                kernel.now = end;
                clock.handle_boot(&mut kernel, turn % 8 == 0);
            }
            assert_eq!(clock.end_of_sleep(&mut kernel, Duration::MAX), SimTime::MAX);
            assert_eq!(clock.time_of(&mut kernel, Duration::MAX), SimTime::MAX);
        }
    }

    #[test]
    fn the_uptime_and_the_boot_id_survive_a_kill_but_no_power_cut() {
        let (mut kernel, mut clock) = drawn(Choices::drawn(7));
        kernel.now = SimTime::from_nanos(1 << 35);
        let (uptime, (_, boot_id)) = (clock.uptime(kernel.now), clock.start_kernel());
        clock.handle_boot(&mut kernel, true);
        assert_eq!(clock.start_kernel(), (uptime, boot_id));
        assert_eq!(clock.read(&mut kernel), Duration::ZERO);
        clock.handle_power_loss();
        clock.handle_boot(&mut kernel, true);
        assert!(clock.uptime(kernel.now) <= Duration::from_secs(120));
        assert_ne!(clock.start_kernel().1, boot_id);
    }

    #[test]
    fn the_default_outcomes_give_the_time_of_the_simulation() {
        let (mut kernel, mut clock) = drawn(Choices::taped(7, Tape::new()));
        kernel.now = SimTime::from_nanos(1 << 35);
        clock.handle_power_loss();
        clock.handle_boot(&mut kernel, true);
        assert_eq!(clock.read(&mut kernel), kernel.now.since_start());
        assert!(kernel.faults.events().is_empty());
        assert_eq!(kernel.choices.made(), 0, "these decisions must not move a branch");
    }
}
