//! Runs the command `samestep` on small projects, most of which consist of shell scripts.

mod assertions;
mod exits;
mod failures;
mod golden;
mod images;
mod project;
mod services;
mod templates;
mod volumes;
