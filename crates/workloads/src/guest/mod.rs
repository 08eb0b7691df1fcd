//! Blocking adapters, which run as programs. The driver and its recording stay in the test's process.

mod pool;
mod program;
mod remote;
mod store;

use std::rc::Rc;

use samestep_guest::{Program, RunError};

use self::program::ADAPTER_ERROR_CODE;
pub(crate) use self::remote::Remote;
pub(crate) use self::store::Store;

/// Changes the settings of a program.
pub(crate) type Configure = Rc<dyn Fn(Program) -> Program>;

/// The adapter's error, if the program has ended with one.
fn adapter_error(error: &RunError) -> Option<&str> {
    match error {
        RunError::Exited { code: ADAPTER_ERROR_CODE, errors } => {
            Some(errors.lines().last().unwrap_or_default().trim())
        }
        _ => None,
    }
}
