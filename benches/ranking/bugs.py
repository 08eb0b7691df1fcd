"""The bugs of the benchmark. The faulty function is the one that the fix changes, as a regular expression."""

# Each workspace has its features, the runs of a search, the measured packages and its bugs.
# Each bug has a part of its title, its symptom, and its faulty function.
PUBLISHED = [
    (
        "published-bugs",
        "threads",
        256,
        ["crossbeam-channel", "crossbeam-deque", "event-listener@2.3.2", "flume", "oneshot", "parking_lot", "parking_lot_core"]
        + ["async-task", "once_cell", "spin", "tokio"],
        {
            "crossbeam-channel": ("crossbeam-channel", "signal|null pointer", "Channel::discard_all_messages"),
            "crossbeam-deque": ("crossbeam-deque", "each job must run once", "Stealer::steal_batch_and_pop"),
            "event-listener": ("lost wake-up", "wait", "List::(insert|remove)"),
            "flume": ("flume", "the worker has replied", "RecvFut::poll_inner"),
            "oneshot": ("oneshot: use", "signal|unreachable", "Receiver::drop"),
            "parking_lot-upgradable": ("upgradable", "wait", "RawRwLock::wait_for_readers"),
            "parking_lot-timeout": ("timeout races", "wait|the lock must be free", "RawRwLock::wait_for_readers"),
            "async-task": ("async-task", "wait|a cancelled future must be dropped", "Guard::drop"),
            "once_cell": ("once_cell", "is_initialized|signal", "OnceCell::wait"),
            "spin": ("spin", "INCOMPLETE|unreachable", r"Once::try_call_once\w*"),
            "tokio": ("tokio", "oneshot.rs|exactly one side", "State::set_complete"),
        },
    ),
    (
        "published-bugs/storage",
        "storage",
        64,
        ["okaywal", "redb@1.0.4"],
        {
            "okaywal": ("okaywal", "confirmed adds are lost", "LogFileWriter::revert_to"),
            "redb": ("redb 1", "/tree_store/btree.rs", r"\w+::verify_checksum_helper"),
        },
    ),
]

# The faulty function of each program.
PLANTED = {
    "no-drain": "shut_down",
    "retry": "handle",
    "stale-reply": "main",
    "lease": "main",
    "lost-worker": "handle",
    "wide-race": "deposit",
    "narrow-race": "count",
    "receipts": "handle_order",
    "payments": "book",
    "uploads": "accept_upload",
    "late-sync": "handle",
    "compaction": "compact",
    "tickets": "handle",
}

# Each bug has its file, the correct code, the wrong code, and its function.
REPLICA = {
    "a resent command is taken twice": (
        "consensus/calls.rs",
        "if number == message.index.max(*next) {",
        "if number >= message.index {",
        "Core::handle_forwarded",
    ),
    "a call that may commit is refused": (
        "consensus/calls.rs",
        "Err(CallError::Unknown));",
        "Err(CallError::Busy));",
        "Core::abandon_sent_calls",
    ),
    "an entry is acknowledged before its sync": (
        "consensus/persistence.rs",
        "self.calls.matched_term = message.term;\n                    waiting.push(message);",
        "self.calls.matched_term = message.term;\n                    self.outgoing.push(message);",
        "Core::handle_ready",
    ),
    "a read runs one entry early": (
        "consensus/reads.rs",
        "index <= applied)",
        "index <= applied + 1)",
        "Core::answer_reads",
    ),
    "an installed snapshot loses its machine": (
        "consensus/snapshots.rs",
        "self.snapshots.installed += 1;",
        "self.snapshots.installed += 1;\n            self.state.machine = M::default();",
        "Core::handle_restored",
    ),
}
