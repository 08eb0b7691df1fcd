//! Placeholders in builds with a sanitizer. Both a sanitizer and samestep-guest replace `malloc`.

use samestep_lanes_scenario::{Random, Scenario};
use samestep_replay_traits::{LaneContext, LaneError, Transcript};

pub(crate) const RING: Random = Random(Scenario { name: "guest/ring", about: ABOUT, run: skip });
pub(crate) const RING_FULL: Random = Random(Scenario { name: "guest/ring-full", about: ABOUT, run: skip });
pub(crate) const SHOP: Random = Random(Scenario { name: "guest/shop", about: ABOUT, run: skip });
pub(crate) const SHOP_FULL: Random = Random(Scenario { name: "guest/shop-full", about: ABOUT, run: skip });

fn skip(_: &LaneContext, _: &mut Transcript) -> Result<(), LaneError> {
    Err(LaneError::skipped("programs on simulated nodes cannot run under a sanitizer"))
}

const ABOUT: &str = "an ordinary program on a simulated node";
