//! The source line of a program that made a call, from the return addresses of its stack.
//!
//! A function is part of the test binary, whose debug information the test's process reads only once.

mod unwind;

use std::path::Path;
use std::{env, ptr};

use crate::linux::sys::address_of;
use crate::linux::wire::Stack;

/// The caller where no function on a stack is the program's.
pub(super) const UNKNOWN_CALLER: &str = "an unknown function: the binary has no symbols for it";

/// The innermost function of the program on a stack, and the function of a library that it called.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct CallSite {
    /// Such as `mutex::lock`: file and function. Empty if the program made the system call itself.
    pub(super) operation: String,
    /// Function, file and line, as far as the binary has symbols.
    pub(super) caller: String,
}

pub(super) fn call_site(stack: &Stack) -> CallSite {
    let frames = resolve(stack);
    if !matches!(stack, Stack::Copy(_)) {
        return call_site_in(&frames);
    }
    if frames.iter().any(|frame| frame.is_of_library() || frame.is_of_program()) {
        // A test binary that runs as an executable has its own `syscall`, above that of the C library.
        let below = frames.iter().rposition(|frame| frame.function == "syscall").map_or(0, |index| index + 1);
        return call_site_of_rust(&frames[below..]);
    }
    // In other languages, the program begins below the C library.
    let index = frames.iter().position(|frame| !frame.is_of_libc());
    let operation = index.and_then(|index| frames[..index].last()).map(|frame| frame.function.clone());
    let caller = index.map_or_else(|| UNKNOWN_CALLER.to_owned(), |index| frames[index].to_string());
    CallSite { operation: operation.unwrap_or_default(), caller }
}

/// The function and the line of a thread's next instruction, or its address if the file has no lines. Code
/// of a runtime, or without lines, is shown with the program's line that called it.
pub(super) fn instruction(stack: &Stack) -> Option<String> {
    let Stack::Copy(stack) = stack else { return None };
    let directory = env::current_dir().unwrap_or_default();
    let mut frames = unwind::frames(stack, &directory);
    let first = frames.next()?;
    let is_own = |frame: &Frame| !frame.file.is_empty() && !frame.is_of_runtime();
    if is_own(&first) {
        return Some(first.brief());
    }
    let location = match (first.file.as_str(), first.function.as_str()) {
        ("", "") => first.module,
        ("", function) => format!("{function} ({})", first.module),
        _ => first.file,
    };
    Some(match frames.take(CALLERS_MAX).find(is_own) {
        Some(caller) => format!("{caller}, within {location}"),
        None => location,
    })
}

/// The innermost `count` frames of an executable's thread that are the program's own. If no such frame has a source line,
/// returns the innermost frames outside of the C library. Empty if the stack was not recorded.
pub(super) fn own_frames(stack: &Stack, count: usize) -> Vec<String> {
    let Stack::Copy(stack) = stack else { return Vec::new() };
    let directory = env::current_dir().unwrap_or_default();
    let frames: Vec<Frame> = unwind::frames(stack, &directory).take(OWN_DEPTH_MAX).collect();
    let filters: [fn(&Frame) -> bool; 4] = [
        |it| {
            !it.file.is_empty()
                && !it.is_of_libc()
                && !it.is_of_runtime()
                && !it.is_of_library()
                && !it.is_of_go_library()
        },
        |it| !it.is_of_libc() && !it.is_of_runtime() && !it.file.contains("/library/core/"),
        |it| !it.is_of_libc(),
        |_| true,
    ];
    let Some(is_shown) = filters.into_iter().find(|filter| frames.iter().any(filter)) else {
        return vec!["code without a file".to_owned()];
    };
    frames.iter().filter(|it| is_shown(it)).take(count).map(Frame::brief).collect()
}

/// A text that differs between call sites.
pub(super) fn identity(stack: &Stack) -> String {
    match stack {
        Stack::Copy(stack) => format!("{:?}", unwind::addresses(stack)),
        Stack::Offsets(offsets) => format!("{offsets:?}"),
        Stack::Unknown => String::new(),
    }
}

/// Whether a thread with this stack only continues an earlier panic, or unwinds on purpose.
pub(super) fn is_resumed_panic(stack: &Stack) -> bool {
    resolve(stack).iter().any(|frame| frame.function.contains("resume_unwind"))
}

