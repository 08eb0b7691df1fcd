//! Shared code of the services. It uses only the standard library.

mod journal;
mod lines;

use std::error::Error;
use std::fs::File;
use std::{io, process};

pub use journal::Journal;
pub use lines::serve_lines;

/// The result of an operation whose errors end the service.
pub type Fallible<T = ()> = Result<T, Box<dyn Error>>;

/// Makes the entries of a directory durable.
pub fn sync_directory(path: &str) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// Ends the process on a storage error, after which the state on disk is unknown. A panic would end only one thread.
pub fn or_exit<T>(result: Result<T, impl Into<Box<dyn Error>>>) -> T {
    result.unwrap_or_else(|error| {
        eprintln!("storage failed: {}", error.into());
        process::exit(1)
    })
}
