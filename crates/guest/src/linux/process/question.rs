//! The kernel's side of a [`Question`]: it waits for the moment, lists the threads, and passes on what the prompts print.
//!
//! Nothing here has an effect before the question is due.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::scheduler::{describe_started, switch};
use super::{Process, Threads, current, end, with};
use crate::linux::kernel::{FileId, ThreadId};
use crate::linux::wire::{
    Action, Argument, Call, ExitReason, Moment, Prompt, Question, Reply, Roll, Step, Told,
};

pub(super) struct Inquiry {
    question: Question,
    /// The number of stalls so far.
    stalls: usize,
    subject: u32,
    stage: Stage,
    prompts: VecDeque<Prompt>,
    /// The threads that were ready or stalled at the question. They stay at their places for as long as another one can run.
    held: Option<Vec<ThreadId>>,
    /// The thread of each prompt with a signal, by its process.
    signalled: BTreeMap<u32, u32>,
    calling: Option<Calling>,
    /// See [`Roll::has_loader`].
    has_loader: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    BeforeMoment,
    DueAt(Duration),
    /// The run ends at this time, with or without an answer.
    OpenUntil(Duration),
    /// The prompts are repeated until they have printed this many more stacks.
    Following(u32),
}

/// A thread that makes the calls of a prompt.
struct Calling {
    thread: ThreadId,
    calls: Vec<Call>,
    scratch: Vec<u8>,
    results: Vec<u64>,
    has_begun: bool,
    text: Vec<u8>,
}

impl Inquiry {
    pub(super) fn new(question: Question) -> Self {
        Self {
            question,
            stalls: 0,
            subject: 0,
            stage: if let Moment::Hang(time) = question.moment {
                Stage::DueAt(time)
            } else {
                Stage::BeforeMoment
            },
            prompts: VecDeque::new(),
            held: None,
            signalled: BTreeMap::new(),
            calling: None,
            has_loader: false,
        }
    }

    /// Whether the running thread must let the scheduler choose, so that the question is asked or ends.
    pub(super) fn is_due(&self, now: Duration) -> bool {
        self.deadline().is_some_and(|deadline| deadline <= now)
    }

    /// A stall ends when the held threads continue, because a runtime may wait for all threads before it answers.
    pub(super) fn ends_stalls(&self) -> bool {
        matches!(self.stage, Stage::OpenUntil(_)) && self.held.is_none()
    }

    fn deadline(&self) -> Option<Duration> {
        match self.stage {
            Stage::DueAt(time) | Stage::OpenUntil(time) => Some(time),
            Stage::BeforeMoment | Stage::Following(_) => None,
        }
    }
}

impl Calling {
    fn new(thread: ThreadId, calls: Vec<Call>, scratch: Vec<u8>) -> Self {
        Self { thread, calls, scratch, results: Vec::new(), has_begun: false, text: Vec::new() }
    }
}

/// The running thread has got a stall, for itself or for a thread that it creates.
pub(super) fn note_stall() {
    note(|inquiry| {
        inquiry.stalls += 1;
        Moment::Stall(inquiry.stalls - 1)
    });
}

/// Returns whether this reported context switch is the moment.
pub(super) fn note_switch(serial: u32) -> bool {
    note(|_| Moment::Switch(serial))
}

pub(super) fn note_creation(thread: ThreadId) {
    note(|_| Moment::Creation(thread.number()));
}

/// The calling thread has opened a file.
pub(super) fn note_open(file: FileId) {
    with(|process| {
        let inquiry = process.inquiry.as_mut()?;
        let path = &process.kernel.node.files.named(file).ok()?.path;
        let package = path.rsplit(|byte| *byte == b'/').take_while(|name| *name != b"node_modules").last()?;
        let is_installed = path.windows(13).any(|it| it == b"node_modules/");
        inquiry.has_loader |= is_installed && LOADERS.split(' ').any(|name| name.as_bytes() == package);
        Some(())
    });
}

fn note(moment: impl FnOnce(&mut Inquiry) -> Moment) -> bool {
    with(|process| {
        let Some(inquiry) = &mut process.inquiry else { return false };
        let is_met = moment(inquiry) == inquiry.question.moment && inquiry.stage == Stage::BeforeMoment;
        if is_met {
            inquiry.subject = current().number();
            inquiry.stage = Stage::DueAt(process.kernel.clocks().monotonic + inquiry.question.after);
        }
        is_met
    })
}