/// One function on a stack, with its file and line if the binary has them.
#[derive(Clone, Debug, Default)]
pub(super) struct Frame {
    function: String,
    file: String,
    /// For an executable: the name of the ELF file, and the address in it.
    module: String,
}

/// The functions of a stack, inlined ones included. An address without a symbol gets an empty frame.
fn resolve(stack: &Stack) -> Vec<Frame> {
    let (directory, mut frames) = (env::current_dir().unwrap_or_default(), Vec::new());
    let offsets = match stack {
        Stack::Offsets(offsets) => offsets,
        Stack::Copy(stack) => return unwind::frames(stack, &directory).collect(),
        Stack::Unknown => return frames,
    };
    for offset in offsets {
        let known = frames.len();
        if let Some(offset) = offset {
            backtrace::resolve(ptr::without_provenance_mut(address_of(*offset)), |symbol| {
                let function = symbol.name().map_or_default(|name| format!("{name:#}"));
                let line =
                    symbol.filename().zip(symbol.lineno()).map(|(path, line)| (path, line, symbol.colno()));
                frames.push(Frame::new(function, line, &directory));
            });
        }
        frames.resize(frames.len().max(known + 1), Frame::default());
    }
    frames
}

fn call_site_in(frames: &[Frame]) -> CallSite {
    call_site_of_rust(&frames[first_below_kernel(frames).min(frames.len())..])
}

fn call_site_of_rust(frames: &[Frame]) -> CallSite {
    let start = frames.iter().position(Frame::is_start);
    let frames = &frames[..start.unwrap_or(frames.len())];
    // The compiler leaves no file for some instructions. A thread's first function is known by its index.
    let first = || start?.checked_sub(1).filter(|index| !frames[*index].is_of_library());
    let Some(index) = frames.iter().position(Frame::is_of_program).or_else(first) else {
        return CallSite { operation: String::new(), caller: UNKNOWN_CALLER.to_owned() };
    };
    let callee = frames[..index].iter().rfind(|frame| frame.is_of_library());
    CallSite { operation: callee.map_or_default(Frame::short_name), caller: frames[index].to_string() }
}

/// The index of the first frame that is not the kernel's.
fn first_below_kernel(frames: &[Frame]) -> usize {
    // Right below a handler is the frame that Linux made for the signal, or the function of the C library that asked.
    let is_handler = |frame: &Frame| HANDLERS.iter().any(|handler| frame.function.ends_with(handler));
    if let Some(handler) = frames.iter().position(is_handler) {
        // A hook has the frames of interpose between itself and that function.
        let is_hooked =
            frames.get(handler + 1).is_some_and(|frame| frame.function.ends_with(SYSTEM_CALL_HOOK));
        let below_hook = below_functions(&frames[handler..], &HOOKED_FUNCTIONS).filter(|_| is_hooked);
        return handler + below_hook.unwrap_or(2);
    }
    below_functions(frames, &FUNCTIONS).unwrap_or_else(|| {
        // Our functions have sites too, so these handlers come last.
        frames
            .iter()
            .position(|frame| SITE_HANDLERS.iter().any(|handler| frame.function.ends_with(handler)))
            .map_or(0, |handler| handler + 2)
    })
}

/// The index after the first sequence of frames with these `names`.
fn below_functions(frames: &[Frame], names: &[&str]) -> Option<usize> {
    let is_named = |frame: &Frame| names.contains(&frame.function.as_str());
    let first = frames.iter().position(is_named)?;
    Some(first + frames[first..].iter().take_while(|frame| is_named(frame)).count())
}

impl Frame {
    /// `line` has a file, a line and a column. Files below `directory` are relative to it.
    pub(super) fn new(function: String, line: Option<(&Path, u32, Option<u32>)>, directory: &Path) -> Self {
        let file = line.map(|(path, line, column)| {
            let path = path
                .strip_prefix(directory)
                .map_or_else(|_| path.to_owned(), |rest| Path::new(".").join(rest));
            let column = column.map_or_default(|column| format!(":{column}"));
            format!("{}:{line}{column}", path.display())
        });
        Self { function, file: file.unwrap_or_default(), module: String::new() }
    }

    pub(super) fn within(self, module: &str, address: u64) -> Self {
        Self { module: format!("{module}+{address:#x}"), ..self }
    }

