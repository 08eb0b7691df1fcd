//! The place in a program that made a system call, from the text of a backtrace.

use std::backtrace::Backtrace;

/// The caller where no function on a stack is the program's.
pub(crate) const UNKNOWN_CALLER: &str = "an unknown function: the binary has no symbols for it";

/// The innermost function of the program on a stack, and the function of a library that it called.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    /// Such as `mutex::lock`: file and function. Empty if the program made the system call itself.
    pub(crate) operation: String,
    /// Function, file and line, as far as the binary has symbols.
    pub(crate) caller: String,
}

/// The place of the system call that the calling thread is in.
pub(crate) fn place() -> Place {
    place_in(&Backtrace::force_capture().to_string())
}

/// One function of a backtrace, with its file and line if the binary has them.
#[derive(Clone, Copy, Debug)]
struct Frame<'a> {
    function: &'a str,
    file: &'a str,
}

fn place_in(backtrace: &str) -> Place {
    let frames = frames(backtrace);
    let frames = &frames[first_below_kernel(&frames).min(frames.len())..];
    let start = frames.iter().position(Frame::is_start);
    let frames = &frames[..start.unwrap_or(frames.len())];
    // The compiler leaves no file for some instructions. A thread's first function is known by its place.
    let first = || start?.checked_sub(1).filter(|place| !frames[*place].is_of_library());
    let Some(place) = frames.iter().position(Frame::is_of_program).or_else(first) else {
        let caller = UNKNOWN_CALLER.to_owned();
        return Place { operation: String::new(), caller };
    };
    let callee = frames[..place].iter().rfind(|frame| frame.is_of_library());
    Place { operation: callee.map(Frame::short_name).unwrap_or_default(), caller: frames[place].to_string() }
}

/// The place of the first frame that is not the kernel's.
fn first_below_kernel(frames: &[Frame<'_>]) -> usize {
    // Right below a handler is the frame that Linux made for the signal, or the function of the C library that asked.
    let is_handler = |frame: &Frame<'_>| HANDLERS.iter().any(|handler| frame.function.ends_with(handler));
    if let Some(handler) = frames.iter().position(is_handler) {
        return handler + 2;
    }
    let is_ours = |frame: &Frame<'_>| FUNCTIONS.contains(&frame.function);
    let function = frames.iter().position(is_ours).unwrap_or(0);
    function + frames[function..].iter().take_while(|frame| is_ours(frame)).count()
}

/// Frames are pairs of lines: `  7: path::of::function`, then `     at file:line:column`, which may be missing.
fn frames(backtrace: &str) -> Vec<Frame<'_>> {
    let mut lines = backtrace.lines().map(str::trim).peekable();
    let mut frames = Vec::new();
    while let Some(line) = lines.next() {
        if let Some((number, function)) = line.split_once(": ")
            && number.parse::<u32>().is_ok()
        {
            let file = lines.peek().and_then(|next| next.strip_prefix("at ")).unwrap_or_default();
            frames.push(Frame { function, file });
        }
    }
    frames
}

impl Frame<'_> {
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
        file.map_or_else(|| name.to_owned(), |file| format!("{file}::{name}"))
    }
}

impl std::fmt::Display for Frame<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.function)?;
        if self.file.is_empty() { Ok(()) } else { write!(f, " at {}", self.file) }
    }
}

/// The functions of `sys` that answer a program or interrupt it.
const HANDLERS: [&str; 3] = ["on_trapped_call", "answer_direct_call", "on_time_used"];
/// The functions of the C library that the test binary defines, and that interrupt or end a program.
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
const STARTS: [&str; 2] = ["samestep_guest::sys::entry::run", "__rust_begin_short_backtrace"];

#[cfg(test)]
mod tests {
    use super::{Place, place_in};

    const KERNEL: &str = "   0: place\n             at ./src/process/stack.rs:1:1\n   1: on_trapped_call\n             \
                          at ./src/sys/dispatch.rs:1:1\n   2: <wrong::name>\n   3: syscall\n             at \
                          ./misc/syscall.S:37:0\n";

    fn place(operation: &str, caller: &str) -> Place {
        Place { operation: operation.to_owned(), caller: caller.to_owned() }
    }

    #[test]
    fn the_operation_and_its_caller_are_found() {
        let inlined = "   4: lock_contended\n             at /rustc/0/library/std/src/sys/futex.rs:61:13\n   \
                       5: lock<alloc::vec::Vec<u8>>\n             at /rustc/0/library/std/src/sync/mutex.rs:1:1\n   \
                       6: settle\n             at ./src/shop.rs:12:5\n   7: main\n             at ./src/main.rs:1:1\n";
        let settle = place("mutex::lock", "settle at ./src/shop.rs:12:5");
        assert_eq!(place_in(&format!("{KERNEL}{inlined}")), settle);
        let with_paths = inlined.replace("lock<alloc::vec::Vec<u8>>", "<std::sync::mutex::Mutex<T>>::lock");
        assert_eq!(place_in(&format!("{KERNEL}{with_paths}")), settle);
    }

    #[test]
    fn published_crates_are_passed_over() {
        let frames = "   4: parking_lot::raw_mutex::RawMutex::lock_slow\n             at \
                      /home/me/.cargo/registry/src/index/parking_lot-0.12.0/src/raw_mutex.rs:1:1\n   5: shop::settle\n             \
                      at ./src/shop.rs:12:5\n";
        let expected = place("raw_mutex::lock_slow", "shop::settle at ./src/shop.rs:12:5");
        assert_eq!(place_in(&format!("{KERNEL}{frames}")), expected);
    }

    #[test]
    fn a_binary_without_lines_has_functions() {
        let frames = "   4: std::fs::remove_dir\n   5: shop::settle\n   6: start_thread\n";
        assert_eq!(place_in(&format!("{KERNEL}{frames}")), place("remove_dir", "shop::settle"));
    }

    #[test]
    fn the_first_function_of_a_thread_needs_no_file() {
        for start in
            ["samestep_guest::sys::entry::run::{{closure}}", "__rust_begin_short_backtrace<settle, ()>"]
        {
            let start = format!("   5: {start}\n             at ./src/start.rs:40:36\n");
            assert_eq!(place_in(&format!("{KERNEL}   4: settle\n{start}")), place("", "settle"));
            let library = "   4: tokio::park\n             at /home/me/.cargo/registry/src/index/tokio/src/park.rs:1:1\n";
            assert!(place_in(&format!("{KERNEL}{library}{start}")).caller.starts_with("an unknown function"));
        }
    }

    #[test]
    fn a_binary_without_symbols_has_no_places() {
        assert!(place_in("   0: <unknown>\n   1: <unknown>\n").caller.starts_with("an unknown function"));
    }
}
