//! The calls of a run to its supervisor: the facts that it takes from its search, and those that it passes on.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::process::{Process, Role, State};
use super::rules::Stage;
use super::violation::{LAST_OUTPUT, Status, quoted};
use super::{Inner, OnBranch, Reference, Supervisor, Uptimes, operator};
use crate::failure::Failure;
use crate::failure::known::Known;
use crate::kernel::NodeId;
use crate::kernel::fault_log::effects::Effect;
use crate::kernel::fault_log::incident::Happened;
use crate::scenario::cluster::{Cluster, MemberPlan};
use crate::scenario::kind::TestKind;
use crate::scenario::supervisor::evidence::{CommandSeen, Evidence};
use crate::scenario::supervisor::members::Members;
use crate::scenario::supervisor::summary::Summary;
use crate::scenario::supervisor::{Leeway, Profile, Supervise};
use crate::world::{SimWorld, WorldState};

impl Supervise for Supervisor {
    fn profile(&self) -> Profile {
        let Inner { settings, kind, .. } = &*self.0.borrow();
        let services = settings.services.iter().map(|policy| policy.name.clone());
        Profile {
            members: services.chain([settings.narrator.clone()]).collect(),
            movable: settings.movable.clone().unwrap_or_default(),
            disk_failures: settings.disk_failures.iter().map(|(failure, _)| *failure).collect(),
            kind: *kind,
            has_settings: !settings.values.is_empty(),
            branches_at_marks: matches!(kind, TestKind::Lone { .. }),
        }
    }

    fn set_length(&self, length: Option<Duration>) {
        self.0.borrow_mut().length = length;
    }

    fn set_branch(&self, branch: Box<dyn FnOnce() -> Option<Duration>>) {
        self.0.borrow_mut().branch = Some(OnBranch(branch));
    }

    fn start_faults(&self, world: &SimWorld, cluster: &Cluster, leeway: Leeway) -> bool {
        operator::start(world, cluster, self, leeway)
    }

    fn ends_early(&self) -> bool {
        self.0.borrow().rules.ends_early()
    }

    fn attach(&self, core: &mut WorldState, members: &[MemberPlan], reference: Option<Arc<Reference>>) {
        let inner = &mut *self.0.borrow_mut();
        let node_of = |name: &str| {
            let found = (0..).map(NodeId).zip(members).find(|(_, member)| member.peer.name == name);
            found.expect("each service and the narrator must be members of the test").0
        };
        inner.nodes = inner.settings.services.iter().map(|policy| node_of(&policy.name)).collect();
        inner.narrator = Some(node_of(&inner.settings.narrator));
        inner.reference = reference;
        inner.members = Members::of(members);
        core.diagnostics.known = Known::new(&inner.settings.known);
        core.diagnostics.excerpter = inner.settings.excerpter;
        for text in &inner.settings.changes {
            core.kernel.incident(None, || Happened::Operated(text.clone()));
        }
    }

    fn summary(&self, core: &WorldState, has_other_checks: bool) -> Summary {
        let inner = self.0.borrow();
        let mut evidence = inner.evidence();
        evidence.delay_micros =
            matches!(inner.kind, TestKind::Lone { .. }).then_some(core.programs.sites.seen.delayed);
        evidence.branched_runs = core.programs.marks.has_branched.into();
        evidence.outage_millis =
            core.kernel.faults.longest_outage().as_millis().try_into().unwrap_or(u64::MAX);
        let values = &inner.settings.values;
        evidence.options.extend(values.iter().cloned());
        evidence.combinations.insert((0..values.len()).filter(|index| values[*index].1).collect());
        for process in &inner.rules.processes {
            for (index, version) in process.policy.upgrades.iter().enumerate() {
                let text = evidence.word(format!("upgrade {version}"), format!("the upgrade to {version}"));
                evidence.note_option(text, index < process.version);
            }
        }
        if has_other_checks && inner.final_uptimes.is_some() {
            let checker = inner.settings.checker.as_ref().map(|name| format!("the history (checker {name})"));
            let text = evidence.word(
                "other checks".to_owned(),
                checker.unwrap_or_else(|| "the test's own checks".to_owned()),
            );
            let has_failed = core.failures.iter().any(|it| matches!(it.failure, Failure::Check { .. }));
            evidence.checks.insert(text, usize::from(!has_failed));
        }
        for client in inner.with_role(Role::Client).filter(|it| has_result(it)) {
            let name = &client.policy.name;
            let text = evidence.word(format!("exit {name}"), format!("the exit code of {name}"));
            evidence.checks.insert(text, usize::from(client.has_succeeded));
        }
        let volumes =
            core.disks.contended_volumes().map(|node| core.nodes.get(node).name.trim_matches(['(', ')']));
        let volumes = volumes.map(|name| {
            (format!("volume {name}"), format!("the loss of some directory entries in {name}. {SHARED}"))
        });
        for (key, text) in inner.settings.untried.iter().cloned().chain(volumes) {
            let text = evidence.word(key, text);
            evidence.untried.insert(text);
        }
        let uptimes =
            inner.final_uptimes.clone().unwrap_or_else(|| inner.uptimes(core.kernel.now.since_start()));
        Summary {
            evidence,
            effects: inner.effects(core),
            reference: Arc::new(Reference { uptimes, outputs: inner.outputs.clone() }),
            clients_end: inner.clients_end(),
            passed_tests: inner
                .outputs
                .values()
                .map(|it| it.passed_tests)
                .max()
                .filter(|_| inner.kind != TestKind::Services),
            needs_reference: inner.needs_reference,
            members: inner.members.clone(),
            images: inner.settings.images.clone(),
        }
    }
}