    /// Whether it calls the program: its main function, or that of a thread.
    fn is_start(&self) -> bool {
        STARTS.iter().any(|start| self.function.contains(start))
    }

    /// Whether it is Rust code of the program. Functions that were inlined may lack a path; then the file decides.
    fn is_of_program(&self) -> bool {
        !self.is_of_library()
            && if self.file.is_empty() { self.function.contains("::") } else { self.is_rust() }
    }

    /// Whether it is code of the standard library or of a published crate.
    fn is_of_library(&self) -> bool {
        let path = self.function.trim_start_matches(['<', '&']);
        if self.file.is_empty() {
            return ["std::", "core::", "alloc::"].iter().any(|library| path.starts_with(library));
        }
        let is_foreign = self.file.starts_with("/rustc/")
            || ["/registry/src/", "/git/checkouts/", "/lib/rustlib/src/"]
                .iter()
                .any(|at| self.file.contains(at));
        is_foreign && self.is_rust()
    }

    /// Whether it is code from a header of the system, of Go's runtime, or of a sanitizer.
    fn is_of_runtime(&self) -> bool {
        self.file.starts_with("/usr/include/")
            || self.file.contains("/include/c++/")
            || self.module.starts_with("libasan.so")
            || ["runtime.", "internal/", "racecall", "__interceptor_", "__asan", "__sanitizer", "__tsan"]
                .iter()
                .any(|package| self.function.starts_with(package))
    }

    /// Leaves out a directory that exists only on the machine that built the program.
    fn brief(&self) -> String {
        match self.file.rsplit_once('/') {
            Some((directory, name)) if directory.starts_with('/') && !Path::new(directory).exists() => {
                Self { file: name.to_owned(), ..self.clone() }.to_string()
            }
            _ => self.to_string(),
        }
    }

    fn is_of_libc(&self) -> bool {
        ["libc.so", "ld-linux"].iter().any(|it| self.module.starts_with(it))
    }

    /// A package of Go's standard library has no dot in its path, and lies right below `src`.
    fn is_of_go_library(&self) -> bool {
        let package = self.function.split_once('.').map(|(package, _)| format!("/src/{package}/"));
        self.file.starts_with('/') && package.is_some_and(|directory| self.file.contains(&directory))
    }

    fn is_rust(&self) -> bool {
        self.file.contains(".rs:")
    }

    /// The last part of the path without generics, with the file name in front.
    fn short_name(&self) -> String {
        let mut depth = 0_u32;
        let mut is_outside = |letter: &char| {
            match letter {
                '<' => depth += 1,
                '>' => depth = depth.saturating_sub(1),
                _ => return depth == 0,
            }
            false
        };
        let path: String = self.function.chars().filter(|letter| is_outside(letter)).collect();
        let name = path.rsplit("::").find(|part| !part.is_empty() && !part.starts_with('{')).unwrap_or(&path);
        let mut parts =
            self.file.rsplit('/').map(|part| part.split_once(".rs:").map_or(part, |(file, _)| file));
        let file = parts.find(|part| *part != "mod").filter(|file| !file.is_empty());
        match (file, name) {
            // The compiler merges this function with `TcpStream::read`, which has the same code.
            (Some("udp"), "recv") => "net::recv".to_owned(),
            (Some(file), _) => format!("{file}::{name}"),
            (None, _) => name.to_owned(),
        }
    }
}

impl std::fmt::Display for Frame {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(if self.function.is_empty() { &self.module } else { &self.function })?;
        if self.file.is_empty() { Ok(()) } else { write!(f, " at {}", self.file) }
    }
}

/// Each frame without debug information costs a search of all symbols.
const CALLERS_MAX: usize = 12;
const OWN_DEPTH_MAX: usize = 40;
/// The functions of `sys` that answer a program or preempt it.
const HANDLERS: [&str; 4] = ["on_trapped_call", "answer_direct_call", "on_time_used", "ask_test"];
const SITE_HANDLERS: [&str; 2] = ["on_illegal_instruction", "on_stub_call"];
const SYSTEM_CALL_HOOK: &str = "answer_system_call";
/// The functions of the C library that call [`SYSTEM_CALL_HOOK`].
const HOOKED_FUNCTIONS: [&str; 5] =
    ["syscall", "getentropy", "arc4random", "arc4random_buf", "arc4random_uniform"];
