//! The committed text files of a project: `determinism.lock` and `determinism.seeds`.

mod lines;
pub(crate) mod lock;
pub(crate) mod lock_file;
pub(crate) mod seeds;
mod text;
mod update;
