//! Gives the story of a lone command the lines of its own language.
//!
//! Each question to a runtime is a further replay, of which only the answer is kept. If there is no answer, the story
//! keeps its native frames, and says so.

use std::collections::BTreeSet;
use std::time::Duration;

use samestep_provider_traits::simulator::{
    Answer, Moment, Question, SiteAction, SourceFrame, ThreadEvent, ThreadStack, Topic,
};

use crate::failure::limit::is_stop_requested;
use crate::kernel::NodeId;
use crate::kernel::fault_log::incident::Happened;
use crate::kernel::trace::Keep;
use crate::report::words::seconds;
use crate::run::request::{Outcome, Request, Scenario};

/// `outcome` is that of `request`, with its events.
pub(super) fn add_stacks(scenario: &dyn Scenario, request: &Request, outcome: &mut Outcome) {
    let report = &mut outcome.report;
    let diagnostics = &mut report.diagnostics;
    if !diagnostics.has_runtime || report.failures.is_empty() || diagnostics.abandoned.is_some() {
        return;
    }
    let mut asker =
        Asker { scenario, request, whole: Vec::new(), shown: BTreeSet::new(), has_reported_silence: false };
    let (mut stalls, mut switches) = (Vec::new(), Vec::new());
    for incident in report.faults.incidents_mut() {
        match &mut incident.what {
            Happened::AtCodeSite { action: SiteAction::Stall(length), event } => {
                stalls.push((incident.time, Moment::Stall(stalls.len()), *length, event));
            }
            Happened::Switched(serial, event) => {
                switches.push((incident.time, Moment::Switch(*serial), Duration::ZERO, event));
            }
            _ => {}
        }
    }
    // The last context switches are the closest to the failure.
    stalls.truncate(EVENTS_MAX);
    let skipped = switches.len().saturating_sub(EVENTS_MAX - stalls.len());
    for (time, moment, length, event) in stalls.into_iter().chain(switches.into_iter().skip(skipped)) {
        asker.locate(&format!("{}, when {event}", seconds(time)), moment, length, event);
    }
    if diagnostics.has_deadlock || !diagnostics.hangs.is_empty() {
        let end = if diagnostics.has_deadlock { Duration::MAX } else { report.ended_at.since_start() };
        let moment = Moment::Hang(end.saturating_sub(BEFORE_END));
        let answer = asker.ask(moment, Duration::ZERO, Topic::Threads);
        if let Some(line) = asker.silence(&answer) {
            diagnostics.hangs.entry(NodeId(0)).or_default().insert(0, line);
        }
        let lines = asker.locate_hang(moment, &answer);
        if !lines.is_empty() {
            let native = diagnostics.hangs.insert(NodeId(0), lines).unwrap_or_default();
            asker.whole.extend((!native.is_empty()).then(|| "native stacks at the hang:".to_owned()));
            asker.whole.extend(native.iter().map(|line| format!("  {line}")));
        }
    }
    diagnostics.stacks = asker.whole;
}

struct Asker<'a> {
    scenario: &'a dyn Scenario,
    request: &'a Request,
    /// The lines for `report.txt`.
    whole: Vec<String>,
    /// The lines about other threads in the story so far. A thread that has not moved is named only once.
    shown: BTreeSet<String>,
    has_reported_silence: bool,
}

/// The lines of the threads or tasks in the project, each with whether it runs a test.
type Places = Vec<(bool, String)>;

