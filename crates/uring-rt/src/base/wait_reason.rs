//! Reasons why tasks wait, for [`TaskInfo::waits_for`](crate::TaskInfo). The primitive that makes a task wait notes the
//! reason.

use samestep_local_sync::WaitReason;

/// The reason why a task waits. Waits for operations, timers and other tasks are not noted here, but found on request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum WaitsOn {
    /// No reason was noted.
    #[default]
    Unknown,
    Semaphore,
    Mutex,
    RwLock,
    Gate,
    Notify,
    OnceCell,
    Barrier,
    Watch,
    Broadcast,
    Cancellation,
    ChannelValue,
    ChannelCapacity,
    ShardChannelValue,
    ShardChannelCapacity,
    Call,
    Calls,
    BlockingPool,
    EarlierWrites,
}

impl WaitsOn {
    const ALL: [Self; 19] = [
        Self::Unknown,
        Self::Semaphore,
        Self::Mutex,
        Self::RwLock,
        Self::Gate,
        Self::Notify,
        Self::OnceCell,
        Self::Barrier,
        Self::Watch,
        Self::Broadcast,
        Self::Cancellation,
        Self::ChannelValue,
        Self::ChannelCapacity,
        Self::ShardChannelValue,
        Self::ShardChannelCapacity,
        Self::Call,
        Self::Calls,
        Self::BlockingPool,
        Self::EarlierWrites,
    ];

    pub(crate) fn of_number(number: u8) -> Self {
        Self::ALL.get(usize::from(number)).copied().unwrap_or_default()
    }

    /// The reason for display, or `None` if no reason was noted.
    pub(crate) fn name(self) -> Option<&'static str> {
        Some(match self {
            Self::Unknown => return None,
            Self::Semaphore => "permits of a semaphore",
            Self::Mutex => "a mutex",
            Self::RwLock => "a read-write lock",
            Self::Gate => "a gate to become empty",
            Self::Notify => "a notification",
            Self::OnceCell => "a cell that another task fills",
            Self::Barrier => "other tasks at a barrier",
            Self::Watch => "a value to change",
            Self::Broadcast => "a broadcast",
            Self::Cancellation => "a cancellation",
            Self::ChannelValue => "a value from a channel",
            Self::ChannelCapacity => "capacity in a channel",
            Self::ShardChannelValue => "a value from another shard",
            Self::ShardChannelCapacity => "capacity in a channel to another shard",
            Self::Call => "the result of a call to a shard",
            Self::Calls => "calls from other shards",
            Self::BlockingPool => "a blocking thread",
            Self::EarlierWrites => "earlier operations on the file",
        })
    }
}

impl From<WaitReason> for WaitsOn {
    fn from(reason: WaitReason) -> Self {
        match reason {
            WaitReason::Semaphore => Self::Semaphore,
            WaitReason::Mutex => Self::Mutex,
            WaitReason::RwLock => Self::RwLock,
            WaitReason::Gate => Self::Gate,
            WaitReason::Notify => Self::Notify,
            WaitReason::OnceCell => Self::OnceCell,
            WaitReason::Barrier => Self::Barrier,
            WaitReason::Watch => Self::Watch,
            WaitReason::Broadcast => Self::Broadcast,
            WaitReason::Cancellation => Self::Cancellation,
            WaitReason::ChannelValue => Self::ChannelValue,
            WaitReason::ChannelCapacity => Self::ChannelCapacity,
            _ => Self::Unknown,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::WaitsOn;

    #[test]
    fn wait_reasons_round_trip_through_numbers() {
        for (number, on) in (0..).zip(WaitsOn::ALL) {
            assert_eq!((on as u8, WaitsOn::of_number(number)), (number, on));
        }
        assert_eq!(WaitsOn::of_number(200), WaitsOn::Unknown);
    }
}
