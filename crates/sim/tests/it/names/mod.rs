//! Each public name in the documentation of moonpool-sim, with a test of its effect.

mod chaos;
mod events;
mod faults;
mod modules;
mod runner;
mod wire;
