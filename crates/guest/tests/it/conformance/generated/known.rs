//! The table of known differences between a node and Linux.
//!
//! A difference is a defect if a call succeeds on one side only, or if data, a signal or readiness differ. A row is for
//! another error number after a misuse, for a documented limit, or for behaviour that varies between kernels or file
//! systems. The states may differ after a known difference, so the comparison of that sequence ends there.

use super::{Difference, paths, sockets};

pub(super) struct Known {
    /// The name of the generator.
    pub(super) generator: &'static str,
    pub(super) reason: &'static str,
    pub(super) applies: fn(&Difference) -> bool,
}

pub(super) const KNOWN: &[Known] = &[
    // The harness's own test.
    Known { generator: "planted", reason: "The test plants it.", applies: |it| it.step == "Excused" },
    // Sockets.
    Known { generator: "sockets", reason: EARLY_SHUTDOWN, applies: sockets::connects_after_early_shutdown },
    Known {
        generator: "sockets of two kernels",
        reason: EARLY_SHUTDOWN,
        applies: sockets::connects_after_early_shutdown,
    },
    Known {
        generator: "sockets",
        reason: "A second connect of a Unix stream is a misuse. Linux checks the target first, and a node the socket.",
        applies: |it| {
            it.step.starts_with("Unix")
                && it.linux.starts_with("ConnectionRefused")
                && it.node.contains("(106)")
        },
    },
    Known {
        generator: "sockets",
        reason: "Kernels differ in the error of a Unix datagram that has no target, and whose socket is shut down.",
        applies: |it| {
            it.step.starts_with("UnixDatagrams")
                && !it.linux.contains("Ok")
                && it.node.contains("NotConnected")
        },
    },
    Known {
        generator: "sockets",
        reason: "Kernels differ in whether an unread Unix packet without bytes makes a close reset the connection.",
        applies: |it| {
            it.step.starts_with("UnixPackets")
                && it.linux == it.node.replace("|ERR", "")
                && it.before.iter().any(|(_, result)| result.contains("Ok 0"))
        },
    },
    // Paths and descriptors: another error number.
    Known {
        generator: "paths",
        reason: "Both paths of a call are wrong, and a node reports the other one.",
        applies: |it| {
            paths::both_fail(it, &["Rename", "Link"])
                && (["EBADF", "ENOENT", "ENAMETOOLONG"].iter().any(|error| it.node == *error)
                    || it.node == "ENOTDIR" && (it.step.contains("Descriptor(") || it.step.contains("Proc("))
                    || it.node == "EACCES" && ["ENOTDIR", "EISDIR"].contains(&&*it.linux))
        },
    },
    Known {
        generator: "paths",
        reason: "A transfer between two descriptors has several wrong arguments, and a node reports another one.",
        applies: |it| {
            let is_misuse =
                |result: &String| ["EBADF", "EINVAL", "EISDIR", "ESPIPE", "EOVERFLOW"].contains(&&**result);
            let has_no_reader = it.linux == "EPIPE";
            it.step.starts_with("Transfer") && (is_misuse(&it.linux) || has_no_reader) && is_misuse(&it.node)
        },
    },
    Known {
        generator: "paths",
        reason: "No entry of `/proc` can be added, removed or linked. A node refuses that with other error numbers.",
        applies: |it| {
            let calls = ["Rename", "Link", "Unlink", "Remove", "Make", "Symlink"];
            let changes_entry = paths::both_fail(it, &calls) && paths::names_descriptor(it);
            it.step.contains("Proc(")
                && (changes_entry || paths::both_fail(it, &["Open"]) && it.node == "EROFS")
        },
    },
    Known {
        generator: "paths",
        reason: "A directory that is not empty cannot be replaced or removed for a second reason. XFS says `EEXIST`.",
        applies: |it| {
            paths::both_fail(it, &["Rename", "RemoveDirectory"])
                && (it.node == "ENOTEMPTY" || it.linux == "ENOTEMPTY" && it.node == "ENOTDIR")
        },
    },
    Known {
        generator: "paths",
        reason: "On ext4, the position at the end of a directory is too large for a read.",
        applies: |it| paths::has_done(it, &["List"]) && it.linux == "EINVAL" && it.node == "EISDIR",
    },
    Known {
        generator: "paths",
        reason: "A rename is wrong in two ways, and a node reports the other one.",
        applies: |it| {
            it.step.starts_with("Rename")
                && (it.linux == "EINVAL" && it.node == "ENOTDIR" && it.step.contains("/\"")
                    || it.linux == "EINVAL" && it.node == "EACCES"
                    || it.linux == "EACCES" && ["EBUSY", "EEXIST"].contains(&&*it.node))
        },
    },
    Known {
        generator: "paths",
        reason: "Linux gives a link in `/proc/self/fd` the size 64, whatever its text is. On a node, it has the size 0.",
        applies: |it| {
            it.linux.starts_with("Symlink") && it.linux.contains("size=64") && it.node.contains("size=0")
        },
    },
    // Paths and descriptors: limits that guest's README lists.
    Known {
        generator: "paths",
        reason: "The mode of a pipe without a name stays the same.",
        applies: |it| {
            paths::has_done(it, &["Pipe"])
                && paths::has_done(it, &["ChangeMode"])
                && (it.node.starts_with("Fifo 600") || it.step.contains("Proc("))
        },
    },
    Known {
        generator: "paths",
        reason: "A descriptor of `O_PATH` keeps the status of a removed file, and not its contents.",
        applies: |it| {
            let has_other_status = it.linux.starts_with("RegularFile") && it.node.starts_with("RegularFile");
            paths::has_opened(it, libc::O_PATH)
                && paths::has_done(it, &["Unlink", "Rename"])
                && (has_other_status && it.step.contains("Stat")
                    || it.before.iter().any(|(step, _)| step.starts_with("ChangeMode(Proc("))
                    || paths::names_descriptor(it) && it.node == "ENOENT")
        },
    },
    Known {
        generator: "paths",
        reason: "`/proc/self/fd` reopens an unlinked file with at most its descriptor's access. A node warns.",
        applies: |it| {
            paths::has_done(it, &["Unlink", "Rename"])
                && paths::names_descriptor(it)
                && (it.step.starts_with("Open") || it.step.starts_with("Truncate"))
                && it.node == "EACCES"
        },
    },
    // Paths and descriptors: the disk of these tests, and hosts.
    Known {
        generator: "paths",
        reason: "The disk of memory-providers has no `O_TMPFILE`, and cannot link a file that has lost its name.",
        applies: |it| {
            it.step.starts_with("Open") && it.node == "EOPNOTSUPP"
                || it.step.starts_with("Link")
                    && paths::names_descriptor(it)
                    && paths::has_done(it, &["Unlink", "Rename"])
                    && it.node == "EPERM"
        },
    },
    Known {
        generator: "paths",
        reason: "The host's kernel or file system lacks the call.",
        applies: |it| ["ENOSYS", "EOPNOTSUPP"].contains(&&*it.linux),
    },
];

const EARLY_SHUTDOWN: &str = "A shutdown of a socket without a connection is a misuse. Linux applies it to the socket's next connection.";
