//! Urbit's inter-process protocol, between a king and a serf. Needs the feature `ipc`.
//!
//! The king talks to the network and the user, and the serf runs the kernel. Each message is a noun, sent as a jam in a
//! frame ([`newt`]). There are two versions:
//!
//! - Protocol 1 (Vere 3.x, [`serf`]): the king owns the log and sends commands. The serf sends one reply per
//!   command, in order. Between replies, it can send texts to print (slogs). [`SerfMachine`] drives a serf as
//!   a [`Machine`](crate::Machine). [`serve`] implements a serf, for a king to drive.
//! - Protocol 2 (Vere 4.x, [`mars`]): the process that runs the kernel also owns the log, so there is no
//!   replay command. This crate only encodes and decodes the messages.
//!
//! Only frames may be written to the pipes between the processes. Other text goes to standard error.

pub(crate) mod cleanup;
mod client;
pub mod mars;
mod message;
pub mod newt;
mod running;
pub mod serf;
mod server;
mod stderr;

pub use client::{ClientError, SerfMachine, SerfProcess, Slog};
pub use message::MessageError;
pub use server::{Kernel, SerfHost, ServeError, serve};
