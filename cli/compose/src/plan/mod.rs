//! The containers of a project, with everything about them that is equal in all runs.

mod container;
mod images;
mod installed;
mod lone;
mod problems;
mod root;
mod scratch;
mod templates;
mod upgrades;
mod variants;
mod volumes;

use std::collections::BTreeMap;
use std::error::Error;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use samestep_sim::command::{DiskFailure, Effect, HealthCheck, Policy, Restart, Role};

use crate::file::{
    self, Condition, File, Preset, Ready, Refusal, Selection, Service, Settings, Source, Varied,
};
use crate::image::Image;
pub(crate) use container::{ContainerPlan, Health, User};
pub use lone::LoneCommand;
use problems::Problems;
use scratch::Scratch;
pub(crate) use templates::{Command, Kind};
pub(crate) use variants::Variants;

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

#[derive(Debug)]
pub(crate) struct Plan {
    pub(crate) name: String,
    pub(crate) containers: Vec<ContainerPlan>,
    /// The commands of each test template.
    pub(crate) templates: Vec<Vec<Command>>,
    pub(crate) settings: Settings,
    /// The variables that the file uses. An unset one is `None`.
    pub(crate) variables: BTreeMap<String, Option<String>>,
    /// See [`File::varied`] and [`File::pinned`].
    pub(crate) varied: Vec<Varied>,
    pub(crate) pinned: Vec<String>,
    /// A sentence for each varied variable that does not have its default.
    pub(crate) changes: Vec<String>,
    /// Each value of those variables in words, with whether this plan has it.
    pub(crate) values: Vec<(String, bool)>,
    /// An address that no container has.
    pub(crate) free_address: Ipv4Addr,
    /// The names of the disks that several containers share.
    pub(crate) volumes: Vec<String>,
    /// Set for a [`LoneCommand`].
    pub(crate) delay_max: Option<Duration>,
    /// See [`LoneCommand::hard_links`].
    pub(crate) hard_links: Arc<[Vec<PathBuf>]>,
    _scratch: Scratch,
}

/// An error in the service or the key at a location.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Located(String, #[source] Box<dyn Error + Send + Sync>);

/// Loads the plans of one project.
struct Loader<'a> {
    /// Must be complete.
    selection: &'a Selection,
    variables: &'a BTreeMap<String, String>,
    hidden: &'a [PathBuf],
    print: &'a mut dyn FnMut(&str),
    images: images::Cache,
}

impl Loader<'_> {
    /// See [`file::load`] for `choice`.
    fn load(&mut self, choice: &[usize]) -> Result<Plan> {
        let mut problems = Problems::default();
        let file = match file::load(self.selection, self.variables, choice) {
            Ok(file) => file,
            Err(Refusal { errors, rest }) => {
                for error in &errors {
                    problems.add(error);
                }
                let Some(rest) = rest else { return Err(problems.into()) };
                *rest
            }
        };
        warnings(&file).for_each(|warning| (self.print)(&format!("warning: {warning}")));
        let later_files = later_versions(&file);
        images::find_all(&file, &later_files, self.variables, &self.images, &mut problems);
        problems.check()?;
        samestep_guest::check_support()?;

        let mut scratch = Scratch::default();
        let (containers, volumes) = self.containers(&file, &mut scratch)?;
        let upgrades: Vec<_> =
            later_files.iter().map(|it| self.containers(it, &mut scratch)).collect::<Result<_>>()?;
        let drawn_count = containers.iter().filter(|it| it.service.address.is_none()).count();
        samestep_secrets::declare(&file.outside_values);
        let free_address = free_addresses(&file).nth(drawn_count).expect(ENOUGH_ADDRESSES);
        let mut plan = Plan {
            templates: problems.recover(templates::find(&containers)).unwrap_or_default(),
            free_address,
            name: file.name,
            containers,
            settings: file.settings,
            variables: file.variables,
            changes: variants::changes(&file.varied, choice),
            values: variants::values(&file.varied, choice),
            varied: file.varied,
            pinned: file.pinned,
            volumes,
            delay_max: None,
            hard_links: Arc::default(),
            _scratch: scratch,
        };
        for index in 0..plan.containers.len() {
            plan.containers[index].role = plan.role_of(index);
            problems.recover(plan.check_health_condition(&plan.containers[index]));
            problems.recover(plan.check_upgrade(&plan.containers[index]));
        }
        problems.recover(plan.check_disk_failures());
        problems.recover(plan.check_survival());
        problems.check()?;
        for (version, (next, _)) in (1..).zip(upgrades) {
            let pairs = plan.containers.iter_mut().zip(next);
            pairs
                .filter(|(it, _)| version < it.service.versions.len())
                .for_each(|(it, next)| it.add_upgrade(next));
        }
        plan.delay_clients();
        Ok(plan)
    }

    /// The containers without their roles, and the names of their shared disks.
    fn containers(
        &mut self,
        file: &File,
        scratch: &mut Scratch,
    ) -> Result<(Vec<ContainerPlan>, Vec<String>)> {
        let images = images::load_all(file, self.variables, &mut self.images, self.print)?;
        let mut addresses = free_addresses(file);
        let mut containers =
            containers(file, &images, self.variables, &mut || addresses.next().expect(ENOUGH_ADDRESSES))?;
        let results = RESULTS.map(|name| file.directory.join(name));
        let volumes = volumes::mount_all(&mut containers, &[self.hidden, &results].concat(), scratch)?;
        Ok((containers, volumes))
    }
}

