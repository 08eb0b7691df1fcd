//! Placeholders on systems without io_uring, so that the lanes are listed and counted as skipped.

use samestep_lanes_scenario::Scenario;
use samestep_replay_traits::{LaneContext, LaneError, Transcript};

pub(crate) const ECHO: Scenario = Scenario { name: "uring/echo", about: ABOUT, run: skip };
pub(crate) const WAL_ASYNC: Scenario = Scenario { name: "uring/wal-face", about: ABOUT, run: skip };

fn skip(_: &LaneContext, _: &mut Transcript) -> Result<(), LaneError> {
    Err(LaneError::skipped("io_uring needs Linux"))
}

const ABOUT: &str = "runs on io_uring with the same transcript as elsewhere";
