//! The stores and the protocol on a simulated node. Clients record their history, while faults cut the power and the
//! network.

use std::collections::BTreeMap;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{select, try_join_all};
use samestep_durable_kv::clients::Permit;
use samestep_durable_kv::router::Router;
use samestep_durable_kv::store::{Command, DELETE, GET, Reply, SET, Store};
use samestep_durable_kv::{Error, connection};
use samestep_provider_traits::{
    NetworkProvider, RandomProvider, StorageProvider, TaskProvider, TcpListener, TcpStream, TimeProvider,
};
use samestep_sim::oracle::{KvHistory, RegisterOperation, RegisterOutcome};
use samestep_sim::{
    Chaos, Check, SimContext, SimProviders, SimTcpStream, SimWorld, StorageConfiguration, Test,
};

use crate::client::request;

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
            drop(context.task().spawn(
                "client",
                connection::serve(stream, Permit::default(), Router { shard_count: 2, execute }),
            ));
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
            b"-ERR" => return Err("the disk has refused the write".into()),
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

/// A client fills the disk, and a map in the test knows the confirmed values. The store restarts after each refusal.
#[test]
fn a_full_disk_refuses_only_writes_until_keys_are_deleted() {
    for seed in 0..8 {
        let world = SimWorld::new_with_seed(seed);
        let providers = world.providers(world.add_node("server", [10, 0, 0, 1].into()));
        world.configure_storage(
            world.nodes()[0],
            &StorageConfiguration::default().capacity_bytes(1_500_000 + 41_000 * seed),
        );
        run(&world, async move {
            let mut confirmed = BTreeMap::new();
            for restart in 0..4_u8 {
                let store = Store::open(&providers, 0, 1, 128 << 10).await.unwrap();
                let call = async |kind, key: u32, value: &[u8]| {
                    store
                        .execute(vec![Command::new(kind, &key.to_le_bytes(), value)])
                        .await
                        .unwrap()
                        .remove(0)
                };
                let client = async {
                    // The last round begins on a full disk, and must get room from its deletions.
                    for key in confirmed.clone().into_keys().filter(|key| restart == 3 && key % 4 > 0) {
                        assert!(matches!(call(DELETE, key, b"").await, Reply::Deleted(true)));
                        confirmed.remove(&key);
                        providers.time().sleep(Duration::from_millis(100)).await;
                    }
                    let (mut refusals, mut accepted) = (0, 0);
                    while refusals < 50 {
                        let (key, value) = (providers.random().random_range(0..1000), vec![refusals; 9000]);
                        if matches!(call(SET, key, &value).await, Reply::Done) {
                            confirmed.insert(key, value);
                            accepted += 1;
                        } else {
                            refusals += 1;
                            providers.time().sleep(Duration::from_millis(100)).await;
                        }
                    }
                    assert!(
                        accepted > 30 || matches!(restart, 1 | 2),
                        "{accepted} writes after restart {restart}"
                    );
                    for key in 0..1000 {
                        let reply = call(GET, key, b"").await;
                        assert!(
                            matches!(reply, Reply::Value(it) if it.as_deref() == confirmed.get(&key).map(Vec::as_slice))
                        );
                    }
                    Ok(())
                };
                select(pin!(client), pin!(store.maintain())).await.factor_first().0.unwrap();
                drop(store);
                providers.time().sleep(Duration::from_secs(1)).await;
            }
        });
    }
}

/// The disk has room for three times the live data, of which one half never changes.
#[test]
fn compaction_keeps_up_with_many_pipelines() {
    let world = SimWorld::new_with_seed(1);
    let providers = world.providers(world.add_node("server", [10, 0, 0, 1].into()));
    world.configure_storage(world.nodes()[0], &StorageConfiguration::default().capacity_bytes(6_300_000));
    run(&world, async move {
        let store = Store::open(&providers, 0, 1, 64 << 10).await.unwrap();
        let set = |key: u32| Command::new(SET, &key.to_le_bytes(), &[7; 1000]);
        for first in (0..2000).step_by(16) {
            store.execute((first..first + 16).map(set).collect()).await.unwrap();
        }
        let client = async |client: u32| {
            for round in 0..60 {
                let replies =
                    store.execute((0..16).map(|at| set((client * 61 + round * 16 + at) % 1000)).collect());
                assert!(replies.await?.iter().all(|reply| matches!(reply, Reply::Done)), "round {round}");
            }
            Ok(())
        };
        let clients = try_join_all((0..20).map(client)).map(|all| all.map(drop));
        select(pin!(clients), pin!(store.maintain())).await.factor_first().0.unwrap();
    });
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
            // Keys are removed while compactions of several steps pass over them.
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