impl Asker<'_> {
    /// Replaces the place of `event`, and adds those of other threads. `time` is the heading of the whole stacks.
    fn locate(&mut self, time: &str, moment: Moment, length: Duration, event: &mut ThreadEvent) {
        // In the middle of a stall, the other threads are in the wait that it outlasts. The run may be over by then.
        let waits = (length >= LONG_STALL).then_some(length / 2).into_iter().chain([Duration::ZERO]);
        let (mut after, mut answer) = (Duration::ZERO, Answer::default());
        for wait in waits {
            if answer.stacks.is_empty() {
                (after, answer) = (wait, self.ask(moment, wait, Topic::Threads));
            }
        }
        if answer.stacks.is_empty() {
            return event.details.extend(self.silence(&answer));
        }
        let stack = answer.stacks.iter().find(|it| it.thread == event.thread);
        if stack.is_some() {
            // The native frames of an interpreter would only distract.
            event.details.clear();
        }
        let mut next = None;
        if let Some(frame) = stack.and_then(ThreadStack::own_frame) {
            event.place = Some(frame.to_string());
        } else if event.is_start {
            event.place = self.creation_of(event.thread).or(event.place.take());
        } else if let Some(stack) = stack {
            let is_idle = stack.is_event_loop && stack.frames.is_empty();
            let place = stack.frames.first().map(brief).or(is_idle.then(|| "its event loop".to_owned()));
            event.place = place.or(event.place.take());
            if answer.stacks.iter().any(|it| it.process == stack.process && it.is_event_loop) {
                next = self.next_callback(time, moment, after);
            } else if stack.thread != stack.process {
                let created = self.creation_of(event.thread);
                event
                    .details
                    .extend(created.map(|it| format!("thread {} was created in {it}", event.thread)));
            }
        }
        let others = self.places(time, (moment, after), &answer, Some(event.thread));
        let others = others.into_iter().take(OTHERS_MAX).filter(|line| self.shown.insert(line.clone()));
        event.details.extend(others.map(|line| format!("meanwhile, {line}")).chain(next));
        event.details.extend(self.silence(&answer));
    }

    /// The line for the first `answer` in which a runtime has named no frame. An idle event loop has none to name.
    fn silence(&mut self, answer: &Answer) -> Option<String> {
        let is_silent =
            answer.has_runtime && answer.stacks.iter().all(|it| it.frames.is_empty() && !it.is_event_loop);
        (is_silent && !std::mem::replace(&mut self.has_reported_silence, true)).then(|| {
            "the language runtime has reported no stack, so only native functions are known".to_owned()
        })
    }

    /// Empty unless a thread or a task is in the project.
    fn locate_hang(&mut self, moment: Moment, answer: &Answer) -> Vec<String> {
        let mut lines = self.places("the hang", (moment, Duration::ZERO), answer, None);
        let outside = answer.stacks.iter().filter(|it| it.own_frame().is_none() && !lines.is_empty());
        let outside = grouped(outside, |it| it.frames.first());
        lines.extend(outside.into_iter().filter_map(|(stack, others)| {
            Some(format!("thread {} is in {}{others}", stack.thread, brief(stack.frames.first()?)))
        }));
        lines
    }

    /// Keeps the whole stacks of `answer` and of its tasks. Returns a line for each that is in the project, apart from the
    /// thread `subject`. Those of tests come first, because they mostly have the guilty wait.
    fn places(
        &mut self,
        time: &str,
        (moment, after): (Moment, Duration),
        answer: &Answer,
        subject: Option<u32>,
    ) -> Vec<String> {
        let has_tasks = answer.stacks.iter().any(|stack| stack.has_tasks);
        let mut tasks = if has_tasks { self.ask(moment, after, Topic::Tasks).stacks } else { Vec::new() };
        // A runtime keeps its tasks in a set.
        tasks.sort_by_cached_key(|task| task.frames.iter().map(ToString::to_string).collect::<Vec<_>>());
        let heading = self.whole.len();
        self.keep("thread", &answer.stacks);
        self.keep("a task of thread", &tasks);
        if self.whole.len() > heading {
            self.whole.insert(heading, format!("stacks at {time}:"));
        }
        let threads = answer.stacks.iter().filter(|stack| Some(stack.thread) != subject);
        let mut places = own_places(&tasks, |_| "a task waits".to_owned());
        places.extend(own_places(threads, |thread| format!("thread {thread} is")));
        places.sort_by_key(|(is_test, _)| !is_test);
        places.into_iter().map(|(_, line)| line).collect()
    }

    fn keep(&mut self, owner: &str, stacks: &[ThreadStack]) {
        for (stack, others) in grouped(stacks.iter().filter(|it| !it.frames.is_empty()), |it| &it.frames) {
            self.whole.push(format!("  {owner} {}{others}", stack.thread));
            self.whole.extend(stack.frames.iter().map(|frame| format!("    {frame}")));
        }
    }

    fn creation_of(&self, thread: u32) -> Option<String> {
        let answer = self.ask(Moment::Creation(thread), Duration::ZERO, Topic::Threads);
        answer.stacks.iter().find(|it| it.thread == answer.subject)?.own_frame().map(ToString::to_string)
    }

    /// An event loop has no stack between two callbacks, so this names the first one that does any I/O.
    fn next_callback(&mut self, time: &str, moment: Moment, after: Duration) -> Option<String> {
        let answer = self.ask(moment, after, Topic::NextCallback);
        let (stack, frame) = answer.stacks.iter().find_map(|it| Some((it, it.own_frame()?)))?;
        self.whole.push(format!("stacks at the next callback after {time}:"));
        self.keep("thread", std::slice::from_ref(stack));
        Some(format!("next, the event loop of thread {} runs {frame}", stack.thread))
    }

    fn ask(&self, moment: Moment, after: Duration, topic: Topic) -> Answer {
        if is_stop_requested() {
            return Answer::default();
        }
        let question = Some(Question { moment, after, topic });
        // Only a run that keeps events has stacks.
        let request = Request { question, keep: Keep::Last(1), listener: None, ..self.request.clone() };
        let mut answer = self.scenario.run(&request).report.diagnostics.answer;
        if topic == Topic::Threads && answer.is_partial {
            for stack in self.ask(moment, after, Topic::ThreadsByScript).stacks {
                if let Some(gap) =
                    answer.stacks.iter_mut().find(|it| it.thread == stack.thread && it.frames.is_empty())
                {
                    *gap = stack;
                }
            }
        }
        for frame in answer.stacks.iter_mut().flat_map(|stack| &mut stack.frames) {
            frame.function = samestep_secrets::mask(&frame.function);
            frame.file = samestep_secrets::mask(&frame.file);
        }
        answer
    }
}

