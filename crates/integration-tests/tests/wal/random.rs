//! Runs random scripts on the log and on the model, with every commit policy. Scripts have calls, tickets, closes and
//! power cuts.
//!
//! With [`CommitPolicy::Interval`], the interval is one hour. So the background thread exists but does not affect the
//! results. Other tests cover its timing: those with threads, and those of `AsyncWal`, which gets the time as an
//! argument.

use std::time::Duration;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index as Pick;
use proptest::test_runner::RngSeed;
use samestep_test_support::size;
use samestep_wal::{CommitPolicy, Disk, Index, NewRecord, OpenOutcome, Options, Ticket, Wal};

use crate::model::{ByIndex, Call, Model, contents, options, payload, run};
use crate::support::disk::{Image, SimDisk, Tear, crash_images};

#[derive(Clone, Copy, Debug)]
enum Step {
    Call(Call),
    /// Appends without waiting.
    Ticket {
        seed: u8,
        len: usize,
    },
    /// Waits for one of the remaining tickets.
    Wait(Pick),
    /// Drops one of the remaining tickets.
    Forget(Pick),
    Flush,
    Reopen,
    /// Cuts the power, and continues with one of the possible images.
    PowerCut(Pick),
}

/// Runs the same cases every time. `PROPTEST_RNG_SEED` selects others.
pub(crate) fn config(cases: u32, cases_long: u32) -> ProptestConfig {
    let config = ProptestConfig::default();
    let rng_seed = if config.rng_seed == RngSeed::Random { RngSeed::Fixed(1) } else { config.rng_seed };
    ProptestConfig { cases: size(cases, cases_long), rng_seed, failure_persistence: None, ..config }
}

pub(crate) fn call() -> impl Strategy<Value = Call> {
    let len = prop_oneof![0_usize..60, 500_usize..700];
    prop_oneof![
        8 => (any::<u8>(), len).prop_map(|(seed, len)| Call::Append { seed, len }),
        3 => (any::<u8>(), [0..90_usize, 0..600_usize, 0..9_usize])
            .prop_map(|(seed, lens)| Call::Batch { seed, lens }),
        2 => (0..3_u16, any::<u8>()).prop_map(|(slot, seed)| Call::State { slot, seed }),
        2 => (0..7_u64).prop_map(|back| Call::Truncate { back }),
        1 => (0..7_u64).prop_map(|front| Call::Prune { front }),
        2 => (0..5_u64, any::<u8>()).prop_map(|(back, seed)| Call::Mark { back, seed }),
        1 => Just(Call::Rotate),
        1 => (0..9_u64).prop_map(|ahead| Call::Restart { ahead }),
        1 => Just(Call::Sync),
    ]
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        20 => call().prop_map(Step::Call),
        4 => (any::<u8>(), 0_usize..60).prop_map(|(seed, len)| Step::Ticket { seed, len }),
        2 => any::<Pick>().prop_map(Step::Wait),
        1 => any::<Pick>().prop_map(Step::Forget),
        1 => Just(Step::Flush),
        1 => Just(Step::Reopen),
        2 => any::<Pick>().prop_map(Step::PowerCut),
    ]
}

pub(crate) fn policy(interval: Duration) -> impl Strategy<Value = CommitPolicy> {
    prop_oneof![
        Just(CommitPolicy::StrictSync),
        (0..900_usize).prop_map(|max_bytes| CommitPolicy::Group { max_bytes }),
        Just(CommitPolicy::Interval(interval)),
        Just(CommitPolicy::NoSync),
    ]
}

pub(crate) fn is_durable_on_return(commit: CommitPolicy) -> bool {
    matches!(commit, CommitPolicy::StrictSync | CommitPolicy::Group { .. })
}

/// The possible contents after a power cut: those at the last sync, and after each call since then.
pub(crate) struct CrashStates {
    models: Vec<Model>,
}

impl CrashStates {
    pub(crate) fn new(model: Model) -> Self {
        Self { models: vec![model] }
    }

    pub(crate) fn now(&self) -> &Model {
        self.models.last().expect("there is one")
    }

    /// Records a call. If everything is durable after it, older contents are not possible any more.
    pub(crate) fn call(&mut self, call: Call, is_durable: bool) {
        let mut model = self.now().clone();
        model.apply(call);
        self.models.push(model);
        self.settle(is_durable);
    }

    pub(crate) fn settle(&mut self, is_durable: bool) {
        if is_durable {
            self.models.drain(..self.models.len() - 1);
        }
    }

    /// Records that `found` is the state after a power cut. It must have all records up to `durable`.
    pub(crate) fn cut(&mut self, found: Model, durable: Option<Index>) {
        assert!(self.models.contains(&found), "{found:#?}\nis none of {:#?}", self.models);
        let is_guaranteed =
            |index: u64| index >= found.first && durable.is_some_and(|last| index <= last.get());
        for (index, entry) in self.now().entries.iter().filter(|(index, _)| is_guaranteed(**index)) {
            assert_eq!(found.entries.get(index), Some(entry), "entry {index} was durable");
        }
        self.models = vec![found];
    }
}

/// A running script.
struct Run {
    disk: SimDisk,
    options: Options,
    wal: Wal<SimDisk>,
    /// Each ticket, and whether its record was truncated.
    tickets: Vec<(Ticket<SimDisk>, bool)>,
    past: CrashStates,
}

impl Run {
    fn new(options: Options, is_plain: bool) -> Self {
        let disk = SimDisk::from_image(&Image::new()).plain_if(is_plain);
        let (wal, _) = Wal::open_on(disk.clone(), options.clone()).unwrap();
        Self { disk, options, wal, tickets: Vec::new(), past: CrashStates::new(Model::new()) }
    }

