//! The simulator's side of the code within the program under test: sites where it may misbehave (`buggify`), conditions
//! that must hold (`always`), events that should happen in some run (`sometimes`), and the state that it publishes.
//!
//! The macros are in provider-traits, and each is a [`Site`]. The linker collects all sites of the binary, so a site that no seed reaches is
//! reported. Each run has its own table of results per site. Outside of a run, the thread's own table is used.

mod buggify;
mod checks;
mod contracts;
pub(crate) mod current;
mod external;
mod features;
mod forward;
mod invariant;
mod progress;
mod record;
mod state;
mod tally;

pub use buggify::{BuggifySite, buggify_init, buggify_reset, buggify_sites};
pub use checks::CheckFailure;
pub use contracts::{ContractViolation, validate_assertion_contracts};
pub use external::setup_complete;
pub use invariant::{Invariant, InvariantCheck, InvariantView, invariant_fn};
pub use progress::mark_progress;
pub use record::{get_assertion_results, reset_assertion_results};
pub use state::StateRegistry;
pub use tally::AssertionStats;

pub(crate) use buggify::{Buggify, disable_buggify, listing as buggify_listing, setting};
pub(crate) use checks::Checks;
pub(crate) use contracts::{all_sometimes_reached, violations as contract_violations};
pub(crate) use current::{Scope, publish as publish_checks};
pub(crate) use external::portable::PortableChecks;
pub(crate) use external::{apply_message, decide_buggify};
pub(crate) use forward::{apply_check, forward_checks};
pub(crate) use invariant::{Invariants, JsonInvariant};
pub(crate) use samestep_provider_traits::assertions::{Site, SiteKind, sites};

#[cfg(test)]
mod tests;
