//! samestep-wal's `LocalWal` on uring-rt. One task for each append in flight makes appends in a closed loop.

use std::cell::{Cell, RefCell};
use std::path::Path;
use std::rc::Rc;
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread::{self, JoinHandle};

use samestep_provider_traits::{Providers, TaskProvider};
use samestep_uring_rt::{DriverChoice, Runtime, UringProviders, UringStorage};
use samestep_wal::{LocalWal, LogId, Options};

use crate::Result;
use crate::engines::{Opened, Setup, Subject, Writer};
use crate::payload::Payloads;

/// The directory of the log, within that of the engine.
pub(super) const LOG: &str = "log";

/// A runtime cannot move between threads, so it has its own, which takes orders.
struct Tasks {
    orders: Sender<Order>,
    thread: JoinHandle<Result<()>>,
}

/// The payloads, the number of records to append, and the channel that returns the payloads afterwards.
type Order = (Payloads, u64, Sender<Payloads>);

pub(super) fn open(dir: &Path, setup: &Setup) -> Result<Opened> {
    std::fs::create_dir_all(dir)?;
    let (dir, setup, (orders, received)) = (dir.to_owned(), *setup, mpsc::channel());
    let mut tasks = Tasks { orders, thread: thread::spawn(move || serve(&dir, &setup, &received)) };
    // Waits until the log is open.
    if tasks.orders.append_many(&mut Payloads::new(0, setup.payload_bytes), 0).is_err() {
        return Box::new(tasks).close().and(Err("the runtime has ended".into()));
    }
    Ok(Opened { subject: Box::new(tasks), records: None })
}

fn serve(dir: &Path, setup: &Setup, orders: &Receiver<Order>) -> Result<()> {
    let runtime = Runtime::builder().driver(DriverChoice::RingOrThreads).build()?;
    let world = runtime.providers(dir, 0)?;
    let options = Options::create(LogId::new(*b"samestep benches")).segment_bytes(setup.segment_bytes);
    let (wal, _) = runtime.block_on(LocalWal::open(world.storage().clone(), world.task(), LOG, options))?;
    for (payloads, records, done) in orders {
        done.send(runtime.block_on(append(&world, &wal, setup.in_flight, payloads, records))?)?;
    }
    Ok(runtime.block_on(wal.close())?)
}

async fn append(
    world: &UringProviders,
    wal: &LocalWal<UringStorage>,
    tasks: usize,
    payloads: Payloads,
    records: u64,
) -> Result<Payloads> {
    let shared = Rc::new((RefCell::new(payloads), Cell::new(records)));
    let spawn = |_| {
        let (wal, shared, mut payload) = (wal.clone(), Rc::clone(&shared), Vec::new());
        world.task().spawn("writer", async move {
            let (payloads, left) = &*shared;
            while let Some(fewer) = left.get().checked_sub(1) {
                left.set(fewer);
                payloads.borrow_mut().next().clone_into(&mut payload);
                wal.append(&payload).await?;
            }
            Ok::<_, samestep_wal::Error>(())
        })
    };
    for task in (0..tasks).map(spawn).collect::<Vec<_>>() {
        task.await??;
    }
    Ok(shared.0.borrow().clone())
}

impl Subject for Tasks {
    fn writers(&mut self, _: usize) -> Vec<Box<dyn Writer + Send + '_>> {
        vec![Box::new(self.orders.clone())]
    }

    fn close(self: Box<Self>) -> Result<()> {
        drop(self.orders);
        self.thread.join().map_err(|_| "the runtime panicked")?
    }
}

impl Writer for Sender<Order> {
    fn append(&mut self, _: &[u8]) -> Result<()> {
        Err("this engine needs a row with several appends in flight".into())
    }

    fn append_many(&mut self, payloads: &mut Payloads, records: u64) -> Result<()> {
        let (done, returned) = mpsc::channel();
        self.send((payloads.clone(), records, done))?;
        *payloads = returned.recv()?;
        Ok(())
    }
}
