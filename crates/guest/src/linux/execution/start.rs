//! The checks and the set-up before a program starts.

use std::ffi::{OsStr, OsString};
use std::os::fd::AsRawFd;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;
use std::{fs, io};

use samestep_provider_traits::{Host, simulator};

use super::executable::{self, Executable};
use super::inputs;
use super::member::Member;
use super::users::{Account, wants_users};
use crate::error::RunError;
use crate::jobs::{Attachment, Inbox};
use crate::linux::erased::Providers;
use crate::linux::launcher::check_support;
use crate::linux::node::{Date, Layer, Mounts, Node};
use crate::linux::root;
use crate::linux::sys::{Entry, offset_of};
use crate::linux::wire::{
    Code, Conditions, Decision, Identity, NodeConfig, Personality, ProgramId, RootDirectory, SiteMode, Sites,
    Start,
};
use crate::settings::{Main, Settings};

/// The node of a kernel, and the settings that all its programs share.
pub(super) struct Setup {
    pub(super) node: Node,
    pub(super) personality: Personality,
    providers: Providers,
    host: Host,
    identity: Identity,
    conditions: Conditions,
    layer: Option<Rc<Layer>>,
    program_count: u32,
}

impl Setup {
    /// Uses the settings of the first program.
    pub(super) fn new(
        main: &Main<Entry>,
        settings: &Settings,
        has_container: bool,
        providers: &Providers,
        mut host: Host,
    ) -> Result<Self, RunError> {
        check_support()?;
        let personality =
            if let Main::Function(_) = main { Personality::FUNCTION } else { Personality::EXECUTABLE };
        if let Some(path) =
            settings.shares.iter().chain(&settings.root).next().filter(|_| !personality.sees_machine)
        {
            let source = io::Error::other("only executables see the machine's files: use `Program::copy`");
            return Err(RunError::Setup { path: path.clone(), source });
        }
        if has_container && !personality.has_processes {
            return Err(refused(
                settings,
                "a function cannot have a `Container`: use `Program::executable`".to_owned(),
            ));
        }
        let inodes = providers.storage().inodes();
        if wants_users(settings) && inodes.is_none() {
            return Err(refused(settings,
                "this storage provider cannot store owners, which a root directory and the user root need: use that of \
                 samestep-sim or samestep-memory-providers, without a wrapper"
                    .to_owned(),
            ));
        }
        let has_users = (wants_users(settings) || has_container) && inodes.is_some();
        let simulator::Conditions {
            fraction,
            lateness,
            salt,
            time_of_day,
            tick_read,
            leap_count,
            leap,
            uptime_at_zero,
            boot_id,
        } = simulator::current().map_or_default(|it| it.conditions());
        let conditions =
            Conditions { fraction, lateness, salt, tick_read, leap_count, leap, uptime_at_zero, boot_id };
        let date = Date {
            node: host.epoch,
            program: settings.start_date.unwrap_or(host.epoch) + time_of_day + fraction,
        };
        let root = root_directory(settings)?;
        let layer = root.zip(inodes).map(|(root, inodes)| Rc::new(Layer::new(root, inodes, date)));
        if let Some(layer) = &layer
            && layer.adopt_disk(settings.service.is_compose).map_err(RunError::Process)?
        {
            providers.warn(OTHER_ROOT, OTHER_ROOT);
        }
        let account = Account::new(settings.user.as_ref(), &settings.service, layer.as_deref())
            .map_err(|it| refused(settings, it))?;
        let identity =
            Identity { has_users, ..identity(settings, &host, account).map_err(|it| refused(settings, it))? };
        host.name = settings.host_name.clone().unwrap_or(host.name);
        let mounts = Mounts::new(&settings.service, providers.storage(), layer.as_deref(), identity.owner)?;
        let node = Node::new(
            providers.clone(),
            date,
            layer.clone(),
            mounts,
            identity.owner,
            settings.on_request.clone(),
        );
        Ok(Self {
            node,
            personality,
            providers: providers.clone(),
            host,
            identity,
            conditions,
            layer,
            program_count: 0,
        })
    }

