//! One container: the settings of its service, completed by those of its image.

use std::collections::BTreeMap;
use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use samestep_guest::service::Mount;
use samestep_sim::command::{Restart, Role};

use super::root::Root;
use super::{Result, installed};
use crate::file::{Healthcheck, Hook, Service, parse_signal};
use crate::image::Image;

#[derive(Clone, Debug)]
pub(crate) struct ContainerPlan {
    pub(crate) name: String,
    /// The name that Docker Compose would give it.
    pub(crate) compose_name: String,
    pub(crate) address: Ipv4Addr,
    pub(crate) service: Service,
    pub(crate) role: Role,
    /// Whether it starts only when the system is ready.
    pub(crate) starts_when_ready: bool,
    /// The program, and its arguments.
    pub(crate) words: Vec<String>,
    pub(crate) environment: BTreeMap<String, String>,
    pub(crate) directory: PathBuf,
    pub(crate) user: User,
    pub(crate) added_groups: Vec<u32>,
    pub(crate) stop_signal: Option<u8>,
    pub(crate) health: Option<Health>,
    pub(crate) root: Root,
    /// A remote mount that is not shared is a tmpfs.
    pub(crate) mounts: Vec<Mount>,
    pub(crate) hooks: Vec<HookPlan>,
    /// Its later versions.
    pub(crate) upgrades: Vec<Self>,
}

/// A command of `post_start`.
#[derive(Clone, Debug)]
pub(crate) struct HookPlan {
    pub(crate) words: Vec<String>,
    pub(crate) user: User,
    /// The hook's working directory. If it is empty, the service's applies.
    pub(crate) directory: PathBuf,
    pub(crate) environment: BTreeMap<String, String>,
}

#[derive(Clone, Debug)]
pub(crate) struct User {
    pub(crate) name: String,
    pub(crate) id: u32,
    pub(crate) group: Option<u32>,
}

/// The fields have the meaning of Compose's keys.
#[derive(Clone, Debug)]
pub(crate) struct Health {
    pub(crate) test: Vec<String>,
    pub(crate) interval: Duration,
    pub(crate) timeout: Duration,
    pub(crate) retries: u32,
    pub(crate) start_period: Duration,
    pub(crate) start_interval: Duration,
}

impl ContainerPlan {
    /// The names under which Docker's name server knows the container. Each also exists in each of its networks. The
    /// first answers reverse lookups.
    pub(crate) fn dns_names(&self) -> Vec<String> {
        let Service { name, container_name, aliases, networks, .. } = &self.service;
        let own =
            [container_name.as_ref().unwrap_or(&self.compose_name), &self.compose_name, &self.name, name];
        let names = own.into_iter().chain(aliases);
        let qualified =
            names.clone().flat_map(|name| networks.iter().map(move |network| format!("{name}.{network}")));
        qualified.chain(names.cloned()).collect()
    }

    /// The caller sets the names, the address, the role and the mounts.
    pub(super) fn new(
        service: &Service,
        image: Option<Image>,
        shares: &[PathBuf],
        variables: &BTreeMap<String, String>,
    ) -> Result<Self> {
        let words = words(service, image.as_ref())?;
        let health = Health::new(
            &service.healthcheck,
            image.as_ref().map_or(&Healthcheck::default(), |it| &it.healthcheck),
        );
        let mut root = Root { image, binds: BTreeMap::new() };
        let mut environment: BTreeMap<_, _> =
            root.image.iter().flat_map(|it| it.environment.clone()).collect();
        if root.image.is_none() {
            let hooks = service.post_start.iter().flat_map(|hook| &hook.command);
            let commands = words.iter().chain(health.iter().flat_map(|it| &it.test)).chain(hooks);
            let own_path = service.environment.get("PATH").and_then(Option::as_ref);
            let searched = own_path.or(variables.get("PATH")).map_or("", String::as_str);
            environment.insert("PATH".to_owned(), installed::bind(&mut root, commands, shares, searched));
        }
        for (name, value) in &service.environment {
            match value {
                Some(value) => environment.insert(name.clone(), value.clone()),
                None => environment.remove(name),
            };
        }
        let image = root.image.as_ref();
        let stop_signal = match (service.stop_signal, image.and_then(|it| it.stop_signal.as_deref())) {
            (None, Some(name)) => Some(parse_signal(name).ok_or_else(|| {
                format!("its image has the unknown stop signal {name:?}: set `stop_signal`")
            })?),
            (own, _) => own,
        };
        let user = service.user.as_deref().or_else(|| image?.user.as_deref()).unwrap_or("0");
        let hook = |hook: &Hook| -> Result<HookPlan> {
            Ok(HookPlan {
                words: hook.command.clone(),
                user: User::new(hook.user.as_deref().unwrap_or(user), &root)?,
                directory: hook.working_dir.clone().unwrap_or_default(),
                environment: hook.environment.clone(),
            })
        };
        let group = |name: &String| account(&root, "/etc/group", name).map(|(_, id)| id);
        Ok(Self {
            name: String::new(),
            compose_name: String::new(),
            address: Ipv4Addr::UNSPECIFIED,
            service: service.clone(),
            role: Role::Server,
            starts_when_ready: false,
            words,
            environment,
            directory: service.working_dir.clone().or_else(|| image?.working_dir.clone()).unwrap_or_default(),
            user: User::new(user, &root)?,
            added_groups: service.group_add.iter().map(group).collect::<Result<_>>()?,
            hooks: service.post_start.iter().map(hook).collect::<Result<_>>()?,
            stop_signal,
            health,
            root,
            mounts: Vec::new(),
            upgrades: Vec::new(),
        })
    }

