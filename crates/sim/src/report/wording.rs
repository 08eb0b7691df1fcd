//! The words of a report that depend on the kind of test. A Rust test and a Compose file have different settings, so they
//! get different advice.

use crate::scenario::kind::TestKind;

#[derive(Debug)]
pub(crate) struct Wording {
    pub(crate) check_line: &'static str,
    pub(crate) check_ports: &'static str,
    pub(crate) let_system_work: &'static str,
    pub(crate) set_duration: &'static str,
    pub(crate) use_datacenter: &'static str,
    pub(crate) use_ext4: &'static str,
    pub(crate) work_time: &'static str,
    pub(crate) no_calls: &'static str,
    pub(crate) member: &'static str,
    /// The subject of a sentence about the test's own decisions.
    pub(super) picks: &'static str,
    /// The same for the order of tasks, if users know of those.
    pub(super) task_order: Option<&'static str>,
    pub(super) layout: Layout,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Layout {
    /// The story names its nodes, and the last events follow it.
    Nodes,
    /// The story has only the first node, and the end of its output follows it.
    Output,
}

impl Wording {
    const RUST: Self = Self {
        check_line: "check that the line is complete",
        check_ports: "Check the ports, and that the servers start, or count the work with `mark_progress`",
        let_system_work: "say when it is ready with `Test::setup`, make the chaos last longer, or set fewer faults",
        set_duration: "`Chaos::for_secs`",
        use_datacenter: "`Chaos::datacenter()`",
        use_ext4: "call `Test::ext4_disks`",
        work_time: "`SimContext::chaos_time`",
        no_calls: "the test has no workload, and never calls `mark_progress`",
        member: "member",
        picks: "`Test::pick` or `Test::within`, in the test or its workload, adds to its minimum",
        task_order: Some("the order of ready tasks is changed by"),
        layout: Layout::Nodes,
    };
    const SERVICES: Self = Self {
        check_line: "check that the files and variables are those of the search",
        check_ports: "Check the ports, and that the servers start",
        let_system_work: "say when it is ready with a `healthcheck`, raise `x-samestep.duration`, let clients time out and \
            retry, or set fewer faults",
        set_duration: "`x-samestep.duration`",
        use_datacenter: "`faults: datacenter`",
        use_ext4: "set `disk: ext4`",
        work_time: "$SAMESTEP_FAULT_SECONDS",
        no_calls: "no client writes its calls to $SAMESTEP_HISTORY",
        member: "service",
        picks: "the test commands are chosen by",
        ..Self::RUST
    };

    pub(crate) const fn of(kind: TestKind) -> &'static Self {
        match kind {
            TestKind::Rust => &Self::RUST,
            TestKind::Services => &Self::SERVICES,
            TestKind::Lone { .. } => &Self { task_order: None, layout: Layout::Output, ..Self::SERVICES },
        }
    }
}