/// Whether the threads are being asked, so that they get no further stalls.
pub(super) fn is_open() -> bool {
    with(|process| process.inquiry.as_ref().is_some_and(|it| matches!(it.stage, Stage::OpenUntil(_))))
}

/// Asks the question, or ends the run, if the time has come. No thread is running.
pub(super) fn before_choice(me: ThreadId) {
    let due = with(|process| {
        let now = process.kernel.clocks().monotonic;
        process.inquiry.as_ref().filter(|it| it.is_due(now)).map(|it| (it.stage, it.subject))
    });
    let subject = match due {
        None => return,
        Some((Stage::DueAt(_), subject)) => subject,
        Some(_) => finish(),
    };
    let threads = describe_started(me);
    let prompts = with(|process| {
        let has_loader = process.inquiry().has_loader;
        process.send(Step::Ask(Roll { subject, threads, has_loader }));
        match process.receive() {
            Reply::Prompts(prompts) => prompts,
            reply => unreachable!("the node must answer with prompts, not with {reply:?}"),
        }
    });
    if prompts.is_empty() {
        finish();
    }
    with(|process| {
        process.inquiry().prompts = prompts.into();
        if process.inquiry().question.follows {
            process.inquiry().stage = Stage::Following(STACKS_MAX);
        } else {
            process.inquiry().stage = Stage::OpenUntil(process.kernel.clocks().monotonic + PATIENCE);
            process.inquiry().held = Some(process.kernel.hold_ready());
            process.begin_next_prompt();
        }
    });
}

/// No thread can run. Returns whether the question has changed that, or is due now.
pub(super) fn resolves_idleness(is_deadlock: bool) -> bool {
    with(|process| {
        let Some(inquiry) = &mut process.inquiry else { return false };
        // HotSpot looks for a file before it stops its threads.
        if let Some(held) = inquiry.held.take_if(|_| !process.kernel.node.files.has_open_request()) {
            process.kernel.release(held);
            return true;
        }
        let is_met = is_deadlock
            && matches!((inquiry.question.moment, inquiry.stage), (Moment::Hang(_), Stage::DueAt(_)));
        if is_met {
            inquiry.stage = Stage::DueAt(Duration::ZERO);
        }
        is_met
    })
}

/// The end of an idle kernel's wait, which would otherwise end at `deadline`.
pub(super) fn limit(deadline: Option<Duration>) -> Option<Duration> {
    with(|process| process.inquiry.as_ref().and_then(Inquiry::deadline)).into_iter().chain(deadline).min()
}

/// If the resumed thread must make calls, it abandons its own.
pub(super) fn after_switch() {
    if let (true, Threads::Fibers { call, .. }) = with(|process| {
        let calling = process.calling().filter(|it| !it.has_begun);
        (calling.map(|it| it.has_begun = true).is_some(), process.machine.threads)
    }) {
        call();
    }
}

/// Whether the running thread, whose I/O call has ended, must now make the calls of its prompt.
pub(crate) fn repeats_prompt() -> bool {
    let left = with(|process| {
        let inquiry = process.inquiry.as_mut().filter(|it| it.calling.is_none())?;
        let Stage::Following(left) = inquiry.stage else { return None };
        let prompt = inquiry.prompts.iter().find(|it| it.thread == current().number())?;
        let Action::Calls(calls, scratch) = &prompt.action else { return None };
        inquiry.calling =
            Some(Calling { has_begun: true, ..Calling::new(current(), calls.clone(), scratch.clone()) });
        Some(left)
    });
    if left == Some(0) {
        finish();
    }
    left.is_some()
}

/// Whether the running thread makes the calls of a prompt.
pub(crate) fn is_calling() -> bool {
    with(|process| process.calling().is_some())
}

/// Whether the output of the running thread is for the node's question.
pub(crate) fn is_heard() -> bool {
    with(|process| {
        let id = process.kernel.process.id;
        process.inquiry.as_ref().is_some_and(|it| it.signalled.contains_key(&id))
            || process.calling().is_some()
    })
}

