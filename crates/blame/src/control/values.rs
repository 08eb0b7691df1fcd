//! The answers to the calls of an experiment. If a function returns `None`, the real answer applies.

use std::cell::Cell;
use std::ffi::CStr;

use crate::control::{Control, current_site, current_thread};
use crate::plan::{Call, Mode, mix};

pub(super) fn fill_random(bytes: &mut [u8]) -> Option<()> {
    Control::enter(|control| {
        let draw = control.draw(Call::Random, "");
        let variant = if draw.mode == Mode::Varied { control.plan.variant } else { 0 };
        let mut seed = mix(draw.site, variant.into());
        if !control.plan.is_uniform {
            seed = mix(mix(seed, draw.thread), draw.number as u64);
        }
        for (index, chunk) in (0..).zip(bytes.chunks_mut(8)) {
            chunk.copy_from_slice(&mix(seed, index).to_le_bytes()[..chunk.len()]);
        }
        Some(())
    })
}

/// The reading of `clock` in nanoseconds, given the real one.
pub(super) fn read_clock(clock: i32, real: i64) -> Option<i64> {
    let shown = Control::enter(|control| {
        let draw = control.draw(Call::Clock, "");
        Some(control.state().clocks.read(&control.plan, draw, clock, real))
    });
    if clock == libc::CLOCK_MONOTONIC {
        LAG_NANOS.set(real - shown.unwrap_or(real));
    }
    shown
}

/// The time by which the last monotonic reading of this thread was behind the real clock. The kernel must wait that much
/// longer for a deadline that the program has computed.
pub(super) fn lag_nanos() -> i64 {
    LAG_NANOS.get()
}

/// The value of the variable `name`, which is `None` if the variable is unset.
#[expect(clippy::option_option, reason = "the outer one means that the real value applies")]
pub(super) fn read_variable(name: &str) -> Option<Option<&'static CStr>> {
    Control::enter(|control| {
        if !control.plan.variable_names.contains(name)
            || control.draw(Call::Variable, name).mode != Mode::Varied
        {
            return None;
        }
        Some(control.variables.get(name)?.as_deref())
    })
}

/// The number of CPUs, given the real one.
pub(super) fn count_cpus(real: usize) -> Option<usize> {
    Control::enter(|control| {
        let variant = control.plan.variant as usize;
        let varied = if real > 1 && variant % 2 == 1 { 1 } else { real + 1 + variant % 3 };
        (control.draw(Call::CpuCount, "").mode == Mode::Varied).then_some(varied)
    })
}

/// The id is above the limit of Linux, so a signal for it reaches no process.
pub(super) fn process_id() -> Option<i32> {
    Control::enter(|control| {
        if control.plan.keeps_process_id {
            return None;
        }
        let is_varied = control.draw(Call::ProcessId, "").mode == Mode::Varied;
        Some(PROCESS_ID_FIXED + if is_varied { control.plan.variant.cast_signed() } else { 0 })
    })
}

/// Makes the call that opens a directory the site of its listing.
pub(super) fn handle_open_directory(descriptor: i32) {
    Control::enter(|control| {
        let mode = control.draw(Call::Directory, "").mode;
        control.state().directories.insert(descriptor, mode)
    });
}

/// Reorders the records that getdents64(2) has returned for a directory.
pub(super) fn order_entries(descriptor: i32, bytes: &mut [u8]) {
    Control::enter(|control| {
        let opened = control.state().directories.remove(&descriptor);
        let mode = opened.unwrap_or_else(|| control.draw(Call::Directory, "").mode);
        let mut records = Vec::new();
        let mut rest = &*bytes;
        while let Some(length) = rest.get(RECORD_LENGTH_OFFSET..).and_then(<[u8]>::first_chunk) {
            records.push(rest.split_off(..usize::from(u16::from_ne_bytes(*length)))?);
        }
        records.sort_by_key(|record| name_of(record));
        match (mode, control.plan.variant) {
            (Mode::Varied, 1) => records.reverse(),
            (Mode::Varied, variant) => {
                records.sort_by_key(|record| {
                    name_of(record).iter().copied().map(u64::from).fold(variant.into(), mix)
                });
            }
            _ => {}
        }
        let ordered = records.concat();
        bytes.copy_from_slice(&ordered);
        Some(())
    });
}

fn name_of(record: &[u8]) -> &[u8] {
    CStr::from_bytes_until_nul(&record[RECORD_NAME_OFFSET..]).map_or_default(CStr::to_bytes)
}

/// The address of the calling site's instance of the thread-local generator at `shared`. `create` makes a new instance.
pub(super) fn private_generator(shared: usize, create: impl FnOnce() -> Option<usize>) -> Option<usize> {
    Control::enter(|control| {
        let key = (shared, current_site(), current_thread());
        let state = &mut *control.state();
        let is_renewed = control.plan.is_uniform && state.generator_count < GENERATORS_RENEWED_MAX;
        if is_renewed || !state.generators.contains_key(&key) {
            state.generator_count += 1;
            state.generators.insert(key, create()?);
        }
        Some(state.generators[&key])
    })
}

thread_local! {
    static LAG_NANOS: Cell<i64> = const { Cell::new(0) };
}

const PROCESS_ID_FIXED: i32 = 5_000_000;
/// Offsets in `struct linux_dirent64`.
const RECORD_LENGTH_OFFSET: usize = 16;
const RECORD_NAME_OFFSET: usize = 19;
/// Each instance takes a page of memory.
const GENERATORS_RENEWED_MAX: usize = 50_000;
