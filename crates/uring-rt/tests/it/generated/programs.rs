//! Draws and runs programs of operations on files, sockets and pipes.

use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::time::Duration;

use proptest::prelude::*;
use proptest::sample::{Index, select};
use samestep_provider_traits::{Providers, TaskProvider, TimeProvider};
use samestep_test_support::{fork, size, skip};
use samestep_uring_rt::{Latency, Shares, TaskGroup, TaskQueue, UringProviders};

use super::decoy::{Decoy, open_descriptors};
use super::files::{BLOCKS, TestedFile};
use super::peers::{Connection, Transport};
use super::{for_each, poll_once};
use crate::machine::{direct_root, machines, until};

#[derive(Clone, Debug)]
struct Program {
    kinds: Vec<Kind>,
    /// The steps of each task, and the index of its queue. The tasks run one after the other.
    tasks: Vec<(Index, Vec<Step>)>,
}

#[derive(Clone, Copy, Debug)]
enum Kind {
    File { is_direct: bool },
    Connection(Transport),
}

#[derive(Clone, Copy, Debug)]
enum Step {
    /// Creates a call on a subject, and polls it once.
    Start(Index, Operation),
    Poll(Index),
    Drop(Index),
    /// Polls a call, and drops it before the event loop turns, as `select!` does.
    PollAndDrop(Index),
    Timeout {
        call: Index,
        micros: u64,
    },
    Sleep {
        micros: u64,
    },
    /// Drops the subject's handle. Its calls keep theirs.
    DropHandle(Index),
    Reopen(Index),
}

/// An operation, with the number of a block or a size.
#[derive(Clone, Copy, Debug)]
pub(super) enum Operation {
    Read(usize),
    Write(usize),
    WriteAndSync(usize),
    SetLen(usize),
    Deallocate(usize),
    Allocate(usize),
    Sync,
    Close,
}

/// An operation that reports its start and its result to the model of its subject.
pub(super) type Call = Pin<Box<dyn Future<Output = ()>>>;

enum Subject {
    File(TestedFile),
    Connection(Connection),
}

struct Run {
    world: UringProviders,
    subjects: Vec<Subject>,
    calls: Vec<Call>,
    decoy: Decoy,
}

#[test]
fn operations_touch_only_their_own_descriptor() {
    // Other tests would take the free descriptor numbers.
    fork::isolated(|| {
        let direct = direct_root().inspect_err(skip);
        let has_direct_io = direct.is_ok();
        let root = direct.unwrap_or_else(|_| tempfile::tempdir().unwrap());
        let path = root.path().canonicalize().unwrap();
        for (seed, machine) in (1..).zip(machines()) {
            let runtime = machine.runtime();
            let world = runtime.providers(&path, 1).unwrap();
            let queues =
                [Latency::NotImportant, Latency::Matters(Duration::from_micros(100))].map(|latency| {
                    world.task().create_queue("queue", TaskGroup::ROOT, Shares::new(100), latency)
                });
            for_each(seed, size(150, 11_000), &programs(has_direct_io), |program| {
                runtime.block_on(run(program, &world, &queues, &path));
            });
            runtime.shutdown().unwrap();
        }
    });
}

fn programs(has_direct_io: bool) -> impl Strategy<Value = Program> {
    let kind = prop_oneof![
        2 => Just(Kind::File { is_direct: false }),
        1 => Just(Kind::File { is_direct: has_direct_io }),
        2 => select(Transport::ALL).prop_map(Kind::Connection),
    ];
    let (index, block, micros) = (any::<Index>, || 0..BLOCKS, || select(&[0, 50, 300][..]));
    let operation = prop_oneof![
        3 => block().prop_map(Operation::Read),
        4 => block().prop_map(Operation::Write),
        1 => block().prop_map(Operation::WriteAndSync),
        3 => block().prop_map(Operation::SetLen),
        2 => block().prop_map(Operation::Deallocate),
        1 => block().prop_map(Operation::Allocate),
        1 => Just(Operation::Sync),
        2 => Just(Operation::Close),
    ];
    let step = prop_oneof![
        12 => (index(), operation).prop_map(|(subject, operation)| Step::Start(subject, operation)),
        3 => index().prop_map(Step::Poll),
        1 => index().prop_map(Step::Drop),
        4 => index().prop_map(Step::PollAndDrop),
        1 => (index(), micros()).prop_map(|(call, micros)| Step::Timeout { call, micros }),
        3 => micros().prop_map(|micros| Step::Sleep { micros }),
        1 => index().prop_map(Step::DropHandle),
        1 => index().prop_map(Step::Reopen),
    ];
    let tasks = prop::collection::vec((index(), prop::collection::vec(step, 1..20)), 1..5);
    (prop::collection::vec(kind, 1..3), tasks).prop_map(|(kinds, tasks)| Program { kinds, tasks })
}

