//! The program under test: tasks that change and read one log, and abandon some of their calls.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use samestep_provider_traits::{JoinHandle, RandomProvider, TaskProvider, TimeProvider};
use samestep_sim::{SimProviders, SimStorageProvider};
use samestep_wal::{
    CommitPolicy, Entry, Error, FollowError, Index, LocalWal, LogId, NewRecord, OpenError, Options,
    ReadError, StateRecord, TruncateError,
};

use super::model::{Change, Contents, Fate, Model};

type SimWal = LocalWal<SimStorageProvider>;
type Call<'a, T> = Pin<Box<dyn Future<Output = T> + 'a>>;

/// The memory of a run, which outlasts its power cuts.
pub(super) struct Process {
    pub(super) model: RefCell<Model>,
    /// How often each kind of event happened.
    pub(super) counts: RefCell<BTreeMap<&'static str, u64>>,
    /// Whether the disk may fail or be full.
    pub(super) has_bad_disk: Cell<bool>,
}

impl Process {
    /// Opens the log, checks its content, and runs the tasks until they are done. A failed check panics.
    pub(super) async fn run(self: Rc<Self>, world: SimProviders) {
        let Some(wal) = self.open(&world).await else { return };
        let seen = Rc::new(RefCell::new(BTreeMap::new()));
        let follower =
            world.task().spawn("follower", self.clone().follow(world.clone(), wal.clone(), seen.clone()));
        let spawn = |_| world.task().spawn("caller", self.clone().call(world.clone(), wal.clone()));
        let callers: Vec<_> = (0..world.random().random_range(1..9)).map(spawn).collect();
        let mut idle_calls = Vec::new();
        for caller in callers {
            idle_calls.push(caller.await.expect("a caller must not panic"));
        }
        // This change follows all abandoned ones. After it, the follower has time to reach the end.
        if self.clone().change(wal.clone(), self.draw_batch(&world)).await {
            world.time().sleep(Duration::from_millis(20)).await;
            let found = read_all(&wal).await;
            let returned: Vec<_> = seen.borrow().range(found.first..).map(|(_, id)| *id).collect();
            assert_eq!(returned, found.entries, "the follower must have returned the log's entries");
        }
        if world.random().random_bool(0.7) {
            let closed = wal.close().await.map_err(Error::from);
            self.model.borrow_mut().is_closed = self.tolerate(closed).is_some();
            follower.await.expect("closing must end the follower");
        } else {
            follower.abort();
        }
    }

    async fn open(&self, world: &SimProviders) -> Option<SimWal> {
        let random = world.random();
        let options = Options::create(LogId::new(*b"samestep lanes 3"))
            .segment_bytes(8 << 10)
            .buffer_bytes([0, 600, 1 << 20][random.random_range(0..3)])
            .commit([CommitPolicy::StrictSync, CommitPolicy::NoSync][random.random_range(0..2)]);
        let wal = match LocalWal::open(*world.storage(), world.task(), "log", options).await {
            Ok((wal, _)) => wal,
            Err(OpenError::Disk(_) | OpenError::NoSpace(_)) if self.has_bad_disk.get() => return None,
            Err(error) => panic!("the log must open: {error:?}"),
        };
        let found = read_all(&wal).await;
        self.model.borrow_mut().reopen(found);
        self.count("opened");
        Some(wal)
    }

