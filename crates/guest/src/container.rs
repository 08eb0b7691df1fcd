//! Commands that a test starts on a running node.

use std::cell::RefCell;
use std::io::{self, Write};
use std::process::Output;
use std::rc::Rc;
use std::{fmt, mem};

use crate::error::RunError;
use crate::jobs::{Attachment, Outcome};
use crate::platform::{check_support, exit_status};
use crate::program::Program;

/// A handle with which a test runs commands on one node, as `docker exec` does. Clones are handles to the same node.
///
/// Pass it to the node's executable with [`Program::container`], in each boot.
///
/// ```
/// use samestep_guest::{Container, Program, check_support};
/// use samestep_provider_traits::{Providers, TaskProvider};
///
/// if check_support().is_ok() {
///     let output = samestep_memory_providers::MemoryWorld::new(1).block_on(|providers| async move {
///         let container = Container::new();
///         let server = Program::executable("sleep").arg("infinity").env("COLOR", "red").container(&container);
///         let _server = providers.task().spawn("server", server.run(providers.clone()));
///         container.exec(Program::executable("sh").args(["-c", "echo $COLOR; exit 3"])).await.unwrap()
///     });
///     assert_eq!((output.status.code(), &output.stdout[..]), (Some(3), &b"red\n"[..]));
/// }
/// ```
#[derive(Clone, Default)]
pub struct Container(pub(crate) Rc<Attachment>);

impl Container {
    /// Creates a handle without a node.
    pub fn new() -> Self {
        Self::default()
    }

    /// Runs the [executable](Program::executable) `command` on the node, and returns its status and its output. Any task
    /// of the test can call this, on any node. If the node's program does not run, the call waits until it does.
    ///
    /// The command shares the processes, locks, sockets and files of that program, and inherits its environment, user
    /// and working directory. It can override these three, and ignores its settings for the node, such as the root.
    /// Its [copies](Program::copy), [shares](Program::share) and children stay on the node.
    ///
    /// If the node crashes or its last program ends, the status is that of SIGKILL. Dropping the future kills the
    /// command and its descendants.
    ///
    /// # Errors
    ///
    /// [`RunError`] if the command cannot start, or fails in another way than by an exit code or a signal. In
    /// `samestep-sim`, a command that cannot start also fails the run.
    pub async fn exec(&self, command: Program) -> Result<Output, RunError> {
        check_support()?;
        let mut job = command.into_command()?;
        // The supervisor of a Compose file needs only the last words.
        let bytes_max = if job.settings.service.is_compose { 1 << 20 } else { usize::MAX };
        let captured = [(); 2].map(|()| Rc::new(RefCell::new(Vec::new())));
        for (writer, bytes) in job.output.writers.iter_mut().zip(&captured) {
            *writer = Box::new(Tee {
                next: mem::replace(writer, Box::new(io::sink())),
                bytes: Rc::clone(bytes),
                bytes_max,
            });
        }
        let result = loop {
            let (inbox, inherited) = self.0.kernel().await;
            job.settings.inherited = Some(inherited);
            match inbox.submit(job).wait(|_| ()).await {
                Outcome::Ended(finish) => break finish.await,
                Outcome::NotStarted(again) => job = *again,
                Outcome::Lost => break Err(RunError::Signal { signal: SIGKILL, errors: String::new() }),
            }
        };
        let status = match result {
            Ok(()) => 0,
            Err(RunError::Exited { code, .. }) => i32::from(code) << 8,
            Err(RunError::Signal { signal, .. }) => signal,
            Err(error) => return Err(error),
        };
        let [stdout, stderr] = captured.map(|bytes| bytes.take());
        Ok(Output { status: exit_status(status), stdout, stderr })
    }
}

impl fmt::Debug for Container {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Container").finish_non_exhaustive()
    }
}

struct Tee {
    next: Box<dyn Write>,
    bytes: Rc<RefCell<Vec<u8>>>,
    bytes_max: usize,
}

impl Write for Tee {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let kept = &mut *self.bytes.borrow_mut();
        if kept.len() > self.bytes_max {
            kept.drain(..kept.len() - self.bytes_max / 2);
        }
        kept.extend_from_slice(bytes);
        self.next.write_all(bytes).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.next.flush()
    }
}

const SIGKILL: i32 = 9;
