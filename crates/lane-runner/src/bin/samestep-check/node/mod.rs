//! Runs one command on a simulated node that sees the files of this machine.

mod disk;
mod file;
mod inodes;
mod mounts;
mod overlay;
mod providers;

use std::ffi::OsString;
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::time::Duration;
use std::{env, io};

use rustix::fs::Mode;
use samestep_guest::service::Service;
use samestep_guest::{Program, RunError};
use samestep_lane_runner::NodeRequest;
use samestep_memory_providers::MemoryWorld;
use shlex::bytes::try_join;

use crate::node::mounts::Mounts;
use crate::node::providers::NodeProviders;

/// Runs `words` with the environment, directory and umask of this process. Returns the exit code, or the reason why the
/// command cannot run on a node.
pub(crate) fn run(request: &NodeRequest, words: &[OsString]) -> Result<u8, String> {
    let prepare = || {
        let mounts = Mounts::new(request)?;
        Ok((program(request, words, &mounts)?, mounts))
    };
    let (program, mounts) =
        prepare().map_err(|error: io::Error| format!("a node cannot be set up: {error}"))?;
    let world = MemoryWorld::new(request.random_seed);
    match world.block_on(|memory| program.run(NodeProviders::new(memory, request, mounts))) {
        Ok(()) => Ok(0),
        Err(RunError::Exited { code, .. }) => Ok(code),
        // As a shell reports it.
        Err(RunError::Signal { signal, .. }) => Ok(128 | signal.to_le_bytes()[0]),
        Err(error @ RunError::Unsupported(_)) => Err(format!("{}: {error}", NodeRequest::NO_SIMULATOR)),
        Err(error) => Err(format!("on a node, {error}")),
    }
}

fn program(request: &NodeRequest, words: &[OsString], mounts: &Mounts) -> io::Result<Program> {
    // The node applies the command's umask, and the disk must not apply it again.
    let umask = rustix::process::umask(Mode::empty()).bits();
    // A node's first program must be on the host, and has no input. A shell lifts both limits.
    let words: Vec<OsString> = words.iter().map(|word| request.on_node(word)).collect();
    let mut script = format!("umask {umask:03o}; exec ").into_bytes();
    script.extend(try_join(words.iter().map(|word| word.as_bytes())).map_err(io::Error::other)?);
    if let Some(input) = &request.input {
        script.extend(b" <");
        script.extend(try_join([request.on_node(input).as_bytes()]).map_err(io::Error::other)?);
    }
    let program = Program::executable("/bin/sh")
        .arg("-c")
        .arg(OsString::from_vec(script))
        .current_dir(request.on_node(env::current_dir()?.as_ref()))
        .service(Service { ignores_global_sync: true, ..Service::default() })
        .judged_by_exit()
        .host_name(&request.host_name)
        .user(&request.user_name, request.user_id)
        .cpus(request.cpu_count)
        .kernel_release(&request.kernel_release)
        .directory_order(request.directory_order)
        .address_layout(request.address_seed)
        // The runner has the timeout.
        .compute_limit(Duration::MAX)
        .output_to(io::stdout(), io::stderr());
    let program =
        env::vars_os().fold(program, |program, (key, value)| program.env(key, request.on_node(&value)));
    Ok(mounts.shares().iter().fold(program, Program::share))
}
