//! timerfd_create(2): a timer that is read.

use std::time::Duration;

use super::{FileId, Files, Kind, ready};
use crate::wire::Errno;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Timer {
    /// The clock of its absolute times, such as `CLOCK_REALTIME`.
    pub clock: i32,
    pub deadline: Option<Duration>,
    /// Zero for a timer that expires once.
    pub interval: Duration,
    expirations: u64,
}

impl Files {
    pub fn open_timer(&mut self, clock: i32) -> FileId {
        self.add(Kind::Timer(Timer { clock, ..Timer::default() }))
    }

    pub fn timer(&mut self, id: FileId) -> Result<Timer, Errno> {
        if let Kind::Timer(timer) = self.file(id).kind { Ok(timer) } else { Err(libc::EINVAL) }
    }

    /// Sets a timer, and returns it as it was before.
    pub fn set_timer(
        &mut self,
        id: FileId,
        deadline: Option<Duration>,
        interval: Duration,
    ) -> Result<Timer, Errno> {
        let before = self.timer(id)?;
        self.file(id).kind = Kind::Timer(Timer { clock: before.clock, deadline, interval, expirations: 0 });
        self.forget_timer(id, before);
        self.timers.extend(deadline.map(|deadline| (deadline, id)));
        Ok(before)
    }

    pub(super) fn forget_timer(&mut self, id: FileId, timer: Timer) {
        if let Some(deadline) = timer.deadline {
            self.timers.remove(&(deadline, id));
        }
    }

    /// The time at which the next timer expires.
    pub(in crate::kernel) fn next_deadline(&self) -> Option<Duration> {
        self.timers.first().map(|(deadline, _)| *deadline)
    }

    /// Lets all timers expire whose time has come.
    pub(in crate::kernel) fn expire_timers(&mut self, now: Duration) {
        while let Some(&(deadline, id)) = self.timers.first()
            && deadline <= now
        {
            self.timers.pop_first();
            let Some(Kind::Timer(timer)) = self.open.get_mut(&id).map(|file| &mut file.kind) else {
                continue;
            };
            timer.expire(deadline, now);
            let next = timer.deadline;
            self.timers.extend(next.map(|next| (next, id)));
            self.touch(id);
        }
    }
}

impl Timer {
    fn expire(&mut self, deadline: Duration, now: Duration) {
        let missed = (now - deadline).as_nanos().checked_div(self.interval.as_nanos());
        self.expirations += 1 + missed.map_or(0, |missed| u64::try_from(missed).unwrap_or(u64::MAX / 2));
        self.deadline = missed.map(|missed| {
            let intervals = u32::try_from(missed + 1).unwrap_or(u32::MAX);
            deadline.saturating_add(self.interval.saturating_mul(intervals))
        });
    }

    pub(super) fn read(&mut self, buffer: &mut [u8]) -> Result<usize, Errno> {
        let buffer = buffer.first_chunk_mut::<8>().ok_or(libc::EINVAL)?;
        if self.expirations == 0 {
            return Err(libc::EAGAIN);
        }
        *buffer = std::mem::take(&mut self.expirations).to_ne_bytes();
        Ok(8)
    }

    pub(super) fn readiness(self) -> u32 {
        if self.expirations > 0 { ready::IN } else { 0 }
    }
}
