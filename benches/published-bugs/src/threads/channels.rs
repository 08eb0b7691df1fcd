//! Workloads for channels.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::thread;

use super::unparker;

/// A consumer shuts down while its producers send their first messages.
pub(super) fn receiver_leaves_early() {
    for _ in 0..ROUNDS {
        let (sender, receiver) = crossbeam_channel::unbounded();
        thread::scope(|scope| {
            for producer in ["orders", "refunds"] {
                let sender = sender.clone();
                scope.spawn(move || sender.send(producer.to_owned()).is_ok());
            }
            scope.spawn(|| drop(receiver));
        });
    }
}

/// One task awaits the replies of two workers, so either wake-up polls both.
pub(super) fn await_replies() {
    let waker = unparker();
    for _ in 0..ROUNDS {
        let ask = |request: u32| {
            let (reply, receiver) = flume::bounded(1);
            thread::spawn(move || reply.send(request * 2));
            receiver.into_recv_async()
        };
        let mut pending = vec![ask(1), ask(2)];
        loop {
            pending.retain_mut(|reply| match Pin::new(reply).poll(&mut Context::from_waker(&waker)) {
                Poll::Ready(reply) => {
                    reply.expect("the worker has replied");
                    false
                }
                Poll::Pending => true,
            });
            if pending.is_empty() {
                break;
            }
            thread::park();
        }
    }
}

/// A task polls for a reply once, and is then cancelled. `work` answers the request.
pub(super) fn cancel_requests(work: fn(oneshot::Sender<u64>)) {
    let waker = unparker();
    for _ in 0..ROUNDS {
        let (reply, mut receiver) = oneshot::channel();
        let worker = thread::spawn(move || work(reply));
        let _maybe_ready = Pin::new(&mut receiver).poll(&mut Context::from_waker(&waker));
        drop(receiver);
        worker.join().unwrap();
    }
}

pub(super) fn work_until_cancelled(reply: oneshot::Sender<u64>) {
    while !reply.is_closed() {
        thread::yield_now();
    }
}

pub(super) fn reply_at_once(reply: oneshot::Sender<u64>) {
    let _maybe_cancelled = reply.send(1);
}

const ROUNDS: u64 = 3;
