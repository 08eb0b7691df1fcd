//! The next steps that reports name. A Rust test and a Compose file have different settings for them.

#[derive(Clone, Copy, Debug)]
pub(crate) enum Advice {
    CheckLine,
    CheckPorts,
    LetSystemWork,
    SetDuration,
    UseDatacenter,
    UseExt4,
    /// The subject of a sentence about the test's own decisions.
    Picks,
}

impl Advice {
    pub(crate) const fn text(self, is_compose: bool) -> &'static str {
        let (for_rust, for_compose) = match self {
            Self::CheckLine => (
                "check that the line is complete",
                "check that the files and variables are those of the search",
            ),
            Self::CheckPorts => (
                "Check the ports, and that the servers start, or count the work with `mark_progress`",
                "Check the ports, and that the servers start",
            ),
            Self::LetSystemWork => (
                "say when it is ready with `Test::setup`, make the chaos last longer, or set fewer faults",
                "say when it is ready with a `healthcheck`, raise `x-samestep.duration`, let clients time out and \
                 retry, or set fewer faults",
            ),
            Self::SetDuration => ("`Chaos::for_secs`", "`x-samestep.duration`"),
            Self::UseDatacenter => ("`Chaos::datacenter()`", "`faults: datacenter`"),
            Self::UseExt4 => ("call `Test::ext4_disks`", "set `disk: ext4`"),
            Self::Picks => (
                "`Test::pick` or `Test::within`, in the test or its workload, adds to its minimum",
                "the test commands are chosen by",
            ),
        };
        if is_compose { for_compose } else { for_rust }
    }
}