/// `subject` returns the start of a line for the number of its thread.
fn own_places<'a>(stacks: impl IntoIterator<Item = &'a ThreadStack>, subject: fn(u32) -> String) -> Places {
    let is_of_test = |frame: &SourceFrame| {
        let name = frame.file.rsplit('/').next().unwrap_or_default().to_lowercase();
        frame.is_own && (name.contains("test") || name.contains("spec"))
    };
    let line = |(stack, others): (&ThreadStack, String)| {
        let text = format!("{} in {}{others}", subject(stack.thread), stack.own_frame()?);
        Some((stack.frames.iter().any(is_of_test), text))
    };
    grouped(stacks, ThreadStack::own_frame).into_iter().filter_map(line).collect()
}

/// The first stack with each key, and a remark about the others. The threads of a pool then share their lines.
fn grouped<'a, K: PartialEq>(
    stacks: impl IntoIterator<Item = &'a ThreadStack>,
    key: impl Fn(&'a ThreadStack) -> K,
) -> Vec<(&'a ThreadStack, String)> {
    let mut groups: Vec<(&ThreadStack, usize)> = Vec::new();
    for stack in stacks {
        match groups.iter_mut().find(|(first, _)| key(first) == key(stack)) {
            Some((_, others)) => *others += 1,
            None => groups.push((stack, 0)),
        }
    }
    let remark = |others| if others > 0 { format!(", like {others} more") } else { String::new() };
    groups.into_iter().map(|(stack, others)| (stack, remark(others))).collect()
}

/// A frame of a library, without its directory.
fn brief(frame: &SourceFrame) -> String {
    let name = frame.file.strip_prefix('/').and_then(|path| path.rsplit('/').next()).unwrap_or(&frame.file);
    SourceFrame { file: name.to_owned(), ..frame.clone() }.to_string()
}

/// Each event costs one to four replays.
const EVENTS_MAX: usize = 4;
const OTHERS_MAX: usize = 2;
/// A shorter stall is a race, in which the places at its start matter.
const LONG_STALL: Duration = Duration::from_micros(500);
/// The time that the runtimes have to answer before a timeout ends the run.
const BEFORE_END: Duration = Duration::from_millis(50);
