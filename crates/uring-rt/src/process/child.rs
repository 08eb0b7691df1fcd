//! Child processes.

use std::cell::RefCell;
use std::fmt;
use std::io;
use std::os::fd::OwnedFd;
use std::process::{Child, Command, ExitStatus};
use std::rc::Rc;

use rustix::process::{Pid, PidfdFlags, pidfd_open};

use super::pipe::{UringPipe, Watched, ready};
use crate::base::affinity::unpinned;
use crate::shard::ShardCore;
use crate::sys::{AwaitMode, Completion, CompletionHandler, RingId, Submission};

/// A child process. Created by [`UringProcess::spawn`](crate::UringProcess::spawn).
///
/// Dropping this value does not stop the process. When the process ends, the shard reaps it, so that no zombie is left.
pub struct UringChild {
    core: Rc<ShardCore>,
    /// `None` only while this is dropped.
    child: Option<Child>,
    ended: Rc<Watched>,
    /// The child's standard input, if the command set it to [`Stdio::piped`](std::process::Stdio::piped). Dropping this
    /// pipe closes the input.
    pub stdin: Option<UringPipe>,
    /// The child's standard output, if the command set it to [`Stdio::piped`](std::process::Stdio::piped).
    pub stdout: Option<UringPipe>,
    /// The child's standard error, if the command set it to [`Stdio::piped`](std::process::Stdio::piped).
    pub stderr: Option<UringPipe>,
}

impl UringChild {
    pub(super) fn spawn(core: &Rc<ShardCore>, command: &mut Command) -> io::Result<Self> {
        let mut child = unpinned(|| command.spawn())?;
        let ended = pidfd_open(Pid::from_child(&child), PidfdFlags::empty()).inspect_err(|_| {
            // The caller gets no handle to the process, so it must not go on.
            let _ = child.kill().and_then(|()| child.wait());
        })?;
        let pipe = |fd: Option<OwnedFd>| fd.map(|fd| UringPipe::exclusive(core, fd)).transpose();
        let (stdin, stdout) = (child.stdin.take(), child.stdout.take());
        let (stdin, stdout) = (pipe(stdin.map(OwnedFd::from))?, pipe(stdout.map(OwnedFd::from))?);
        let stderr = pipe(child.stderr.take().map(OwnedFd::from))?;
        let (core, ended) = (Rc::clone(core), Rc::new(Watched(ended)));
        Ok(Self { core, child: Some(child), ended, stdin, stdout, stderr })
    }

    /// The process ID.
    pub fn id(&self) -> u32 {
        self.child().id()
    }

    /// Waits until the process has exited, and returns its status. First drops [`Self::stdin`], because many programs
    /// run until their input ends. This call is cancel-safe and can be repeated.
    pub async fn wait(&mut self) -> io::Result<ExitStatus> {
        drop(self.stdin.take());
        loop {
            if let Some(status) = self.child_mut().try_wait()? {
                return Ok(status);
            }
            ready(&self.core, &self.ended, libc::POLLIN).await?;
        }
    }

    /// Kills the process with `SIGKILL`. Returns no error if the process has already exited. Call [`Self::wait`] to
    /// reap the process.
    pub fn kill(&mut self) -> io::Result<()> {
        self.child_mut().kill()
    }

    fn child(&self) -> &Child {
        self.child.as_ref().expect("the child must be present until the handle is dropped")
    }

    fn child_mut(&mut self) -> &mut Child {
        self.child.as_mut().expect("the child must be present until the handle is dropped")
    }
}

impl Drop for UringChild {
    fn drop(&mut self) {
        let Some(mut child) = self.child.take() else { return };
        if let Ok(None) = child.try_wait() {
            let poll = Submission::poll(&*self.ended, libc::POLLIN);
            let orphan = Rc::new(Orphan { child: RefCell::new(child), _ended: Rc::clone(&self.ended) });
            // If the runtime has ended, this fails. The child is then reaped when this process exits or waits for it.
            let mut driver = self.core.driver.borrow_mut();
            let _ = driver.start(RingId::Main, poll, Some(orphan), 0, AwaitMode::Detached);
        }
    }
}

/// A process whose handle was dropped.
struct Orphan {
    child: RefCell<Child>,
    _ended: Rc<Watched>,
}

impl CompletionHandler for Orphan {
    fn on_completion(self: Rc<Self>, _: Completion) {
        let _ = self.child.borrow_mut().try_wait();
    }
}

impl fmt::Debug for UringChild {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UringChild").field("id", &self.id()).finish_non_exhaustive()
    }
}
