//! Decides the values that the sites of an experiment get, and records the sites.
#![expect(clippy::disallowed_methods, reason = "it identifies and counts the threads of the program")]

mod clocks;
mod stack;
mod sys;
mod values;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::ffi::CString;
use std::hash::{Hash as _, Hasher};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::thread::{self, ThreadId};
use std::{fs, io};

use crate::control::clocks::Clocks;
use crate::control::stack::Recorder;
pub(crate) use crate::control::sys::fix_addresses;
use crate::heap::{Holes, share_arena};
use crate::plan::{Call, Mode, PLAN_FILE, Plan, TRACE_FILE, Trace, mix};

pub(crate) const IS_SUPPORTED: bool = true;

/// Whether this process is an experiment.
pub fn is_experiment() -> bool {
    CONTROL.get().is_some()
}

/// Calls `run`, which is the part of the program whose output is compared. In an experiment, the control of the sources
/// ends when `run` returns, and reports show no caller of `run`.
pub fn observe<T>(run: impl FnOnce() -> T) -> T {
    let Some(control) = CONTROL.get() else { return run() };
    let _holes = control.plan.varies_addresses.then(|| Holes::many(control.plan.variant.into()));
    let (mut run, mut result) = (Some(run), None);
    sys::as_outermost_frame(&mut || result = run.take().map(|run| run()));
    control.is_over.store(true, Ordering::Relaxed);
    if control.plan.is_recording {
        control.write_recording().expect("an experiment must be able to write to its directory");
    }
    result.expect("`run` must have been called")
}

/// The state of an experiment.
struct Control {
    directory: PathBuf,
    plan: Plan,
    modes: BTreeMap<u64, Mode>,
    /// The values of [`Plan::environment`], as `getenv` returns them.
    variables: BTreeMap<String, Option<CString>>,
    /// A child process is not controlled.
    process_id: i32,
    is_over: AtomicBool,
    state: Mutex<State>,
}

/// The part of [`Control`] that calls change.
struct State {
    /// Number of calls so far, by site and thread.
    counts: BTreeMap<(u64, u64), usize>,
    clocks: Clocks,
    /// `None` unless the experiment is a recording.
    recorder: Option<Recorder>,
    /// The mode of the site that opened a directory, by descriptor, until the directory is read.
    directories: BTreeMap<i32, Mode>,
    /// The addresses of private generators, by the address of the shared one, the site and the thread.
    generators: BTreeMap<(usize, u64, u64), usize>,
    /// Number of private generators so far. None is ever freed.
    generator_count: usize,
}

/// One call of a site.
#[derive(Clone, Copy, Debug)]
struct Draw {
    site: u64,
    thread: u64,
    /// Number of earlier calls of this site on this thread.
    number: usize,
    mode: Mode,
}

impl Control {
    /// Reads the plan in `directory`, and makes this process an experiment.
    fn start(directory: &Path) -> io::Result<()> {
        let plan: Plan = serde_json::from_slice(&fs::read(directory.join(PLAN_FILE))?)?;
        if plan.varies_addresses {
            share_arena();
        }
        let as_c_string = |value: &Option<String>| CString::new(value.as_deref()?).ok();
        let state = State {
            counts: BTreeMap::new(),
            clocks: if plan.is_recording { Clocks::recording() } else { Clocks::replaying(directory)? },
            recorder: plan.is_recording.then(Recorder::default),
            directories: BTreeMap::new(),
            generators: BTreeMap::new(),
            generator_count: 0,
        };
        let control = Self {
            directory: directory.to_owned(),
            modes: plan.modes.iter().copied().collect(),
            variables: plan
                .environment
                .iter()
                .map(|(name, value)| (name.clone(), as_c_string(value)))
                .collect(),
            process_id: sys::real_process_id(),
            is_over: AtomicBool::new(false),
            state: Mutex::new(state),
            plan,
        };
        sys::replace_functions(&control.plan.generators)?;
        CONTROL.get_or_init(|| control);
        Ok(())
    }

    /// Calls `answer`, unless the C library's behaviour applies to this call. That includes each call that `answer` makes.
    fn enter<T>(answer: impl FnOnce(&'static Self) -> Option<T>) -> Option<T> {
        let control = CONTROL.get()?;
        let is_over = control.is_over.load(Ordering::Relaxed);
        if is_over || sys::real_process_id() != control.process_id || IS_INSIDE.replace(true) {
            return None;
        }
        let answered = answer(control);
        IS_INSIDE.set(false);
        answered
    }

    /// Counts a call of the site on the current stack. `variable` is the name that it reads.
    fn draw(&self, call: Call, variable: &str) -> Draw {
        let stack = sys::stack();
        let site = variable.bytes().map(u64::from).fold(key_of(&stack), mix);
        let thread = current_thread();
        let mut state = self.state();
        let count = state.counts.entry((site, thread)).or_default();
        let number = std::mem::replace(count, *count + 1);
        if let (Some(recorder), 0) = (&mut state.recorder, number) {
            recorder.handle_site(site, call, variable, stack);
        }
        Draw { site, thread, number, mode: self.modes.get(&site).copied().unwrap_or(Mode::Fixed) }
    }

    fn write_recording(&self) -> io::Result<()> {
        // Ids are consecutive, and this thread was the newest one when the observation began.
        let probe = thread::Builder::new().spawn(|| ())?;
        let starts_threads = number_of(probe.thread().id()) > current_thread() + 1;
        let mut state = self.state();
        state.clocks.save(&self.directory)?;
        let sites = state.recorder.take().map_or_default(|it| it.into_sites(Path::new(&self.plan.root)));
        fs::write(self.directory.join(TRACE_FILE), serde_json::to_vec(&Trace { sites, starts_threads })?)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn current_site() -> u64 {
    key_of(&sys::stack())
}

fn key_of(stack: &[usize]) -> u64 {
    stack.iter().fold(0, |key, offset| mix(key, *offset as u64))
}

/// Rust numbers its threads in the order of their creation, so the number is equal in each run that has no race.
fn current_thread() -> u64 {
    if THREAD.get() == 0 {
        THREAD.set(number_of(thread::current().id()));
    }
    THREAD.get()
}

/// `ThreadId::as_u64` is unstable, but the hash of an id is that number.
fn number_of(id: ThreadId) -> u64 {
    struct Number(u64);
    impl Hasher for Number {
        fn write(&mut self, bytes: &[u8]) {
            self.0 = u64::from_ne_bytes(bytes.try_into().expect("the id of a thread must have 64 bits"));
        }

        fn finish(&self) -> u64 {
            self.0
        }
    }
    let mut number = Number(0);
    id.hash(&mut number);
    number.finish()
}

static CONTROL: OnceLock<Control> = OnceLock::new();

thread_local! {
    static IS_INSIDE: Cell<bool> = const { Cell::new(false) };
    static THREAD: Cell<u64> = const { Cell::new(0) };
}
