//! Creates the state of a world, and registers it with its thread.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use super::registry;
use super::{Shared, SimWorld, WorldConfig, foreign_wakes};
use crate::failure::stuck::Activity;
use crate::kernel::task_waker::{WorldId, set_wake};

impl SimWorld {
    pub(crate) fn create(config: WorldConfig) -> Self {
        #[cfg(all(feature = "intercept", target_os = "linux"))]
        super::intercept::link();
        set_wake(registry::wake);
        samestep_oracle::set_clock(registry::time_of_current);
        let id = WorldId::next();
        let activity = Arc::new(Activity::new(config.seed));
        let core = RefCell::new(config.into_state());
        let shared = Rc::new(Shared {
            id,
            core,
            ready: RefCell::default(),
            foreign: foreign_wakes::listen(id),
            activity,
            is_judging: Cell::new(false),
        });
        registry::add(Rc::clone(&shared));
        Self { shared, is_first: true }
    }
}
