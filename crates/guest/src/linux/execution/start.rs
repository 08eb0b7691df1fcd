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
use crate::linux::wire::{Code, Decision, NodeConfig, Start};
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
    check_texts(settings)
        .map_err(|message| RunError::Process(io::Error::new(io::ErrorKind::InvalidInput, message)))?;
    let bytes = |text: &OsString| text.as_bytes().to_vec();
    let mut environment: Vec<_> =
        settings.environment.iter().map(|(name, value)| (bytes(name), bytes(value))).collect();
    let (code, shares) = match main {
        Main::Function(_) if !settings.shares.is_empty() => {
            let source = io::Error::other("only executables see the machine's files: use `Program::copy`");
            return Err(RunError::Setup { path: settings.shares[0].clone(), source });
        }
        Main::Function(entry) => {
            let forward_checks = host.forward_checks.map(|function| offset_of(function as usize));
            (Code::Function { entry: entry.offsets(), forward_checks }, Vec::new())
        }
        Main::Executable(name) => {
            let executable = Executable::find(name)?;
            environment = executable.complete(environment);
            let shares = executable.shares(&settings.shares)?;
            (Code::Executable { path: executable.path.into_os_string().into_vec() }, shares)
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
            seed: providers.random().next_u64(),
            clocks: node.clocks(),
            name: settings.host_name.clone().unwrap_or(host.name),
            address: host.address,
            has_chaos: host.has_chaos,
            work_unit: if host.has_chaos { Decision::work_unit(providers) } else { Duration::ZERO },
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
    match &settings.host_name {
        Some(name) if !(1..=HOST_NAME_BYTES_MAX).contains(&name.len()) || name.contains(char::is_control) => {
            Err(format!("{name:?} cannot be a host name: use 1 to {HOST_NAME_BYTES_MAX} printable bytes"))
        }
        _ => Ok(()),
    }
}

/// Arguments that a program can have, beside its name.
const ARGUMENTS_MAX: usize = 255;
const HOST_NAME_BYTES_MAX: usize = 64;
