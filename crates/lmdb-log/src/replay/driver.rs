//! Applies a log to a state machine, and checks the state hash of each event.

use std::io;
use std::ops::ControlFlow;

use samestep_replay_traits::ReplaySource;

use crate::replay::error::{ReplayError, ReplayFailure};
use crate::replay::observer::{EventAt, Notice, Observer};
use crate::replay::options::{OnDivergence, ReplayOptions, StoredValue};
use crate::replay::report::{Divergence, End, Report};
use crate::replay::snapshot::{Snapshot, SnapshotError, SnapshotStore};
use crate::replay::state_machine::{FailureKind, StateMachine};

/// Applies the events of a log to a state machine, from the first one that its state does not include.
///
/// A replay applies every event once, in order, and never writes to the log. If an event cannot be applied,
/// the replay ends, and the state includes all events before that one.
///
/// ```
/// use samestep_lmdb_log::{Index, Record, Replay, ReplayOptions, ReplaySource, StateMachine};
///
/// /// Adds numbers.
/// #[derive(Default)]
/// struct Sum(u32);
///
/// impl StateMachine for Sum {
///     type Error = std::array::TryFromSliceError;
///     fn apply(&mut self, _: u64, payload: &[u8]) -> Result<(), Self::Error> {
///         self.0 = self.0.wrapping_add(u32::from_le_bytes(payload.try_into()?));
///         Ok(())
///     }
///     fn snapshot(&mut self) -> Result<Vec<u8>, Self::Error> {
///         Ok(self.0.to_le_bytes().to_vec())
///     }
///     fn restore(&mut self, _: u64, state: &[u8]) -> Result<(), Self::Error> {
///         self.0 = u32::from_le_bytes(state.try_into()?);
///         Ok(())
///     }
/// }
/// # struct Log(u64);
/// # impl ReplaySource for Log {
/// #     type Error = std::convert::Infallible;
/// #     fn next_record(&mut self) -> Result<Option<Record<'_>>, Self::Error> {
/// #         self.0 += 1;
/// #         Ok((self.0 <= 3).then(|| Record { index: Index::new(self.0), payload: &[7, 0, 0, 0] }))
/// #     }
/// # }
/// # let mut log = Log(0); // three times the number 7
/// let mut replay = Replay::new(Sum::default());
/// let report = replay.run(&mut log, &ReplayOptions::default())?;
/// assert_eq!((report.number, replay.machine().0), (3, 21));
/// # Ok::<(), samestep_lmdb_log::ReplayError<std::array::TryFromSliceError, std::convert::Infallible>>(())
/// ```
#[derive(Debug)]
pub struct Replay<M> {
    machine: M,
    /// The last event that the state includes.
    number: u64,
    /// The last event that a saved or restored state includes.
    saved: u64,
    state: StateKind,
}

/// Whether the machine's state can be saved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum StateKind {
    /// The state is that after the last event.
    Sound,
    /// The hash of the state differs from the one in the log, and the machine could not undo the event. A replay that
    /// stops at a divergence saves no state until a later hash matches.
    Diverged,
    /// The machine did not boot, or is lost. There is no state to save.
    Unusable,
}

impl<M: StateMachine> Replay<M> {
    /// Creates a replay for a new machine. It starts with event 1.
    pub fn new(machine: M) -> Self {
        Self { machine, number: 0, saved: 0, state: StateKind::Sound }
    }

    /// Creates a replay that continues from the state in `snapshot`, which `machine` restores.
    ///
    /// # Errors
    ///
    /// [`ReplayFailure::Restore`] if the machine rejects the state, [`ReplayFailure::RestoredHash`] if the
    /// hash of the restored state differs from the saved one.
    pub fn restore(mut machine: M, snapshot: &Snapshot) -> Result<Self, ReplayFailure<M::Error>> {
        let number = snapshot.number;
        let restored = machine.restore(number, &snapshot.state);
        restored.map_err(|source| ReplayFailure::Restore { number, source })?;
        if let (Some(expected), Some(found)) = (snapshot.state_hash, machine.state_hash())
            && expected != found
        {
            return Err(ReplayFailure::RestoredHash { number, expected, found });
        }
        Ok(Self::standing_at(machine, number))
    }

    /// Creates a replay for a machine whose state already includes all events up to `number`. It starts with the next
    /// event.
    pub fn standing_at(machine: M, number: u64) -> Self {
        Self { machine, number, saved: number, state: StateKind::Sound }
    }

    /// Applies the events of `source` up to [`ReplayOptions::target`], and saves no state.
    ///
    /// # Errors
    ///
    /// The errors of [`Self::run_with`].
    pub fn run<S: ReplaySource>(
        &mut self,
        source: &mut S,
        options: &ReplayOptions,
    ) -> Result<Report, ReplayError<M::Error, S::Error>> {
        self.run_with(source, options, None, &mut ())
    }

