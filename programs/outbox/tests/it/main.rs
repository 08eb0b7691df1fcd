//! The outbox with all its features: as real processes, in a browser, and on simulated nodes.

mod admin;
mod availability;
mod batches;
mod client;
mod cluster;
mod connections;
mod disk;
mod founding;
mod handover;
mod http;
mod identity;
mod kills;
mod log_store;
mod multilog_store;
mod power;
mod procedures;
mod reach;
mod restarts;
mod restore;
mod rollback;
mod server;
mod signals;
mod simulation;
mod site;
mod uploads;
