//! Finds the call site in a program that a call came from.

use std::any::type_name_of_val;
use std::env;
use std::hint::black_box;
use std::path::{Component, Path, PathBuf};

/// The innermost function on the stack that belongs neither to Samestep nor to the standard library, with file and
/// line. Takes milliseconds.
#[cfg(all(feature = "intercept", target_os = "linux"))]
pub(crate) fn of_caller() -> String {
    let directory = directory();
    first_of_program(frames(&directory), &directory)
}

/// The lines of the program where the current task waits: the innermost await, then those around it. Takes
/// milliseconds.
pub(crate) fn of_task() -> String {
    let directory = directory();
    awaits(frames(&directory), &directory)
}

/// Calls `poll`, and marks the stack: the callers of this function belong to no task.
#[inline(never)]
pub(crate) fn below_tasks(poll: &mut dyn FnMut()) {
    poll();
    // Prevents a tail call, which would remove this frame.
    black_box(());
}

fn directory() -> PathBuf {
    env::current_dir().unwrap_or_default()
}

#[cfg(any(test, all(feature = "intercept", target_os = "linux")))]
fn first_of_program(mut frames: impl Iterator<Item = Frame>, directory: &Path) -> String {
    match frames.find(|frame| !frame.is_internal(directory)) {
        Some(Frame { function, location: None }) => function,
        Some(frame) => format!("{} at {}", frame.function, frame.location()),
        None => "unknown".to_owned(),
    }
}

fn awaits(frames: impl Iterator<Item = Frame>, directory: &Path) -> String {
    let of_task = frames.take_while(|frame| !frame.is_call_of(&below_tasks));
    let of_program = of_task.filter(|frame| !frame.is_internal(directory));
    let lines: Vec<String> = of_program.take(AWAITS_MAX).map(|frame| frame.location()).collect();
    if lines.is_empty() { "an unknown location".to_owned() } else { lines.join(", from ") }
}

/// The callers of this function, innermost first, inlined ones included. Files below `directory` are relative to it.
///
/// Symbols are resolved on demand. The outermost frames are the C library's, and an unoptimized build needs a second to
/// decompress its debug information.
#[inline(never)]
fn frames(directory: &Path) -> impl Iterator<Item = Frame> {
    let mut addresses = Vec::new();
    backtrace::trace(|frame| {
        addresses.push(frame.ip());
        true
    });
    let resolve = |address| {
        let mut inlined = Vec::new();
        backtrace::resolve(address, |symbol| inlined.push(Frame::of(symbol, directory)));
        inlined
    };
    addresses.into_iter().flat_map(resolve).skip_while(|frame| !frame.is_call_of(&frames)).skip(1)
}

struct Frame {
    function: String,
    /// The file, line and column, if known.
    location: Option<String>,
}

impl Frame {
    fn of(symbol: &backtrace::Symbol, directory: &Path) -> Self {
        let location = symbol.filename().zip(symbol.lineno()).map(|(file, line)| {
            let column = symbol.colno().map_or_default(|column| format!(":{column}"));
            format!("{}:{line}{column}", file.strip_prefix(directory).unwrap_or(file).display())
        });
        Self { function: symbol.name().map_or("<unknown>".to_owned(), |name| format!("{name:#}")), location }
    }

    /// Whether this is a frame of `function`. The compiler supplies the name, so the function can be renamed or moved.
    fn is_call_of<F>(&self, function: &F) -> bool {
        // With debug information that has only lines, a symbol may lack its path.
        type_name_of_val(function).rsplit("::").next().is_some_and(|name| self.function.ends_with(name))
    }

    /// The file without `.` and `..`, or the function if the file is unknown.
    fn location(&self) -> String {
        let Some(location) = &self.location else { return self.function.clone() };
        let mut path = PathBuf::new();
        for part in Path::new(location).components() {
            match part {
                Component::CurDir => {}
                Component::ParentDir if path.file_name().is_some() => drop(path.pop()),
                part => path.push(part),
            }
        }
        path.display().to_string()
    }

    /// Whether the frame belongs to Samestep or the standard library. If debug information has only lines, inlined
    /// functions have no path; the file then decides.
    fn is_internal(&self, directory: &Path) -> bool {
        let is_standard = self.location.as_ref().is_some_and(|location| {
            location.starts_with("/rustc/") || location.contains("/rustlib/src/rust/")
        });
        let is_ours = OUR_CRATES.iter().any(|name| self.is_in(directory, name)) && !self.is_test();
        let function = self.function.trim_start_matches('<');
        // Functions of the runtime, such as `rust_panic`, are in no module. Programs can have names that start alike.
        let is_runtime = function.starts_with("rust_") && !function.contains("::");
        is_standard
            || is_ours
            || is_runtime
            || FUNCTIONS.iter().any(|prefix| function.starts_with(prefix)) && !self.is_test()
    }

