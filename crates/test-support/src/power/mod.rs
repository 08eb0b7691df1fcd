//! Cuts the power under a real process, kills it, fails its calls, and runs it twice at once.
//!
//! The process runs on real files, and stops before each call. The test follows its syncs, and so knows each state that
//! a power cut may leave. This needs no simulator, and has no random choices.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use crate::size;

mod disk;
mod trace;

use disk::{Disk, Image};
pub use trace::{Call, Ended, Kind, Tracer, Verdict};

/// A command that writes, and the judges of its files. The judges get a copy, so they may change it.
pub struct Writer<'a, R> {
    /// The command. Its paths must be relative to its working directory.
    pub command: &'a dyn Fn() -> Command,
    /// Panics unless the files are acceptable after an interrupted or failed run.
    pub check_intact: &'a dyn Fn(&Path),
    /// The effect of a successful run.
    pub result: &'a dyn Fn(&Path) -> R,
    /// Parts of the messages with which the command may refuse work that is finished or in progress.
    pub refusals: &'a [&'a str],
}

impl<R: PartialEq + Debug> Writer<'_, R> {
    /// Runs the command on copies of the directory `base`, and checks these promises:
    ///
    /// - After a success, a power cut does not change the result.
    /// - After a power cut, a kill or a failed call, the files are intact, and a second run gives the same result.
    /// - A second run at the same time does not change the result.
    ///
    /// Outside the long mode, similar calls are sampled, and each fails with only one class of error.
    pub fn sweep(&self, base: &Path) {
        let mut sweep = Sweep::new(self, base);
        let calls = sweep.interrupt_everywhere();
        let syncs = sample(&calls, |call| is_sync(call.kind));
        for &at in syncs.iter().step_by(size(syncs.len().div_ceil(SECOND_RUNS_MAX).max(1), 1)) {
            sweep.compete(at);
        }
    }

    /// Like [`Self::sweep`], for a command that must not run twice at once.
    pub fn sweep_alone(&self, base: &Path) {
        Sweep::new(self, base).interrupt_everywhere();
    }
}

/// The names that `command --help` lists as its subcommands.
pub fn subcommands(mut command: Command) -> BTreeSet<String> {
    let help = String::from_utf8(command.arg("--help").output().unwrap().stdout).unwrap();
    let lines = help.lines().skip_while(|line| *line != "Commands:").skip(1);
    // A description that continues on the next line has a larger indent.
    let names = lines.map_while(|line| line.strip_prefix("  ")?.split(' ').next());
    names.filter(|name| !["", "help"].contains(name)).map(str::to_owned).collect()
}

/// Runs `command` in the directory `root`, and checks that it succeeds without a change or a sync there.
pub fn assert_only_reads(tracer: &Tracer, command: Command, root: &Path) {
    let name = format!("{command:?}");
    let ended = tracer.run(command, root, |call| {
        assert!(matches!(call.kind, Kind::Status | Kind::Read), "{name} writes: {call}");
        Verdict::Run
    });
    assert!(ended.status.success(), "{name}: {ended:?}");
}

/// For a [`Writer`] that is a child of its test. After an error, prints it and exits with 1.
pub fn exit_on_error<T>(outcome: Result<T, impl Debug>) {
    if let Err(error) = outcome {
        eprintln!("{error:?}");
        std::process::exit(1);
    }
}

/// A temporary directory, in memory if possible, because the tests need no real durability.
pub fn scratch() -> TempDir {
    tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap()
}

struct Sweep<'a, R> {
    writer: &'a Writer<'a, R>,
    tracer: Tracer,
    base: Image,
    /// The directory of the traced process, and that of the judges.
    work: PathBuf,
    copy: PathBuf,
    expected: R,
    /// The images that have passed each check.
    finished: BTreeSet<Image>,
    intact: BTreeSet<Image>,
    repeatable: BTreeSet<Image>,
    _scratch: TempDir,
}

impl<'a, R: PartialEq + Debug> Sweep<'a, R> {
    fn new(writer: &'a Writer<'a, R>, base: &Path) -> Self {
        let (scratch, base) = (scratch(), Disk::of(base).current());
        let [work, copy] = ["work", "copy"].map(|name| scratch.path().join(name));
        base.write(&copy);
        let ended = run((writer.command)(), &copy);
        assert!(ended.status.success(), "{ended:?}");
        let (expected, tracer) = ((writer.result)(&copy), Tracer::compile());
        let (finished, intact, repeatable) = Default::default();
        Self { writer, tracer, base, work, copy, expected, finished, intact, repeatable, _scratch: scratch }
    }