impl Plan {
    /// The duration of fault injection.
    pub(crate) fn duration(&self) -> Duration {
        self.settings.duration.unwrap_or(DURATION)
    }

    /// The limit for the start, and for the end after the faults.
    pub(crate) fn timeout(&self) -> Duration {
        self.settings.timeout.unwrap_or(TIMEOUT)
    }

    pub(crate) fn ready(&self) -> Ready {
        self.settings.ready.unwrap_or(if self.templates.is_empty() {
            Ready::Healthy
        } else {
            Ready::SetupComplete
        })
    }

    /// The conditions under which other services depend on that of `container`.
    pub(crate) fn conditions_on(&self, container: &ContainerPlan) -> Vec<Condition> {
        self.containers
            .iter()
            .filter_map(|other| other.service.depends_on.get(&container.service.name).copied())
            .collect()
    }

    /// Whether the faults are meant to hit servers while clients work.
    pub(crate) fn needs_lasting_client(&self) -> bool {
        let has = |role| self.with_role(role).next().is_some();
        has(Role::Client)
            && has(Role::Server)
            && self.templates.is_empty()
            && (self.settings.faults.preset != Preset::None || self.has_requested_faults())
    }

    /// Whether the file asks for a fault with `with`, or for an upgrade.
    pub(crate) fn has_requested_faults(&self) -> bool {
        !self.settings.faults.with.is_empty()
            || !self.settings.faults.requested.is_empty()
            || self.containers.iter().any(|it| !it.upgrades.is_empty())
    }

    /// The settings of a container that its supervisor needs.
    pub(crate) fn policy(&self, container: &ContainerPlan) -> Policy {
        let ContainerPlan { name, role, service, health, .. } = container;
        let restart = match (role, service.restart) {
            (Role::Client, _) => Restart::No,
            // A job repeats only if the file lists it. Others wait for the end of this one.
            (Role::Job, Restart::Always) if !self.settings.jobs.contains(&service.name) => Restart::OnFailure,
            (_, restart) => restart,
        };
        let origin =
            if service.healthcheck.test.is_some() { HealthCheck::Own } else { HealthCheck::Inherited };
        Policy {
            name: name.clone(),
            role: *role,
            restart,
            retries: service.retries,
            health_check: health.as_ref().map(|_| origin),
            is_awaited: self.conditions_on(container).contains(&Condition::Completed),
            upgrades: service.versions.iter().skip(1).map(ToString::to_string).collect(),
        }
    }

    /// The indices of the servers whose disk can have this failure. Test commands would fail with their host's disk.
    pub(crate) fn victims_of(&self, failure: DiskFailure) -> Vec<usize> {
        let is_victim = |index: &usize| {
            let container = &self.containers[*index];
            container.role == Role::Server
                && !self.settings.faults.spare.contains(&container.service.name)
                && self.templates.iter().flatten().all(|command| command.container != *index)
                && (!needs_replica(failure) || self.cluster_size(container) > 1)
        };
        (0..self.containers.len()).filter(is_victim).collect()
    }

    fn cluster_size(&self, container: &ContainerPlan) -> usize {
        self.containers.iter().filter(|other| container.is_sibling_of(other)).count()
    }

