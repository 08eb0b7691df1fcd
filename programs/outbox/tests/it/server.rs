//! The server as a real process.

use std::net::{Ipv4Addr, TcpStream};
use std::path::Path;
use std::process::{Child, Command};
use std::sync::atomic::{AtomicU8, Ordering};

use samestep_test_support::{HANG_TIMEOUT, wait_until};

use crate::client::Client;

pub(crate) const TOKEN: &str = "the-token-of-the-tests";
pub(crate) const ADMIN: &str = "Authorization: Bearer the-token-of-the-tests\r\n";

/// A child that is killed with SIGKILL when it is dropped.
pub(crate) struct Process {
    pub(crate) child: Child,
    command: Command,
}

impl Process {
    pub(crate) fn start(mut command: Command) -> Self {
        Self { child: command.spawn().unwrap(), command }
    }

    pub(crate) fn kill(&mut self) {
        assert_eq!(self.child.try_wait().unwrap(), None, "the process has ended by itself");
        self.child.kill().and_then(|()| self.child.wait()).unwrap();
    }

    pub(crate) fn restart(&mut self) {
        self.child = self.command.spawn().unwrap();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _may_have_ended = self.child.kill().and_then(|()| self.child.wait());
    }
}

/// A loopback address that no other test uses, so that ports are fixed and stay free during a restart.
pub(crate) fn own_ip() -> Ipv4Addr {
    static COUNT: AtomicU8 = AtomicU8::new(1);
    let [low, high, ..] = std::process::id().to_le_bytes();
    Ipv4Addr::new(127, high.max(1), low, COUNT.fetch_add(1, Ordering::Relaxed))
}

pub(crate) fn command(directory: &Path, address: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_samestep-outbox"));
    command
        .args(["serve", "--log=warn", "--segment-bytes=16384", "--listen", address, "--directory"])
        .arg(directory);
    command
}

/// Starts a server without peers, and waits until it listens. Its files are `outbox` and `token` in `directory`.
pub(crate) fn start_alone(directory: &Path) -> (Process, Client) {
    let address = format!("{}:3000", own_ip());
    let token_file = directory.join("token");
    std::fs::write(&token_file, TOKEN).unwrap();
    let mut command = command(&directory.join("outbox"), &address);
    command.arg("--admin-token-file").arg(token_file);
    let server = Process::start(command);
    wait_until("the server listens", || TcpStream::connect(&address).is_ok());
    (server, Client { servers: vec![address], timeout: HANG_TIMEOUT })
}
