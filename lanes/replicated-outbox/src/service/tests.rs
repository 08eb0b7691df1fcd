//! Tests of the simulation over many seeds, and with planted bugs.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::sync::PoisonError;
use std::time::Duration;

use samestep_emission::{ClientId, Position, ResumeToken, SubscriptionId};
use samestep_provider_traits::{NetworkProvider, TcpStream, TimeProvider};
use samestep_sim::{Check, FaultFamily, SimWorld, WorldConfig};
use samestep_test_support::size;

use crate::service::script::Script;
use crate::service::server::{self, Settings};
use crate::service::simulation::{FAULT_SECS, Mistake, Run, Runs, chaos, define, define_members};
use crate::service::stage::{perform_simulated, troubled};
use crate::service::wire::ToNode;

/// Nothing is lost or doubled in 16 worlds, or 64 in the long mode. Every fault that the nodes must survive does occur:
/// each kind of fault, duplicates, new leaders, snapshots from leaders.
#[test]
fn no_event_is_lost_or_duplicated_in_simulation() {
    let seeds = size(16, 64);
    let runs = Runs::default();
    let check = Check::new().seeds(seeds).without_regressions().ignore_environment();
    let report = check.report(|test| define(test, Mistake::None, FAULT_SECS, &runs));
    assert!(report.is_ok(), "{}", report.text());
    for family in [
        FaultFamily::Crash,
        FaultFamily::TornWrite,
        FaultFamily::LostName,
        FaultFamily::GracefulReboot,
        FaultFamily::Pause,
        FaultFamily::Partition,
        FaultFamily::Clog,
        FaultFamily::RandomClose,
        FaultFamily::HalfOpen,
        FaultFamily::ConnectRefused,
        FaultFamily::PartialRead,
        FaultFamily::PartialWrite,
        FaultFamily::ShortIo,
        FaultFamily::DiskStall,
        FaultFamily::DiskThrottle,
        FaultFamily::BuggifiedDelay,
        FaultFamily::ReadError,
        FaultFamily::WriteError,
        FaultFamily::SyncFailure,
        FaultFamily::NoSpace,
    ] {
        assert!(report.acted(family) > 0, "{family:?} never acted");
    }
    let runs = runs.lock().unwrap_or_else(PoisonError::into_inner);
    // A branch has the seed of the run that it branches from.
    assert!(report.runs() == seeds && runs.len() >= seeds / 2, "{runs:?}");
    let seeds = runs.len() as u64;
    let total = |of: fn(&Run) -> u64| runs.values().map(of).sum::<u64>();
    assert!(total(|run| run.events) > seeds * 20, "{runs:?}");
    assert!(total(|run| run.duplicates) > seeds, "{runs:?}");
    assert!(total(|run| run.connections) > seeds * 2, "{runs:?}");
    assert!(total(|run| run.installed) > 0, "{runs:?}");
    assert!(total(|run| run.boots) > seeds * 4, "{runs:?}");
    assert!(total(|run| u64::from(run.nodes == 5)) > seeds / 4, "{runs:?}");
    assert!(total(|run| u64::from(run.nodes == 3)) > seeds / 4, "{runs:?}");
}

/// Faults may stop the service, so the test above asks for few events. This one asks each run for the full rate of
/// almost 10 events per second, soon after the faults. `SIM_TIME` turns it into a long search.
#[test]
fn the_service_regains_its_full_rate_after_faults() {
    const RECOVERY_SECS: u64 = 4;
    const MEASURED_SECS: u64 = 2;
    Check::new().seeds(size(4, 64)).without_regressions().run(|test| {
        let open_secs = FAULT_SECS + RECOVERY_SECS + MEASURED_SECS;
        let progress = define_members(test, Mistake::None, open_secs, &Runs::default());
        test.chaos(chaos(FAULT_SECS));
        test.client("meter", move |context| {
            let progress = Rc::clone(&progress);
            async move {
                context.sleep(Duration::from_secs(FAULT_SECS + RECOVERY_SECS)).await;
                let before = progress.borrow().processed;
                context.sleep(Duration::from_secs(MEASURED_SECS)).await;
                let events = progress.borrow().processed - before;
                assert!(
                    events >= 7 * MEASURED_SECS,
                    "only {events} events in {MEASURED_SECS} s without faults"
                );
                Ok(())
            }
        });
    });
}