    /// Returns the calls of a run that is not interrupted.
    fn interrupt_everywhere(&mut self) -> Vec<Call> {
        let calls = self.cut_power();
        // A kill cannot separate a write with `O_DSYNC` from its sync.
        for at in sample(&calls, |call| is_sync(call.kind) && call.name != "O_DSYNC") {
            self.kill(at);
        }
        for at in sample(&calls, |_| true) {
            size(at..at + 1, 0..CLASSES).for_each(|class| self.fail(at, class));
        }
        calls
    }

    /// Cuts the power before each call, and after the end. Returns the calls.
    fn cut_power(&mut self) -> Vec<Call> {
        let (mut disk, mut calls, mut images) = (self.start(), Vec::new(), BTreeMap::new());
        let ended = self.trace(&mut disk, true, |disk, call| {
            if call.kind != Kind::Read {
                for image in disk.images() {
                    images.entry(image).or_insert(calls.len());
                }
            }
            calls.push(call.clone());
            Verdict::Run
        });
        assert!(ended.status.success(), "{ended:?}");
        assert!(disk.current() != self.base, "the command must write");
        self.check_finished(&disk, "a power cut after the success");
        for (image, at) in images {
            self.check_repeatable(image, &format!("a power cut before call {at}, {}", calls[at]));
        }
        calls
    }

    /// Kills the process before a sync. The second run sees the unsynced change, and must not rely on it.
    fn kill(&mut self, at: usize) {
        let (mut disk, mut images) = (self.start(), BTreeSet::new());
        let (_, Some(call)) = self.interrupt(&mut disk, at, |_| Verdict::Kill) else { return };
        let Kind::Sync(inode) = call.kind else { return };
        if !disk.is_dirty(inode) {
            return;
        }
        let event = format!("a kill before call {at}, {call}, a second run, and a power cut");
        let ended = self.trace(&mut disk, false, |disk, call| {
            if is_sync(call.kind) && disk.is_dirty(inode) {
                images.insert(disk.durable());
            }
            Verdict::Run
        });
        self.check_end(&ended, &event);
        if ended.status.success() {
            self.check_finished(&disk, &event);
        }
        for image in images {
            self.check_intact(&image, &event);
        }
    }

    fn fail(&mut self, at: usize, class: usize) {
        let errno = |call: &Call| match call.kind {
            Kind::Change => [EIO, ENOSPC, EACCES][class % CLASSES],
            Kind::Sync(_) => [EIO, ENOSPC, EDQUOT][class % CLASSES],
            Kind::Read | Kind::Status => [EIO, ENOMEM, EMFILE][class % CLASSES],
        };
        let mut disk = self.start();
        let (ended, Some(call)) = self.interrupt(&mut disk, at, |call| Verdict::Fail(errno(call))) else {
            return;
        };
        let event = format!("error {} in call {at}, {call}: {ended:?}", errno(&call));
        if ended.status.success() {
            self.check_finished(&disk, &event);
        } else {
            assert!(ended.status.code().is_some_and(|code| code != PANIC), "{event}");
            self.check_repeatable(disk.current(), &event);
        }
    }

    /// Runs the command a second time, while the first process waits before a call.
    fn compete(&mut self, at: usize) {
        let (mut disk, mut second) = (self.start(), None);
        let (first, Some(call)) = self.interrupt(&mut disk, at, |_| {
            second = Some(run((self.writer.command)(), &self.work));
            Verdict::Run
        }) else {
            return;
        };
        let event = format!("a second process before call {at}, {call}");
        for ended in second.iter().chain([&first]) {
            self.check_end(ended, &event);
        }
        let _context = Context(&event, &disk.current());
        assert_eq!((self.writer.result)(&self.work), self.expected);
    }

    fn start(&self) -> Disk {
        self.base.write(&self.work);
        Disk::of(&self.work)
    }

    /// Runs the command, and lets `decide` interrupt call number `at`. Returns that call, unless the process ends
    /// earlier: the number of calls can depend on the order of its threads.
    fn interrupt(
        &self,
        disk: &mut Disk,
        at: usize,
        mut decide: impl FnMut(&Call) -> Verdict,
    ) -> (Ended, Option<Call>) {
        let (mut numbers, mut interrupted) = (0.., None);
        let ended = self.trace(disk, false, |_, call| {
            if numbers.next() == Some(at) { decide(interrupted.insert(call.clone())) } else { Verdict::Run }
        });
        (ended, interrupted)
    }

