//! The shipped server as an executable, on one machine and on three.
//!
//! Each run has the faults of [`Chaos::datacenter`]. Some have slow links, and most have [small disks](Disks). An
//! [operator](operator) works on the machines meanwhile, and on a spare one. The [ledger](ledger) checks each delivered
//! event. After the faults, each node must deliver all confirmed events.
//!
//! `SIM_CPU_TIME=600` searches for ten minutes.

mod archive;
mod clients;
mod faults;
mod http;
mod ledger;
mod machine;
mod operator;

use std::cell::{Cell, RefCell};
use std::error::Error;
use std::fs;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use samestep_sim::{Chaos, Check, SimContext, Test};

use archive::Archive;
use ledger::{Ledger, PRODUCERS};
use machine::Machine;
use operator::{Action, Operator};

#[test]
fn one_node_loses_nothing_under_faults() {
    search(1, 8);
}

#[test]
fn three_nodes_lose_nothing_under_faults() {
    search(3, 3);
}

/// Without other faults, so that each procedure is certain to run.
#[test]
fn each_procedure_of_the_operator_loses_nothing() {
    programs_support::require_guests!();
    let (_directory, secret) = secret();
    for (size, is_cluster) in [(1, false), (3, true)] {
        let check = Check::new().seeds(1).ignore_environment().without_regressions();
        let report = check.check_every(0).without_process().shrink_runs_max(0).report(|test| {
            let agenda = Action::possible(size).to_vec();
            let plan = Plan {
                size,
                is_cluster,
                is_grown: false,
                has_large_events: false,
                disks: Disks::Roomy,
                agenda,
            };
            define(test, plan, secret.clone());
            test.liveness_limit(Duration::from_secs(600));
        });
        assert!(report.is_ok(), "{}", report.text());
    }
}

/// The choices of one run.
struct Plan {
    /// Number of machines.
    size: usize,
    /// If not, the outbox is embedded in the server.
    is_cluster: bool,
    /// Whether the cluster starts with one founder.
    is_grown: bool,
    has_large_events: bool,
    disks: Disks,
    /// The operator skips the actions that would begin after the faults.
    agenda: Vec<Action>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Disks {
    Roomy,
    /// Each outbox has the space that `serve --help` asks for, and its backlog is often full. No write may fail.
    Documented,
    /// Other programs fill them for some seconds.
    Full,
}

/// The state that the members of a run share. No fault affects it.
struct Shared {
    plan: Plan,
    /// A file of the host, with the cluster's secret. That is also the token of the administrator.
    secret: PathBuf,
    /// The last one is the spare.
    machines: Vec<RefCell<Machine>>,
    /// The id and the directory of a node of an earlier cluster.
    old_node: RefCell<Option<(u64, Archive)>>,
    /// Whether the clients pause.
    is_quiet: Cell<bool>,
    ledger: RefCell<Ledger>,
    is_set_up: Cell<bool>,
    is_operator_done: Cell<bool>,
    producers_left: Cell<usize>,
}

impl Shared {
    fn host(&self, machine: usize) -> String {
        if machine == self.plan.size { SPARE.into() } else { format!("outbox-{machine}") }
    }

    /// An item of a list of members.
    fn member(&self, id: u64, machine: usize) -> String {
        format!("{id}={}:7000", self.host(machine))
    }

    /// The index in `machines` of the node with `name`.
    fn machine_of(&self, name: &str) -> Option<usize> {
        (0..self.machines.len()).find(|machine| self.host(*machine) == name)
    }
}

type Outcome<T = ()> = Result<T, Box<dyn Error>>;

fn search(size: usize, seeds: usize) {
    programs_support::require_guests!();
    let (_directory, secret) = secret();
    let report = Check::new().seeds(seeds).without_regressions().stop_at_first_failure().report(|test| {
        let actions = test.some_of(Action::possible(size));
        let agenda = (0..12).map(|_| actions[usize::try_from(test.pick(1 << 16)).unwrap() % actions.len()]);
        let (agenda, has_slow_links) = (agenda.collect(), size > 1 && test.pick(4) == 3);
        let plan = Plan {
            size,
            is_cluster: size > 1 || test.pick(3) == 2,
            is_grown: size > 1 && test.pick(2) == 1,
            has_large_events: has_slow_links || test.pick(4) == 3,
            disks: [Disks::Roomy, Disks::Documented, Disks::Documented, Disks::Full]
                [usize::try_from(test.pick(4)).unwrap()],
            agenda,
        };
        let shared = define(test, plan, secret.clone());
        test.chaos(Chaos::datacenter().for_secs(CHAOS_SECONDS));
        if has_slow_links {
            test.inject("slow links", faults::slow_links);
        }
        match shared.plan.disks {
            Disks::Roomy => {}
            Disks::Documented => {
                test.inject("small disks", |faults| faults::documented_disks(faults, shared));
            }
            Disks::Full => test.inject("full disks", |faults| faults::full_disks(faults, shared)),
        }
    });
    assert!(report.is_ok(), "{}", report.text());
    eprintln!("{}", report.text());
    for (name, count) in report.assertions() {
        eprintln!("{:6} times: {name}", count.successes);
    }
}

fn define(test: &mut Test, plan: Plan, secret: PathBuf) -> Rc<Shared> {
    let size = plan.size;
    let shared = Rc::new(Shared {
        machines: (0..=size).map(|number| RefCell::new(Machine::new(number, &plan))).collect(),
        plan,
        secret,
        old_node: RefCell::default(),
        is_quiet: Cell::new(false),
        ledger: RefCell::default(),
        is_set_up: Cell::new(false),
        is_operator_done: Cell::new(false),
        producers_left: Cell::new(PRODUCERS),
    });
    // A range gives a single machine a number too.
    test.node("outbox", size..=size, member(&shared, machine::supervise));
    if size > 1 {
        test.node(SPARE, 1, member(&shared, machine::supervise));
    }
    test.setup("founder", member(&shared, |node, shared| Operator::new(node, shared).set_up()));
    test.client("operator", member(&shared, |node, shared| Operator::new(node, shared).work()));
    test.clients("producer", PRODUCERS, member(&shared, clients::produce));
    test.clients("consumer", size, member(&shared, clients::consume));
    test.liveness_limit(Duration::from_secs(180));
    shared
}

fn member<R>(shared: &Rc<Shared>, run: fn(SimContext, Rc<Shared>) -> R) -> impl Fn(SimContext) -> R + use<R> {
    let shared = Rc::clone(shared);
    move |node| run(node, Rc::clone(&shared))
}

fn secret() -> (tempfile::TempDir, PathBuf) {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("secret");
    fs::write(&file, SECRET).unwrap();
    (directory, file)
}

async fn wait_until(node: &SimContext, mut condition: impl FnMut() -> bool) {
    while !condition() {
        node.sleep(Duration::from_millis(50)).await;
    }
}

/// Sleeps for a random time below `millis_max`.
async fn pause(node: &SimContext, millis_max: u64) {
    use samestep_provider_traits::RandomProvider;
    node.sleep(Duration::from_millis(node.random().random_range(1..millis_max))).await;
}

const SECRET: &str = "sixteen-or-more-bytes";
const SPARE: &str = "spare";
const CHAOS_SECONDS: u64 = 30;
