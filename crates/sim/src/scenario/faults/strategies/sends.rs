//! Connections that are reset, or stall, at a send, while all servers live on.
//!
//! A request is in flight for a millisecond, so a fault at a random time seldom loses a reply or cuts one in half.

use std::time::Duration;

use crate::net::SendFaults;
use crate::scenario::faults::driver::{Driver, Site};

#[derive(Debug)]
pub(crate) struct Sends {
    /// `None` if connections are reset instead.
    pub(crate) stall_max: Option<Duration>,
}

impl Sends {
    pub(super) async fn run(&self, driver: &Driver) -> Option<()> {
        let mean = MEANS[driver.decider(Site::Schedule).seeded_index(MEANS.len())?];
        driver.with_state(|core| {
            core.network.send_faults =
                Some(SendFaults::new(core.kernel.now, driver.duration, mean, self.stall_max).into());
        })?;
        // If shrinking removes a fault, the later sections keep theirs.
        for section in 1..=SECTIONS {
            driver.begin_section(section.into())?;
            driver.sleep_until(driver.duration / SECTIONS * section).await?;
        }
        Some(())
    }
}

/// The mean numbers of faults in a run.
const MEANS: [u32; 3] = [4, 10, 16];
const SECTIONS: u32 = 16;
