//! The one mask of this process. It needs no set-up, so no entry point can forget it.

use std::collections::VecDeque;
use std::env;
use std::path::Path;
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};

use crate::mask::Mask;
use crate::values::{Names, is_secret, names_of, names_user};
use crate::{dotenv, observed};

struct State {
    names: Names,
    /// The values that runs have shown, each with its name. The latest is last.
    observed: VecDeque<(String, String)>,
    /// Whether `names` is from [`declare`].
    is_declared: bool,
    /// Whether the variables must be read before the next use.
    is_stale: bool,
    /// The mask of all values, once a text has needed it.
    mask: Option<Arc<Mask>>,
}

/// Replaces the secrets of this process with the names of their variables. Unless a project has [declared](declare)
/// them, they are those of the [`variables`] in the current directory, and of the `.env` files below it.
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

/// Adds the secrets with which a program starts. `environment` has entries of the form `NAME=VALUE`.
pub fn observe_launch(arguments: &[String], environment: &[String]) {
    let names = observed::in_arguments(arguments).into_iter().chain(observed::in_environment(environment));
    state().observe(names);
}

/// Adds the secrets of a file that a program has opened, if it is a file of variables.
pub fn observe_file(path: &Path) {
    let names = observed::in_file(path);
    state().observe(names);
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
        let mut all = variables(Path::new("."));
        dotenv::add_nested(Path::new("."), &mut all);
        let names = names_of(&all);
        if names != state.names {
            state.names = names;
            state.mask = None;
        }
    }
    let State { names, observed, mask, .. } = state;
    // A later entry replaces the name of a value.
    let all = || observed.iter().cloned().chain(names.clone()).filter(|(value, name)| is_secret(name, value));
    Arc::clone(mask.get_or_insert_with(|| Arc::new(Mask::new(&all().collect()))))
}

impl State {
    fn observe(&mut self, names: impl IntoIterator<Item = (String, String)>) {
        for (value, name) in names.into_iter().filter(|(value, name)| is_secret(name, value)) {
            // The name of a user stays readable, also if it is that user's password.
            if self.names.get(&value).is_some_and(|known| names_user(known, &value)) {
                continue;
            }
            let known =
                self.observed.iter().position(|it| it.0 == value).and_then(|at| self.observed.remove(at));
            if known.is_none() {
                self.mask = None;
            }
            self.observed.push_back(known.unwrap_or((value, name)));
            if self.observed.len() > OBSERVED_MAX {
                self.observed.pop_front();
            }
        }
    }
}

fn state() -> MutexGuard<'static, State> {
    static STATE: LazyLock<Mutex<State>> = LazyLock::new(|| {
        let arguments: Vec<String> = env::args_os().map(|it| it.to_string_lossy().into_owned()).collect();
        let observed = observed::in_arguments(&arguments).into_iter().collect();
        Mutex::new(State { names: Names::new(), observed, is_declared: false, is_stale: true, mask: None })
    });
    STATE.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Each run can generate new tokens. The run of a report is repeated just before that report, so its values are recent.
const OBSERVED_MAX: usize = 1024;