    /// Runs the command. `disk` always has the durable state. It has the current one at the end, and with `scans_all` at
    /// each change and sync.
    fn trace(
        &self,
        disk: &mut Disk,
        scans_all: bool,
        mut decide: impl FnMut(&Disk, &Call) -> Verdict,
    ) -> Ended {
        let ended = self.tracer.run((self.writer.command)(), &self.work, |call| {
            match call.kind {
                Kind::Status => return Verdict::Run,
                Kind::Change | Kind::Sync(_) if scans_all => disk.scan(),
                Kind::Sync(_) => disk.scan_one(&call.path),
                Kind::Read | Kind::Change => {}
            }
            let verdict = decide(disk, call);
            if let (Kind::Sync(inode), Verdict::Run) = (call.kind, verdict) {
                disk.sync(inode);
            }
            verdict
        });
        disk.scan();
        ended
    }

    fn check_end(&self, ended: &Ended, event: &str) {
        let is_refusal = self.writer.refusals.iter().any(|refusal| ended.output.contains(refusal));
        assert!(ended.status.success() || is_refusal, "after {event}: {ended:?}");
    }

    fn check_finished(&mut self, disk: &Disk, event: &str) {
        for image in disk.images() {
            if self.finished.insert(image.clone()) {
                let _context = Context(event, &image);
                image.write(&self.copy);
                assert_eq!((self.writer.result)(&self.copy), self.expected, "the success is not durable");
            }
        }
    }

    fn check_intact(&mut self, image: &Image, event: &str) {
        if self.intact.insert(image.clone()) {
            let _context = Context(event, image);
            image.write(&self.copy);
            (self.writer.check_intact)(&self.copy);
        }
    }

    fn check_repeatable(&mut self, image: Image, event: &str) {
        if !self.repeatable.contains(&image) {
            self.check_intact(&image, event);
            let context = Context(event, &image);
            image.write(&self.copy);
            self.check_end(&run((self.writer.command)(), &self.copy), event);
            assert_eq!((self.writer.result)(&self.copy), self.expected, "the second run has another result");
            drop(context);
            self.repeatable.insert(image);
        }
    }
}

/// Prints an event and the files after it, if a judge panics.
struct Context<'a>(&'a str, &'a Image);

impl Drop for Context<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("after {}, the files are:\n{}", self.0, self.1.listing());
        }
    }
}

fn is_sync(kind: Kind) -> bool {
    matches!(kind, Kind::Sync(_))
}

/// The numbers of the wanted calls. Outside the long mode, only the first and the last of similar calls count. These have
/// the same function, and the same path apart from its numbers. Similar syncs also follow the same function.
fn sample(calls: &[Call], is_wanted: fn(&Call) -> bool) -> Vec<usize> {
    let mut groups = BTreeMap::<_, Vec<usize>>::new();
    for (at, call) in calls.iter().enumerate().filter(|(_, call)| is_wanted(call)) {
        let cause = calls[..at].iter().rfind(|earlier| is_sync(call.kind) && earlier.kind == Kind::Change);
        let text = format!("{call} {:?}", cause.map(|cause| &cause.name));
        groups.entry(text.replace(|it: char| it.is_ascii_digit(), "")).or_default().push(at);
    }
    let ends = |group: Vec<usize>| size(vec![group[0], group[group.len() - 1]], group);
    groups.into_values().flat_map(ends).collect::<BTreeSet<_>>().into_iter().collect()
}

fn run(mut command: Command, root: &Path) -> Ended {
    let output = command.current_dir(root).output().unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    Ended { status: output.status, output: text }
}

/// The number of calls at which a second process runs, outside the long mode.
const SECOND_RUNS_MAX: usize = 6;
/// The number of errors for each kind of call.
const CLASSES: usize = 3;
/// The exit code of a Rust program that has panicked.
const PANIC: i32 = 101;
const EIO: u8 = 5;
const ENOMEM: u8 = 12;
const EACCES: u8 = 13;
const EMFILE: u8 = 24;
const ENOSPC: u8 = 28;
const EDQUOT: u8 = 122;
