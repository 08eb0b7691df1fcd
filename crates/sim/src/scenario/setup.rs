//! The clients that prepare a system, and the others, which wait until it is ready.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use samestep_provider_traits::workload::{Role, Shutdown};

use crate::scenario::cluster::MemberPlan;
use crate::world::enter;

/// Makes all clients wait for the members at the indices `setups`. Returns the signal that these have ended, or `None`
/// if there are none.
pub(crate) fn run_first(members: &mut [MemberPlan], setups: &BTreeSet<usize>) -> Option<Shutdown> {
    if setups.is_empty() {
        return None;
    }
    let ready = Shutdown::new();
    let unfinished = Rc::new(RefCell::new(setups.clone()));
    for (index, member) in members.iter_mut().enumerate() {
        let (body, ready) = (Rc::clone(&member.body), ready.clone());
        if setups.contains(&index) {
            let unfinished = Rc::clone(&unfinished);
            let after_setup = member.after_setup.take();
            member.body = Rc::new(move |context| {
                let after_setup = after_setup.clone();
                let (body, ready, unfinished) = (Rc::clone(&body), ready.clone(), Rc::clone(&unfinished));
                Box::pin(async move {
                    let world = context.providers().boot_id.world;
                    body(context.clone()).await?;
                    unfinished.borrow_mut().remove(&index);
                    if unfinished.borrow().is_empty() {
                        enter(world, |core| core.kernel.progress.end_setup());
                        ready.request();
                    }
                    let Some(after_setup) = after_setup else { return Ok(()) };
                    ready.requested().await;
                    after_setup(context).await
                })
            });
        } else if member.peer.role == Role::Client {
            member.body = Rc::new(move |context| {
                let (body, ready) = (Rc::clone(&body), ready.requested());
                Box::pin(async move {
                    ready.await;
                    body(context).await
                })
            });
        }
    }
    Some(ready)
}
