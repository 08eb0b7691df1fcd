//! `yield_to_io`: a task continues after the events that have arrived.

use std::io::Write;
use std::os::unix::net::UnixStream;

use samestep_provider_traits::{JoinHandle, Providers, TaskProvider, TcpStream};
use samestep_uring_rt::{Driver, run_shards};

use crate::machine::builders;

#[test]
fn a_yield_to_io_runs_the_readers_of_arrived_bytes_and_never_sleeps() {
    for builder in builders() {
        let program = run_shards(1, &builder, async |shard| {
            let world = shard.providers(".", 0).unwrap();
            let (mut near, far) = UnixStream::pair().unwrap();
            let far = world.network().unix_stream_from(far).unwrap();
            let reader = world.task().spawn("reader", async move { far.read(vec![0; 1]).await.0.unwrap() });
            let before = shard.stats();
            for _ in 0..3 {
                world.task().yield_to_io().await;
            }
            assert_eq!((shard.stats().turns, shard.stats().parks), (before.turns + 3, before.parks));
            assert!(!reader.is_finished());

            near.write_all(b"x").unwrap();
            world.task().yield_to_io().await;
            // The other driver learns of the byte only when its threads have run.
            assert!(reader.is_finished() || shard.info().driver() != Driver::Ring);
            reader.await.unwrap()
        });
        assert_eq!(program.unwrap(), [1]);
    }
}