/// Runs 2 scripts, or 30 in the long mode. Each runs in one world without faults and in four with faults. The lines
/// must match the script with all positions in order, and the worlds must differ.
#[test]
fn a_script_gives_one_transcript_in_every_simulated_world() {
    let mut duplicates = BTreeSet::new();
    for seed in 0..size(2, 30) {
        let script = Script::new(seed);
        let fault_free =
            perform_simulated(WorldConfig::new(seed), &script).unwrap_or_else(|error| panic!("{error}"));
        let text = String::from_utf8_lossy(&fault_free.lines).into_owned();
        assert_eq!(text.lines().count() as u64, script.events(), "{text}");
        for (seq, line) in (1_u64..).zip(text.lines()) {
            assert!(line.ends_with(&format!("|{seq}|DATA|delta=order {seq}")), "{line}");
        }
        let last = text.lines().last().and_then(|line| line.split('|').nth(3));
        assert_eq!(last, Some(&*(1 + script.leaders()).to_string()), "{text}");
        for world in 0..4 {
            let output = perform_simulated(troubled(100 * seed + world), &script);
            let output = output.unwrap_or_else(|error| panic!("script {seed}, world {world}: {error}"));
            assert_eq!(String::from_utf8_lossy(&output.lines), text, "script {seed}, world {world}");
            assert_eq!(output.digest, fault_free.digest);
            duplicates.insert(output.duplicates);
        }
    }
    assert!(duplicates.len() > 1, "all worlds had the same number of duplicates: {duplicates:?}");
}

/// Another program connects to a node by mistake. The node closes that connection, and answers others.
#[test]
fn a_node_survives_an_unknown_frame() {
    let world = SimWorld::with_config(WorldConfig::new(1));
    let ip = |last: u8| IpAddr::from([10, 0, 0, last]);
    let (node, client) = (world.add_node("node", ip(1)), world.add_node("client", ip(2)));
    let address = SocketAddr::new(ip(1), 7);
    let (of_node, of_client) = (world.providers(node), world.providers(client));
    drop(world.spawn(Some(node), "node", async move {
        server::serve(of_node, 1, vec![address], Settings::default()).await.map_err(|error| error.to_string())
    }));
    let mut asking = world.spawn(Some(client), "client", async move {
        let time = of_client.time();
        time.sleep(Duration::from_secs(1)).await;
        let stranger = of_client.network().connect(address).await.expect("the node listens");
        stranger.write_all(vec![1, 0, 0, 0, 99]).await.0.expect("the connection is open");
        time.sleep(Duration::from_secs(1)).await;
        let friend = of_client.network().connect(address).await.expect("the node listens");
        // Asks for the status.
        friend.write_all(vec![1, 0, 0, 0, 6]).await.0.expect("the connection is open");
        // The length of the answer. A node that does not answer still sends empty frames.
        for _ in 0..20 {
            let (outcome, len) = friend.read_exact(vec![0; 4]).await;
            outcome.expect("the connection is open");
            if len != [0; 4] {
                return;
            }
        }
        panic!("the node does not answer");
    });
    let answered = world.block_on(&mut asking);
    answered.expect("the simulated world is deadlocked").expect("the client has its answer");
}

/// The request of a connection that the client has given up arrives after that of its current one.
#[test]
fn a_delayed_request_does_not_stop_the_deliveries() {
    let check = Check::new().seeds(1).without_regressions().ignore_environment();
    check.run(|test| {
        let progress = define_members(test, Mistake::None, 4, &Runs::default());
        test.client("old connection", move |context| {
            let progress = Rc::clone(&progress);
            async move {
                context.sleep(Duration::from_secs(2)).await;
                let (leader, _) = progress.borrow().leader.expect("the client is connected");
                let stream = context.connect(&format!("node-{}:7", leader - 1)).await?;
                let token = ResumeToken::new(SubscriptionId::new(1), server::fingerprint(), Position::START);
                stream
                    .write_all(ToNode::Resume { client: ClientId::new("shop")?, token }.encode()?)
                    .await
                    .0?;
                context.sleep(Duration::from_millis(500)).await;
                let before = progress.borrow().processed;
                context.sleep(Duration::from_secs(1)).await;
                assert!(progress.borrow().processed > before, "the deliveries have stopped");
                Ok(())
            }
        });
    });
}

/// A node that sends messages before the data that they refer to is durable.
#[test]
fn a_missing_sync_is_found() {
    is_found(Mistake::Unsynced);
}

/// A client that ignores the receiver's verdict on duplicates.
#[test]
fn a_missing_deduplication_is_found() {
    is_found(Mistake::Doubled);
}

/// Every campaign of at most 200 seeds must find the mistake. There are five campaigns in the long mode, otherwise
/// one.
fn is_found(mistake: Mistake) {
    let mut seeds = Vec::new();
    for master_seed in 0..size(1, 5) {
        let runs = Runs::default();
        let check = Check::new().seeds(200).master_seed(master_seed).shrink_runs_max(0);
        let check = check.stop_at_first_failure().without_regressions().ignore_environment();
        let report = check.report(|test| define(test, mistake, FAULT_SECS, &runs));
        assert!(!report.is_ok(), "{mistake:?} is not found in {} seeds of {master_seed}", report.runs());
        if master_seed == 0 {
            println!("{}", report.text());
        }
        seeds.push(report.runs());
    }
    println!("{mistake:?}: found after these many seeds: {seeds:?}");
}
