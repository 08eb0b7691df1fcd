//! The test's side of a program's threads. Each idle thread is a [`Worker`], which one client at a time owns.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::pin::pin;
use std::rc::{Rc, Weak};
use std::task::Poll;

use futures_channel::oneshot::{self, Canceled, Receiver, Sender};
use samestep_guest::Program;
use samestep_oracle::Answer;

use super::program::{Request, decode, encode};
use crate::connector::Reply;
use crate::generators::Model;

/// An idle thread. If this is dropped, the thread returns to its pool.
pub(crate) struct Worker<M: Model>(Sender<Job<M>>);

struct Job<M: Model> {
    operation: M::Operation,
    reply: Sender<(Reply<M::Outcome>, Worker<M>)>,
}

impl<M: Model> Worker<M> {
    /// Performs `operation`. Fails if the program ends before it answers.
    pub(super) async fn call(self, operation: M::Operation) -> Result<(Reply<M::Outcome>, Self), Canceled> {
        let (reply, answer) = oneshot::channel();
        self.0.send(Job { operation, reply }).map_err(|_| Canceled)?;
        answer.await
    }
}

/// The idle threads of one program, or of all boots of a store.
pub(super) struct Pool<M: Model> {
    idle: RefCell<VecDeque<Worker<M>>>,
    waiting: RefCell<VecDeque<Sender<Worker<M>>>>,
    /// The program that runs now owns its jobs.
    running: RefCell<Weak<Running<M>>>,
}

/// The job of each busy thread of a program.
type Running<M> = RefCell<BTreeMap<usize, Job<M>>>;

impl<M: Model> Pool<M> {
    pub(super) fn new() -> Rc<Self> {
        Rc::new(Self { idle: RefCell::default(), waiting: RefCell::default(), running: RefCell::default() })
    }

    /// The next idle thread. The wait fails if the pool is dropped.
    pub(super) fn take(&self) -> Receiver<Worker<M>> {
        let (sender, receiver) = oneshot::channel();
        self.waiting.borrow_mut().push_back(sender);
        self.pair();
        receiver
    }

    /// The operation of a busy thread.
    pub(super) fn open_call(&self) -> Option<M::Operation> {
        self.running.borrow().upgrade()?.borrow().values().next().map(|job| job.operation.clone())
    }

    fn offer(&self, worker: Worker<M>) {
        self.idle.borrow_mut().push_back(worker);
        self.pair();
    }

    fn pair(&self) {
        let (mut idle, mut waiting) = (self.idle.borrow_mut(), self.waiting.borrow_mut());
        idle.retain(|worker| !worker.0.is_canceled());
        waiting.retain(|sender| !sender.is_canceled());
        let pairs = idle.len().min(waiting.len());
        for (worker, sender) in idle.drain(..pairs).zip(waiting.drain(..pairs)) {
            assert!(sender.send(worker).is_ok(), "no other task may run between the check and the send");
        }
    }

    /// Adds the threads of `program` to the pool. `on_request` gets each operation that is done, and `None` for other
    /// requests. A thread ends if a future of `stop` is ready while the thread is idle.
    pub(super) fn attach<S: Future<Output = ()> + 'static>(
        self: Rc<Self>,
        program: Program,
        on_request: impl Fn(Option<(&M::Operation, &M::Outcome)>) + 'static,
        stop: impl Fn() -> S + 'static,
    ) -> Program {
        let running: Rc<Running<M>> = Rc::default();
        self.running.replace(Rc::downgrade(&running));
        program.on_request(move |bytes| {
            let (thread, answer): Request<M::Outcome> = decode(&bytes);
            let (sender, next) = oneshot::channel();
            let finished = running.borrow_mut().remove(&thread).zip(answer);
            on_request(match &finished {
                Some((job, (Answer::Done(outcome), _))) => Some((&job.operation, outcome)),
                _ => None,
            });
            // If no client waits for an answer, this drops the sender, so that `next_job` offers the thread.
            drop(finished.map(|(job, answer)| job.reply.send((answer, Worker(sender)))));
            let (job, running) = (first(stop(), Rc::clone(&self).next_job(next)), Rc::clone(&running));
            async move {
                let job = job.await;
                let response = encode(&job.as_ref().map(|job| &job.operation));
                running.borrow_mut().extend(job.map(|job| (thread, job)));
                response
            }
        })
    }

    async fn next_job(self: Rc<Self>, mut next: Receiver<Job<M>>) -> Job<M> {
        loop {
            if let Ok(job) = next.await {
                return job;
            }
            let (sender, receiver) = oneshot::channel();
            self.offer(Worker(sender));
            next = receiver;
        }
    }
}

/// The output of `future`, unless `stop` is ready first.
async fn first<T>(stop: impl Future<Output = ()>, future: impl Future<Output = T>) -> Option<T> {
    let (mut stop, mut future) = (pin!(stop), pin!(future));
    poll_fn(|cx| {
        if stop.as_mut().poll(cx).is_ready() { Poll::Ready(None) } else { future.as_mut().poll(cx).map(Some) }
    })
    .await
}
