//! Child processes.

use std::cell::RefCell;
use std::fmt;
use std::io;
use std::os::fd::OwnedFd;
use std::process::{Child, Command, ExitStatus};
use std::rc::Rc;
use std::time::Duration;

use rustix::io::Errno;
use rustix::process::{Pid, PidfdFlags, pidfd_open};
use samestep_provider_traits::TimeProvider;

use super::pipe::{UringPipe, ready};
use crate::base::affinity::unpinned;
use crate::base::budget;
use crate::shard::ShardCore;
use crate::shard::time::UringTime;
use crate::sys::{AwaitMode, Completion, CompletionHandler, Descriptor, RingId, Submission};

/// A child process. Created by [`UringProcess::spawn`](crate::UringProcess::spawn).
///
/// If the system denies `pidfd_open`, the exit of the process is noticed up to 50 ms late.
///
/// Dropping this value does not stop the process. When the process ends, the shard reaps it, so that no zombie is left.
pub struct UringChild {
    core: Rc<ShardCore>,
    /// `None` only while this is dropped.
    child: Option<Child>,
    /// The pidfd. `None` if the system denies it, so that the child must be polled.
    ended: Option<Descriptor>,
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
        let ended = match pidfd_open(Pid::from_child(&child), PidfdFlags::empty()) {
            Ok(fd) => Some(Descriptor::new(fd)),
            Err(Errno::NOSYS | Errno::PERM) => None,
            Err(error) => {
                // The caller gets no handle to the process, so it must not go on.
                let _ = child.kill().and_then(|()| child.wait());
                return Err(error.into());
            }
        };
        let pipe = |fd: Option<OwnedFd>| fd.map(|fd| UringPipe::exclusive(core, fd)).transpose();
        let (stdin, stdout) = (child.stdin.take(), child.stdout.take());
        let (stdin, stdout) = (pipe(stdin.map(OwnedFd::from))?, pipe(stdout.map(OwnedFd::from))?);
        let stderr = pipe(child.stderr.take().map(OwnedFd::from))?;
        Ok(Self { core: Rc::clone(core), child: Some(child), ended, stdin, stdout, stderr })
    }

    /// The process ID.
    pub fn id(&self) -> u32 {
        self.child().id()
    }

    /// Waits until the process has exited, and returns its status. First drops [`Self::stdin`], because many programs
    /// run until their input ends. This call is cancel-safe and can be repeated.
    pub async fn wait(&mut self) -> io::Result<ExitStatus> {
        drop(self.stdin.take());
        let child = self.child.as_mut().expect("the child must be present until the handle is dropped");
        budget::charge_if_ready(wait(&self.core, child, self.ended.as_ref())).await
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
            let Some(ended) = self.ended.take() else {
                let core = Rc::clone(&self.core);
                return drop(
                    self.core.spawn_here("reap a child", async move { wait(&core, &mut child, None).await }),
                );
            };
            let poll = Submission::poll(&ended, libc::POLLIN);
            let orphan = Rc::new(Orphan { child: RefCell::new(child) });
            // If the runtime has ended, this fails. The child is then reaped when this process exits or waits for it.
            let mut driver = self.core.driver.borrow_mut();
            let _ = driver.start(RingId::Main, poll, Some(orphan), 0, AwaitMode::Detached);
        }
    }
}

async fn wait(core: &Rc<ShardCore>, child: &mut Child, pidfd: Option<&Descriptor>) -> io::Result<ExitStatus> {
    let mut pause = PAUSE_MIN;
    loop {
        if let Some(status) = child.try_wait()? {
            return Ok(status);
        }
        if let Some(pidfd) = pidfd {
            ready(core, pidfd, libc::POLLIN).await?;
        } else {
            UringTime(Rc::clone(core)).sleep(pause).await;
            pause = (2 * pause).min(PAUSE_MAX);
        }
    }
}

/// A process whose handle was dropped.
struct Orphan {
    child: RefCell<Child>,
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

/// The pauses between two checks of a child that has no pidfd.
const PAUSE_MIN: Duration = Duration::from_micros(500);
const PAUSE_MAX: Duration = Duration::from_millis(50);
