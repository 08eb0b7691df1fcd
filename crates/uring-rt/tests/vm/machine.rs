//! The first process of a virtual machine with an NVMe disk; see `cargo xtask vm-test`. It runs checks that need their
//! own kernel and device.
//!
//! It prints one line per check, `check | result`, and a last line if all passed. Then it restarts the machine. It
//! fails in any other process, and `cargo test` does not run it.

use std::fs;
use std::os::unix::process::CommandExt;
use std::panic::catch_unwind;
use std::path::Path;
use std::process::{Command, Stdio};

use rustix::mount::{MountFlags, mount};
use rustix::net::{AddressFamily, SendFlags, SocketType};
use samestep_test_support::wait_until;
use samestep_uring_rt::{DriverChoice, Runtime};

use crate::checks;

pub(crate) fn main() {
    #[expect(clippy::disallowed_methods, reason = "the first process of a machine has the number 1")]
    let is_first = std::process::id() == 1;
    if std::env::args().nth(1).as_deref() == Some(START_ONLY) {
        return match Runtime::builder().driver(DriverChoice::Ring).build() {
            Ok(_) => println!("started"),
            Err(error) => println!("{error}"),
        };
    }
    assert!(is_first, "this test must be the first process of a machine: run `cargo xtask vm-test`");
    if catch_unwind(run).is_ok() {
        println!("{ALL_WELL}");
    }
    rustix::fs::sync();
    // Restarts at once, because shutting down the devices takes minutes on a busy machine. Qemu exits instead of
    // restarting.
    fs::write("/proc/sysrq-trigger", "b").expect("the first process may restart the machine");
}

fn run() {
    let mounts = [("proc", "/proc"), ("sysfs", "/sys"), ("devtmpfs", "/dev"), ("tmpfs", "/tmp")];
    for (kind, target) in mounts {
        mount(kind, target, kind, MountFlags::empty(), None).unwrap();
    }
    wait_until("the kernel has found the disk", || Path::new(DISK).exists());
    // These options avoid interrupts that the checks did not cause, by commits of the journal or late setup of inodes.
    mount(DISK, "/mnt", "ext4", MountFlags::NOATIME, Some(c"commit=300,noinit_itable")).unwrap();
    let arguments = fs::read_to_string("/proc/cmdline").unwrap();
    if arguments.contains("nvme.poll_queues=1") {
        checks::with_poll_queue();
    } else {
        checks::without_poll_queue();
        run_denied();
        checks::switched_off();
    }
}

/// Runs the test `denied`, none of whose cases may be skipped here.
fn run_denied() {
    enable_loopback();
    let output =
        Command::new("/denied").env("SAMESTEP_REQUIRE", "all").stderr(Stdio::inherit()).output().unwrap();
    for line in String::from_utf8(output.stdout).unwrap().lines() {
        println!("denied | {line}");
    }
    assert!(output.status.success(), "the test `denied` failed");
}

/// Sets `IFF_UP` on interface 1, by an `RTM_SETLINK` message of rtnetlink(7).
fn enable_loopback() {
    let up = libc::IFF_UP.to_ne_bytes();
    let request = u16::try_from(libc::NLM_F_REQUEST).unwrap().to_ne_bytes();
    // `nlmsghdr`: length, type, flags, sequence number and port. `ifinfomsg`: family and type, index, flags, mask.
    let header = [&32_u32.to_ne_bytes()[..], &libc::RTM_SETLINK.to_ne_bytes(), &request, &[0; 8]].concat();
    let link = [[0; 4], 1_u32.to_ne_bytes(), up, up].concat();
    let socket = rustix::net::socket(AddressFamily::NETLINK, SocketType::RAW, None).unwrap();
    rustix::net::send(socket, &[header, link].concat(), SendFlags::empty()).unwrap();
}

/// Starts a runtime in a process of an unprivileged user, and returns its output.
pub(crate) fn start_as_nobody() -> String {
    let output = Command::new("/init").arg(START_ONLY).uid(NOBODY).gid(NOBODY).output().unwrap();
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

const DISK: &str = "/dev/nvme0n1";
const START_ONLY: &str = "start-only";
const ALL_WELL: &str = "all checks of this boot went well";
const NOBODY: u32 = 65_534;
