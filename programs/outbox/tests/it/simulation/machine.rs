//! A server's machine. Its supervisor does the operator's chores, and keeps the server running.

use std::collections::VecDeque;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;
use std::{env, io};

use samestep_guest::{Program, RunError};
use samestep_provider_traits::workload::Shutdown;
use samestep_provider_traits::{File as _, OpenOptions, StorageProvider};
use samestep_sim::{SimContext, assert_reachable};

use super::archive::Archive;
use super::{Disks, Outcome, Plan, Shared};

/// The orders for one machine, and its state.
#[derive(Default)]
pub(super) struct Machine {
    /// The id of its node, unless the outbox is embedded.
    pub(super) id: Option<u64>,
    pub(super) founders: Option<String>,
    /// They precede the next start. Each is repeated from its beginning until it succeeds.
    pub(super) chores: VecDeque<Chore>,
    pub(super) is_enabled: bool,
    /// Present while the server runs.
    pub(super) signals: Option<Signals>,
    /// Whether the operator has given the node an empty or older directory.
    pub(super) has_lost_data: bool,
    pub(super) asks_for_replacement: bool,
    /// The result of [`Chore::Pack`].
    pub(super) archive: Option<Archive>,
    /// The size of the operator's files, beside the outbox. `None` from a chore until the next start.
    pub(super) other_bytes: Option<u64>,
}

#[derive(Clone, Default)]
pub(super) struct Signals {
    pub(super) terminate: Shutdown,
    pub(super) kill: Shutdown,
}

