//! The types that the macros accept.

use std::time::Duration;

/// Integers that numeric checks accept, such as `assert_always_less_than!`.
pub trait Number: Copy {
    /// The `i64` that is nearest to this number.
    fn to_i64(self) -> i64;
}

macro_rules! number {
    ($($integer:ty),*) => {$(
        impl Number for $integer {
            fn to_i64(self) -> i64 {
                // Only values above `i64::MAX` do not fit.
                i64::try_from(self).unwrap_or(i64::MAX)
            }
        }
    )*};
}

number!(u8, u16, u32, u64, usize, i8, i16, i32, i64, isize);

/// Types of settings that `buggify_knob!` can return.
pub trait KnobValue: Copy + PartialOrd {
    /// The distance from `start` to this value.
    fn offset_from(self, start: Self) -> u64;
    /// The value at this distance above this one.
    fn at_offset(self, offset: u64) -> Self;
}

macro_rules! knob_value {
    ($($integer:ty),*) => {$(
        impl KnobValue for $integer {
            #[expect(
                clippy::allow_attributes,
                reason = "the type decides which of these casts can lose bits"
            )]
            #[allow(
                clippy::cast_possible_truncation,
                clippy::cast_sign_loss,
                clippy::cast_lossless,
                clippy::cast_possible_wrap,
                reason = "the difference of two values of at most 64 bits, and back"
            )]
            fn offset_from(self, start: Self) -> u64 {
                (self as i128 - start as i128) as u64
            }

            #[expect(
                clippy::allow_attributes,
                reason = "the type decides which of these casts can lose bits"
            )]
            #[allow(
                clippy::cast_possible_truncation,
                clippy::cast_sign_loss,
                clippy::cast_lossless,
                reason = "between two values of the type"
            )]
            fn at_offset(self, offset: u64) -> Self {
                (self as i128 + offset as i128) as Self
            }
        }
    )*};
}

knob_value!(u8, u16, u32, u64, usize, i8, i16, i32, i64, isize);

/// Distances are in nanoseconds.
impl KnobValue for Duration {
    fn offset_from(self, start: Self) -> u64 {
        u64::try_from(self.saturating_sub(start).as_nanos()).unwrap_or(u64::MAX)
    }

    fn at_offset(self, offset: u64) -> Self {
        self.saturating_add(Self::from_nanos(offset))
    }
}