/// Takes output that [is heard](is_heard).
pub(crate) fn hear(text: Vec<u8>) {
    let told = with(|process| {
        if let Some(calling) = process.calling() {
            calling.text.extend(text.iter().take(TEXT_BYTES_MAX - calling.text.len()));
            return None;
        }
        let id = process.kernel.process.id;
        Some(Told {
            thread: process.inquiry().signalled[&id],
            writer: current().number(),
            text,
            has_returned: false,
        })
    });
    told.into_iter().for_each(tell);
}

/// The first contents of the scratch memory for the running thread's calls.
pub(crate) fn scratch() -> Vec<u8> {
    with(|process| process.calling().map(|it| it.scratch.clone())).unwrap_or_default()
}

/// The function and the arguments of the running thread's next call, after its last one has returned `result`.
pub(crate) fn next_call(result: Option<u64>, scratch: u64) -> Option<(u64, [u64; 3])> {
    with(|process| {
        let Calling { calls, results, .. } = process.calling()?;
        results.extend(result);
        let Call { function, arguments } = *calls.get(results.len())?;
        let [first, second, third] = arguments.map(|argument| match argument {
            Argument::Value(value) => Some(value),
            Argument::Result(index) => results.get(index).copied().filter(|result| *result != 0),
            Argument::Scratch => Some(scratch),
        });
        Some((function, [first?, second?, third?]))
    })
}

/// The running thread makes no more calls. Returns only if it continues in its program.
pub(crate) fn end_calls() {
    let me = current();
    let calling = with(|process| process.inquiry().calling.take());
    let Calling { calls, results, text, .. } = calling.expect("the running thread must have a prompt");
    // An idle event loop can poll thousands of times, each without a stack.
    with(|process| {
        if let Stage::Following(left) = &mut process.inquiry().stage {
            *left -= u32::from(!text.is_empty());
        }
    });
    tell(Told { thread: me.number(), writer: me.number(), text, has_returned: results.len() == calls.len() });
    if is_open() {
        with(Process::begin_next_prompt);
        loop {
            with(|process| process.kernel.pause(me, Duration::MAX));
            switch(me);
        }
    }
}

fn tell(told: Told) {
    let reply = with(|process| {
        process.send(Step::Told(told));
        process.receive()
    });
    match reply {
        Reply::IsAnswered(true) => finish(),
        Reply::IsAnswered(false) => {}
        reply => unreachable!("the node must say whether it has its answer, and not send {reply:?}"),
    }
}

fn finish() -> ! {
    end(ExitReason::Signal(SIGKILL))
}

impl Process {
    fn inquiry(&mut self) -> &mut Inquiry {
        self.inquiry.as_mut().expect("the kernel must have a question")
    }

    fn calling(&mut self) -> Option<&mut Calling> {
        self.inquiry.as_mut()?.calling.as_mut().filter(|it| it.thread == current())
    }

    /// Sends signals up to the next prompt with calls, and makes the thread of that one ready.
    fn begin_next_prompt(&mut self) {
        let Self { inquiry: Some(inquiry), kernel, .. } = self else { return };
        while let Some(Prompt { process, thread, action }) = inquiry.prompts.pop_front() {
            match (action, kernel.thread_with_number(thread)) {
                (Action::Signal(signal), _) => {
                    inquiry.signalled.insert(process, thread);
                    kernel.signal_process(process, signal, None, None);
                }
                (Action::Calls(calls, scratch), Some(thread)) => {
                    inquiry.calling = Some(Calling::new(thread, calls, scratch));
                    return kernel.wake_held(thread, inquiry.held.get_or_insert_default());
                }
                (Action::Calls(..), None) => {}
            }
        }
    }
}

/// The packages and scopes of npm that run generated code under the name of its source.
const LOADERS: &str =
    "tsx ts-node vitest vite-node jest-runtime jiti esbuild-register pirates @swc-node nyc coffeescript";
/// The simulated time in which the runtimes must answer.
const PATIENCE: Duration = Duration::from_secs(2);
const STACKS_MAX: u32 = 500;
const TEXT_BYTES_MAX: usize = 4 << 20;
const SIGKILL: u8 = 9;