    /// Whether the frame is one of our own unit tests, which count as programs.
    fn is_test(&self) -> bool {
        self.function.contains("::tests::")
            || self.location.as_ref().is_some_and(|location| location.contains("tests.rs:"))
    }

    /// Whether the frame is in our crate `name`, which is beside this crate. Relative paths start at `directory`.
    fn is_in(&self, directory: &Path, name: &str) -> bool {
        let Some(location) = &self.location else { return false };
        let (above, below) = file!().rsplit_once("sim").unwrap_or((file!(), ""));
        let version = below.split_once("src").map_or("", |(version, _)| version);
        let path = directory.join(location).to_string_lossy().replace("/./", "/");
        path.contains(&format!("{above}{name}{version}src"))
    }
}

const AWAITS_MAX: usize = 8;
/// The directories of the crates that can be on the stack between a program and this file.
const OUR_CRATES: [&str; 4] = ["sim", "interpose", "provider-adapters", "provider-traits"];
const FUNCTIONS: [&str; 15] = [
    "std::",
    "core::",
    "alloc::",
    "samestep_sim::",
    "samestep_interpose::",
    "samestep_provider_adapters::",
    "samestep_provider_traits::",
    "getrandom",
    "getentropy",
    "arc4random",
    "syscall",
    "clock_gettime",
    "gettimeofday",
    "pthread_create",
    "__",
];

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::{FUNCTIONS, Frame, OUR_CRATES, awaits, first_of_program};

    const DIRECTORY: &str = "/home/me/app";

    fn stack<'a>(frames: &'a [(&str, &str)]) -> impl Iterator<Item = Frame> + 'a {
        frames.iter().map(|&(function, location)| Frame {
            function: function.to_owned(),
            location: (!location.is_empty()).then(|| location.to_owned()),
        })
    }

    fn of(frames: &[(&str, &str)]) -> String {
        first_of_program(stack(frames), DIRECTORY.as_ref())
    }

    #[test]
    fn the_first_frame_of_the_program_is_found() {
        let frames = [
            (
                "clock_gettime",
                "/home/me/.cargo/registry/src/index/samestep-interpose-0.1.0/src/functions.rs:1:1",
            ),
            ("<std::time::Instant as core::Foo>::now", ""),
            ("app::lease::renew", "src/lease.rs:12:5"),
            ("main", ""),
        ];
        assert_eq!(of(&frames), "app::lease::renew at src/lease.rs:12:5");
        assert_eq!(of(&[("app::run", ""), ("main", "")]), "app::run");
        assert_eq!(of(&[("rust_panic", ""), ("rust_kv::serve", "")]), "rust_kv::serve");
        assert_eq!(of(&[]), "unknown");
    }

    #[test]
    fn inlined_functions_are_distinguished_by_their_files() {
        let ours = format!("{}:7:19", Path::new(DIRECTORY).join(file!()).display());
        let frames = [
            ("wait", &*ours),
            ("now", "/rustc/0/library/std/src/time.rs:1:1"),
            (
                "poll<T>",
                "/home/me/.rustup/toolchains/stable/lib/rustlib/src/rust/library/core/src/future.rs:1:1",
            ),
            ("{async_fn#0}", "src/lease.rs:3:4"),
        ];
        assert_eq!(of(&frames), "{async_fn#0} at src/lease.rs:3:4");
    }

    /// A crate that is renamed or moved would count as part of the program.
    #[test]
    fn our_crates_are_siblings_and_their_functions_are_listed() {
        let own = Path::new(env!("CARGO_MANIFEST_DIR"));
        // An unpacked package has no siblings.
        let is_packaged = own.join("Cargo.toml.orig").exists();
        for name in OUR_CRATES {
            assert!(is_packaged || own.with_file_name(name).join("src/lib.rs").exists(), "{name}");
            assert!(FUNCTIONS.contains(&&*format!("samestep_{}::", name.replace('-', "_"))), "{name}");
        }
    }

    #[test]
    fn the_awaits_of_a_task_end_where_it_is_polled() {
        for marker in ["samestep_sim::kernel::call_site::below_tasks", "below_tasks"] {
            let frames = [
                ("{async_fn#0}", "tests/../src/wire.rs:9:1"),
                ("{async_fn#0}", "src/lease.rs:3:4"),
                (marker, ""),
            ];
            let unresolved = std::iter::from_fn(|| panic!("an outer frame is resolved"));
            let awaits = awaits(stack(&frames).chain(unresolved), DIRECTORY.as_ref());
            assert_eq!(awaits, "src/wire.rs:9:1, from src/lease.rs:3:4");
        }
        assert_eq!(awaits(stack(&[]), DIRECTORY.as_ref()), "an unknown location");
    }
}