    /// Makes calls, and returns those that it keeps without polling them again.
    async fn call(self: Rc<Self>, world: SimProviders, wal: SimWal) -> Vec<Call<'static, bool>> {
        let mut idle_calls = Vec::new();
        for _ in 0..CALLS {
            let random = world.random();
            let (first, next) = (wal.indices().start.get(), wal.indices().end.get());
            let index = random.random_range(first..next + 1);
            let change = |change| Box::pin(self.clone().change(wal.clone(), change));
            let mut call: Call<'static, bool> = match random.random_range(0..24) {
                0 => change(Change::PruneThrough(index - 1)),
                1 => change(Change::TruncateFrom(index.max(next.saturating_sub(12)))),
                2 | 3 => change(Change::PutState(self.model.borrow_mut().next_id())),
                4..8 => Box::pin(self.clone().read(wal.clone(), index, next)),
                _ => change(self.draw_batch(&world)),
            };
            if poll_for_a_while(&world, &mut call).await.is_none() {
                let is_kept = random.random_bool(0.5);
                self.count(if is_kept { "idle" } else { "dropped" });
                idle_calls.extend(is_kept.then_some(call));
            }
        }
        idle_calls
    }

    fn draw_batch(&self, world: &SimProviders) -> Change {
        let len = [1, 1, 2, 4][world.random().random_range(0..4)];
        Change::Append((0..len).map(|_| self.model.borrow_mut().next_id()).collect())
    }

    /// Returns whether the change is confirmed.
    async fn change(self: Rc<Self>, wal: SimWal, change: Change) -> bool {
        let call = self.model.borrow_mut().begin(change.clone());
        let outcome = match change {
            Change::Append(ref ids) => {
                let payloads: Vec<_> = ids.iter().copied().map(payload).collect();
                let records: Vec<NewRecord<'_>> = payloads.iter().map(Into::into).collect();
                wal.append_batch(&records).await.map(|first| Some(first.get()))
            }
            Change::PutState(id) => {
                let record = StateRecord { index: Index::new(0), aux: id, payload: Vec::new() };
                wal.put_state(SLOT, record).await.map(|()| None)
            }
            Change::TruncateFrom(from) => match wal.truncate_suffix(Index::new(from)).await {
                Err(Error::Truncate(TruncateError::Pruned { .. })) => return false,
                outcome => outcome.map(|()| None),
            },
            Change::PruneThrough(index) => {
                wal.prune_through(Index::new(index)).await.map(|()| None).map_err(Error::from)
            }
        };
        if matches!(change, Change::Append(_)) && outcome.as_ref().is_err_and(Error::is_no_space) {
            self.model.borrow_mut().settle(call, Fate::Refused);
        }
        let Some(first) = self.tolerate(outcome) else { return false };
        self.model.borrow_mut().settle(call, Fate::Confirmed(first));
        self.count("confirmed");
        true
    }

    async fn read(self: Rc<Self>, wal: SimWal, from: u64, end: u64) -> bool {
        match wal.entries(Index::new(from)..Index::new(end), 1000).await {
            Ok(entries) => {
                assert_eq!(entries.is_empty(), from == end, "a read must return at least one entry");
                for (entry, index) in entries.iter().zip(from..) {
                    self.saw(entry, index);
                }
                true
            }
            Err(ReadError::Pruned { .. } | ReadError::NotWritten { .. }) => false,
            Err(error) => panic!("a read must succeed: {error:?}"),
        }
    }

    /// Keeps a copy of the log in `seen`, until the log is closed or poisoned.
    async fn follow(self: Rc<Self>, world: SimProviders, wal: SimWal, seen: Rc<RefCell<BTreeMap<u64, u64>>>) {
        let mut next = wal.indices().start;
        let mut follower = wal.follow(next);
        loop {
            let mut call: Call<'_, _> = Box::pin(follower.next_entry());
            let outcome = poll_for_a_while(&world, &mut call).await;
            drop(call);
            match outcome {
                None => self.count("dropped"),
                Some(Ok(entry)) => {
                    seen.borrow_mut().insert(next.get(), self.saw(&entry, next.get()));
                    next = Index::new(next.get() + 1);
                }
                Some(Err(Error::Follow(FollowError::Truncated { from }))) => {
                    seen.borrow_mut().split_off(&from.get());
                    next = from;
                }
                Some(Err(Error::Follow(FollowError::Pruned { first }))) => {
                    next = first;
                    follower = wal.follow(first);
                }
                Some(Err(Error::Sync(_))) => return,
                Some(Err(error)) => panic!("a follower must not fail: {error:?}"),
            }
        }
    }

    fn saw(&self, entry: &Entry, index: u64) -> u64 {
        assert_eq!(entry.index.get(), index, "a reader must skip no entry");
        self.model.borrow_mut().saw(index, id_of(entry));
        self.count("read");
        id_of(entry)
    }

    /// Accepts only the errors of a bad disk.
    fn tolerate<T>(&self, outcome: Result<T, Error>) -> Option<T> {
        let Err(error) = &outcome else { return outcome.ok() };
        let is_expected = self.has_bad_disk.get() && (error.is_no_space() || error.is_poisoned());
        assert!(is_expected, "only the disk may fail a call: {error:?}");
        self.count(if error.is_no_space() { "no-space" } else { "poisoned" });
        None
    }

    fn count(&self, event: &'static str) {
        *self.counts.borrow_mut().entry(event).or_default() += 1;
    }
}

/// Polls `call` to its end, or only once, or until a timeout. Returns `None` if it has not ended.
async fn poll_for_a_while<T>(world: &SimProviders, call: &mut Call<'_, T>) -> Option<T> {
    match world.random().random_range(0..6) {
        0 => match poll_fn(|cx| Poll::Ready(call.as_mut().poll(cx))).await {
            Poll::Ready(output) => Some(output),
            Poll::Pending => None,
        },
        1 => {
            world.time().timeout(Duration::from_micros(world.random().random_range(0..3000)), call).await.ok()
        }
        _ => Some(call.await),
    }
}

async fn read_all(wal: &SimWal) -> Contents {
    let entries = wal.entries(wal.indices(), u64::MAX).await.expect("the log must be readable");
    let state = wal.state(SLOT).map(|record| record.aux);
    Contents { first: wal.indices().start.get(), entries: entries.iter().map(id_of).collect(), state }
}

/// The bytes of `id`, repeated up to 50 times.
fn payload(id: u64) -> Vec<u8> {
    id.to_le_bytes().repeat(usize::try_from(1 + id * 37 % 50).expect("at most 50"))
}

fn id_of(entry: &Entry) -> u64 {
    let id = u64::from_le_bytes(*entry.payload.first_chunk().expect("a payload must begin with its id"));
    assert_eq!(entry.payload, payload(id), "a payload must be intact");
    id
}

/// Number of calls of each task.
const CALLS: usize = 12;
const SLOT: u16 = 1;
