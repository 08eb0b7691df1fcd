//! Passes checks to the search, which branches from rare ones and injects faults where they hold.

use xxhash_rust::xxh3::xxh3_64;

use crate::assertions::Site;
use crate::random::stream::combine;
use crate::world::registry::current;
use crate::world::try_enter;

/// Records that the run reached the check with these `values`.
pub(super) fn reached(site: &Site, values: &[i64]) {
    let feature = feature(site, values);
    current().and_then(|world| {
        try_enter(world, |core| core.kernel.coverage.reach(feature, core.kernel.choices.made()))
    });
}

/// Records that a `sometimes` check passed with these `values`, for the `count`-th time in this run.
pub(super) fn passed(site: &Site, values: &[i64], count: u64) {
    let Some(world) = current() else { return };
    let feature = feature(site, values);
    try_enter(world, |core| {
        // A step that happens twice or four times in one run is rarer than one that happens once.
        if count.is_power_of_two() && count <= REPEATS_MAX {
            core.kernel.coverage.reach(combine(feature, count), core.kernel.choices.made());
        }
        core.kernel.check_holds(feature);
    });
}

/// Uses the name and not the line, so that replay lines survive edits of the file.
fn feature(site: &Site, values: &[i64]) -> u64 {
    values.iter().fold(xxh3_64(site.name().as_bytes()), |hash, value| combine(hash, value.cast_unsigned()))
}

const REPEATS_MAX: u64 = 8;
