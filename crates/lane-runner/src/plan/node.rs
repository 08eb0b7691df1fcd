//! The conditions that only a simulated node can vary, because the kernel answers them.

use std::time::Duration;

use crate::plan::factor::Factor;

/// The node of a simulated run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Node {
    /// The time since 1970.
    pub(crate) date: Duration,
    pub(crate) host_name: &'static str,
    pub(crate) kernel_release: &'static str,
    pub(crate) user_name: &'static str,
    pub(crate) user_id: u32,
    pub(crate) cpu_count: u32,
    /// 0 is sorted, 1 is reversed, and any other number is the seed of a shuffle.
    pub(crate) directory_order: u32,
    pub(crate) inode_seed: u32,
    pub(crate) address_seed: u32,
    pub(crate) random_seed: u32,
    pub(crate) thread_seed: u32,
}

impl Node {
    /// The node with each factor from the iteration that `iteration` returns for it.
    pub(crate) fn new(iteration: impl Fn(Factor) -> u32) -> Self {
        let (user_name, user_id) = cycle(&USERS, iteration(Factor::User));
        let date = match iteration(Factor::Date) {
            seconds @ UNIX_TIME_MIN.. => Duration::from_secs(seconds.into()),
            index => cycle(&DATES, index).0,
        };
        Self {
            date,
            host_name: cycle(&HOST_NAMES, iteration(Factor::HostName)),
            kernel_release: cycle(&KERNEL_RELEASES, iteration(Factor::KernelRelease)),
            user_name,
            user_id,
            cpu_count: cycle(&CPU_COUNTS, iteration(Factor::Cpus)),
            directory_order: iteration(Factor::FileOrder),
            inode_seed: iteration(Factor::InodeNumbers),
            address_seed: iteration(Factor::Addresses),
            random_seed: iteration(Factor::RandomBytes),
            thread_seed: iteration(Factor::ThreadOrder),
        }
    }

    /// The value of a factor for reports, if nodes vary it.
    pub(crate) fn value(&self, factor: Factor) -> Option<String> {
        Some(match factor {
            Factor::Date => match DATES.iter().find(|(date, _)| *date == self.date) {
                Some((_, text)) => (*text).to_owned(),
                None => format!("the time of the check, {} s after 1970", self.date.as_secs()),
            },
            Factor::HostName => self.host_name.to_owned(),
            Factor::KernelRelease => self.kernel_release.to_owned(),
            Factor::User => format!("{} with id {}", self.user_name, self.user_id),
            Factor::Cpus => self.cpu_count.to_string(),
            Factor::FileOrder => match self.directory_order {
                0 => "ascending".to_owned(),
                1 => "descending".to_owned(),
                seed => format!("shuffle {seed}"),
            },
            Factor::InodeNumbers => format!("seed {}", self.inode_seed),
            Factor::Addresses => format!("seed {}", self.address_seed),
            Factor::RandomBytes => format!("seed {}", self.random_seed),
            Factor::ThreadOrder => format!("seed {}", self.thread_seed),
            _ => return None,
        })
    }
}

pub(super) fn cycle<T: Copy>(values: &[T], iteration: u32) -> T {
    values[iteration as usize % values.len()]
}

/// Constant, so that a run reproduces on any day. They follow the times of a project's files, and precede the end of
/// 32-bit time in 2038. They differ in each field, and in the weekday and the quarter.
const DATES: [(Duration, &str); 4] = [
    (Duration::new(1_988_421_067, 104_729_311), "2033-01-04 03:11:07 UTC"),
    (Duration::new(2_039_444_924, 683_210_977), "2034-08-17 16:28:44 UTC"),
    (Duration::new(2_079_683_601, 357_468_023), "2035-11-26 09:53:21 UTC"),
    (Duration::new(2_125_521_658, 921_875_549), "2037-05-09 22:40:58 UTC"),
];
/// From this number on, the iteration of the date is a Unix time.
const UNIX_TIME_MIN: u32 = 1_000_000_000;
const HOST_NAMES: [&str; 3] = ["laptop", "build-07.example.org", "ci"];
/// Neither promises a system call that nodes lack.
const KERNEL_RELEASES: [&str; 2] = ["6.1.0", "5.15.0-91-generic"];
const USERS: [(&str, u32); 3] = [("ann", 1000), ("build-user", 1001), ("runner", 25_000)];
const CPU_COUNTS: [u32; 5] = [2, 4, 1, 8, 3];
