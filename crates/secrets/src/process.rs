//! The one mask of this process. It needs no set-up, so no entry point can forget it.

use std::env;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::dotenv;
use crate::mask::Mask;
use crate::values::{Names, names_of};

struct State {
    names: Names,
    /// Whether `names` is from [`declare`].
    is_declared: bool,
    /// Whether the variables must be read before the next use.
    is_stale: bool,
    /// The mask of `names`, once a text has needed it.
    mask: Option<Arc<Mask>>,
}

/// Replaces the secrets of this process with the names of their variables. Unless a project has [declared](declare)
/// them, they are those of the [`variables`] in the current directory.
pub fn mask(text: &str) -> String {
    current().apply(text)
}

/// Adds the secrets of a project. From the first call on, only declared values are masked, because a project knows
/// which values its reports need. A value keeps its first name.
pub fn declare(names: &Names) {
    let state = &mut *state();
    if !std::mem::replace(&mut state.is_declared, true) {
        state.names.clear();
        state.mask = None;
    }
    for (value, name) in names {
        if !state.names.contains_key(value) {
            state.names.insert(value.clone(), name.clone());
            state.mask = None;
        }
    }
}

/// Lets the next use of the mask read the variables again. A test can set some before its search.
pub fn refresh() {
    state().is_stale = true;
}

/// The names and values of the environment, followed by those of the `.env` files that a program in `directory` may load.
pub fn variables(directory: &Path) -> Vec<(String, String)> {
    let mut all: Vec<(String, String)> = env::vars_os()
        .map(|(name, value)| (name.to_string_lossy().into(), value.to_string_lossy().into()))
        .collect();
    // The first name of a value must not depend on the order of the environment.
    all.sort_unstable();
    dotenv::add_all(directory, &mut all);
    all
}

pub(crate) fn current() -> Arc<Mask> {
    let state = &mut *state();
    if std::mem::take(&mut state.is_stale) && !state.is_declared {
        let names = names_of(&variables(Path::new(".")));
        if names != state.names {
            state.names = names;
            state.mask = None;
        }
    }
    Arc::clone(state.mask.get_or_insert_with(|| Arc::new(Mask::new(&state.names))))
}

fn state() -> MutexGuard<'static, State> {
    static STATE: Mutex<State> =
        Mutex::new(State { names: Names::new(), is_declared: false, is_stale: true, mask: None });
    STATE.lock().unwrap_or_else(PoisonError::into_inner)
}