    /// The number of dead servers that the cluster of `container` is declared to survive.
    pub(crate) fn survives(&self, container: &ContainerPlan) -> usize {
        let count = self.settings.faults.survives;
        if container.role == Role::Server && self.cluster_size(container) > count { count } else { 0 }
    }

    /// The names of the servers that can get a new address. `None` if the file does not ask for that.
    pub(crate) fn movable(&self) -> Option<Vec<String>> {
        let faults = &self.settings.faults;
        let movable = self.containers.iter().filter(|it| {
            it.role == Role::Server
                && it.service.address.is_none()
                && !faults.spare.contains(&it.service.name)
        });
        faults.requested.contains(&Effect::NewAddress).then(|| movable.map(|it| it.name.clone()).collect())
    }

    /// The images of all versions, by their names.
    pub(crate) fn images(&self) -> impl Iterator<Item = (&String, &Image)> {
        let versions = self.containers.iter().flat_map(|first| [first].into_iter().chain(&first.upgrades));
        versions.filter_map(|it| it.service.image.as_ref().zip(it.root.image.as_ref()))
    }

    /// The name of a test command in messages.
    pub(crate) fn name_of(&self, command: &Command) -> String {
        format!("{} in {}", command.name, self.containers[command.container].name)
    }

    pub(crate) fn overview(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for (role, label) in [
            (Role::Server, "servers"),
            (Role::Client, "clients"),
            (Role::TemplateHost, "clients with templates"),
            (Role::Job, "jobs"),
        ] {
            let names: Vec<&str> = self.with_role(role).map(|it| it.name.as_str()).collect();
            lines.extend((!names.is_empty()).then(|| format!("{label}: {}", names.join(", "))));
        }
        for Varied { name, written: values, .. } in &self.varied {
            lines.push(format!("varied: {name} is one of {}", values.join(", ")));
        }
        let upgraded = self.containers.iter().filter(|it| !it.upgrades.is_empty());
        let names: Vec<&str> = upgraded.map(|it| it.name.as_str()).collect();
        lines.extend((!names.is_empty()).then(|| format!("upgraded: {}", names.join(", "))));
        if self.with_role(Role::Server).next().is_none() && self.settings.faults.preset != Preset::None {
            lines.push("warning: no service is a server, so nothing crashes. Each service that is no client and no job is a server, and `x-samestep.clients` may be empty".to_owned());
        }
        lines
    }

    fn with_role(&self, role: Role) -> impl Iterator<Item = &ContainerPlan> {
        self.containers.iter().filter(move |container| container.role == role)
    }

    fn role_of(&self, index: usize) -> Role {
        let container = &self.containers[index];
        let conditions = self.conditions_on(container);
        let has_commands = self.templates.iter().flatten().any(|command| command.container == index);
        let is_client = match &self.settings.clients {
            Some(clients) => clients.contains(&container.service.name),
            None => {
                has_commands
                    && container.health.is_none()
                    && conditions.is_empty()
                    && !self.settings.crash_templates
            }
        };
        match (is_client, has_commands) {
            _ if self.settings.jobs.contains(&container.service.name) => Role::Job,
            (true, true) => Role::TemplateHost,
            (true, false) => Role::Client,
            _ if conditions.contains(&Condition::Completed) => Role::Job,
            _ => Role::Server,
        }
    }

    /// Lets the clients wait until the system is ready, except those that its start depends on.
    fn delay_clients(&mut self) {
        let can_wait = self.ready() == Ready::Healthy;
        let (mut delayed, mut early): (Vec<_>, Vec<_>) =
            self.containers.iter_mut().partition(|it| can_wait && it.role == Role::Client);
        while let Some(dependent) = early.pop() {
            early.extend(
                delayed.extract_if(.., |it| dependent.service.depends_on.contains_key(&it.service.name)),
            );
        }
        for client in delayed {
            client.starts_when_ready = true;
        }
    }

    fn check_survival(&self) -> Result<()> {
        let count = self.settings.faults.survives;
        if count == 0 || self.containers.iter().any(|it| self.survives(it) > 0) {
            return Ok(());
        }
        Err(format!(
            "`faults.survives` is {count}, but no cluster has more servers than that: lower it, or give the servers of a \
             cluster names that differ only in digits, such as db1 and db2"
        )
        .into())
    }

