//! A load, and its name on the command line.

use std::fmt;
use std::str::FromStr;

use clap::ValueEnum;

/// The text is `CALL:SIZExCALLERS`.
#[derive(Clone, Copy)]
pub(crate) struct Row {
    pub(crate) call: Call,
    /// The bytes of a command, or the requests in a client's pipeline.
    pub(crate) size: usize,
    pub(crate) callers: usize,
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
pub(crate) enum Call {
    Propose,
    Read,
    /// `Propose` through the handle, from the tasks of a multi-threaded tokio runtime.
    Handle,
    /// `Propose` on a follower.
    Forward,
    /// `Propose`, while one task of the node follows a prefix.
    Follow,
    /// `Propose`, while another process has [`WATCHERS`] watches. The rate counts their events.
    Watch,
    Set,
    Get,
    /// `Set`, while one client subscribes to all keys.
    Subscribe,
}

impl FromStr for Row {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parse = || {
            let (call, rest) = text.split_once(':')?;
            let (size, callers) = rest.split_once('x')?;
            let callers = callers.parse().ok().filter(|callers| *callers > 0)?;
            Some(Self { call: Call::from_str(call, true).ok()?, size: size.parse().ok()?, callers })
        };
        parse().ok_or("use CALL:SIZExCALLERS, such as propose:256x64".into())
    }
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let call = self.call.to_possible_value().expect("no call is hidden");
        write!(f, "{}:{}x{}", call.get_name(), self.size, self.callers)
    }
}

pub(crate) const WATCHERS: usize = 1000;