    pub(crate) fn is_restarting_server(&self) -> bool {
        self.role == Role::Server && self.service.restart != Restart::No
    }

    /// Whether the two are members of one cluster, as far as the file shows.
    pub(crate) fn is_sibling_of(&self, other: &Self) -> bool {
        let stem = |it: &Self| it.name.replace(|letter: char| letter.is_ascii_digit(), "");
        let has_same_program = self.service.image.is_some()
            && self.service.image == other.service.image
            && self.words[0] == other.words[0];
        self.role == other.role && (has_same_program || stem(self) == stem(other))
    }
}

impl Health {
    fn new(own: &Healthcheck, image: &Healthcheck) -> Option<Self> {
        // In Docker, zero selects the default too.
        let time = |field: fn(&Healthcheck) -> Option<Duration>, default| {
            [own, image]
                .into_iter()
                .filter_map(field)
                .find(|time| !time.is_zero())
                .unwrap_or(Duration::from_secs(default))
        };
        Some(Self {
            test: own.test.clone().or_else(|| image.test.clone()).filter(|test| !test.is_empty())?,
            interval: time(|it| it.interval, 30),
            timeout: time(|it| it.timeout, 30),
            retries: [own.retries, image.retries].into_iter().flatten().find(|count| *count > 0).unwrap_or(3),
            start_period: time(|it| it.start_period, 0),
            start_interval: time(|it| it.start_interval, 5),
        })
    }
}

impl User {
    /// Parses `USER` or `USER:GROUP`. Without an image, the names are those of the machine.
    fn new(text: &str, root: &Root) -> Result<Self> {
        let (user, group) = text.split_once(':').unwrap_or((text, ""));
        let (name, id) = account(root, "/etc/passwd", if user.is_empty() { "0" } else { user })?;
        let group = (!group.is_empty()).then(|| account(root, "/etc/group", group)).transpose()?;
        // Docker gives the group root to an id that the image does not list.
        let default_group = (name.is_none() && root.image.is_some()).then_some(0);
        let name = if id == 0 { "root".to_owned() } else { name.unwrap_or_else(|| format!("user{id}")) };
        Ok(Self { name, id, group: group.map(|(_, id)| id).or(default_group) })
    }
}

/// The name and the id for either of them. The name is `None` if the file `list` lacks the id.
fn account(root: &Root, list: &str, wanted: &str) -> Result<(Option<String>, u32)> {
    let number = if wanted == "root" { Some(0) } else { wanted.parse().ok() };
    let path = match root.image {
        Some(_) => root.on_machine(&root.resolve(Path::new(list))?),
        None => number.is_none().then(|| list.into()),
    };
    let text = path.and_then(|path| fs::read_to_string(path).ok()).unwrap_or_default();
    let listed = text.lines().find_map(|line| {
        let mut fields = line.split(':');
        let name = fields.next()?;
        let id = fields.nth(1)?.parse().ok()?;
        (name == wanted || Some(id) == number).then(|| (Some(name.to_owned()), id))
    });
    Ok(listed
        .or(number.map(|id| (None, id)))
        .ok_or_else(|| format!("{list} has no {wanted:?}: use a name from there, or a number"))?)
}

fn words(service: &Service, image: Option<&Image>) -> Result<Vec<String>> {
    let entrypoint = service.entrypoint.as_ref().or(image.map(|it| &it.entrypoint));
    // A new entry point drops the image's command. Docker's engine keeps it after an empty one.
    let image = image.filter(|_| service.entrypoint.as_ref().is_none_or(Vec::is_empty));
    let command = service.command.as_ref().or(image.map(|it| &it.command));
    let words: Vec<String> = entrypoint.into_iter().chain(command).flatten().cloned().collect();
    if words.is_empty() { Err("it has no program: set `command`".into()) } else { Ok(words) }
}
