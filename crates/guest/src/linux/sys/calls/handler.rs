//! The step from the registers of a call to a function with typed arguments.

use super::arguments::Argument;
use crate::linux::wire::Errno;

/// The result of a call, or its error number.
pub(super) type Answer = Result<i64, Errno>;

/// A function that answers a system call. `Arguments` is the tuple of its argument types.
pub(super) trait Handler<Arguments> {
    /// Calls the function. If there is a `line`, it first gets the arguments as text.
    ///
    /// # Safety
    ///
    /// `registers` are those of the system call that this function answers.
    unsafe fn call(self, registers: &[u64; 6], line: Option<&mut String>) -> Answer;
}

/// The value that a handler returns if it succeeds.
pub(super) trait Output {
    fn into_register(self) -> i64;
}

impl Output for () {
    fn into_register(self) -> i64 {
        0
    }
}

macro_rules! outputs {
    ($($type:ty),*) => {$(
        impl Output for $type {
            fn into_register(self) -> i64 {
                i64::try_from(self).unwrap_or(i64::MAX)
            }
        }
    )*};
}
outputs!(u64, usize);

impl Output for i64 {
    fn into_register(self) -> i64 {
        self
    }
}

impl Output for i32 {
    fn into_register(self) -> i64 {
        self.into()
    }
}

impl Output for u32 {
    fn into_register(self) -> i64 {
        self.into()
    }
}

macro_rules! handler {
    ($($name:ident: $type:ident = $index:literal),*) => {
        impl<Function, R: Output, $($type: Argument),*> Handler<($($type,)*)> for Function
        where
            Function: FnOnce($($type),*) -> Result<R, Errno>,
        {
            #[allow(unused_variables, reason = "some calls have no argument")]
            unsafe fn call(self, registers: &[u64; 6], line: Option<&mut String>) -> Answer {
                $(
                    // SAFETY: the caller guarantees this.
                    let $name = unsafe { $type::from_register(registers[$index]) };
                )*
                if let Some(line) = line {
                    *line = join(&[$(&$name),*]);
                }
                self($($name),*).map(R::into_register)
            }
        }
    };
}
handler!();
handler!(first: A = 0);
handler!(first: A = 0, second: B = 1);
handler!(first: A = 0, second: B = 1, third: C = 2);
handler!(first: A = 0, second: B = 1, third: C = 2, fourth: D = 3);
handler!(first: A = 0, second: B = 1, third: C = 2, fourth: D = 3, fifth: E = 4);
handler!(first: A = 0, second: B = 1, third: C = 2, fourth: D = 3, fifth: E = 4, sixth: F = 5);

fn join(arguments: &[&dyn std::fmt::Debug]) -> String {
    arguments.iter().map(|argument| format!("{argument:?}")).collect::<Vec<_>>().join(", ")
}
