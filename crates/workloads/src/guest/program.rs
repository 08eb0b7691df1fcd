//! The programs in which a [`Client`] runs. Each thread asks the test for an operation, and returns the answer with its
//! next request.

use std::error::Error;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::{env, process, thread};

use samestep_guest::request;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::client::{Client, take_reason};
use crate::connector::{Reply, with_sources};
use crate::generators::Model;

/// A thread's number, and the answer to its last operation. The response is the next operation, or `None` to stop.
pub(super) type Request<T> = (usize, Option<Reply<T>>);

/// The exit code after an error of the adapter, which is the last line of standard error. It is `EX_TEMPFAIL`.
pub(super) const ADAPTER_ERROR_CODE: u8 = 75;

/// The argument is the server's name.
pub(super) fn client<M: Model, C: Client<M>>() {
    serve::<M, C>(0, open::<M, C>());
}

/// The arguments are the store's path and the number of threads.
pub(super) fn store<M: Model, C: Client<M> + Clone + Send>() {
    let threads: usize = argument(2).parse().expect("the number of threads must be a number");
    let store = open::<M, C>();
    thread::scope(|scope| {
        for number in 0..threads {
            let store = store.clone();
            // Otherwise the other threads would continue after a panic.
            let work = AssertUnwindSafe(move || serve::<M, C>(number, store));
            scope.spawn(|| catch_unwind(work).unwrap_or_else(|_| process::exit(PANIC_CODE)));
        }
    });
}

fn open<M: Model, C: Client<M>>() -> C {
    C::open(&argument(1)).unwrap_or_else(|error| exit(&*error))
}

fn serve<M: Model, C: Client<M>>(thread: usize, mut client: C) {
    let mut message: Request<M::Outcome> = (thread, None);
    while let Some(operation) = decode(&request(&encode(&message))) {
        let answer = client.call(operation).unwrap_or_else(|error| exit(&*error));
        message = (thread, Some((answer, take_reason())));
    }
}

fn argument(index: usize) -> String {
    env::args().nth(index).expect("the program must have its arguments")
}

fn exit(error: &dyn Error) -> ! {
    eprintln!("{}", with_sources(error).replace('\n', " "));
    process::exit(ADAPTER_ERROR_CODE.into())
}

pub(super) fn encode(message: &impl Serialize) -> Vec<u8> {
    postcard::to_vec(message).expect("a message must have an encoding")
}

pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> T {
    postcard::from_bytes(bytes).expect("only the workload may use `request` in its programs")
}

const PANIC_CODE: i32 = 101;
