//! Each setting of the faults has its documented effect.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use samestep_provider_traits::TimeProvider;
use samestep_sim::{Attrition, Chaos, FaultFamily, StorageConfiguration};

use super::{search, store, under};

const TICK: Duration = Duration::from_millis(50);

#[test]
fn bad_disks_and_corruption_act_beside_any_other_setting() {
    for chaos in [Chaos::none(), Chaos::swarm().storage(StorageConfiguration::default())] {
        let report = search(16).report(|test| {
            let _server = test.node("server", 1, |node| async move {
                for round in 0..200 {
                    let _may_fail = store(&node, "file", &[round]).await;
                    node.sleep(TICK).await;
                }
                Ok(())
            });
            under(test, chaos.clone().with_bad_disks().with_corruption(), 10);
        });
        assert!(report.acted(FaultFamily::WriteError) > 0 && report.acted(FaultFamily::PhantomWrite) > 0);
    }
}

/// Each server ticks unless it is paused or down. It ignores the request to shut down.
#[test]
fn a_majority_of_the_servers_always_runs() {
    let attrition = Attrition::default().every(2 * TICK..20 * TICK);
    let report = search(16).report(|test| {
        let ticks = Rc::new([(); 3].map(|()| Cell::new(Duration::ZERO)));
        let seen = Rc::clone(&ticks);
        let _servers = test.node("server", 3, move |node| {
            let ticks = Rc::clone(&ticks);
            async move {
                loop {
                    ticks[node.number()].set(node.time().simulation_time());
                    node.sleep(TICK).await;
                }
            }
        });
        test.client("watch", move |node| {
            let ticks = Rc::clone(&seen);
            async move {
                for _ in 0..400 {
                    node.sleep(TICK).await;
                    assert!(
                        ticks.iter().filter(|tick| tick.get() + 2 * TICK < node.time().now()).count() < 2
                    );
                }
                Ok(())
            }
        });
        test.chaos(Chaos::none().attrition(attrition.clone()).for_secs(20));
    });
    assert!(report.is_ok() && report.acted(FaultFamily::Pause) > 0, "{}", report.text());
}

/// The server has 5 s to shut down, and faults are healed after 1 s.
#[test]
fn no_server_goes_down_after_faults_are_healed() {
    let shutdowns =
        Attrition::default().crash(0).pause(0).every(TICK..2 * TICK).grace(100 * TICK..101 * TICK);
    search(4).run(|test| {
        let _server = test.node("server", 1, |node| async move {
            assert!(node.time().simulation_time() <= Duration::from_secs(1), "the server boots late");
            std::future::pending().await
        });
        test.client("user", |node| async move {
            node.sleep(Duration::from_secs(20)).await;
            Ok(())
        });
        test.chaos(Chaos::none().attrition(shutdowns.clone()).for_secs(1));
    });
}
