//! The containers of a project, with everything about them that is equal in all runs.

mod container;
mod installed;
mod root;
mod templates;
mod volumes;

use std::collections::BTreeMap;
use std::error::Error;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::OnceLock;
use std::time::Duration;

use samestep_workloads::Checker;

use crate::file::{self, Condition, Faults, File, Ready, Service, Settings, Source};
use crate::image::{self, Image};
pub(crate) use container::{ContainerPlan, Health, Role};
pub(crate) use templates::{Command, Kind};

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
    pub(crate) checker: Option<Checker>,
    /// An address that no container has.
    pub(crate) free_address: Ipv4Addr,
    /// Set when a client of any run outlasts the first tenth of the faults. No run reads it.
    pub(crate) has_lasting_client: OnceLock<()>,
}

/// An error in the service or the key at a location.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Located(String, #[source] Box<dyn Error + Send + Sync>);

impl Plan {
    pub(crate) fn load(files: &[PathBuf], hidden: &[PathBuf], print: &mut dyn FnMut(&str)) -> Result<Self> {
        let variables: BTreeMap<String, String> = std::env::vars_os()
            .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()))
            .collect();
        let file = file::load(files, &variables)?;
        file.warnings.iter().for_each(|warning| print(&format!("warning: {warning}")));
        let parse = |(name, location): &(String, String)| {
            name.parse::<Checker>().map_err(|error| format!("{location}: {error}"))
        };
        let checker = file.settings.checker.as_ref().map(parse).transpose()?;
        samestep_guest::check_support()?;

        let is_free = |address: &Ipv4Addr| {
            (1..255).contains(&address.octets()[3])
                && file.services.iter().all(|it| it.address != Some(*address))
        };
        let mut addresses = (FIRST_ADDRESS..).filter(is_free);
        let mut next_address =
            || addresses.next().expect("a file must have fewer services than there are addresses");
        let mut images = BTreeMap::new();
        let mut containers = Vec::new();
        for service in &file.services {
            for mount in &service.mounts {
                if let Source::Bind(path) = &mount.source
                    && !path.exists()
                {
                    print(&format!(
                        "warning: {}: {} does not exist, so its mount is an empty directory",
                        service.location,
                        path.display()
                    ));
                }
            }
            let image =
                image_of(service, &file, &variables, &mut images, print).map_err(in_service(service))?;
            let first = ContainerPlan::new(service, image, &file.settings.share, &variables)
                .map_err(in_service(service))?;
            for number in 1..=service.replicas {
                let name = if service.replicas == 1 {
                    service.name.clone()
                } else {
                    format!("{}-{number}", service.name)
                };
                if containers.iter().any(|other: &ContainerPlan| other.name == name) {
                    return Err(in_service(service)(
                        format!("a service and a replica are both called {name}: rename the service").into(),
                    ));
                }
                let address = service.address.unwrap_or_else(&mut next_address);
                let compose_name = format!("{}-{}-{number}", file.name, service.name);
                containers.push(ContainerPlan { name, compose_name, address, ..first.clone() });
            }
        }
        let free_address = next_address();
        let results = RESULTS.map(|name| file.directory.join(name));
        volumes::mount_all(&mut containers, &[hidden, &results].concat())?;
        let templates = templates::find(&containers)?;
        let mut plan = Self {
            name: file.name,
            containers,
            templates,
            settings: file.settings,
            variables: file.variables,
            checker,
            free_address,
            has_lasting_client: OnceLock::new(),
        };
        for index in 0..plan.containers.len() {
            plan.containers[index].role = plan.role_of(index);
            plan.check_health_condition(&plan.containers[index])?;
        }
        plan.delay_clients();
        Ok(plan)
    }

    /// The time with faults.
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
            && self.settings.faults != Faults::None
    }

    pub(crate) fn objection(&self) -> Option<String> {
        let is_erratic = |it: &&ContainerPlan| it.has_completed.get().and(it.has_lasted.get()).is_some();
        if let Some(ContainerPlan { name, .. }) = self.containers.iter().find(is_erratic) {
            return Some(format!(
                "{name} exited with code 0 in some runs, but keeps running without faults. {EXIT_ADVICE}"
            ));
        }
        self.idle_workload().map(str::to_owned)
    }

    fn idle_workload(&self) -> Option<&'static str> {
        let drivers = || self.templates.iter().flatten().filter(|it| it.kind.is_driver());
        if drivers().next().is_some() && drivers().all(|it| it.has_ended.get().is_none()) {
            return Some("no driver has ended in any run. If they do not hang, raise `x-samestep.duration`");
        }
        (self.needs_lasting_client() && self.has_lasting_client.get().is_none())
            .then_some("in each run, the clients ended in the first tenth of the faults")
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
        if self.with_role(Role::Server).next().is_none() && self.settings.faults != Faults::None {
            lines.push("warning: no service is a server, so nothing crashes. Each service that `x-samestep.clients` does not list is a server, and the list may be empty".to_owned());
        }
        lines
    }

    pub(crate) fn checks(&self) -> Vec<String> {
        let mut checks: Vec<String> =
            self.with_role(Role::Client).map(|it| format!("the exit code of {}", it.name)).collect();
        let commands = self.templates.iter().flatten().filter(|it| it.has_ended.get().is_some()).count();
        checks.extend((commands > 0).then(|| format!("the exit codes of test commands ({commands})")));
        checks.extend(self.settings.checker.iter().map(|(name, _)| format!("the history (checker {name})")));
        checks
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

    fn check_health_condition(&self, container: &ContainerPlan) -> Result<()> {
        if container.health.is_none() && self.conditions_on(container).contains(&Condition::Healthy) {
            let text = "another service waits until it is healthy, but neither it nor its image has a `healthcheck`: add one";
            return Err(in_service(&container.service)(text.into()));
        }
        Ok(())
    }
}

fn image_of(
    service: &Service,
    file: &File,
    variables: &BTreeMap<String, String>,
    known: &mut BTreeMap<String, Image>,
    print: &mut dyn FnMut(&str),
) -> Result<Option<Image>> {
    let Some(name) = &service.image else { return Ok(None) };
    if !known.contains_key(name) {
        let archive = file.settings.images.get(name).map(PathBuf::as_path);
        let request = image::Request {
            name,
            archive,
            directory: &file.directory,
            has_build: service.has_build,
            variables,
        };
        known.insert(name.clone(), image::load(&request, print)?);
    }
    Ok(known.get(name).cloned())
}

fn in_service(
    service: &Service,
) -> impl Fn(Box<dyn Error + Send + Sync>) -> Box<dyn Error + Send + Sync> + use<> {
    let location = format!("{}: service {}", service.location, service.name);
    move |error| Located(location.clone(), error).into()
}

/// The next step after a server has exited with 0.
pub(crate) const EXIT_ADVICE: &str = "A server must keep running in the foreground. If this service is meant to end, \
    list it in `x-samestep.clients`, or depend on it with `service_completed_successfully`";
/// Apart from the addresses that sim gives to a test's own members.
const FIRST_ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 0, 2, 1);
const DURATION: Duration = Duration::from_secs(30);
const TIMEOUT: Duration = Duration::from_secs(300);
/// A search writes these beside the Compose file. If a service saw them, a replay could differ from its run.
const RESULTS: [&str; 2] = ["sim-failures", "sim-regressions"];
