//! Runs the command or the check on a simulated node.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;
use std::future::{pending, poll_fn};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::rc::Rc;
use std::sync::{Arc, mpsc};
use std::task::Poll;
use std::time::{Duration, Instant};

use samestep_guest::service::{Mount, Service, Tracer};
use samestep_guest::{Container, Program, RunError};
use samestep_sim::SimContext;
use samestep_sim::command::{Date, detector_report};
use samestep_sim::crash::{Fill, Recording, Snapshot, run_once};
use serde::{Deserialize, Serialize};

use super::sweep::Sweep;
use crate::signals;
use crate::subject::Subject;
use crate::subject::machine::Machine;

#[derive(Clone)]
pub(super) struct Node {
    pub(super) subject: Arc<Subject>,
    pub(super) machine: Arc<Machine>,
    pub(super) tracer: Option<Tracer>,
    /// A run that is still going on then has no verdict.
    pub(super) deadline: Option<Instant>,
    /// The simulated time after which a check counts as hanging.
    pub(super) check_limit: Duration,
}

pub(super) struct Run {
    pub(super) recording: Recording,
    /// Standard output and standard error.
    pub(super) output: [Vec<u8>; 2],
    /// As in the shell, also for a signal. `None` if the program did not end in time.
    pub(super) exit_code: Option<i32>,
    /// By their keys.
    pub(super) warnings: BTreeMap<String, String>,
    /// The simulated time at which the program has started.
    start: Duration,
}

/// The failure of a run.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Symptom {
    /// The way in which the check or the next run has ended, with its error.
    pub(super) message: String,
    /// Equal for messages that differ only in values, such as offsets and hashes.
    pub(super) key: String,
    pub(super) is_timeout: bool,
}

/// All that a check can see of a crash.
#[derive(Clone)]
pub(super) struct Aftermath {
    pub(super) disk: Arc<Snapshot>,
    pub(super) run: Arc<Run>,
    pub(super) moment: Moment,
}

/// The progress of the command that its user could see.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Moment {
    /// The lengths of the two streams.
    pub(super) output: [usize; 2],
    pub(super) exit_code: Option<i32>,
}

/// The host or the simulator could not complete a run.
#[derive(Debug)]
pub(super) struct NoVerdict(pub(super) String);

/// The free space on the disk of the command.
#[derive(Clone)]
pub(super) enum Space {
    Unlimited,
    Until(Fill),
    /// The run branches into one for each full disk.
    Swept(Arc<Sweep>),
}

#[derive(Clone)]
enum Job {
    Command {
        space: Space,
        limit: Duration,
    },
    Check(Aftermath),
    /// The command on the files that an earlier run has left.
    Again {
        disk: Arc<Snapshot>,
        start: Duration,
        limit: Duration,
    },
}

struct Stream {
    context: SimContext,
    index: usize,
    output: Rc<RefCell<[Vec<u8>; 2]>>,
}

impl Node {
    pub(super) fn run_command(&self, space: Space, limit: Duration) -> Result<Run, NoVerdict> {
        self.run(0, &Job::Command { space, limit })
    }

    /// The check has another seed, so that it does not repeat the random file names of the command.
    pub(super) fn run_check(&self, aftermath: &Aftermath) -> Result<Run, NoVerdict> {
        let run = self.run(1, &Job::Check(aftermath.clone()))?;
        if run.recording.is_cut_short { Err(NoVerdict(too_large("check"))) } else { Ok(run) }
    }

    /// Runs the command on `disk`, with the seed of a check. All such runs begin at the same time, after any crash of `first`,
    /// so that they write the same dates.
    pub(super) fn run_again(&self, disk: &Arc<Snapshot>, first: &Run) -> Result<Run, NoVerdict> {
        let start = Duration::from_secs((first.duration() + PATIENCE).as_secs() + 2);
        let run = self
            .run(1, &Job::Again { disk: Arc::clone(disk), start, limit: first.limit_for_similar_runs() })?;
        if run.recording.is_cut_short { Err(NoVerdict(too_large("command"))) } else { Ok(run) }
    }

    fn is_late(&self) -> bool {
        is_past(self.deadline)
    }

    fn run(&self, seed: u64, job: &Job) -> Result<Run, NoVerdict> {
        let (sender, results) = mpsc::channel();
        let (failure, warnings) = run_once(seed, &|test| {
            test.ext4_disks();
            test.container_services(Date::parse(&self.subject.date));
            test.liveness_limit(4 * TIME_MAX);
            let shared = (self.clone(), job.clone(), sender.clone());
            test.client("node", move |context| {
                let (node, job, sender) = shared.clone();
                async move { Ok(sender.send(node.perform(&job, &context).await?)?) }
            });
        });
        match (results.try_recv(), failure) {
            (Ok(run), None) => Ok(Run { warnings, ..run }),
            (_, failure) => {
                Err(NoVerdict(failure.unwrap_or_else(|| "the host could not complete a run".to_owned())))
            }
        }
    }

