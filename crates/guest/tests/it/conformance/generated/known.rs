//! The table of known differences between a node and Linux.
//!
//! A difference is a defect if a call succeeds on one side only, or if data, a signal or readiness differ. A row is for
//! another error number after a misuse, for a documented limit, or for behaviour that varies between kernels or file
//! systems. The states may differ after a known difference, so the comparison of that sequence ends there.

use super::{Difference, sockets};

pub(super) struct Known {
    /// The name of the generator.
    pub(super) generator: &'static str,
    pub(super) reason: &'static str,
    pub(super) applies: fn(&Difference) -> bool,
}

pub(super) const KNOWN: &[Known] = &[
    // The harness's own test.
    Known { generator: "planted", reason: "The test plants it.", applies: |it| it.step == "Excused" },
    Known { generator: "sockets", reason: EARLY_SHUTDOWN, applies: sockets::connects_after_early_shutdown },
    Known {
        generator: "sockets of two kernels",
        reason: EARLY_SHUTDOWN,
        applies: sockets::connects_after_early_shutdown,
    },
    Known {
        generator: "sockets of two kernels",
        reason: "A reset discards the unread input of a stream of memory-providers. Between the nodes of sim, it stays.",
        applies: sockets::loses_input_at_reset,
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
];

const EARLY_SHUTDOWN: &str = "A shutdown of a socket without a connection is a misuse. Linux applies it to the socket's next connection.";