#[derive(Clone)]
pub(super) enum Chore {
    Remove(&'static str),
    Copy {
        from: &'static str,
        to: &'static str,
    },
    /// Restores the outbox from this directory.
    RestoreDirectory(&'static str),
    /// Restores the outbox from a backup with these bytes.
    RestoreFile(Vec<u8>),
    /// Reads the directory of the outbox.
    Pack,
    /// Replaces the directory of the outbox.
    Unpack(Archive),
}

impl Machine {
    pub(super) fn new(number: usize, plan: &Plan) -> Self {
        let founder_count = if plan.is_grown { 1 } else { plan.size };
        let founders = (0..founder_count).map(|it| format!("{it}=outbox-{it}:7000")).collect::<Vec<_>>();
        Self {
            id: plan.is_cluster.then_some(number as u64),
            founders: (plan.is_cluster && number < founder_count).then(|| founders.join(",")),
            is_enabled: number < plan.size,
            ..Self::default()
        }
    }
}

/// The shipped executable. Its file `/etc/secret` is the cluster's secret, and the token of the administrator.
pub(super) fn executable(shared: &Shared) -> Program {
    let program = Program::executable(env!("CARGO_BIN_EXE_samestep-outbox"));
    program.copy(&shared.secret, "/etc/secret")
}

/// Runs `program`, and returns whether it succeeded. Any failure other than exit code 1 is a bug.
pub(super) async fn succeeds(node: &SimContext, program: Program) -> Outcome<bool> {
    match program.run(node.providers()).await {
        // With 3, a restore has salvaged a corrupt directory.
        Ok(()) | Err(RunError::Exited { code: 3, .. }) => Ok(true),
        Err(RunError::Exited { code: 1, .. } | RunError::Killed { .. }) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// One boot of the machine.
pub(super) async fn supervise(node: SimContext, shared: Rc<Shared>) -> Outcome {
    let number = shared.machine_of(node.name()).unwrap();
    let machine = &shared.machines[number];
    while !node.shutdown().is_requested() {
        let (chore, is_enabled) = (machine.borrow().chores.front().cloned(), machine.borrow().is_enabled);
        let has_failed = match chore {
            Some(chore) => {
                machine.borrow_mut().other_bytes = None;
                let is_done = perform(&node, &shared, number, chore).await?;
                machine.borrow_mut().chores.drain(..usize::from(is_done));
                !is_done
            }
            None if is_enabled && machine.borrow().other_bytes.is_none() => {
                let (copy, backup) = (size_of_tree(&node, COPY).await, size_of_tree(&node, BACKUP).await);
                machine.borrow_mut().other_bytes = Some(copy + backup);
                false
            }
            None if is_enabled => !serve(&node, &shared, number).await?,
            None => false,
        };
        node.sleep(Duration::from_millis(if has_failed { 1500 } else { 50 })).await;
    }
    Ok(())
}

/// Marks the server as stopped, also if a crash of the machine drops its task.
struct Running(Rc<Shared>, usize);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.machines[self.1].borrow_mut().signals = None;
    }
}

async fn serve(node: &SimContext, shared: &Rc<Shared>, number: usize) -> Outcome<bool> {
    let signals = Signals::default();
    let mut server = executable(shared).args(["serve", "--directory", DIRECTORY]).arg(segment_size(shared));
    if shared.plan.disks == Disks::Documented {
        server = server.arg(format!("--backlog-bytes-max={BACKLOG_BYTES_MAX}"));
    }
    server = server.args(["--listen=0.0.0.0:80", "--admin-token-file=/etc/secret"]);
    {
        let mut machine = shared.machines[number].borrow_mut();
        if let Some(id) = machine.id {
            server = server.arg(format!("--node={id}")).arg("--secret-file=/etc/secret");
            server = server.args(["--peer-ip=0.0.0.0", "--peer-port=7000"]);
            server = server.args(machine.founders.iter().map(|founders| format!("--founders={founders}")));
        }
        machine.signals = Some(signals.clone());
    }
    let running = Running(Rc::clone(shared), number);
    let (shared, shutdown) = (Rc::clone(shared), node.shutdown().requested());
    let server = server.on_line(move |line| read_log(&shared, number, line));
    let server = server.stop_when(async move {
        tokio::select! {
            biased;
            () = shutdown => {}
            () = signals.terminate.requested() => {}
        }
    });
    let outcome = tokio::select! {
        biased;
        () = signals.kill.requested() => Ok(true),
        outcome = succeeds(node, server) => outcome,
    };
    drop(running);
    outcome
}

fn read_log(shared: &Shared, number: usize, line: &str) {
    let mut machine = shared.machines[number].borrow_mut();
    assert!(!line.contains("panicked at"), "the server has panicked: {line}");
    if line.contains("replace this node under a new id") {
        assert!(machine.has_lost_data, "an intact node asks for its replacement: {line}");
        machine.asks_for_replacement = true;
    }
    if line.contains("No space left") {
        assert!(shared.plan.disks == Disks::Full, "a disk of the documented size is full: {line}");
        assert_reachable!("a write of a server meets a full disk");
    }
}

async fn perform(node: &SimContext, shared: &Shared, number: usize, chore: Chore) -> Outcome<bool> {
    let files = |paths: &[&str]| succeeds(node, Program::new(replace_directory).args(paths));
    let source = match chore {
        Chore::Remove(directory) => return files(&[directory]).await,
        Chore::Copy { from, to } => return files(&[to, from]).await,
        Chore::Pack => {
            let archive = Archive::pack(node.storage(), DIRECTORY).await?;
            shared.machines[number].borrow_mut().archive = Some(archive);
            return Ok(true);
        }
        Chore::Unpack(archive) => {
            return Ok(files(&[DIRECTORY]).await? && archive.unpack(node.storage()).await.is_ok());
        }
        Chore::RestoreDirectory(directory) => directory,
        Chore::RestoreFile(bytes) => {
            let Ok(file) = node.storage().open(Path::new(BACKUP), OpenOptions::create_empty(WRITE)).await
            else {
                return Ok(false);
            };
            if file.write_all_at(bytes, 0).await.0.and(file.close().await).is_err() {
                return Ok(false);
            }
            BACKUP
        }
    };
    let id = shared.machines[number].borrow().id;
    let restore =
        executable(shared).args(["restore", source, "--directory", DIRECTORY]).arg(segment_size(shared));
    let restore = restore.args(id.map(|id| format!("--founder={}", shared.member(id, number))));
    Ok(files(&[DIRECTORY]).await? && succeeds(node, restore).await?)
}

fn segment_size(shared: &Shared) -> String {
    format!("--segment-bytes={}", if shared.plan.disks == Disks::Documented { SEGMENT_BYTES } else { 8192 })
}

/// The size of the files in or at `path`, which may be missing.
async fn size_of_tree(node: &SimContext, path: &str) -> u64 {
    let (mut bytes, mut unread) = (0, vec![PathBuf::from(path)]);
    while let Some(path) = unread.pop() {
        match node.storage().list(&path).await {
            Ok(entries) => unread.extend(entries.into_iter().map(|entry| path.join(entry.name))),
            Err(_) => bytes += node.storage().metadata(&path).await.map_or(0, |file| file.len),
        }
    }
    bytes
}

/// A program that durably removes its first argument, and replaces it by a copy of the second, if there is one.
fn replace_directory() -> io::Result<()> {
    let paths: Vec<_> = env::args().skip(1).collect();
    if Path::new(&paths[0]).exists() {
        fs::remove_dir_all(&paths[0])?;
    }
    paths.get(1).map(|from| copy(from.as_ref(), paths[0].as_ref())).transpose()?;
    File::open(".")?.sync_all()
}

fn copy(from: &Path, to: &Path) -> io::Result<()> {
    if from.is_dir() {
        fs::create_dir(to)?;
        for entry in fs::read_dir(from)? {
            let name = entry?.file_name();
            copy(&from.join(&name), &to.join(&name))?;
        }
    } else {
        fs::write(to, fs::read(from)?)?;
    }
    File::open(to)?.sync_all()
}

pub(super) const DIRECTORY: &str = "outbox";
pub(super) const COPY: &str = "copy";
const BACKUP: &str = "backup";
// The settings for [`Disks::Documented`].
pub(super) const SEGMENT_BYTES: u64 = 64 << 10;
pub(super) const BACKLOG_BYTES_MAX: u64 = 128 << 10;
const WRITE: OpenOptions = OpenOptions::read_write();
