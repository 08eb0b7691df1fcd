//! Programs start and stop the faults.

use std::cell::Cell;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use samestep_provider_traits::{StorageProvider, TaskProvider, TcpListener, TimeProvider};
use samestep_sim::{
    Chaos, Down, StorageConfiguration, Test, assert_always, assert_sometimes, setup_complete,
};
use samestep_test_support::require;

use super::{add_client, shell};
use crate::{assert_finds, assert_passes, guest_support, search};

const SETUP: &str =
    r#"sleep 5; echo '{"antithesis_setup":{"status":"complete"}}' >$ANTITHESIS_SDK_LOCAL_OUTPUT"#;

/// Checks that a server is reachable and does not boot in the `calm` seconds, and that faults follow.
fn assert_calm(calm: Range<f64>, define: impl Fn(&mut Test) + Send + Sync) {
    let report = search(24).report(|test| {
        define(test);
        let boots = Rc::new(Cell::new(0));
        let counted = Rc::clone(&boots);
        test.node("server", 1, move |node| {
            counted.set(node.boot());
            async move {
                let listener = node.listen(80).await?;
                loop {
                    let _closed = listener.accept().await;
                }
            }
        });
        let Range { start, end } = calm;
        test.client("probe", move |node| {
            let boots = Rc::clone(&boots);
            async move {
                node.sleep(Duration::from_secs_f64(start)).await;
                let before = boots.get();
                while node.time().now().as_secs_f64() < end {
                    let deadline = node.time().now() + Duration::from_millis(500);
                    node.connect("server:80").await?;
                    assert_always!(node.time().now() < deadline && boots.get() == before, "no fault acts");
                    node.sleep(Duration::from_millis(100)).await;
                }
                node.sleep(Duration::from_secs(20)).await;
                assert_sometimes!(boots.get() > before, "faults follow");
                Ok(())
            }
        });
    });
    assert!(report.is_ok() && report.assertions()["faults follow"].successes > 0, "{}", report.text());
}

#[test]
fn setup_complete_of_a_client_starts_the_faults() {
    require!(guest_support());
    assert_calm(0.5..4.0, |test| {
        test.chaos(Chaos::swarm().for_secs(15));
        test.faults_after_setup_complete();
        add_client(test, "client", || shell(SETUP));
    });
    assert_finds(1, "no process has called `setup_complete`", Test::faults_after_setup_complete);
    let text = assert_passes(1, |test| {
        test.chaos(Chaos::none());
        add_client(test, "client", || shell(SETUP));
    });
    assert!(text.contains("faults do not wait for it"), "{text}");
}

#[test]
fn a_setup_can_wait_for_setup_complete() {
    require!(guest_support());
    assert_passes(1, |test| {
        test.node("server", 1, |node| async move { Ok(shell(SETUP).run(node.providers()).await?) });
        test.setup("setup", |node| async move {
            setup_complete().await;
            setup_complete().await;
            assert_eq!(node.time().now().as_secs(), 5);
            Ok(())
        });
    });
}

#[test]
fn overlapping_stops_of_faults_merge() {
    require!(guest_support());
    let script = "stop=$ANTITHESIS_STOP_FAULTS; sleep 10; $stop 6; sleep 4; $stop 12; $stop 0.5";
    for chaos in [Chaos::swarm(), Chaos::datacenter()] {
        assert_calm(13.0..25.0, |test| {
            test.chaos(chaos.clone().for_secs(40));
            add_client(test, "client", move || shell(script));
        });
    }
    assert_calm(10.5..25.0, |test| {
        add_client(test, "client", move || shell(script));
        test.inject("plan", |faults| async move {
            while faults.sleep(Duration::from_secs(3)).await {
                faults.isolate("server");
                faults.kill("server", Down::Crash).await;
            }
            Ok(())
        });
    });
}

#[test]
fn a_stop_of_faults_ends_the_stall_of_a_disk() {
    require!(guest_support());
    let mut storage = StorageConfiguration::default();
    storage.rates.stalls_per_second = 1.0;
    storage.stall_duration = Duration::from_secs(50)..Duration::from_secs(51);
    assert_passes(1, |test| {
        test.chaos(Chaos::none().storage(storage.clone()).for_secs(100));
        add_client(test, "stop", || shell("sleep 20; $ANTITHESIS_STOP_FAULTS 9"));
        test.client("writer", |node| async move {
            node.sleep(Duration::from_secs(15)).await;
            let _stalled = node.task().spawn("stalled", shell("echo >a").run(node.providers()));
            node.sleep(Duration::from_secs(6)).await;
            node.storage().create_dir_all("b".as_ref()).await?;
            assert_eq!(node.time().now().as_secs(), 21);
            Ok(())
        });
    });
}

#[test]
fn a_stop_of_faults_needs_a_number() {
    require!(guest_support());
    for script in ["$ANTITHESIS_STOP_FAULTS", "$ANTITHESIS_STOP_FAULTS -1", "$ANTITHESIS_STOP_FAULTS soon"] {
        assert_finds(1, "a number of seconds", |test| add_client(test, "client", move || shell(script)));
    }
    assert_passes(1, |test| add_client(test, "client", || shell("$ANTITHESIS_STOP_FAULTS 1e19")));
}