    fn check_disk_failures(&self) -> Result<()> {
        let Some(failure) = self.settings.faults.with.iter().find(|it| self.victims_of(**it).is_empty())
        else {
            return Ok(());
        };
        let name = failure.name();
        let replica = if needs_replica(*failure) { ", and that has a replica" } else { "" };
        Err(format!(
            "`{name}` needs a server that is not spared, that has no test commands{replica}: remove it from `faults.with`"
        )
        .into())
    }

    fn check_health_condition(&self, container: &ContainerPlan) -> Result<()> {
        if container.health.is_none() && self.conditions_on(container).contains(&Condition::Healthy) {
            let text = "another service waits until it is healthy, but neither it nor its image has a `healthcheck`: add one";
            return Err(in_service(&container.service)(text.into()));
        }
        Ok(())
    }
}

/// The file as it is after each round of upgrades.
fn later_versions(file: &File) -> Vec<File> {
    let count = file.services.iter().map(|service| service.versions.len()).max().unwrap_or(0);
    let at_version = |version| {
        let mut later = file.clone();
        later.services.iter_mut().for_each(|service| service.select_version(version));
        later
    };
    (1..count).map(at_version).collect()
}

fn free_addresses(file: &File) -> impl Iterator<Item = Ipv4Addr> {
    (FIRST_ADDRESS..).filter(|address| {
        (1..255).contains(&address.octets()[3]) && file.services.iter().all(|it| it.address != Some(*address))
    })
}

fn warnings(file: &File) -> impl Iterator<Item = String> {
    let of_service = |service: &Service| {
        let missing = service.mounts.iter().filter_map(|mount| match &mount.source {
            Source::Bind(path) if !path.exists() => Some(path.display()),
            _ => None,
        });
        let warning =
            |path| format!("{}: {path} does not exist, so its mount is an empty directory", service.location);
        missing.map(warning).collect::<Vec<_>>()
    };
    file.warnings.iter().cloned().chain(file.services.iter().flat_map(of_service))
}

/// One for each replica, without roles and mounts.
fn containers(
    file: &File,
    images: &BTreeMap<String, Image>,
    variables: &BTreeMap<String, String>,
    next_address: &mut dyn FnMut() -> Ipv4Addr,
) -> Result<Vec<ContainerPlan>> {
    let mut problems = Problems::default();
    let mut containers: Vec<ContainerPlan> = Vec::new();
    for service in &file.services {
        let image = service.image.as_ref().map(|name| images[name].clone());
        let first = ContainerPlan::new(service, image, &file.settings.share, variables);
        let Some(first) = problems.recover(first.map_err(in_service(service))) else { continue };
        for number in 1..=service.replicas {
            let name = if service.replicas == 1 {
                service.name.clone()
            } else {
                format!("{}-{number}", service.name)
            };
            if containers.iter().any(|other| other.name == name) {
                let text = format!("a service and a replica are both called {name}: rename the service");
                problems.add(&*in_service(service)(text.into()));
            }
            let address = service.address.unwrap_or_else(&mut *next_address);
            let compose_name = format!(
                "{}{separator}{}{separator}{number}",
                file.name,
                service.name,
                separator = file.separator
            );
            containers.push(ContainerPlan { name, compose_name, address, ..first.clone() });
        }
    }
    problems.check().map(|()| containers)
}

fn in_service(
    service: &Service,
) -> impl Fn(Box<dyn Error + Send + Sync>) -> Box<dyn Error + Send + Sync> + use<> {
    let location = format!("{}: service {}", service.location, service.name);
    move |error| Located(location.clone(), error).into()
}

/// A single server loses data with its disk.
const fn needs_replica(failure: DiskFailure) -> bool {
    matches!(failure, DiskFailure::Lost | DiskFailure::Old)
}

/// Apart from the addresses that sim gives to a test's own members.
const FIRST_ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 0, 2, 1);
const ENOUGH_ADDRESSES: &str = "a file must have fewer services than there are addresses";
const DURATION: Duration = Duration::from_secs(30);
const TIMEOUT: Duration = Duration::from_secs(300);
/// A search writes these beside the Compose file. If a service saw them, a replay could differ from its run.
const RESULTS: [&str; 2] = ["sim-failures", "sim-regressions"];
