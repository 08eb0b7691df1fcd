//! Tests of the simulation in single worlds.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::time::Duration;

use samestep_emission::{ClientId, Position, ResumeToken, SubscriptionId};
use samestep_provider_traits::{NetworkProvider, TcpStream, TimeProvider};
use samestep_sim::{Check, SimWorld, WorldConfig};
use samestep_test_support::size;

use crate::service::script::Script;
use crate::service::server::{self, Settings};
use crate::service::simulation::{Mistake, Runs, define_members};
use crate::service::stage::{perform_simulated, troubled};
use crate::service::wire::ToNode;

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
