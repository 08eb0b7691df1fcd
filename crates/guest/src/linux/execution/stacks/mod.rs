//! Finds out where the threads of a program are. [`hang`] has native frames, and an [`Inquiry`] asks language runtimes for theirs.
//!
//! The runtime prints its own stacks, so nothing here knows the memory layout of an interpreter.

mod dumps;
mod exports;
pub(super) mod hang;
mod project;
mod runtimes;

use std::collections::BTreeMap;
use std::rc::Rc;

use samestep_provider_traits::simulator::{self, Answer, Simulator, ThreadStack, Topic};

use crate::linux::wire::{Action, Moment, Prompt, Question, Roll, Stack, Start, Told};
use dumps::Name;
use exports::Exports;
use project::Project;
use runtimes::{Method, RUNTIMES, Runtime};

/// The node's side of a [`Question`]. A run without one only notes whether it has a runtime that could be asked.
pub(super) struct Inquiry {
    simulator: Rc<dyn Simulator>,
    project: Project,
    exports: Exports,
    topic: Topic,
    answer: Answer,
    /// The thread with each thread pointer, by process.
    pointers: BTreeMap<(u32, u64), u32>,
    /// The prompts without a whole answer, by their threads.
    open: BTreeMap<u32, Open>,
}

struct Open {
    process: u32,
    runtime: &'static Runtime,
    /// By thread. The program can print while its runtime does.
    texts: BTreeMap<u32, Vec<u8>>,
}

impl Inquiry {
    /// Adds the simulator's question to `start`. Only a lone command whose run is explained has an inquiry.
    pub(super) fn new(start: &mut Start) -> Option<Self> {
        let simulator = simulator::current().filter(|_| start.records_stacks && start.node.counts_delays)?;
        let question = simulator.question();
        start.question = question.map(|simulator::Question { moment, after, topic }| {
            let moment = match moment {
                simulator::Moment::Stall(index) => Moment::Stall(index),
                simulator::Moment::Switch(serial) => Moment::Switch(serial),
                simulator::Moment::Creation(thread) => Moment::Creation(thread),
                simulator::Moment::Hang(time) => Moment::Hang(time),
            };
            Question { moment, after, follows: topic == Topic::NextCallback }
        });
        Some(Self {
            simulator,
            project: Project::new(&start.directory),
            exports: Exports::default(),
            topic: question.map_or(Topic::Threads, |it| it.topic),
            answer: Answer::default(),
            pointers: BTreeMap::new(),
            open: BTreeMap::new(),
        })
    }

    /// A process has loaded this file of the machine.
    pub(super) fn note_load(&mut self, path: &[u8]) {
        if RUNTIMES.iter().any(|runtime| self.exports.has(path, runtime.symbol)) {
            self.simulator.note_runtime();
        }
    }

    /// The prompts for these threads. Those with calls come first, because a signal lets its process run on.
    pub(super) fn prompts(&mut self, Roll { subject, mut threads, has_loader }: Roll) -> Vec<Prompt> {
        self.answer.subject = subject;
        self.project.has_loader = has_loader;
        if self.topic == Topic::ThreadsByScript {
            // The subject may have the runtime's lock.
            threads.sort_by_key(|(_, thread)| thread.id != subject);
        }
        let followed = threads.iter().find(|(_, thread)| thread.id == subject).map(|(process, _)| *process);
        let mut processes = BTreeMap::new();
        let mut prompts = Vec::new();
        for (process, thread) in threads {
            let Stack::Copy(stack) = thread.stack else { continue };
            let is_first = !processes.contains_key(&process);
            let found = processes.entry(process).or_insert_with(|| {
                RUNTIMES
                    .iter()
                    .find_map(|it| Some((it, it.action(&mut self.exports, &stack.code, self.topic)?)))
            });
            let Some((runtime, action)) = found.clone() else { continue };
            self.pointers.insert((process, stack.thread_pointer), thread.id);
            if self.topic != Topic::Tasks {
                self.answer.stacks.push(ThreadStack { thread: thread.id, process, ..ThreadStack::default() });
            }
            let is_asked = match self.topic {
                Topic::Threads => is_first || matches!(runtime.method, Method::EachThreadCalls(_)),
                Topic::ThreadsByScript => is_first,
                Topic::NextCallback => Some(process) == followed,
                Topic::Tasks => true,
            };
            if is_asked {
                self.open.insert(thread.id, Open { process, runtime, texts: BTreeMap::new() });
                prompts.push(Prompt { process, thread: thread.id, action });
            }
        }
        self.answer.stacks.sort_by_key(|stack| stack.thread);
        self.answer.has_runtime = !prompts.is_empty();
        self.simulator.note_answer(Answer { stacks: Vec::new(), ..self.answer.clone() });
        prompts.sort_by_key(|prompt| (matches!(prompt.action, Action::Signal(_)), prompt.thread != subject));
        prompts
    }

    /// Returns whether the answer is complete.
    pub(super) fn take(&mut self, Told { thread: asked, writer, text, has_returned }: Told) -> bool {
        let Some(open) = self.open.get_mut(&asked) else { return false };
        let is_last = open.runtime.method.is_last_part(&text);
        let all = open.texts.entry(writer).or_default();
        all.extend(text.iter().take(TEXT_BYTES_MAX - all.len()));
        if !is_last {
            return false;
        }
        let (process, runtime, text) = (open.process, open.runtime, std::mem::take(all));
        let mut has_own_frame = false;
        for (name, mut frames) in (runtime.parse)(&String::from_utf8_lossy(&text)) {
            let has_tasks = runtime
                .scripts
                .iter()
                .any(|scripts| frames.iter().any(|it| it.file.ends_with(scripts.file_of_loop)));
            frames.truncate(FRAMES_MAX);
            let frames = frames.into_iter().map(|frame| self.project.locate(frame)).collect();
            let thread = match name {
                Name::Task => {
                    self.answer.stacks.push(ThreadStack {
                        thread: asked,
                        process,
                        frames,
                        ..ThreadStack::default()
                    });
                    continue;
                }
                Name::Asked => Some(asked),
                Name::Number(number) => Some(number),
                Name::Pointer(pointer) => self.pointers.get(&(process, pointer)).copied(),
            };
            if let Some(stack) = self.answer.stacks.iter_mut().find(|it| Some(it.thread) == thread) {
                stack.frames = frames;
                stack.has_tasks = has_tasks;
                // In Node.js 26, the calls lack a scope of handles, so they abort while the main thread is idle.
                stack.is_event_loop = runtime.has_event_loop && (has_returned || asked == process);
                has_own_frame |= stack.own_frame().is_some();
            }
        }
        // Python prints its oldest thread last.
        let oldest = self.answer.stacks.iter().find(|it| it.process == process);
        self.answer.is_partial |= runtime.scripts.is_some() && oldest.is_some_and(|it| it.frames.is_empty());
        self.simulator.note_answer(self.answer.clone());
        if self.topic == Topic::NextCallback {
            return has_own_frame;
        }
        self.open.remove(&asked);
        self.open.is_empty()
    }
}

const FRAMES_MAX: usize = 200;
const TEXT_BYTES_MAX: usize = 4 << 20;
