//! The stores and the protocol on a simulated node. Clients record their history, while faults cut the power and the
//! network.

use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{select, try_join_all};
use samestep_durable_kv::store::{Command, DELETE, GET, Reply, SET, Store};
use samestep_durable_kv::{Error, connection};
use samestep_provider_traits::{
    NetworkProvider, RandomProvider, StorageProvider, TaskProvider, TcpListener, TcpStream, TimeProvider,
};
use samestep_sim::oracle::{KvHistory, RegisterOperation, RegisterOutcome};
use samestep_sim::{
    Chaos, Check, SimContext, SimProviders, SimTcpStream, SimWorld, StorageConfiguration, Test,
};

use crate::request;

type History = KvHistory<String, String>;
type Outcome<T = ()> = Result<T, Box<dyn std::error::Error>>;

#[test]
fn the_history_is_linearizable_under_faults() {
    let report = Check::new().without_regressions().without_process().seeds(48).report(define);
    assert!(report.is_ok(), "{}", report.text());
}

fn define(test: &mut Test) {
    let history = History::new();
    test.linearizable_store("the store is linearizable", &history);
    test.node("server", 1, server).restarts(Duration::from_millis(50));
    test.clients("client", 4, move |context| client(context, history.clone()));
    test.chaos(Chaos::datacenter().for_secs(4));
}

/// Two shards, as tasks of one node. Small segments make them compact often.
async fn server(context: SimContext) -> Outcome {
    let world = context.providers();
    let stores = Rc::new(try_join_all([0, 1].map(|number| open(&world, number, 2))).await.map_err(plain)?);
    let listener = context.network().bind_to("0.0.0.0:6380").await?;
    let accept = async {
        loop {
            let ((stream, _), stores) = (listener.accept().await?, Rc::clone(&stores));
            let execute = async move |shard: usize, commands| stores[shard].execute(commands).await;
            drop(context.task().spawn("client", connection::serve(stream, 2, execute)));
        }
    };
    let maintain = async { try_join_all(stores.iter().map(Store::maintain)).await.map(drop).map_err(plain) };
    select(pin!(accept), pin!(maintain)).await.factor_first().0
}

async fn client(context: SimContext, history: History) -> Outcome {
    let mut stream = None;
    // The last pipelines come after the faults, and must be answered.
    let mut answered_late = 0;
    for round in 0.. {
        let exchange = context
            .time()
            .timeout(Duration::from_millis(500), pipeline(&context, &history, &mut stream, round));
        match exchange.await {
            Ok(Ok(())) if context.time().now() > Duration::from_secs(4) => answered_late += 1,
            Ok(Ok(())) => {}
            _ => stream = None,
        }
        if answered_late == 10 {
            break;
        }
        context.sleep(Duration::from_millis(context.random().random_range(0..60))).await;
    }
    Ok(())
}

/// Sends up to four requests at once, and records their outcomes.
async fn pipeline(
    context: &SimContext,
    history: &History,
    stream: &mut Option<SimTcpStream>,
    round: u32,
) -> Outcome {
    let stream = match stream {
        Some(stream) => stream,
        None => stream.insert(context.network().connect_to("server:6380").await?),
    };
    let (mut requests, mut calls) = (Vec::new(), Vec::new());
    for position in 0..context.random().random_range(1..5) {
        // Most calls use two keys. Only a compaction keeps the others in the log.
        let keys = if context.random().random_bool(0.7) { 2 } else { 24 };
        let key = format!("key {}", context.random().random_range(0..keys));
        let value = format!("{:<300}", format!("{} {round} {position}", context.name()));
        let (words, operation): (&[&str], _) = match context.random().random_range(0..10) {
            0 => (&["DEL", &key], RegisterOperation::Write(None)),
            1..5 => (&["SET", &key, &value], RegisterOperation::Write(Some(value.trim().to_owned()))),
            _ => (&["GET", &key], RegisterOperation::Read),
        };
        requests.extend(request(words));
        calls.push(history.invoke(context.name(), key.clone(), operation));
    }
    stream.write_all(requests).await.0?;
    for call in calls {
        let (read, start) = stream.read_exact(vec![0; 4]).await;
        read?;
        let (rest_len, outcome) = match &start[..] {
            b"+OK\r" => (1, Some(RegisterOutcome::Done)),
            b":0\r\n" | b":1\r\n" => (0, Some(RegisterOutcome::Done)),
            b"$-1\r" => (1, Some(RegisterOutcome::Value(None))),
            b"$300" => (304, None),
            other => panic!("unexpected reply {}", other.escape_ascii()),
        };
        let (read, rest) = stream.read_exact(vec![0; rest_len]).await;
        read?;
        call.returned(
            outcome.unwrap_or(RegisterOutcome::Value(Some(str::from_utf8(&rest)?.trim().to_owned()))),
        );
    }
    Ok(())
}