async fn run(program: &Program, world: &UringProviders, queues: &[TaskQueue], root: &Path) {
    let is_file = matches!(program.kinds[0], Kind::File { .. });
    let decoy = if is_file { Decoy::file(root) } else { Decoy::socket() };
    let mut run = Run { world: world.clone(), subjects: Vec::new(), calls: Vec::new(), decoy };
    for kind in &program.kinds {
        run.subjects.push(match *kind {
            Kind::File { is_direct } => Subject::File(TestedFile::create(world, root, is_direct).await),
            Kind::Connection(transport) => Subject::Connection(Connection::open(world, transport).await),
        });
    }
    run.decoy.watch_open_descriptors();
    for (queue, steps) in program.tasks.clone() {
        let task = world.task().spawn_into(*queue.get(queues), "steps", async move {
            for step in steps {
                run.step(step).await;
                run.decoy.take_free_numbers();
            }
            run
        });
        run = task.await.unwrap();
    }
    run.end().await;
}

impl Run {
    async fn step(&mut self, step: Step) {
        let subjects = &mut self.subjects;
        match step {
            Step::Start(subject, operation) => {
                let call = match subject.get_mut(subjects) {
                    Subject::File(file) => file.call(operation),
                    Subject::Connection(connection) => connection.call(operation),
                };
                if let Some(mut call) = call
                    && poll_once(&mut call).await.is_pending()
                {
                    self.calls.push(call);
                }
            }
            Step::Poll(call) | Step::PollAndDrop(call) => {
                if let Some(mut call) = self.take_call(call)
                    && poll_once(&mut call).await.is_pending()
                    && matches!(step, Step::Poll(_))
                {
                    self.calls.push(call);
                }
            }
            Step::Drop(call) => drop(self.take_call(call)),
            Step::Timeout { call, micros } => {
                if let Some(call) = self.take_call(call) {
                    let _ = self.world.time().timeout(Duration::from_micros(micros), call).await;
                }
            }
            Step::Sleep { micros: 0 } => self.world.task().yield_now().await,
            Step::Sleep { micros } => self.world.time().sleep(Duration::from_micros(micros)).await,
            Step::DropHandle(subject) => subject.get_mut(subjects).drop_handle(),
            Step::Reopen(subject) => {
                if let Subject::File(file) = subject.get_mut(subjects) {
                    file.reopen(&self.world).await;
                    self.decoy.watch_open_descriptors();
                }
            }
        }
    }

    fn take_call(&mut self, call: Index) -> Option<Call> {
        (!self.calls.is_empty()).then(|| self.calls.remove(call.index(self.calls.len())))
    }

    async fn end(mut self) {
        self.calls.clear();
        self.decoy.take_free_numbers();
        self.subjects.iter_mut().for_each(Subject::drop_handle);
        self.decoy.take_free_numbers();
        // An operation whose descriptor was closed too early is submitted in this turn at the latest.
        self.world.time().sleep(Duration::from_micros(50)).await;
        let targets: Vec<PathBuf> = self.subjects.iter().map(Subject::target).collect();
        let is_closed = || !open_descriptors().any(|(_, target)| targets.contains(&target));
        until(&self.world, "the descriptors of the dropped handles are closed", is_closed).await;
        self.decoy.assert_untouched();
        for subject in self.subjects {
            match subject {
                Subject::File(file) => file.judge(),
                Subject::Connection(connection) => connection.judge(),
            }
        }
    }
}

impl Subject {
    fn drop_handle(&mut self) {
        match self {
            Self::File(file) => file.drop_handle(),
            Self::Connection(connection) => connection.drop_handle(),
        }
    }

    fn target(&self) -> PathBuf {
        match self {
            Self::File(file) => file.path().to_owned(),
            Self::Connection(connection) => connection.target().to_owned(),
        }
    }
}