    /// Applies the events of `source` up to [`ReplayOptions::target`], saves states in `store`, and calls `observer`.
    ///
    /// Events that the state already includes are skipped. If there is a store, the state is saved after every
    /// [`ReplayOptions::snapshot_every`] events and at the end of the replay. This includes a replay that fails, unless
    /// the failure made the state unusable.
    ///
    /// If the observer stops the replay, the result is [`End::Interrupted`], not an error. To continue after
    /// an interrupt or an error, pass a new source: the old one already returned the event that was not
    /// applied.
    ///
    /// # Errors
    ///
    /// [`ReplayError`]. The machine then holds the state after event [`Self::number`], except after a failed
    /// boot and after [`FailureKind::Lost`].
    pub fn run_with<S: ReplaySource>(
        &mut self,
        source: &mut S,
        options: &ReplayOptions,
        store: Option<&SnapshotStore>,
        observer: &mut (impl Observer + ?Sized),
    ) -> Result<Report, ReplayError<M::Error, S::Error>> {
        if self.state == StateKind::Diverged && options.on_divergence == OnDivergence::Continue {
            self.state = StateKind::Sound;
        }
        let mut report = Report::starting_at(self.number);
        let outcome = self.apply_all(source, options, store, observer, &mut report);
        if let Some(store) = store
            && let Err(error) = self.save_if_moved(store, observer)
        {
            match (&outcome, error) {
                // The first error is returned; the observer gets the second one.
                (Err(_), ReplayFailure::Snapshot(error)) => observer.notice(&Notice::SaveFailed(&error)),
                (Err(_), _) => {}
                (Ok(_), error) => return Err(error.into()),
            }
        }
        report.end = outcome?;
        report.number = self.number;
        report.state_hash = self.machine.state_hash();
        Ok(report)
    }

    /// The machine.
    pub fn machine(&self) -> &M {
        &self.machine
    }

    /// The machine, for calls that need `&mut`. They must not change its state, because the replay continues from it.
    pub fn machine_mut(&mut self) -> &mut M {
        &mut self.machine
    }

    /// Ends the replay and returns the machine.
    pub fn into_machine(self) -> M {
        self.machine
    }

    /// The last event that the machine's state includes.
    pub fn number(&self) -> u64 {
        self.number
    }

    /// Saves the machine's state in `store` now.
    ///
    /// # Errors
    ///
    /// [`ReplayFailure::Save`] if the machine does not return its state. [`ReplayFailure::Snapshot`] if the store
    /// cannot save it, or if there is no state to save, after a failed boot or after [`FailureKind::Lost`].
    pub fn save(
        &mut self,
        store: &SnapshotStore,
        observer: &mut (impl Observer + ?Sized),
    ) -> Result<(), ReplayFailure<M::Error>> {
        let number = self.number;
        if self.state == StateKind::Unusable {
            let source =
                io::Error::other("the machine has no state to save, because it did not boot or is lost");
            return Err(SnapshotError::Io { path: store.dir().to_owned(), source }.into());
        }
        let state = self.machine.snapshot().map_err(|source| {
            self.kind_of(&source);
            ReplayFailure::Save { number, source }
        })?;
        let path = store.save(&Snapshot { number, state_hash: self.machine.state_hash(), state })?;
        self.saved = number;
        observer.saved(number, &path);
        Ok(())
    }

    fn save_if_moved(
        &mut self,
        store: &SnapshotStore,
        observer: &mut (impl Observer + ?Sized),
    ) -> Result<(), ReplayFailure<M::Error>> {
        let is_due = self.state == StateKind::Sound && self.number != self.saved;
        if is_due { self.save(store, observer) } else { Ok(()) }
    }

    /// The kind of an error of the machine. If the machine is lost, its state is not used again.
    fn kind_of(&mut self, error: &M::Error) -> FailureKind {
        let kind = M::failure_kind(error);
        if kind == FailureKind::Lost {
            self.state = StateKind::Unusable;
        }
        kind
    }

    fn apply_all<S: ReplaySource>(
        &mut self,
        source: &mut S,
        options: &ReplayOptions,
        store: Option<&SnapshotStore>,
        observer: &mut (impl Observer + ?Sized),
        report: &mut Report,
    ) -> Result<End, ReplayError<M::Error, S::Error>> {
        let target = options.target.unwrap_or(u64::MAX);
        // If no event follows the pruned ones, no record would reveal the gap.
        if let Some(pruned) = source.pruned_through().filter(|pruned| self.number < pruned.get().min(target))
        {
            let (expected, found) = (self.number + 1, pruned.get().saturating_add(1));
            return Err(ReplayFailure::Gap { expected, found }.into());
        }
        if self.number == 0 && options.boot_events > 0 {
            self.boot(source, options, observer, report)?;
        }
        while self.number < target {
            let Some(record) = source.next_record().map_err(ReplayError::Source)? else {
                return Ok(End::LogEnd);
            };
            let number = record.index.get();
            if number <= self.number {
                continue;
            }
            if number != self.number + 1 {
                return Err(ReplayFailure::Gap { expected: self.number + 1, found: number }.into());
            }
            let event = split(number, record.payload, options)?;
            if observer.starting(&event) == ControlFlow::Break(()) {
                return Ok(End::Interrupted);
            }
            if self.apply(&event, options, observer, report)? == Applied::Interrupted {
                return Ok(End::Interrupted);
            }
            if let (Some(store), Some(every)) = (store, options.snapshot_every)
                && self.number - self.saved >= every.max(1)
                && self.state != StateKind::Diverged
            {
                self.save(store, observer)?;
            }
        }
        Ok(End::Target)
    }