/// The functions of the C library that the test binary defines, and that preempt or end a program.
const FUNCTIONS: [&str; 14] = [
    "fork",
    "posix_spawn",
    "posix_spawnp",
    "malloc",
    "calloc",
    "realloc",
    "posix_memalign",
    "aligned_alloc",
    "memalign",
    "clock_gettime",
    "gettimeofday",
    "time",
    "pthread_create",
    "getaddrinfo",
];
/// The functions that call a program, of `sys` and of the standard library.
const STARTS: [&str; 2] = ["samestep_guest::linux::sys::entry::run", "__rust_begin_short_backtrace"];

#[cfg(test)]
mod tests {
    use super::{CallSite, Frame, UNKNOWN_CALLER, call_site_in};

    const SETTLE: (&str, &str) = ("settle", "./src/shop.rs:12:5");
    const PARK: (&str, &str) = ("tokio::park", "/home/me/.cargo/registry/src/index/tokio/src/park.rs:1:1");

    /// The operation and its caller, for these frames below those of a trapped call.
    fn site(frames: &[(&str, &str)]) -> (String, String) {
        let kernel = [
            ("capture", "./src/stack.rs:1:1"),
            ("on_trapped_call", "./src/dispatch.rs:1:1"),
            ("a::b", ""),
            ("", ""),
        ];
        let frame = |&(function, file): &(&str, &str)| Frame {
            function: function.into(),
            file: file.into(),
            module: String::new(),
        };
        let CallSite { operation, caller } =
            call_site_in(&kernel.iter().chain(frames).map(frame).collect::<Vec<_>>());
        (operation, caller)
    }

    #[test]
    fn the_operation_and_its_caller_are_found() {
        let contended = ("lock_contended", "/rustc/0/library/std/src/sys/futex.rs:61:13");
        for lock in ["lock<alloc::vec::Vec<u8>>", "<std::sync::mutex::Mutex<T>>::lock"] {
            let frames = [
                contended,
                (lock, "/rustc/0/library/std/src/sync/mutex.rs:1:1"),
                SETTLE,
                ("main", "./a.rs:1"),
            ];
            assert_eq!(site(&frames), ("mutex::lock".into(), "settle at ./src/shop.rs:12:5".into()));
        }
    }

    #[test]
    fn frames_between_a_hook_and_its_function_are_skipped() {
        for entries in [&["syscall"][..], &["getentropy"], &["arc4random_buf", "arc4random"]] {
            let ours =
                ["answer_direct_call", "answer_system_call", "hooked_system_call"].iter().chain(entries);
            let frames = ours.map(|function| (*function, "./src/functions.rs:1:1")).chain([PARK, SETTLE]);
            let frame = |(function, file): (&str, &str)| Frame {
                function: function.into(),
                file: file.into(),
                module: String::new(),
            };
            let CallSite { operation, caller } = call_site_in(&frames.map(frame).collect::<Vec<_>>());
            assert_eq!((&*operation, &*caller), ("park::park", "settle at ./src/shop.rs:12:5"));
        }
    }

    #[test]
    fn frames_of_published_crates_are_skipped() {
        assert_eq!(site(&[PARK, SETTLE]), ("park::park".into(), "settle at ./src/shop.rs:12:5".into()));
    }

    #[test]
    fn a_binary_without_lines_has_functions() {
        let frames = [("std::fs::remove_dir", ""), ("shop::settle", ""), ("start_thread", "")];
        assert_eq!(site(&frames), ("remove_dir".into(), "shop::settle".into()));
    }

    #[test]
    fn the_first_function_of_a_thread_needs_no_file() {
        for start in [
            "samestep_guest::linux::sys::entry::run::{{closure}}",
            "__rust_begin_short_backtrace<settle, ()>",
        ] {
            let start = (start, "./src/start.rs:40:36");
            assert_eq!(site(&[("settle", ""), start]), (String::new(), "settle".into()));
            assert_eq!(site(&[PARK, start]).1, UNKNOWN_CALLER);
        }
    }

    #[test]
    fn a_binary_without_symbols_has_no_call_sites() {
        assert_eq!(site(&[("", ""), ("", "")]).1, UNKNOWN_CALLER);
    }
}
