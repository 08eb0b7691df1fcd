//! The hosts of the operator's search. Each runs the service that the operator has configured, and the operator's jobs.

use std::cell::RefCell;
use std::io;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::{LocalBoxFuture, select};
use samestep_provider_traits::{File, NetworkProvider, OpenOptions, StorageProvider};
use samestep_replica::{Error, Events, Machine, Member, Options, Replica};
use samestep_replicated_kv::machine::Keys;
use samestep_replicated_kv::server;
use samestep_sim::{SimContext, SimProviders};
use samestep_workloads::Fallible;

use crate::simulated::SECRET;

/// The operator's view of a host. It outlives the host's boots.
#[derive(Default)]
pub(super) struct Host {
    pub(super) service: Option<Service>,
    /// The error that has ended the service. The host does not start it again by itself.
    pub(super) error: Option<Error>,
    /// It runs once no service does, and again after a crash.
    pub(super) job: Option<Job>,
    pub(super) members: Vec<Member>,
}

pub(super) type Job = Rc<dyn Fn(SimContext) -> LocalBoxFuture<'static, Fallible>>;
/// The files of a directory, by their relative paths.
pub(super) type Files = Rc<Vec<(PathBuf, Vec<u8>)>>;

/// The configuration of a node.
#[derive(Clone, Debug, Default)]
pub(super) struct Service {
    pub(super) id: u64,
    pub(super) dir: String,
    pub(super) peer_port: u16,
    pub(super) founders: Vec<(u64, String)>,
    pub(super) addresses: Vec<(u64, String)>,
    pub(super) restore_from: Option<String>,
    /// Whether it runs [`Swapping`].
    pub(super) is_wrong_build: bool,
}

/// A wrong build of [`Keys`]. It swaps two bytes of one value, which no sum of bytes shows.
#[derive(Default)]
struct Swapping(Keys);

pub(super) async fn supervise(node: SimContext, host: Rc<RefCell<Host>>) -> Fallible {
    loop {
        let job = host.borrow().job.clone();
        let service = host.borrow().service.clone().filter(|_| host.borrow().error.is_none());
        if let Some(job) = job {
            job(node.clone()).await?;
            host.borrow_mut().job = None;
        } else if let Some(service) = service {
            let ended = if service.is_wrong_build {
                run::<Swapping>(&node, &host, service, async |_| std::future::pending().await).await
            } else {
                let listener = node.network().bind_to("0.0.0.0:6379").await?;
                let serve = async |replica| server::accept(&node.providers(), &replica, listener, 1000).await;
                run::<Keys>(&node, &host, service, serve).await
            };
            host.borrow_mut().error = ended.err();
        } else {
            node.sleep(POLL_INTERVAL).await;
        }
    }
}

/// Returns once the node has failed, or a job waits.
async fn run<M: Machine>(
    node: &SimContext,
    host: &RefCell<Host>,
    service: Service,
    serve: impl AsyncFnOnce(Replica<M, SimProviders>),
) -> Result<(), Error> {
    let options = Options::new(service.id, format!("0.0.0.0:{}", service.peer_port), SECRET)
        .dir(service.dir)
        .founders(service.founders)
        .addresses(service.addresses)
        .snapshot_bytes(2000);
    let options = service.restore_from.into_iter().fold(options, Options::restore_from);
    let replica = Replica::open(node.providers(), options).await?;
    let watch = async {
        while host.borrow().job.is_none() {
            node.sleep(POLL_INTERVAL).await;
        }
        host.borrow_mut().members = replica.metrics().members;
    };
    select(pin!(serve(replica.clone())), select(pin!(watch), pin!(replica.stopped()))).await;
    replica.close().await
}

pub(super) async fn read_directory(node: &SimContext, dir: &Path) -> io::Result<Files> {
    let mut files = Vec::new();
    for below in ["", "log"].map(Path::new) {
        for entry in node.storage().list(&dir.join(below)).await?.iter().filter(|entry| entry.name != "log") {
            let path = below.join(&entry.name);
            let file = node.storage().open(&dir.join(&path), OpenOptions::read_only()).await?;
            let len = usize::try_from(file.metadata().await?.len).map_err(io::Error::other)?;
            let (read, bytes) = file.read_exact_at(vec![0; len], 0).await;
            read?;
            files.push((path, bytes));
        }
    }
    Ok(Rc::new(files))
}

pub(super) async fn write_directory(node: &SimContext, dir: &Path, files: &Files) -> io::Result<()> {
    let storage = node.storage();
    storage.create_dir_all(&dir.join("log")).await?;
    for (path, bytes) in files.iter() {
        let file = storage.open(&dir.join(path), OpenOptions::read_write().create_empty()).await?;
        file.write_all_and_sync(bytes.clone(), 0).await.0?;
    }
    for directory in dir.join("log").ancestors() {
        storage.sync_dir(directory).await?;
    }
    Ok(())
}

pub(super) async fn delete_mark(node: &SimContext, dir: &Path) -> io::Result<()> {
    match node.storage().remove(&dir.join("mark")).await {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => node.storage().sync_dir(dir).await,
    }
}

/// Gives a directory the version 1, which has no mark.
pub(super) async fn downgrade(node: &SimContext, dir: &Path) -> Fallible {
    delete_mark(node, dir).await?;
    let options = samestep_wal::Options::default();
    let (log, _) =
        samestep_wal::LocalWal::open(*node.storage(), node.task(), &dir.join("log"), options).await?;
    let mut identity = log.state(2).ok_or("the directory has no identity")?;
    identity.aux = 1;
    log.put_state(2, identity).await?;
    Ok(log.close().await?)
}

impl Machine for Swapping {
    type Reply = ();

    fn apply(&mut self, command: &[u8], events: &mut Events) {
        self.0.apply(&swap(command), events);
    }

    fn snapshot(&self) -> Box<dyn Iterator<Item = Vec<u8>>> {
        self.0.snapshot()
    }

    fn restore(&mut self, part: &[u8]) -> Result<(), samestep_durable_kv::Error> {
        self.0.restore(&swap(part))
    }

    fn deadline(&self) -> Option<std::time::SystemTime> {
        self.0.deadline()
    }

    fn expire(&mut self, events: &mut Events) {
        self.0.expire(events);
    }
}

fn swap(bytes: &[u8]) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    if let Some(at) = bytes.windows(SWAPPED.len()).position(|window| window == SWAPPED.as_bytes()) {
        bytes.swap(at, at + 1);
    }
    bytes
}

/// The value that [`Swapping`] stores wrongly.
pub(super) const SWAPPED: &str = "swapped";
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(100);