#[test]
fn no_reply_shows_a_write_that_a_full_disk_has_refused() {
    let world = SimWorld::new_with_seed(1);
    let providers = world.providers(world.add_node("server", [10, 0, 0, 1].into()));
    let node = world.nodes()[0];
    let store = Rc::new(run(&world, async move { open(&providers, 0, 1).await.unwrap() }));
    world.configure_storage(node, &StorageConfiguration::default().capacity_bytes(0));
    let set = |store: Rc<Store<_>>, len| async move {
        store.execute(vec![Command::new(SET, b"key", &vec![0; len])]).await
    };
    // This write needs a new segment. Its task starts it, and does not see it fail.
    let (mut refused, reader) = (Box::pin(set(Rc::clone(&store), 20_000)), Rc::clone(&store));
    let refused =
        run(&world, async move { (&mut refused).now_or_never().is_none().then_some(refused) }).unwrap();
    let mut read = world
        .spawn(Some(node), "get", async move { reader.execute(vec![Command::new(GET, b"key", b"")]).await });
    assert!(world.block_on(&mut read).is_none(), "a read must wait for the write that it shows");

    world.configure_storage(node, &StorageConfiguration::default());
    assert!(
        run(&world, set(Rc::clone(&store), 1)).is_err(),
        "a later write must not confirm the refused one"
    );
    assert!(world.block_on(&mut read).unwrap().unwrap().is_err());
    assert!(run(&world, refused).is_err());
    assert!(run(&world, async move { store.maintain().await }).is_err());
}

#[test]
fn compaction_bounds_the_log_and_keeps_each_key() {
    let world = SimWorld::new_with_seed(1);
    let providers = world.providers(world.add_node("server", [10, 0, 0, 1].into()));
    let key = |number: u32| number.to_string().into_bytes();
    run(&world, async move {
        let store = open(&providers, 0, 1).await.unwrap();
        let write = async {
            store
                .execute((0..400).map(|number| Command::new(SET, &key(number), &[1; 400])).collect())
                .await?;
            // Removals move keys in the map, while compactions of several steps pass over it.
            for round in 0..200 {
                let overwrites = (0..10).map(|_| Command::new(SET, b"hot", &[2; 1000]));
                store
                    .execute(overwrites.chain([Command::new(DELETE, &key(2 * round), b"")]).collect())
                    .await?;
            }
            Ok(())
        };
        select(pin!(write), pin!(store.maintain())).await.factor_first().0.unwrap();
        drop(store);
        providers.time().sleep(Duration::from_secs(1)).await;

        let dir = std::path::Path::new("shard-0-of-1");
        let mut bytes = 0;
        for file in providers.storage().list(dir).await.unwrap() {
            bytes += providers.storage().metadata(&dir.join(file.name)).await.unwrap().len;
        }
        assert!(bytes < 500_000, "the log has {bytes} bytes, after 2 MB of writes");
        let store = open(&providers, 0, 1).await.unwrap();
        let replies = store
            .execute((0..400).map(|number| Command::new(GET, &key(number), b"")).collect())
            .await
            .unwrap();
        for (number, reply) in replies.iter().enumerate() {
            assert!(matches!(reply, Reply::Value(value) if value.is_some() == (number % 2 == 1)), "{number}");
        }
    });
}

async fn open(world: &SimProviders, number: usize, count: usize) -> Result<Store<SimProviders>, Error> {
    Store::open(world, number, count, 8 << 10).await
}

fn run<T: 'static>(world: &SimWorld, program: impl Future<Output = T> + 'static) -> T {
    world.block_on(&mut world.spawn(Some(world.nodes()[0]), "test", program)).unwrap().unwrap()
}

fn plain(error: Error) -> Box<dyn std::error::Error> {
    error
}