    async fn perform(&self, job: &Job, context: &SimContext) -> crate::Result<Run> {
        let mut start = Duration::ZERO;
        let (program, limit) = match job {
            Job::Command { limit, .. } => {
                let input = self.subject.input.as_deref().unwrap_or_default();
                context.begin_recording(None, &[(Path::new(INPUT), input)])?;
                (self.command(0), *limit)
            }
            Job::Again { disk, start: time, limit } => {
                start = *time;
                context.sleep(start).await;
                context.begin_recording(Some(disk), &[])?;
                (self.command(CHECK_ID_OFFSET), *limit)
            }
            Job::Check(aftermath) => {
                // No file may be from the future.
                start = aftermath.run.duration() + Duration::from_secs(1);
                context.sleep(start).await;
                let files = [0, 1].map(|index| (Path::new(OUTPUTS[index]), aftermath.output(index)));
                context.begin_recording(Some(&aftermath.disk), &files)?;
                let program = self
                    .shell(self.subject.check.as_deref().unwrap_or_default(), CHECK_ID_OFFSET)
                    .env("SAMESTEP_STDOUT", format!("/{}", OUTPUTS[0]))
                    .env("SAMESTEP_STDERR", format!("/{}", OUTPUTS[1]))
                    .env(
                        "SAMESTEP_EXIT_CODE",
                        aftermath.moment.exit_code.map_or_default(|it| it.to_string()),
                    );
                (program, self.check_limit)
            }
        };
        let output = Rc::default();
        let stream = |index| Stream { context: context.clone(), index, output: Rc::clone(&output) };
        let mut running = pin!(program.output_to(stream(0), stream(1)).run(context.providers()));
        let mut filling = pin!(async {
            match job {
                Job::Command { space: Space::Until(fill), .. } => context.plan_fill(*fill),
                Job::Command { space: Space::Swept(sweep), .. } => {
                    context.plan_fill(sweep.branch(context).await);
                }
                _ => {}
            }
            pending::<()>().await;
        });
        let mut timer = pin!(self.wait(context, limit));
        let result = poll_fn(|cx| match running.as_mut().poll(cx) {
            Poll::Ready(result) => Poll::Ready(Some(result)),
            Poll::Pending => {
                let _never_ends = filling.as_mut().poll(cx);
                timer.as_mut().poll(cx).map(|()| None)
            }
        });
        let exit_code = match result.await {
            None if self.is_late() => return Err("it goes on long after --time".into()),
            None => None,
            Some(Ok(())) => Some(0),
            Some(Err(RunError::Exited { code, .. })) => Some(code.into()),
            Some(Err(RunError::Signal { signal, .. })) => Some(128 + signal),
            Some(Err(RunError::Process(source))) => return Err(source.into()),
            Some(Err(other)) => return Err(other.into()),
        };
        Ok(Run {
            recording: context.end_recording(),
            output: output.take(),
            exit_code,
            warnings: BTreeMap::new(),
            start,
        })
    }

    async fn wait(&self, context: &SimContext, limit: Duration) {
        for _ in (0..limit.as_secs()).take_while(|second| *second == 0 || !self.is_late()) {
            context.sleep(Duration::from_secs(1)).await;
        }
    }

    fn command(&self, process_id_offset: u32) -> Program {
        self.shell(&format!("exec {} </{INPUT}", self.subject.command), process_id_offset)
    }

    fn shell(&self, script: &str, process_id_offset: u32) -> Program {
        let Machine { binds, variables, user_id, hard_links, .. } = &*self.machine;
        let mount = |target: &PathBuf| Mount {
            target: target.clone(),
            remote: None,
            is_shared: false,
            is_read_only: false,
        };
        let service = Service {
            is_compose: true,
            binds: binds.clone().into_iter().collect(),
            hard_links: Arc::clone(hard_links),
            mounts: self.subject.mounts.iter().map(mount).collect(),
            has_init: true,
            is_recorded: true,
            process_id_offset,
            tracer: self.tracer.clone(),
            ..Service::default()
        };
        let program = Program::executable("/bin/sh")
            .args(["-c", script])
            .service(service)
            .io_uring()
            .current_dir(&self.subject.directory)
            .user(if *user_id == 0 { "root" } else { "user" }, *user_id)
            .compute_limit(COMPUTE_LIMIT)
            .container(&Container::new());
        variables.iter().fold(program, |program, (name, value)| program.env(name, value))
    }
}

impl Run {
    pub(super) fn last_step(&self) -> usize {
        self.recording.steps.len() - 1
    }

    pub(super) fn duration(&self) -> Duration {
        self.recording.steps[self.last_step()].time.saturating_sub(self.start)
    }

    pub(super) fn limit_for_similar_runs(&self) -> Duration {
        TIME_MAX.min(SLOWDOWN_MAX * self.duration() + PATIENCE)
    }

    pub(super) fn moment(&self, step: usize) -> Moment {
        Moment {
            output: self.recording.steps[step].output,
            exit_code: self.exit_code.filter(|_| step == self.last_step()),
        }
    }

