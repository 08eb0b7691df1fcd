//! The checks and the set-up before a program starts.

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::time::Duration;

use samestep_provider_traits::{Host, Providers, RandomProvider};

use super::executable::Executable;
use crate::error::RunError;
use crate::linux::launcher::check_support;
use crate::linux::node::{Date, Node, prepare_disk};
use crate::linux::sys::Entry;
use crate::linux::sys::offset_of;
use crate::linux::wire::{Code, Decision, Identity, NodeConfig, Personality, Start};
use crate::settings::{Main, Settings};

/// Sets up the node, and returns it with the first message to the process.
pub(super) async fn prepare<P: Providers>(
    main: &Main<Entry>,
    settings: &Settings,
    may_be_stopped: bool,
    may_be_signalled: bool,
    providers: &P,
    host: Host,
) -> Result<(Node<P>, Start), RunError> {
    check_support()?;
    let count = settings.arguments.len() - 1;
    if count > ARGUMENTS_MAX {
        return Err(RunError::TooManyArguments { count, limit: ARGUMENTS_MAX });
    }
    let identity = check_texts(settings)
        .and_then(|()| identity(settings))
        .map_err(|message| RunError::Process(io::Error::new(io::ErrorKind::InvalidInput, message)))?;
    let bytes = |text: &OsString| text.as_bytes().to_vec();
    let mut environment: Vec<_> =
        settings.environment.iter().map(|(name, value)| (bytes(name), bytes(value))).collect();
    let (code, personality, shares) = match main {
        Main::Function(_) if !settings.shares.is_empty() => {
            let source = io::Error::other("only executables see the machine's files: use `Program::copy`");
            return Err(RunError::Setup { path: settings.shares[0].clone(), source });
        }
        Main::Function(entry) => {
            let forward_checks = host.forward_checks.map(|function| offset_of(function as usize));
            (Code::Function { entry: entry.offsets(), forward_checks }, Personality::FUNCTION, Vec::new())
        }
        Main::Executable(name) => {
            let executable = Executable::find(name)?;
            environment = executable.complete(environment);
            let shares = executable.shares(&settings.shares)?;
            (
                Code::Executable { path: executable.path.into_os_string().into_vec() },
                Personality::EXECUTABLE,
                shares,
            )
        }
    };
    let directory = prepare_disk(providers.storage(), &settings.directory, &settings.copies, &shares).await?;
    let date = Date { node: host.epoch, program: settings.start_date.unwrap_or(host.epoch) };
    let node = Node::new(providers.clone(), date, &shares, settings.on_request.clone());
    let start = Start {
        code,
        arguments: settings.arguments.iter().map(bytes).collect(),
        environment,
        directory: directory.into_os_string().into_vec(),
        node: NodeConfig {
            personality,
            seed: providers.random().next_u64(),
            clocks: node.clocks(),
            name: settings.host_name.clone().unwrap_or(host.name),
            identity,
            address: host.address,
            has_chaos: host.has_chaos,
            work_unit: if host.has_chaos {
                Decision::work_unit(|kind, bound| providers.decide(kind, bound))
            } else {
                Duration::ZERO
            },
            published: settings.published.clone(),
            has_linux_keep_alive: settings.has_linux_keep_alive,
            shares: shares.into_iter().map(|share| share.into_os_string().into_vec()).collect(),
        },
        compute_limit: settings.compute_limit,
        may_be_stopped,
        may_be_signalled,
        records_stacks: providers.wants_places(),
        traces_calls: settings.traces_calls,
    };
    Ok((node, start))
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

fn identity(settings: &Settings) -> Result<Identity, String> {
    let default = Identity::default();
    let (user_name, user_id) = settings.user.clone().unwrap_or((default.user_name, default.user_id));
    let is_portable = |letter: char| letter.is_ascii_alphanumeric() || "._-".contains(letter);
    if !(1..=USER_NAME_BYTES_MAX).contains(&user_name.len()) || !user_name.chars().all(is_portable) {
        return Err(format!(
            "{user_name:?} cannot be a user name: use 1 to {USER_NAME_BYTES_MAX} letters, digits, dots, hyphens or \
             underscores"
        ));
    }
    // System calls take the last id for "no change".
    if user_name == "root" || !(1..u32::MAX).contains(&user_id) {
        return Err(format!(
            "a program cannot run as {user_name} with the id {user_id}: use an ordinary user"
        ));
    }
    let cpu_count = settings.cpu_count.unwrap_or(default.cpu_count);
    if !(1..=Identity::CPUS_MAX).contains(&cpu_count) {
        return Err(format!("a node cannot have {cpu_count} CPUs: use 1 to {}", Identity::CPUS_MAX));
    }
    let kernel_release = settings.kernel_release.clone().unwrap_or(default.kernel_release);
    let Settings { directory_order, address_layout, .. } = *settings;
    Ok(Identity {
        user_name,
        user_id,
        root_owns_shares: settings.user.is_some(),
        cpu_count,
        kernel_release,
        directory_order,
        address_layout,
    })
}

/// Arguments that a program can have, beside its name.
const ARGUMENTS_MAX: usize = 255;
/// The length of a field of uname(2).
const UNAME_BYTES_MAX: usize = 64;
const USER_NAME_BYTES_MAX: usize = 32;
