//! Code of this crate that runs within the program under test: sites where it may misbehave (`buggify`), conditions
//! that must hold (`always`), events that should happen in some run (`sometimes`), and the state that it publishes.
//!
//! Each such line is a [`Site`]. The linker collects all sites of the binary, so a site that no seed reaches is
//! reported. Each run has its own table of results per site. Outside of a run, the thread's own table is used.

mod buggify;
mod checks;
mod contracts;
pub(crate) mod current;
mod external;
mod features;
mod forward;
mod invariant;
mod link;
mod macros;
mod progress;
mod site;
mod state;
mod tally;

pub use buggify::{BuggifySite, KnobValue, buggify, buggify_init, buggify_reset, buggify_sites, knob};
pub use checks::CheckFailure;
pub use contracts::{ContractViolation, validate_assertion_contracts};
pub use external::setup_complete;
pub use invariant::{Invariant, InvariantCheck, InvariantView, invariant_fn};
pub use macros::{
    Number, check, check_all, check_each, check_numeric, get_assertion_results, reset_assertion_results,
};
pub use progress::mark_progress;
pub use site::{Site, SiteKind, sites};
pub use state::StateRegistry;
pub use tally::AssertionStats;

pub(crate) use buggify::{Buggify, disable_buggify, listing as buggify_listing, setting};
pub(crate) use checks::Checks;
pub(crate) use contracts::{all_sometimes_reached, violations as contract_violations};
pub(crate) use current::{Scope, publish as publish_checks};
pub(crate) use external::apply_message;
pub(crate) use external::portable::PortableChecks;
pub(crate) use forward::{apply_check, forward_checks};
pub(crate) use invariant::{Invariants, JsonInvariant};

#[cfg(test)]
mod tests;
