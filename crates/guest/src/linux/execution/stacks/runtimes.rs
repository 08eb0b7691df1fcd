//! The language runtimes that can print their stacks, and the way to ask each.

use samestep_provider_traits::simulator::Topic;

use super::dumps::{self, Dump};
use super::exports::Exports;
use crate::linux::wire::{Action, Argument, Call, MappedCode};
use Parameter::{Address, Result, Scratch};

pub(super) struct Runtime {
    /// A process has this runtime if one of its files exports this symbol.
    pub(super) symbol: &'static str,
    pub(super) method: Method,
    pub(super) parse: fn(&str) -> Dump,
    /// Whether a thread that answers runs an event loop.
    pub(super) has_event_loop: bool,
    pub(super) scripts: Option<Scripts>,
}

/// The stacks that only a script in the runtime's own language can list.
pub(super) struct Scripts {
    /// A thread makes these calls, with the script as its scratch memory.
    calls: Calls,
    /// For [`Topic::ThreadsByScript`].
    threads: &'static str,
    /// The tasks of an event loop are on no thread's stack while they wait.
    tasks: &'static str,
    /// A thread runs such a loop if it has a frame in this file.
    pub(super) file_of_loop: &'static str,
}

pub(super) enum Method {
    /// One thread makes the calls, which print the stacks of all.
    OneThreadCalls(Calls),
    EachThreadCalls(Calls),
    /// After this signal, the process prints the stacks of all threads, and then this text.
    Signal(u8, &'static str),
}

/// The symbols of functions, each with its arguments. Further arguments are zero. A `?` marks a function that
/// a runtime may lack, and no later call may have its result.
type Calls = &'static [(&'static str, &'static [Parameter])];

pub(super) enum Parameter {
    /// The address of the exported variable with this symbol.
    Address(&'static str),
    /// See [`Argument`].
    Result(usize),
    Scratch,
}

pub(super) static RUNTIMES: [Runtime; 4] = [
    // CPython. This function is in the stable ABI, and needs neither the interpreter's lock nor `faulthandler`.
    Runtime {
        symbol: "Py_FatalError",
        method: Method::OneThreadCalls(&[("Py_FatalError", &[Scratch])]),
        parse: dumps::python,
        has_event_loop: false,
        scripts: Some(Scripts {
            file_of_loop: "asyncio/base_events.py",
            calls: &[
                ("PyGILState_Ensure", &[]),
                ("PyRun_SimpleString", &[Scratch]),
                ("PyEval_SaveThread", &[]),
            ],
            threads: PYTHON_THREADS,
            tasks: ASYNCIO_TASKS,
        }),
    },
    // Node.js. Its own function prints only ten frames, so these are V8's `Isolate::TryGetCurrent`, the constructor of
    // `HandleScope`, and `Message::PrintCurrentStackTrace` with `std::cerr`. Later versions inline the scope, and add a filter.
    Runtime {
        symbol: "_ZN2v87Isolate13TryGetCurrentEv",
        method: Method::EachThreadCalls(&[
            ("_ZN2v87Isolate13TryGetCurrentEv", &[]),
            ("?_ZN2v811HandleScopeC1EPNS_7IsolateE", &[Scratch, Result(0)]),
            ("_ZN2v87Message22PrintCurrentStackTraceEPNS_7IsolateERSo*", &[Result(0), Address("_ZSt4cerr")]),
            ("?_ZN2v811HandleScopeD1Ev", &[Scratch]),
        ]),
        parse: dumps::v8,
        has_event_loop: true,
        scripts: None,
    },
    // HotSpot answers at its next safepoint, so a thread can be a little further than at the question.
    Runtime {
        symbol: "JVM_GetAllThreads",
        method: Method::Signal(SIGQUIT, "JNI global ref"),
        parse: dumps::java,
        has_event_loop: false,
        scripts: None,
    },
    Runtime {
        symbol: "rb_backtrace",
        method: Method::EachThreadCalls(&[("rb_backtrace", &[])]),
        parse: dumps::ruby,
        has_event_loop: false,
        scripts: None,
    },
];

impl Runtime {
    /// `None` if a process with this code lacks a symbol, or if the runtime cannot answer.
    pub(super) fn action(&self, exports: &mut Exports, code: &[MappedCode], topic: Topic) -> Option<Action> {
        exports.address(code, self.symbol)?;
        let (calls, scratch) = match self.method {
            _ if topic == Topic::Tasks => self.scripts.as_ref().map(|it| (it.calls, it.tasks))?,
            _ if topic == Topic::ThreadsByScript => self.scripts.as_ref().map(|it| (it.calls, it.threads))?,
            Method::OneThreadCalls(calls) | Method::EachThreadCalls(calls) => (calls, ""),
            Method::Signal(signal, _) => return Some(Action::Signal(signal)),
        };
        let mut resolved = Vec::new();
        for (function, parameters) in calls {
            let mut arguments = [Argument::Value(0); 3];
            for (argument, parameter) in arguments.iter_mut().zip(*parameters) {
                *argument = match parameter {
                    Address(symbol) => Argument::Value(exports.address(code, symbol)?),
                    Result(index) => Argument::Result(*index),
                    Scratch => Argument::Scratch,
                };
            }
            match function.strip_prefix('?') {
                Some(optional) => resolved
                    .extend(exports.address(code, optional).map(|function| Call { function, arguments })),
                None => resolved.push(Call { function: exports.address(code, function)?, arguments }),
            }
        }
        Some(Action::Calls(resolved, scratch.into()))
    }
}

impl Method {
    /// Whether this part of the output completes an answer.
    pub(super) fn is_last_part(&self, text: &[u8]) -> bool {
        let Self::Signal(_, end) = self else { return true };
        text.windows(end.len()).any(|window| window == end.as_bytes())
    }
}

const SIGQUIT: u8 = 3;
/// `Py_FatalError` prints only one thread in a free-threaded build, and stops at a thread that has not begun since 3.13.
const PYTHON_THREADS: &str = r#"
def _list_threads():
    import sys, posix, _thread
    frames = sys._current_frames()
    frames[_thread.get_ident()] = sys._getframe(1).f_back
    for number, frame in frames.items():
        text = f"Thread {number:#x}\n"
        while frame:
            text += f'  File "{frame.f_code.co_filename}", line {frame.f_lineno} in {frame.f_code.co_name}\n'
            frame = frame.f_back
        posix.write(2, text.encode("ascii", "backslashreplace"))
_list_threads()
"#;
/// Prints the frames of each waiting task as `faulthandler` prints those of a thread.
const ASYNCIO_TASKS: &str = r#"
def _list_tasks():
    import os, sys
    asyncio = sys.modules.get("asyncio")
    if not asyncio or not asyncio._get_running_loop():
        return
    for task in asyncio.all_tasks() - {asyncio.current_task()}:
        text, step = "", task.get_coro()
        while frame := getattr(step, "cr_frame", None) or getattr(step, "gi_frame", None):
            code = frame.f_code
            text = f'  File "{code.co_filename}", line {frame.f_lineno} in {code.co_name}\n{text}'
            step = getattr(step, "cr_await", None) or getattr(step, "gi_yieldfrom", None)
        os.write(2, os.fsencode("Task\n" + text))
_list_tasks()
"#;
