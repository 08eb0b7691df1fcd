//! The workload of all embedded stores: threads increment counters in durable transactions, and read them.
//!
//! The program prints each value that it has committed or read. At its next start, it gets these values as arguments.

mod fjall;
pub(crate) mod program;

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use samestep_guest::Program;
use samestep_provider_traits::TimeProvider;
use samestep_sim::{SimContext, Test};

pub(crate) use self::fjall::{Fjall2, Fjall3};
use self::program::{Observed, Store};
use crate::Fallible;
use crate::run::{CHAOS_TIME, RECOVERY_TIME_MAX, Run};

pub(crate) fn define<S: Store>(test: &mut Test, run: Run) {
    run.add_faults(test, CHAOS_TIME);
    let workload =
        Rc::new(Workload { run: run.clone(), observed: RefCell::default(), is_counting: Cell::new(false) });
    let shared = Rc::clone(&workload);
    test.node("store", 1, move |node| Rc::clone(&shared).boot::<S>(node));
    let shared = Rc::clone(&workload);
    run.add_setup(test, move |node| Rc::clone(&shared).next_commit(node));
    let shared = Rc::clone(&workload);
    test.client("timer", move |node| Rc::clone(&shared).count_commits(node));
    test.finally("final commit", move |node| async move {
        let commit = node.time().timeout(RECOVERY_TIME_MAX, workload.next_commit(node.clone()));
        commit
            .await
            .map_err(|_| format!("the store commits nothing for {RECOVERY_TIME_MAX:?} without faults"))?
    });
}

struct Workload {
    run: Run,
    observed: RefCell<Observed>,
    /// Whether commits count as work under faults.
    is_counting: Cell<bool>,
}

impl Workload {
    async fn boot<S: Store>(self: Rc<Self>, node: SimContext) -> Fallible {
        self.run.record_seed();
        let program = Program::new(program::main::<S>).args(self.observed.borrow().to_lines());
        let program = program.on_line(move |line| self.observe(line));
        Ok(program.stop_when(node.shutdown().requested()).run(node.providers()).await?)
    }

    fn observe(&self, line: &str) {
        self.observed.borrow_mut().add_line(line);
        if self.is_counting.get() && line.starts_with(program::COMMITTED) {
            self.run.count_confirmed();
        }
    }

    async fn count_commits(self: Rc<Self>, node: SimContext) -> Fallible {
        self.is_counting.set(true);
        node.sleep(CHAOS_TIME).await;
        self.is_counting.set(false);
        Ok(())
    }

    /// Waits until the store commits. Its program has then checked the recovered counters.
    async fn next_commit(self: Rc<Self>, node: SimContext) -> Fallible {
        let before = self.observed.borrow().transactions();
        while self.observed.borrow().transactions() == before {
            node.sleep(POLL_PAUSE).await;
        }
        Ok(())
    }
}

const POLL_PAUSE: Duration = Duration::from_millis(25);
