//! The seed also decides third-party code that reads clocks and random bytes itself, and keeps them in statics of its
//! thread.

#[cfg(target_os = "linux")]
mod linux {
    use std::convert::Infallible;
    use std::error::Error;
    use std::future::Future;
    use std::io;
    use std::pin::Pin;
    use std::task::{Context, Poll, ready};
    use std::time::Duration;

    use http_body_util::Empty;
    use hyper::body::{Bytes, Incoming};
    use hyper::rt::{Read, ReadBufCursor, Write};
    use hyper::server::conn::http1;
    use hyper::service::service_fn;
    use hyper::{Request, Response};
    use samestep_provider_traits::{TaskProvider, TcpListener, TcpStream, TimeProvider};
    use samestep_sim::{Check, SimContext, SimTcpStream, SimWorld, Test, on_fresh_thread};

    type Moved = Pin<Box<dyn Future<Output = (io::Result<usize>, Vec<u8>)>>>;

    /// Adapts a simulated stream to hyper. It has at most one read and one write in flight.
    struct Stream {
        inner: SimTcpStream,
        reading: Option<Moved>,
        writing: Option<Moved>,
    }

    impl Read for Stream {
        fn poll_read(
            mut self: Pin<&mut Self>,
            context: &mut Context<'_>,
            mut buffer: ReadBufCursor<'_>,
        ) -> Poll<io::Result<()>> {
            let Self { inner, reading, .. } = &mut *self;
            let read = || Box::pin(inner.read(Vec::with_capacity(buffer.remaining()))) as Moved;
            let (outcome, bytes) = ready!(reading.get_or_insert_with(read).as_mut().poll(context));
            *reading = None;
            buffer.put_slice(&bytes[..outcome?]);
            Poll::Ready(Ok(()))
        }
    }

    impl Write for Stream {
        fn poll_write(
            mut self: Pin<&mut Self>,
            context: &mut Context<'_>,
            bytes: &[u8],
        ) -> Poll<io::Result<usize>> {
            let Self { inner, writing, .. } = &mut *self;
            let write = || Box::pin(inner.write(bytes.to_vec())) as Moved;
            let (outcome, _) = ready!(writing.get_or_insert_with(write).as_mut().poll(context));
            *writing = None;
            Poll::Ready(outcome)
        }

        fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }

        fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }
    }

    /// The server of hyper's guide, which sends a `Date` header.
    async fn serve(context: SimContext) -> Result<(), Box<dyn Error>> {
        let listener = context.listen(80).await?;
        loop {
            let (stream, _) = listener.accept().await?;
            let answer =
                |_: Request<Incoming>| async { Ok::<_, Infallible>(Response::new(Empty::<Bytes>::new())) };
            context.task().spawn("connection", async move {
                let stream = Stream { inner: stream, reading: None, writing: None };
                http1::Builder::new().serve_connection(stream, service_fn(answer)).await
            });
        }
    }

    async fn ask(context: SimContext) -> Result<(), Box<dyn Error>> {
        for _ in 0..5 {
            let stream = context.connect("server:80").await?;
            stream
                .write_all(b"GET / HTTP/1.1\r\nhost: server\r\nconnection: close\r\n\r\n".to_vec())
                .await
                .0?;
            let mut answer = String::new();
            loop {
                let (count, bytes) = stream.read(Vec::with_capacity(1 << 10)).await;
                match count? {
                    0 => break,
                    count => answer.push_str(std::str::from_utf8(&bytes[..count])?),
                }
            }
            // Simulated time starts with the year 2025.
            assert!(answer.contains("date: Wed, 01 Jan 2025 00:00:"), "{answer}");
            context.sleep(Duration::from_millis(700)).await;
        }
        Ok(())
    }

    /// Runs each seed twice, and one of them also in a fresh process.
    fn check(define: impl Fn(&mut Test) + Send + Sync) {
        let report =
            Check::new().seeds(8).check_every(1).without_regressions().ignore_environment().report(define);
        assert!(report.is_ok(), "{}", report.text());
    }

    #[test]
    fn a_web_server_that_reads_the_date_is_deterministic() {
        check(|test| {
            let _server = test.node("server", 1, serve);
            test.client("client", ask);
        });
    }

    /// Numbers in the order of a `HashMap`, which depends on the keys of the thread.
    #[expect(clippy::disallowed_types, reason = "the seed must decide its order")]
    fn keys() -> Vec<u64> {
        let map: std::collections::HashMap<u64, u64> = (0..20).map(|key| (key, key)).collect();
        map.into_keys().collect()
    }

    /// The trace hash of a world that is built by hand. One of its tasks sleeps for each of `numbers`.
    fn hash_of(seed: u64, numbers: fn() -> Vec<u64>) -> u64 {
        let world = SimWorld::new_with_seed(seed);
        let time = *world.providers(world.add_node("node", [10, 0, 0, 1].into())).time();
        let _task = world.spawn(None, "task", async move {
            for number in numbers() {
                time.sleep(Duration::from_millis(number)).await;
            }
        });
        world.run_until_empty();
        world.trace_hash()
    }

    #[test]
    fn worlds_on_fresh_threads_are_deterministic() {
        for seed in 0..8 {
            let hash = || on_fresh_thread(seed, || hash_of(seed, keys));
            assert_eq!(hash(), hash(), "seed {seed}");
        }
    }

    /// Only the first world on a thread requests the keys of its maps.
    #[test]
    fn intercepted_calls_do_not_change_the_trace() {
        let numbers = || {
            let mut numbers = keys();
            numbers.sort_unstable();
            numbers
        };
        let (first, second) = on_fresh_thread(1, || (hash_of(1, numbers), hash_of(1, numbers)));
        assert_eq!(first, second);
    }

    /// The maps are used in the program and in the definition of the test, before there is a world.
    #[test]
    fn the_seed_determines_hash_map_order() {
        check(|test| {
            let defined = keys();
            test.client("client", move |context| {
                let defined = defined.clone();
                async move {
                    for key in defined.into_iter().chain(keys()) {
                        context.sleep(Duration::from_millis(key)).await;
                    }
                    Ok(())
                }
            });
        });
    }
}
