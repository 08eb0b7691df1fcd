//! The state that a log drives.

use std::error::Error;

/// A state that changes only by applying the events of a log.
///
/// A state machine must be deterministic: equal events applied to equal states produce equal states. To check
/// this, a replay compares the state's hash with the one in the log.
pub trait StateMachine {
    /// The error that the machine returns if it rejects an event or a state.
    type Error: Error + 'static;

    /// Creates the first state from the first events of the log. `payloads` are those of events 1, 2 and so on.
    ///
    /// Called only if [`ReplayOptions::boot_events`](crate::ReplayOptions::boot_events) is not 0. Override this method
    /// if the first events together create the state. The default implementation applies them one by one, which is
    /// correct only for a new machine.
    ///
    /// # Errors
    ///
    /// The machine's error, if it cannot start from these events. Its state is then not used or saved.
    fn boot(&mut self, payloads: &[Vec<u8>]) -> Result<(), Self::Error> {
        (1..).zip(payloads).try_for_each(|(number, payload)| self.apply(number, payload))
    }

    /// Applies event `number`, which follows the last one that was applied.
    ///
    /// # Errors
    ///
    /// The machine's error, if the event cannot be applied. The state must then be the same as before the call, because
    /// it may be saved.
    fn apply(&mut self, number: u64, payload: &[u8]) -> Result<(), Self::Error>;

    /// A hash of the whole state. The default implementation returns `None`, which means that the machine
    /// computes no hash.
    ///
    /// After each event, a replay compares this hash with the one in the log, if there is one. After
    /// [`restore`](Self::restore), the replay compares it with the hash that was saved with the state.
    fn state_hash(&mut self) -> Option<u64> {
        None
    }

    /// Returns the whole state as bytes, for [`restore`](Self::restore).
    ///
    /// # Errors
    ///
    /// The machine's error, if the state cannot be written as bytes. The call must not change the state.
    fn snapshot(&mut self) -> Result<Vec<u8>, Self::Error>;

    /// Replaces the state by one that [`snapshot`](Self::snapshot) returned after event `number`.
    ///
    /// # Errors
    ///
    /// The machine's error, if it rejects the bytes. Its state is then not used.
    fn restore(&mut self, number: u64, state: &[u8]) -> Result<(), Self::Error>;

    /// Undoes the last [`apply`](Self::apply) and returns `true`, or returns `false` if the machine cannot undo an
    /// event. The default implementation returns `false`.
    ///
    /// A replay calls this if the hash of the state after an event differs from the one in the log. If the event was
    /// undone, the replay can save the state before it. A replay does not call this for the events of a
    /// [`boot`](Self::boot).
    fn revert(&mut self) -> bool {
        false
    }

    /// Frees memory before an event that ran out of memory is applied again. The state hash must not change.
    ///
    /// # Errors
    ///
    /// The machine's error, if no memory can be freed. The event then fails with this error.
    fn reclaim(&mut self, effort: Reclaim) -> Result<(), Self::Error> {
        let _ = effort;
        Ok(())
    }

    /// Classifies an error of the machine. After [`FailureKind::Memory`], a replay calls [`reclaim`](Self::reclaim) and
    /// applies the event again. The default implementation always returns [`FailureKind::Crash`].
    fn failure_kind(error: &Self::Error) -> FailureKind {
        let _ = error;
        FailureKind::Crash
    }
}

/// The kind of failure of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureKind {
    /// The event cannot be applied to this state.
    Crash,
    /// Memory ran out. The event may succeed after [`StateMachine::reclaim`].
    Memory,
    /// The event took longer than its time limit.
    Deadline,
    /// A user or a signal interrupted the event.
    Interrupt,
    /// The machine cannot decode the event: the log is corrupt.
    Unreadable,
    /// The machine and its state are lost, for example because its process exited.
    Lost,
}

/// How a machine frees memory. Default: `Quick`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Reclaim {
    /// Free only the memory that can be freed quickly.
    #[default]
    Quick,
    /// Free as much memory as possible, for example also by storing equal parts of the state only once. This takes
    /// longer than `Quick`.
    Thorough,
}
