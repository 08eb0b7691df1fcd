//! The messages of executables to a simulator: those of Antithesis's SDKs, and histories.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

#[derive(Debug, Serialize, Deserialize)]
pub enum SdkReport {
    /// One whole message, from the library.
    Message(ByteBuf),
    /// A write to a captured file. `file` identifies the open file.
    Written {
        channel: Channel,
        file: u64,
        process: u32,
        bytes: ByteBuf,
    },
    /// A captured file was closed. This is reported before the next one is opened.
    Closed {
        file: u64,
    },
    StopFaults(Duration),
}

/// The contents of a captured file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Channel {
    Assertions,
    /// Assertions between other lines, as in `/dev/stderr`.
    Mixed,
    History,
}

/// An environment variable that each executable in a simulator has.
#[derive(Clone, Copy, Debug)]
pub struct SdkVariable {
    pub name: &'static str,
    pub default: &'static str,
}

impl SdkVariable {
    pub const LOCAL_OUTPUT: Self =
        Self { name: "ANTITHESIS_SDK_LOCAL_OUTPUT", default: "/dev/samestep/sdk.jsonl" };
    /// Programs put their logs there too, so it is a directory in which each user of each image can create files.
    pub const OUTPUT_DIRECTORY: Self = Self { name: "ANTITHESIS_OUTPUT_DIR", default: "/dev/shm" };
    pub const STOP_FAULTS: Self =
        Self { name: "ANTITHESIS_STOP_FAULTS", default: "/dev/samestep/stop-faults" };
    pub const HISTORY: Self = Self { name: "SAMESTEP_HISTORY", default: "/dev/samestep/history.jsonl" };
}
