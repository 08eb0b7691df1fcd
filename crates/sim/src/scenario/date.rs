//! The date at which the wall clocks of a run begin.

use std::fmt;
use std::sync::OnceLock;
use std::time::Duration;

/// A day of the years 1970 to 2199. Its first second is that of UTC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Date {
    year: u32,
    month: u32,
    day: u32,
}

impl Date {
    /// The date of all runs whose nodes are not containers.
    pub(crate) const FIXED: Self = Self { year: 2025, month: 1, day: 1 };

    /// Parses a text such as `2031-07-24`.
    pub fn parse(text: &str) -> Option<Self> {
        let mut numbers = text.splitn(3, '-').map(|part| part.parse().ok());
        let date = Self { year: numbers.next()??, month: numbers.next()??, day: numbers.next()?? };
        let is_valid = (1970..2200).contains(&date.year)
            && (1..=12).contains(&date.month)
            && (1..=date.days_in_month()).contains(&date.day);
        (is_valid && date.to_string() == text).then_some(date)
    }

    /// The next midnight, as it was at the first call in this process.
    pub(crate) fn tomorrow() -> Self {
        static TOMORROW: OnceLock<Date> = OnceLock::new();
        *TOMORROW.get_or_init(|| Self::after(host_time()))
    }

    /// The number whose hexadecimal digits spell the date, such as `0x2031_0724`.
    pub(crate) fn to_digits(self) -> u32 {
        u32::from_str_radix(&self.to_string().replace('-', ""), 16).expect("a date must have eight digits")
    }

    pub(crate) fn from_digits(digits: u32) -> Option<Self> {
        Self::parse(&format!("{:04x}-{:02x}-{:02x}", digits >> 16, (digits >> 8) & 0xff, digits & 0xff))
    }

    pub(crate) fn since_1970(self) -> Duration {
        let earlier = Self::months().take_while(|month| (month.year, month.month) < (self.year, self.month));
        DAY * (earlier.map(Self::days_in_month).sum::<u32>() + self.day - 1)
    }

    /// The first date that begins after `time`.
    fn after(time: Duration) -> Self {
        let mut days = u32::try_from(time.as_secs() / DAY.as_secs() + 1).unwrap_or(u32::MAX);
        for month in Self::months() {
            match days.checked_sub(month.days_in_month()) {
                Some(rest) => days = rest,
                None => return Self { day: days + 1, ..month },
            }
        }
        panic!("the clock of this machine must be before the year 2200")
    }

    /// The first day of each month.
    fn months() -> impl Iterator<Item = Self> {
        (1970..2200).flat_map(|year| (1..=12).map(move |month| Self { year, month, day: 1 }))
    }

    const fn days_in_month(self) -> u32 {
        let is_leap = self.year.is_multiple_of(4) && self.year != 2100;
        match self.month {
            2 if is_leap => 29,
            2 => 28,
            4 | 6 | 9 | 11 => 30,
            _ => 31,
        }
    }
}

impl fmt::Display for Date {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{:02}-{:02}", self.year, self.month, self.day)
    }
}

/// The host's time since 1970. The clock of the C library is the simulated one on the threads of runs.
#[cfg(target_os = "linux")]
fn host_time() -> Duration {
    Duration::try_from(rustix::time::clock_gettime(rustix::time::ClockId::Realtime)).unwrap_or_default()
}

/// The host's time since 1970. Nothing intercepts the clock on this system.
#[cfg(not(target_os = "linux"))]
fn host_time() -> Duration {
    std::time::UNIX_EPOCH.elapsed().unwrap_or_default()
}

const DAY: Duration = Duration::from_secs(86_400);

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::Date;
    use crate::kernel::FIXED_EPOCH;

    /// The seconds are those of `date -u -d DATE +%s`.
    #[test]
    fn dates_convert_to_seconds_and_digits() {
        let cases = [
            ("1970-01-02", 86_400, 0x1970_0102),
            ("2025-01-01", FIXED_EPOCH.as_secs(), 0x2025_0101),
            ("2028-02-29", 1_835_395_200, 0x2028_0229),
            ("2100-03-01", 4_107_542_400, 0x2100_0301),
            ("2199-12-31", 7_258_032_000, 0x2199_1231),
        ];
        for (text, seconds, digits) in cases {
            let date = Date::parse(text).unwrap();
            assert_eq!((date.since_1970().as_secs(), date.to_digits()), (seconds, digits));
            assert_eq!(Date::from_digits(digits), Some(date));
            for earlier in [1, 86_400] {
                assert_eq!(Date::after(Duration::from_secs(seconds - earlier)), date);
            }
        }
        for text in [
            "",
            "2025-02-29",
            "2025-1-1",
            "2025-13-01",
            "2025-01-00",
            "1969-12-31",
            "2200-01-01",
            "+2025-01-01",
        ] {
            assert_eq!(Date::parse(text), None, "{text}");
        }
    }
}