    fn boot<S: ReplaySource>(
        &mut self,
        source: &mut S,
        options: &ReplayOptions,
        observer: &mut (impl Observer + ?Sized),
        report: &mut Report,
    ) -> Result<(), ReplayError<M::Error, S::Error>> {
        let count = options.boot_events;
        if let Some(target) = options.target.filter(|target| *target < count) {
            return Err(ReplayFailure::TargetInBoot { target, boot_events: count }.into());
        }
        let mut payloads = Vec::new();
        let mut recorded_hash = None;
        for expected in 1..=count {
            let Some(record) = source.next_record().map_err(ReplayError::Source)? else {
                return Err(ReplayFailure::BootTooShort { boot_events: count, found: expected - 1 }.into());
            };
            let found = record.index.get();
            if found != expected {
                return Err(ReplayFailure::Gap { expected, found }.into());
            }
            let event = split(found, record.payload, options)?;
            payloads.push(event.payload.to_vec());
            recorded_hash = event.recorded_hash;
            report.applied += 1;
            report.unverifiable += 1;
        }
        let booted = self.machine.boot(&payloads);
        booted.map_err(|source| {
            self.state = StateKind::Unusable;
            ReplayFailure::Boot { boot_events: count, kind: M::failure_kind(&source), source }
        })?;
        // A boot creates the whole state, so an earlier failure no longer matters.
        self.state = StateKind::Sound;
        self.number = count;
        let state_hash = self.machine.state_hash();
        observer.booted(count, state_hash);
        if let (Some(expected), Some(found)) = (recorded_hash, state_hash) {
            report.unverifiable -= 1;
            self.check(count, expected, found, options, observer, report)?;
        }
        Ok(())
    }

    /// Applies one event, again if memory runs out, and checks the state hash.
    fn apply(
        &mut self,
        event: &EventAt<'_>,
        options: &ReplayOptions,
        observer: &mut (impl Observer + ?Sized),
        report: &mut Report,
    ) -> Result<Applied, ReplayFailure<M::Error>> {
        let number = event.number;
        let mut attempt = 1;
        while let Err(source) = self.machine.apply(number, event.payload) {
            let kind = self.kind_of(&source);
            match kind {
                FailureKind::Interrupt => return Ok(Applied::Interrupted),
                FailureKind::Memory if attempt < options.attempts_max => {
                    observer.notice(&Notice::Retrying { number, attempt, error: &source });
                    let reclaimed = self.machine.reclaim(options.reclaim);
                    reclaimed.map_err(|source| ReplayFailure::Event {
                        number,
                        kind: self.kind_of(&source),
                        attempts: attempt,
                        source,
                    })?;
                    report.retries += 1;
                    attempt += 1;
                }
                _ => return Err(ReplayFailure::Event { number, kind, attempts: attempt, source }),
            }
        }
        self.number = number;
        report.applied += 1;
        let state_hash = self.machine.state_hash();
        if let (Some(expected), Some(found)) = (event.recorded_hash, state_hash) {
            self.check(number, expected, found, options, observer, report)?;
        } else {
            report.unverifiable += 1;
        }
        observer.applied(event, state_hash);
        Ok(Applied::Done)
    }

    fn check(
        &mut self,
        number: u64,
        expected: u64,
        found: u64,
        options: &ReplayOptions,
        observer: &mut (impl Observer + ?Sized),
        report: &mut Report,
    ) -> Result<(), ReplayFailure<M::Error>> {
        if expected == found {
            if self.state == StateKind::Diverged {
                self.state = StateKind::Sound;
            }
            report.verified += 1;
            report.last_agreeing = Some(number);
            return Ok(());
        }
        let divergence = Divergence { number, expected, found, last_agreeing: report.last_agreeing };
        if options.on_divergence == OnDivergence::Continue {
            report.diverged += 1;
            report.first_divergence.get_or_insert(divergence);
            observer.notice(&Notice::Diverged(divergence));
            return Ok(());
        }
        // A boot is one step, so there is no state before its last event.
        if number > options.boot_events && self.machine.revert() {
            self.number = number - 1;
        } else {
            self.state = StateKind::Diverged;
        }
        Err(ReplayFailure::Diverged(divergence))
    }
}

/// Splits the value of an event.
fn split<'a, M: std::error::Error + 'static>(
    number: u64,
    value: &'a [u8],
    options: &ReplayOptions,
) -> Result<EventAt<'a>, ReplayFailure<M>> {
    let StoredValue { state_hash, payload } =
        (options.split_value)(value).map_err(|problem| ReplayFailure::Value { number, problem })?;
    Ok(EventAt { number, recorded_hash: state_hash, payload })
}

/// The result of an event that did not fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Applied {
    Done,
    Interrupted,
}
