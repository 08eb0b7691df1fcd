//! The next steps that messages name. A Rust test and a Compose file have different settings for them.

#[derive(Clone, Copy, Debug)]
pub(crate) enum Advice {
    /// The setting that shows a path of the machine.
    Share,
    /// The same in a warning, which `samestep crash` prints too.
    ShareTarget,
    ProvideFile,
    FailOnUnsupported,
    AcceptCause,
    AllowRings,
}

impl Advice {
    pub(crate) const fn text(self, is_service: bool) -> &'static str {
        let (for_rust, for_compose) = match self {
            Self::Share => ("`Program::share`", "`x-samestep.share`"),
            Self::ShareTarget => ("`Program::share`", "`x-samestep.share`, or `--share` of `samestep crash`"),
            Self::ProvideFile => (
                "put it into the root directory, or use `Program::share`",
                "put it into the image or `volumes`, or use `x-samestep.share`",
            ),
            Self::FailOnUnsupported => ("; `Program::fail_on_unsupported` makes this a failure", ""),
            Self::AllowRings => {
                ("call `Program::io_uring`", "give the service `security_opt: [seccomp=unconfined]`")
            }
            Self::AcceptCause => (
                "If that is intended, run the program in samestep-sim, and accept this cause with `Test::known`",
                "If the service does this on purpose, add the cause to `x-samestep.known`",
            ),
        };
        if is_service { for_compose } else { for_rust }
    }
}