    fn step(mut self, step: Step) -> Self {
        match step {
            Step::Call(call) => self.call(call),
            Step::Ticket { seed, len } => {
                let bytes = payload(seed, len);
                let record = NewRecord::new(&bytes).with_aux(seed.into());
                self.tickets.push((self.wal.append_ticket(record).unwrap(), false));
                self.past.call(Call::Append { seed, len }, !self.wal.has_unsynced());
            }
            Step::Wait(pick) if !self.tickets.is_empty() => {
                let (ticket, is_truncated) = self.tickets.swap_remove(pick.index(self.tickets.len()));
                if matches!(self.options.commit, CommitPolicy::Interval(_)) {
                    // A wait would take the whole interval.
                    self.wal.sync().unwrap();
                }
                let expected = (!is_truncated).then_some(ticket.index());
                assert_eq!((ticket.wait().ok(), ticket.try_outcome().unwrap().ok()), (expected, expected));
                if !is_truncated && self.past.now().entries.contains_key(&ticket.index().get()) {
                    assert!(self.wal.durable_index() >= Some(ticket.index()));
                }
                self.past.settle(!self.wal.has_unsynced());
            }
            Step::Forget(pick) if !self.tickets.is_empty() => {
                drop(self.tickets.swap_remove(pick.index(self.tickets.len())));
            }
            Step::Wait(_) | Step::Forget(_) => {}
            Step::Flush => self.wal.flush().unwrap(),
            Step::Reopen => return self.reopen(),
            Step::PowerCut(pick) => return self.cut_power(pick),
        }
        self
    }

    fn call(&mut self, call: Call) {
        run(&mut self.wal, call).unwrap();
        let is_durable = !self.wal.has_unsynced();
        self.past.call(call, is_durable);
        for (ticket, is_truncated) in &mut self.tickets {
            *is_truncated |= ticket.index().get() >= self.past.now().next;
        }
        let writes = matches!(call, Call::Append { .. } | Call::Batch { .. } | Call::State { .. });
        let must_be_durable = writes && is_durable_on_return(self.options.commit);
        assert!(is_durable || !must_be_durable && call != Call::Sync, "{call:?} returned and is not durable");
    }

    fn reopen(mut self) -> Self {
        self.wal.close().unwrap();
        for (ticket, is_truncated) in self.tickets.drain(..) {
            assert_eq!(ticket.try_outcome().unwrap().is_ok(), !is_truncated, "a close makes all durable");
        }
        let (wal, report) = Wal::open_on(self.disk.clone(), self.options.clone()).unwrap();
        assert_eq!(report.outcome, OpenOutcome::Clean);
        self.past.settle(true);
        Self { wal, ..self }
    }

    fn cut_power(mut self, pick: Pick) -> Self {
        let durable = self.wal.durable_index();
        let images = crash_images(&self.disk.0.borrow(), Tear::Sectors, 60);
        self.tickets.clear();
        let disk =
            SimDisk::from_image(&images[pick.index(images.len())]).plain_if(!self.disk.has_block_ops());
        let counts = self.counts();
        disk.0.borrow_mut().direct_writes = counts[0];
        disk.0.borrow_mut().recycled = counts[1];
        let (mut wal, _) = Wal::open_on(disk.clone(), self.options.clone()).unwrap();
        self.past.cut(contents(&mut wal, ByIndex::No).unwrap(), durable);
        Self { disk, wal, ..self }
    }

    /// Readers of a durable log see no records of pending tickets, so this syncs first.
    fn contents(&mut self) -> Model {
        if is_durable_on_return(self.options.commit) {
            self.call(Call::Sync);
        }
        contents(&mut self.wal, ByIndex::Too).unwrap()
    }

    /// The numbers of direct writes and of recycled files.
    fn counts(&self) -> [usize; 2] {
        let state = self.disk.0.borrow();
        [state.direct_writes, state.recycled]
    }
}

proptest! {
    #![proptest_config(config(32, 256))]

    #[test]
    fn wal_matches_the_model(
        steps in vec(step(), 1..60),
        every in prop_oneof![Just(None), (1..5_u32).prop_map(Some)],
        commit in policy(Duration::from_secs(3600)),
        buffer_bytes in prop_oneof![Just(0_usize), Just(200), Just(5000)],
        is_plain in prop::bool::weighted(0.25),
    ) {
        let mut options = options(commit, every);
        options.buffer_bytes = buffer_bytes;
        let mut run = Run::new(options, is_plain);
        for step in steps {
            run = run.step(step);
            prop_assert_eq!(run.wal.next_index().get(), run.past.now().next);
        }
        prop_assert_eq!(&run.contents(), run.past.now());
    }

    /// Between the random steps, the log fills segments and prunes them.
    #[test]
    fn a_log_in_its_steady_state_matches_the_model(rounds in vec(vec(step(), 0..8), 4..8), len in 0..1000_usize) {
        let mut run = Run::new(options(CommitPolicy::StrictSync, None), false);
        let turn = [Call::Append { seed: 1, len }, Call::Append { seed: 1, len }, Call::Rotate, Call::Prune { front: 99 }];
        for steps in &rounds {
            for step in [turn, turn].concat().into_iter().map(Step::Call).chain(steps.iter().copied()) {
                run = run.step(step);
            }
            prop_assert_eq!(&run.contents(), run.past.now());
        }
        prop_assert!(run.counts().into_iter().all(|count| count >= rounds.len()), "{:?}", run.counts());
    }
}
