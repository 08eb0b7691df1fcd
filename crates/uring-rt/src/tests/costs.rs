//! Counts of internal work, on both real drivers.

use std::io::Write;
use std::os::unix::net::UnixStream;
use std::time::Duration;

use samestep_provider_traits::{Providers, TcpStream, TimeProvider};
use samestep_test_support::{kernel, require};

use crate::sys::OPERATIONS_VISITED;
use crate::{DriverChoice, Runtime, UringProviders, UringUnixStream};

pub(super) fn on_both_drivers(mut test: impl AsyncFnMut(UringProviders, &Runtime)) {
    for driver in [DriverChoice::Threads, DriverChoice::Ring] {
        if driver == DriverChoice::Ring {
            require!(kernel::io_uring());
        }
        let runtime = Runtime::builder().driver(driver).build().unwrap();
        runtime.block_on(test(runtime.providers(".", 1).unwrap(), &runtime));
    }
}

/// A stream whose receive the ring has, and its peer.
async fn receiving(world: &UringProviders) -> (UringUnixStream, UnixStream) {
    let (near, far) = UnixStream::pair().unwrap();
    let near = world.network().unix_stream_from(near).unwrap();
    world.time().timeout(Duration::ZERO, near.read(vec![0; 1])).await.unwrap_err();
    (near, far)
}

#[test]
fn a_cancel_visits_only_the_operations_of_its_socket() {
    on_both_drivers(async |world, runtime| {
        let mut pairs = Vec::new();
        for _ in 0..100 {
            pairs.push(receiving(&world).await);
        }
        let (before, visited) = (runtime.stats().rings[0].clone(), OPERATIONS_VISITED.get());
        drop(pairs.swap_remove(50));
        let (after, visited) = (runtime.stats().rings[0].clone(), OPERATIONS_VISITED.get() - visited);
        assert_eq!((after.submissions - before.submissions, before.in_flight - after.in_flight), (1, 1));
        assert!(visited <= 1, "the cancel visited {visited} operations");
    });
}

#[test]
fn a_light_load_uses_few_receive_buffers() {
    on_both_drivers(async |world, runtime| {
        let (near, mut far) = receiving(&world).await;
        for _ in 0..300 {
            far.write_all(b"x").unwrap();
            assert_eq!(near.read(vec![0; 1]).await.0.unwrap(), 1);
        }
        assert_eq!(runtime.core().driver.borrow().receive_buffers_used(), 65);
    });
}