    /// Prepares the disk for a program, and returns the message that starts it.
    pub(super) async fn prepare(
        &mut self,
        main: &Main<Entry>,
        settings: &Settings,
        member: &mut Member,
        container: Option<&Attachment>,
        inbox: &Rc<Inbox>,
    ) -> Result<Start, RunError> {
        let count = settings.arguments.len() - 1;
        if count > ARGUMENTS_MAX {
            return Err(RunError::TooManyArguments { count, limit: ARGUMENTS_MAX });
        }
        check_texts(settings)
            .map_err(|it| RunError::Process(io::Error::new(io::ErrorKind::InvalidInput, it)))?;
        let own = settings.with_inherited();
        let account = Account::new(own.user.as_ref(), &settings.service, self.layer.as_deref())
            .map_err(|it| refused(settings, it))?;
        if !self.identity.has_users && account.user.ids != self.identity.owner {
            return Err(refused(
                settings,
                "this storage provider cannot store owners, so a command cannot have another user".into(),
            ));
        }
        let bytes = |text: &OsString| text.as_bytes().to_vec();
        let mut environment: Vec<_> =
            own.environment.iter().map(|(name, value)| (bytes(name), bytes(value))).collect();
        let code = match main {
            Main::Function(entry) => {
                let forward_checks = self.host.forward_checks.map(|function| offset_of(function as usize));
                Code::Function { entry: entry.offsets(), forward_checks }
            }
            Main::Executable(name) => {
                let found = self.layer.is_none().then(|| Executable::find(name)).transpose()?;
                environment = executable::with_default_variables(found.as_ref(), &account.home, environment);
                self.node.share(executable::visible_host_paths(found.as_ref(), &settings.shares)?);
                self.executable(found.map_or_else(|| name.clone(), |it| it.path), &environment, member)
            }
        };
        let directory = self.node.prepare_disk(&own.directory, &settings.copies, member.is_command).await?;
        if container.is_some_and(|container| !container.attach(inbox, own)) {
            return Err(refused(
                settings,
                "the `Container` belongs to another running node: create one for each node".into(),
            ));
        }
        let node = self.config(settings)?;
        if settings.service.ignores_global_sync {
            self.node.ignore_global_sync();
        }
        if settings.service.syncs_changes {
            self.node.sync_changes_of(ProgramId(self.program_count));
        }
        self.program_count += 1;
        Ok(Start {
            program: ProgramId(self.program_count - 1),
            is_command: member.is_command,
            code,
            user: account.user,
            arguments: settings.arguments.iter().map(bytes).collect(),
            environment,
            directory: into_bytes(directory),
            node,
            compute_limit: settings.compute_limit,
            may_be_stopped: member.may_be_stopped(),
            may_be_signalled: member.registration.may_signal(),
            may_get_commands: container.is_some(),
            records_stacks: self.providers.wants_places(),
            traces_calls: settings.traces_calls || settings.service.tracer.is_some(),
            allows_rings: settings.with_inherited().allows_rings,
            is_debugged: settings.service.debugger.is_some(),
            question: None,
        })
    }

    /// Inspects the executable at a path of the node, if that is a file of the machine.
    fn executable(&self, path: PathBuf, environment: &[(Vec<u8>, Vec<u8>)], member: &mut Member) -> Code {
        let on_machine = match &self.layer {
            Some(layer) if !self.node.shares().iter().any(|share| path.starts_with(share)) => {
                let found =
                    executable::candidates(&path, environment).find_map(|path| layer.find_file(&path));
                found.map(|path| root::on_machine(&layer.root, &path))
            }
            _ => fs::canonicalize(&path).ok(),
        };
        let sites = on_machine.map(into_bytes).and_then(|executable| {
            // No process maps a script.
            member.reporter.note_input(executable.clone());
            let table = member.inspected.insert(inputs::inspect(&executable)).table()?;
            let descriptors = fs::canonicalize("/proc/self/fd").unwrap_or_default();
            Some(Sites {
                executable,
                table: into_bytes(descriptors.join(table.file.as_raw_fd().to_string())),
            })
        });
        Code::Executable { path: into_bytes(path), sites }
    }

    /// A later program draws nothing, because its kernel has a seed already.
    fn config(&self, settings: &Settings) -> Result<NodeConfig, RunError> {
        let Self { providers, host, .. } = self;
        let is_first = self.program_count == 0;
        let seed = if is_first { providers.next_u64() } else { 0 };
        let clocks = self.node.clocks();
        let decide = |kind, bound| providers.decide(kind, bound);
        let marks = self.layer.as_ref().map(|layer| layer.scan()).transpose().map_err(RunError::Process)?;
        Ok(NodeConfig {
            personality: self.personality,
            seed,
            clocks,
            name: host.name.clone(),
            identity: self.identity.clone(),
            address: host.address,
            has_chaos: host.has_chaos,
            site_mode: SiteMode::Off,
            delay_sites: None,
            counts_delays: settings.service.counts_delays,
            conditions: self.conditions,
            has_sdk: self.personality.is_installed && simulator::current().is_some(),
            work_unit: if host.has_chaos && is_first { Decision::work_unit(decide) } else { Duration::ZERO },
            published: settings.published.clone(),
            shares: self.node.shares().into_iter().map(into_bytes).collect(),
            root: self.layer.as_ref().map(|layer| layer.root.clone()),
            marks: marks.unwrap_or_default(),
            locks: Vec::new(),
            reports_files: simulator::current().is_some_and(|simulator| simulator.wants_files()),
            reports_marks: simulator::current().is_some_and(|simulator| simulator.wants_marks()),
        })
    }
}

