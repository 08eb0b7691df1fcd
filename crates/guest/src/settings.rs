//! The options of a [`Program`](crate::Program), whose methods document them.

use std::ffi::OsString;
use std::io::Write;
use std::path::PathBuf;
use std::pin::Pin;
use std::rc::Rc;
use std::time::{Duration, SystemTime};

/// The code of a program. `F` describes a function of the test binary.
#[derive(Clone, Debug)]
pub(crate) enum Main<F> {
    Function(F),
    Executable(PathBuf),
}

#[expect(clippy::struct_excessive_bools, reason = "the settings are independent of each other")]
pub(crate) struct Settings {
    pub(crate) arguments: Vec<OsString>,
    pub(crate) environment: Vec<(OsString, OsString)>,
    pub(crate) copies: Vec<(PathBuf, PathBuf)>,
    pub(crate) shares: Vec<PathBuf>,
    pub(crate) root: Option<PathBuf>,
    pub(crate) directory: PathBuf,
    pub(crate) start_date: Option<SystemTime>,
    pub(crate) host_name: Option<String>,
    pub(crate) user: Option<(String, u32)>,
    pub(crate) cpu_count: Option<u32>,
    pub(crate) kernel_release: Option<String>,
    pub(crate) allows_rings: bool,
    pub(crate) directory_order: Option<u64>,
    pub(crate) address_layout: u64,
    pub(crate) published: Vec<u16>,
    pub(crate) allows_panics: bool,
    pub(crate) fails_on_unsupported: bool,
    pub(crate) traces_calls: bool,
    pub(crate) compute_limit: Duration,
    pub(crate) grace: Duration,
    pub(crate) on_request: Option<OnRequest>,
    pub(crate) service: crate::service::Service,
    /// Set for a command.
    pub(crate) inherited: Option<Inherited>,
}

/// The settings that a program passes on to the commands in its container.
#[derive(Clone, Default)]
pub(crate) struct Inherited {
    pub(crate) environment: Vec<(OsString, OsString)>,
    pub(crate) directory: PathBuf,
    pub(crate) user: Option<(String, u32)>,
    pub(crate) allows_rings: bool,
}

impl Settings {
    /// The inherited settings, overridden by the program's own.
    pub(crate) fn with_inherited(&self) -> Inherited {
        let Inherited { mut environment, directory, user, allows_rings } =
            self.inherited.clone().unwrap_or_default();
        environment.extend_from_slice(&self.environment);
        Inherited {
            environment,
            directory: directory.join(&self.directory),
            user: self.user.clone().or(user),
            allows_rings: self.allows_rings || allows_rings,
        }
    }
}

/// The receivers of a program's output.
pub(crate) struct Output {
    pub(crate) on_line: Box<dyn FnMut(&str)>,
    /// For the bytes of standard output and of standard error.
    pub(crate) writers: [Box<dyn Write>; 2],
}

pub(crate) type OnRequest = Rc<dyn Fn(Vec<u8>) -> Response>;
pub(crate) type Response = Pin<Box<dyn Future<Output = Vec<u8>>>>;
pub(crate) type Stop = Pin<Box<dyn Future<Output = ()>>>;
