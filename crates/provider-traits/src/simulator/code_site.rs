//! The numbers of code sites. Replay lines store them, so they never change.

/// A location at which a thread can stall.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CodeSite {
    /// An instruction that accesses memory. The value is a hash, and is also the number of the site.
    Instruction(u32),
    /// An atomic operation of a Rust executable. Only the low 24 bits of the value count.
    Atomic(u32),
    /// A point of the thread with this number. Only the low 13 bits of that number count.
    Thread(ThreadPoint, u32),
}

/// A point that each thread has for itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ThreadPoint {
    /// Before its first instruction.
    Start,
    /// Before the system call with this number, which is below 512.
    BeforeCall(u16),
    /// After such a call.
    AfterCall(u16),
    /// Before each read of a clock.
    ClockRead,
    /// The end of a wait while another thread sleeps.
    Wake,
    /// The end of a main thread's own sleep.
    Oversleep,
    /// The end of a stall during which another thread has begun to sleep.
    Resume,
    /// After the step of an exit or an exec that has this index, which is below 8.
    AfterStep(u16),
}

impl CodeSite {
    /// The number of the site. The same point of two threads has close numbers.
    pub const fn encode(self) -> u32 {
        match self {
            Self::Instruction(hash) => hash,
            Self::Atomic(context) => FIRST_ATOMIC + context % (FIRST_OF_THREADS - FIRST_ATOMIC),
            Self::Thread(point, thread) => FIRST_OF_THREADS + point.row() as u32 * THREADS + thread % THREADS,
        }
    }

    /// The site with this number. The hash of an instruction can collide with another kind, and then decodes as that kind.
    pub fn decode(number: u32) -> Self {
        match number {
            ..FIRST_ATOMIC => Self::Instruction(number),
            FIRST_ATOMIC..FIRST_OF_THREADS => Self::Atomic(number - FIRST_ATOMIC),
            FIRST_OF_THREADS.. => {
                let row = u16::try_from((number - FIRST_OF_THREADS) / THREADS).ok();
                let point = row.and_then(ThreadPoint::of_row);
                point.map_or(Self::Instruction(number), |point| Self::Thread(point, number % THREADS))
            }
        }
    }

    /// `None` for a site that all threads share.
    pub const fn point(self) -> Option<ThreadPoint> {
        if let Self::Thread(point, _) = self { Some(point) } else { None }
    }

    /// `None` for a site that all threads share.
    pub const fn thread(self) -> Option<u32> {
        if let Self::Thread(_, thread) = self { Some(thread) } else { None }
    }
}

impl ThreadPoint {
    /// After futex(2).
    pub const AFTER_FUTEX: Self = Self::AfterCall(202);
    /// Before exit_group(2).
    pub const BEFORE_EXIT: Self = Self::BeforeCall(231);

    const fn row(self) -> u16 {
        match self {
            Self::Start => 0,
            Self::BeforeCall(number) => 2 * number + 1,
            Self::AfterCall(number) => 2 * number + 2,
            Self::ClockRead => 1025,
            Self::Wake => 1026,
            Self::Oversleep => 1027,
            Self::Resume => 1028,
            Self::AfterStep(index) => 1029 + index,
        }
    }

    const fn of_row(row: u16) -> Option<Self> {
        Some(match row {
            0 => Self::Start,
            1..1025 if row % 2 == 1 => Self::BeforeCall(row / 2),
            1..1025 => Self::AfterCall(row / 2 - 1),
            1025 => Self::ClockRead,
            1026 => Self::Wake,
            1027 => Self::Oversleep,
            1028 => Self::Resume,
            1029..1037 => Self::AfterStep(row - 1029),
            1037.. => return None,
        })
    }
}

const FIRST_ATOMIC: u32 = 0xFE00_0000;
/// From here on, each point has a row of sites, and each thread has a column.
const FIRST_OF_THREADS: u32 = 0xFF00_0000;
const THREADS: u32 = 1 << 13;

#[cfg(test)]
mod tests {
    use super::{CodeSite, ThreadPoint};

    #[test]
    fn sites_keep_the_numbers_of_saved_lines() {
        let of_thread_7 = |point| CodeSite::Thread(point, 7);
        for (site, number) in [
            (CodeSite::Instruction(9), 9),
            (CodeSite::Instruction(u32::MAX), u32::MAX),
            (CodeSite::Atomic(9), 0xFE00_0009),
            (of_thread_7(ThreadPoint::Start), 0xFF00_0007),
            (of_thread_7(ThreadPoint::BeforeCall(0)), 0xFF00_2007),
            (of_thread_7(ThreadPoint::AFTER_FUTEX), 0xFF32_C007),
            (of_thread_7(ThreadPoint::BEFORE_EXIT), 0xFF39_E007),
            (of_thread_7(ThreadPoint::AfterCall(511)), 0xFF80_0007),
            (of_thread_7(ThreadPoint::ClockRead), 0xFF80_2007),
            (of_thread_7(ThreadPoint::Wake), 0xFF80_4007),
            (of_thread_7(ThreadPoint::Oversleep), 0xFF80_6007),
            (of_thread_7(ThreadPoint::Resume), 0xFF80_8007),
            (of_thread_7(ThreadPoint::AfterStep(0)), 0xFF80_A007),
        ] {
            assert_eq!((site.encode(), CodeSite::decode(number)), (number, site));
        }
    }

    #[test]
    fn each_number_survives_decoding() {
        for number in (0xFD00_0000..=u32::MAX).step_by(4_099) {
            assert_eq!(CodeSite::decode(number).encode(), number);
        }
    }
}