fn root_directory(settings: &Settings) -> Result<Option<RootDirectory>, RunError> {
    let path = settings.root.as_deref().inspect(|path| inputs::note_file(path));
    if path.is_none() && settings.service.binds.is_empty() {
        return Ok(None);
    }
    let found = root::describe(path, &settings.service.binds, &settings.service.hard_links).map(Some);
    found.map_err(|error| {
        let source = io::Error::new(error.kind(), format!("the root directory must be readable: {error}"));
        RunError::Setup { path: settings.root.clone().unwrap_or_default(), source }
    })
}

fn into_bytes(path: PathBuf) -> Vec<u8> {
    path.into_os_string().into_vec()
}

fn refused(settings: &Settings, reason: String) -> RunError {
    RunError::Executable { path: settings.arguments[0].clone().into(), reason }
}

/// Refuses the texts that no process can have, as the standard library does for commands.
fn check_texts(settings: &Settings) -> Result<(), String> {
    let has = |text: &OsStr, byte: u8| text.as_bytes().contains(&byte);
    let shown = |text: &OsStr| format!("{:?}", text.to_string_lossy());
    if let Some(argument) = settings.arguments.iter().find(|argument| has(argument, 0)) {
        return Err(format!("argument {} has a zero byte: remove it", shown(argument)));
    }
    for (name, value) in &settings.environment {
        if name.is_empty() || has(name, b'=') || has(name, 0) {
            return Err(format!(
                "{} cannot name an environment variable: use a name without \"=\"",
                shown(name)
            ));
        }
        if has(value, 0) {
            return Err(format!(
                "environment variable {} has a zero byte in its value: remove it",
                shown(name)
            ));
        }
    }
    for (what, text) in [("host name", &settings.host_name), ("kernel release", &settings.kernel_release)] {
        if let Some(text) = text
            && (!(1..=UNAME_BYTES_MAX).contains(&text.len()) || text.contains(char::is_control))
        {
            return Err(format!("{text:?} cannot be a {what}: use 1 to {UNAME_BYTES_MAX} printable bytes"));
        }
    }
    Ok(())
}

fn identity(settings: &Settings, host: &Host, account: Account) -> Result<Identity, String> {
    let default = Identity::default();
    let cpu_count = settings.cpu_count.unwrap_or(default.cpu_count);
    if !(1..=Identity::CPUS_MAX).contains(&cpu_count) {
        return Err(format!("a node cannot have {cpu_count} CPUs: use 1 to {}", Identity::CPUS_MAX));
    }
    let kernel_release = settings.kernel_release.clone().unwrap_or(default.kernel_release);
    let first_process = match (host.is_container, settings.service.has_init) {
        (false, _) => default.first_process,
        (true, false) => 1,
        (true, true) => AFTER_DOCKER_INIT,
    };
    Ok(Identity {
        user_name: account.name,
        owner: account.user.ids,
        has_users: false,
        root_owns_shares: settings.user.is_some(),
        cpu_count,
        kernel_release,
        first_process: first_process + settings.service.process_id_offset,
        has_init: first_process == AFTER_DOCKER_INIT,
        is_service: settings.service.is_compose,
        domain_name: settings.service.domain_name.clone(),
        directory_order: settings.directory_order.unwrap_or(host.directory_seed),
        address_layout: settings.address_layout,
        memory_limit: settings.service.memory_limit.map(|it| [it.bytes, it.with_swap - it.bytes]),
    })
}

/// The usual id of the process that the init process of Docker starts.
const AFTER_DOCKER_INIT: u32 = 7;
/// Arguments that a program can have, beside its name.
const ARGUMENTS_MAX: usize = 255;
/// The length of a field of uname(2).
const UNAME_BYTES_MAX: usize = 64;

const OTHER_ROOT: &str = "the node's disk was written in another root directory, so its copies and removals hide files \
                          of this one: prepare the disk image with the same `Program::root`";