    /// The state at the end, with all unsynced changes.
    pub(super) fn into_aftermath(self) -> Aftermath {
        let disk = Arc::clone(&self.recording.after);
        Aftermath { disk, moment: self.moment(self.last_step()), run: Arc::new(self) }
    }

    /// Such as "exits with code 1".
    pub(super) fn ending(&self) -> String {
        self.exit_code.map_or_else(|| "does not end".to_owned(), |code| format!("exits with code {code}"))
    }

    pub(super) fn streams(&self) -> [&[u8]; 2] {
        self.output.each_ref().map(Vec::as_slice)
    }

    /// Standard output, and then standard error.
    pub(super) fn all_lines(&self) -> Vec<String> {
        let texts = self.streams().map(String::from_utf8_lossy);
        texts.iter().flat_map(|text| text.lines()).map(|line| line.replace('\t', "    ")).collect()
    }

    /// The last lines of standard error, or else of standard output. If it has a detector's report, the first lines of that.
    pub(super) fn last_lines(&self, count: usize) -> Vec<String> {
        let [stdout, stderr] = &self.output;
        let text = String::from_utf8_lossy(if stderr.trim_ascii().is_empty() { stdout } else { stderr });
        let lines = || text.lines().filter(|line| !line.trim().is_empty());
        let start =
            detector_report(lines()).map_or_else(|| lines().count().saturating_sub(count), |it| it.start);
        let shown = lines().skip(start).take(count);
        shown.map(|line| line.replace('\t', "    ").chars().take(LINE_CHARS_MAX).collect()).collect()
    }

    pub(super) fn has_detector_report(&self) -> bool {
        self.streams().iter().any(|bytes| detector_report(String::from_utf8_lossy(bytes).lines()).is_some())
    }
}

impl Symptom {
    /// `passing` is the output of the same program when it succeeds.
    pub(super) fn of(run: &Run, passing: [&[u8]; 2]) -> Option<Self> {
        (run.exit_code != Some(0) || run.has_detector_report()).then(|| {
            let error = samestep_compose::error_in(run.streams(), passing);
            let (key, line) = error.map_or_default(|(key, line)| (key, format!(": {line}")));
            Self {
                message: run.ending() + &line,
                key: run.ending() + &key,
                is_timeout: run.exit_code.is_none(),
            }
        })
    }
}

impl Aftermath {
    /// The bug that a detector has reported in the command, such as one in its handling of a full disk.
    pub(super) fn detected_bug(&self) -> Option<Symptom> {
        Symptom::of(Some(&*self.run).filter(|run| run.has_detector_report())?, [&[]; 2])
    }

    pub(super) fn with_disk(&self, disk: Arc<Snapshot>) -> Self {
        Self { disk, ..self.clone() }
    }

    pub(super) fn output(&self, index: usize) -> &[u8] {
        &self.run.output[index][..self.moment.output[index]]
    }
}

impl Write for Stream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let kept = &mut self.output.borrow_mut()[self.index];
        if kept.len() + bytes.len() > STREAM_MIB_MAX << 20 {
            return Err(io::Error::other(format!(
                "it prints more than {STREAM_MIB_MAX} MiB: send its output to /dev/null"
            )));
        }
        kept.extend_from_slice(bytes);
        self.context.record_output(self.index, bytes.len());
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl fmt::Display for NoVerdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a run has no verdict: {}", self.0)
    }
}

impl std::error::Error for NoVerdict {}

/// Whether that time has come, or a signal has stopped the search.
pub(super) fn is_past(end: Option<Instant>) -> bool {
    end.is_some_and(|end| Instant::now() >= end) || signals::is_received()
}

pub(super) fn too_large(program: &str) -> String {
    format!(
        "the {program} writes more than {} MiB, or makes more than {} calls on changed files: give it a smaller input",
        Recording::BYTES_MAX >> 20,
        Recording::CALLS_MAX
    )
}

/// The paths of the command's streams on the disk.
pub(super) const INPUT: &str = ".samestep/stdin";
pub(super) const OUTPUTS: [&str; 2] = [".samestep/stdout", ".samestep/stderr"];
pub(super) const STREAM_MIB_MAX: usize = 16;
/// In simulated time.
pub(super) const TIME_MAX: Duration = Duration::from_secs(600);
/// The simulated time for which a program may wait after a fault.
pub(super) const PATIENCE: Duration = Duration::from_secs(30);
/// A recovery is expected to take at most this many times as long as a normal start.
const SLOWDOWN_MAX: u32 = 4;
const COMPUTE_LIMIT: Duration = Duration::from_secs(60);
/// A process id in a stale lock file must not be that of a process of the check, or of the next run.
const CHECK_ID_OFFSET: u32 = 20_000;
/// The lines of a list on the terminal.
pub(super) const LINES_MAX: usize = 8;
const LINE_CHARS_MAX: usize = 240;
