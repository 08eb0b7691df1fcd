//! The plan of one command that has no Compose file.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use samestep_guest::service::{Bind, Mount};
use samestep_sim::command::Role;

use super::root::Root;
use super::scratch::Scratch;
use super::{ContainerPlan, FIRST_ADDRESS, Plan, User};
use crate::file::{Faults, Preset, Ready, Service, Settings};

/// A command that is the only client of its project. Its only faults are thread orders and delays.
#[derive(Debug)]
pub struct LoneCommand {
    /// The name of the project.
    pub name: String,
    /// The program, and its arguments.
    pub words: Vec<String>,
    /// The working directory.
    pub directory: PathBuf,
    /// All variables.
    pub environment: BTreeMap<String, String>,
    /// All files.
    pub binds: BTreeMap<PathBuf, Bind>,
    /// The paths of each of those files that has several names.
    pub hard_links: Arc<[Vec<PathBuf>]>,
    /// The directories that are file systems of their own.
    pub mount_points: Vec<PathBuf>,
    /// The user.
    pub user_id: u32,
    /// The limit on the total of delays in one run.
    pub delay_max: Duration,
    /// The simulated time after which the command counts as hanging.
    pub timeout: Duration,
}

impl LoneCommand {
    /// The name of its node.
    pub const NODE: &str = "test";

    pub(crate) fn into_plan(self) -> Plan {
        assert!(!self.words.is_empty(), "a command must have a program");
        let name = Self::NODE.to_owned();
        let mount = |target| Mount { target, remote: None, is_shared: false, is_read_only: false };
        let user = if self.user_id == 0 { "root" } else { "user" };
        let container = ContainerPlan {
            service: Service {
                name: name.clone(),
                replicas: 1,
                has_init: true,
                allows_rings: true,
                ..Service::default()
            },
            compose_name: name.clone(),
            name,
            address: FIRST_ADDRESS,
            role: Role::Client,
            starts_when_ready: true,
            words: self.words,
            environment: self.environment,
            directory: self.directory,
            user: User { name: user.to_owned(), id: self.user_id, group: None },
            added_groups: Vec::new(),
            stop_signal: None,
            health: None,
            root: Root { image: None, binds: self.binds },
            mounts: self.mount_points.into_iter().map(mount).collect(),
            hooks: Vec::new(),
            upgrades: Vec::new(),
        };
        Plan {
            name: self.name,
            containers: vec![container],
            templates: Vec::new(),
            settings: Settings {
                faults: Faults { preset: Preset::None, ..Faults::default() },
                // Delays act for as long as the command may run.
                duration: Some(self.timeout),
                timeout: Some(Duration::ZERO),
                short_runs: Some(false),
                ready: Some(Ready::Healthy),
                ..Settings::default()
            },
            variables: BTreeMap::new(),
            varied: Vec::new(),
            pinned: Vec::new(),
            changes: Vec::new(),
            values: Vec::new(),
            free_address: Ipv4Addr::from_bits(FIRST_ADDRESS.to_bits() + 1),
            volumes: Vec::new(),
            delay_max: Some(self.delay_max),
            hard_links: self.hard_links,
            _scratch: Scratch::default(),
        }
    }
}