impl Inner {
    pub(super) fn uptimes(&self, now: Duration) -> Uptimes {
        let servers =
            self.with_role(Role::Server).filter(|it| !it.has_succeeded && it.state == State::Running);
        servers.map(|it| (it.policy.name.clone(), now - it.started_at)).collect()
    }

    pub(super) fn warn_at_end(&self, core: &mut WorldState) {
        if self.clients_ended_within(2) {
            let mut nodes =
                self.rules.processes.iter().zip(&self.nodes).filter(|(it, _)| it.policy.role == Role::Client);
            let has_jumped = nodes.any(|(_, node)| core.kernel.faults.has_effect(*node, Effect::Clock));
            let text = if has_jumped { EARLY_END_BY_CLOCK } else { EARLY_END };
            core.diagnostics.warn(EARLY_END, text);
        }
        let began_at = self.faults.map_or(Duration::ZERO, |(began_at, _)| began_at);
        let is_early = |it: &&Process| it.last_end.as_ref().is_some_and(|end| end.at < began_at);
        for name in self.with_role(Role::Client).filter(is_early).map(|it| &it.policy.name) {
            let message = format!(
                "the client {name} meets no fault, because the start of the system waits for its end"
            );
            core.diagnostics.warn(&message, &message);
        }
        for process in self.rules.processes.iter().filter(|process| process.is_inferred_job()) {
            let name = &process.policy.name;
            let message = format!(
                "{name} exits with 0, and nothing connects to it, so it counts as a job. Declare it in `x-samestep` with \
                 `jobs: [{name}]`, or under `clients` if it must work while faults act. If it is a server, it has died{}",
                quoted(LAST_OUTPUT, process.last_words().as_deref())
            );
            core.diagnostics.warn(&format!("end of {name}"), &message);
        }
    }

    fn effects(&self, core: &WorldState) -> Vec<(String, Vec<(Effect, bool)>)> {
        let mut shown = Effect::OF_PRESETS.to_vec();
        shown.extend(self.settings.disk_failures.iter().map(|(failure, _)| failure.effect()));
        shown.extend(&self.settings.requested);
        let of_node =
            |node: &NodeId| shown.iter().map(|it| (*it, core.kernel.faults.has_effect(*node, *it))).collect();
        let names = self.settings.services.iter().map(|policy| policy.name.clone());
        names.zip(self.nodes.iter().map(of_node)).collect()
    }

    fn evidence(&self) -> Evidence {
        let command = |(name, is_driver): &(String, bool)| {
            let has_ended =
                self.with_role(Role::Command).filter(|it| has_result(it)).any(|it| it.policy.name == *name);
            let has_succeeded =
                self.with_role(Role::Command).any(|it| it.has_succeeded && it.policy.name == *name);
            (name.clone(), CommandSeen { is_driver: *is_driver, has_ended, has_succeeded })
        };
        let commands: BTreeMap<_, _> = self.settings.commands.iter().map(command).collect();
        // A server can still fail in the last stage, after the checks.
        let has_checked = self.rules.stage == Stage::Stability
            && self.with_role(Role::Client).all(|it| it.state == State::Ended)
            && self.with_role(Role::Command).all(|it| it.state != State::Running);
        Evidence {
            runs: 1,
            whole_runs: usize::from(has_checked || self.final_uptimes.is_some()),
            command_runs: commands.values().any(|it| it.has_succeeded).into(),
            commands,
            signalled: self.signalled.clone(),
            has_only_brief_clients: self.clients_ended_within(10),
            ..Evidence::default()
        }
    }

    fn clients_end(&self) -> Option<Duration> {
        let ends = self.with_role(Role::Client).map(|it| it.last_end.as_ref().map(|end| end.at));
        let last = ends.collect::<Option<Vec<_>>>()?.into_iter().max()?;
        Some(last.saturating_sub(self.faults?.0))
    }

    /// Whether all clients ended in the first of `parts` parts of the faults. They cannot notice later faults.
    fn clients_ended_within(&self, parts: u32) -> bool {
        let Some((began_at, duration)) = self.faults.filter(|_| self.settings.needs_lasting_client) else {
            return false;
        };
        let is_early =
            |it: &Process| it.last_end.as_ref().is_some_and(|end| end.at < began_at + duration / parts);
        self.with_role(Role::Client).all(is_early)
    }

    fn with_role(&self, role: Role) -> impl Iterator<Item = &Process> {
        self.rules.processes.iter().filter(move |process| process.policy.role == role)
    }
}

/// An exit that is not the program's own has checked nothing.
fn has_result(process: &Process) -> bool {
    process.last_end.as_ref().is_some_and(|end| !matches!(end.exit.status, Status::Broken(_)))
}

const SHARED: &str =
    "Several services change it, and a change by one makes the entries of the others durable";
const EARLY_END_BY_CLOCK: &str = "in some runs, the clients ended in the first half of the faults, after a fault had \
    moved their wall clock: let them work for $SAMESTEP_FAULT_SECONDS by a monotonic clock, such as /proc/uptime, which \
    bash's SECONDS is not";
const EARLY_END: &str = "in some runs, the clients ended in the first half of the faults: let them work for \
    $SAMESTEP_FAULT_SECONDS, or lower `x-samestep.duration`";
