//! Tags and locations of members: partitions and attrition by group, and plans of faults.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use samestep_provider_traits::TimeProvider;
use samestep_sim::{
    Attrition, AttritionScope, Chaos, Check, CheckReport, ClockConfiguration, Down, FaultContext,
    FaultFamily, NetworkConfiguration, NetworkFaults, PartitionStrategy, SimContext, Test,
};

const MS: Duration = Duration::from_millis(1);

fn check(seeds: usize, define: impl Fn(&mut Test) + Send + Sync) -> CheckReport {
    // A partition takes no effect between members that send nothing.
    let check = Check::new().seeds(seeds).without_regressions().ignore_environment().allow_inconclusive();
    let report = check.report(define);
    assert!(report.is_ok(), "{}", report.text());
    report
}

async fn idle(context: SimContext) -> Result<(), Box<dyn std::error::Error>> {
    context.shutdown().requested().await;
    Ok(())
}

/// Frequent partitions by group, and no other faults.
fn by_group() -> NetworkFaults {
    NetworkFaults {
        partitions_per_second: 2.0,
        partition_strategies: vec![PartitionStrategy::Group],
        ..NetworkFaults::default()
    }
}

/// The names of the members on one side of the current partition. It is the smaller side, or, if both are equal, the
/// side without `user`.
fn side(context: &FaultContext) -> BTreeSet<String> {
    let (world, network) = (context.world(), context.world().network());
    let node = |name: &str| world.nodes().into_iter().find(|node| world.node_name(*node) == name).unwrap();
    let user = node("user");
    let names = context.members().iter().map(|peer| peer.name.clone());
    names.filter(|name| name != "user" && network.is_partitioned(node(name), user)).collect()
}

/// Checks the network every 20 ms for 30 s, and records the sides of partitions.
async fn sides_seen(context: FaultContext, seen: Rc<RefCell<BTreeSet<BTreeSet<String>>>>) {
    while context.sleep(20 * MS).await {
        seen.borrow_mut().insert(side(&context));
    }
}

fn set<const N: usize>(names: [&str; N]) -> BTreeSet<String> {
    names.map(str::to_owned).into()
}

#[test]
fn partitions_by_group_isolate_the_members_of_one_tag() {
    check(10, |test| {
        let _servers = test.node("server", 4, idle).tag("rack", &["a", "b"]);
        test.client("user", |context| async move {
            context.sleep(Duration::from_secs(30)).await;
            Ok(())
        });
        let seen = Rc::new(RefCell::new(BTreeSet::new()));
        let noted = Rc::clone(&seen);
        test.inject("looks", |context| async move {
            sides_seen(context, noted).await;
            Ok(())
        });
        test.at_end("sides", move |_| {
            let racks = [set([]), set(["server-0", "server-2"]), set(["server-1", "server-3"])];
            assert_eq!(*seen.borrow(), racks.into());
            true
        });
        test.chaos(Chaos::none().network(NetworkConfiguration::without_faults(), by_group()).for_secs(30));
    });
}

#[test]
fn partitions_by_group_isolate_machines_and_zones() {
    check(5, |test| {
        let _servers = test.node("server", 4, idle).location(|number| [0, number / 2, number % 2]);
        test.client("user", |context| async move {
            context.sleep(Duration::from_secs(40)).await;
            Ok(())
        });
        test.inject("looks", |context| async move {
            let seen = Rc::default();
            sides_seen(context.clone(), Rc::clone(&seen)).await;
            let numbered = |numbers: &[usize]| numbers.iter().map(|n| format!("server-{n}")).collect();
            // There are two zones with two machines each, and one process per machine. The data centre contains all
            // members except `user`.
            let expected: BTreeSet<BTreeSet<String>> =
                [&[][..], &[0, 1], &[2, 3], &[0], &[1], &[2], &[3], &[0, 1, 2, 3]].map(numbered).into();
            assert!(seen.borrow().is_subset(&expected), "{seen:?}");
            assert!(seen.borrow().len() > 3, "{seen:?}");
            Ok(())
        });
        test.chaos(Chaos::none().network(NetworkConfiguration::without_faults(), by_group()).for_secs(30));
    });
}

#[test]
fn machines_go_down_together() {
    let attrition =
        Attrition { graceful: 0, pause: 0, scope: AttritionScope::PerMachine, ..Attrition::default() };
    let report = check(1, |test| {
        let _servers = test.node("process", 4, idle).location(|number| [0, number / 2, 0]);
        test.client("user", |context| async move {
            let zones: Vec<_> = context.servers().map(|peer| peer.locality.unwrap().zone).collect();
            assert_eq!(zones, [0, 0, 1, 1]);
            context.sleep(Duration::from_secs(60)).await;
            Ok(())
        });
        test.chaos(Chaos::none().attrition(attrition.clone()).for_secs(60));
    });
    let crashes = report.acted(FaultFamily::Crash);
    assert!(crashes >= 2 && crashes.is_multiple_of(2), "{crashes}");
}

#[test]
fn servers_are_killed_by_plan_and_know_how_they_went_down() {
    let report = check(1, |test| {
        let servers = test.node("process", 2, |context| {
            context
                .state()
                .publish(format!("{} boot {}", context.name(), context.boot()), context.last_down());
            idle(context)
        });
        let _servers = servers.tag("role", &["a", "b"]);
        test.inject("plan", |context| async move {
            let second = Duration::from_secs(1);
            context.sleep(second).await;
            context.reboot("process-0", Down::Crash, second).await;
            context.reboot("process-1", Down::Graceful, second).await;
            assert_eq!(context.tagged("role", "b").collect::<Vec<_>>(), ["process-1"]);
            context.sleep(second).await;
            context.kill("process-1", Down::CrashAndWipe).await;
            assert_eq!(context.dead_count(), 1);
            context.boot("process-1");
            let isolated = context.isolate("process-0");
            assert_eq!(side(&context), set(["process-0"]));
            context.heal(isolated);
            assert_eq!(side(&context), set([]));
            context.pause("process-0");
            context.sleep(second).await;
            context.resume("process-0");
            Ok(())
        });
        test.client("user", |context| async move {
            context.sleep(Duration::from_secs(10)).await;
            let how = |key: &str| context.state().get::<Option<Down>>(key);
            assert_eq!(how("process-0 boot 0"), Some(None));
            assert_eq!(how("process-0 boot 1"), Some(Some(Down::Crash)));
            assert_eq!(how("process-1 boot 1"), Some(Some(Down::Graceful)));
            assert_eq!(how("process-1 boot 2"), Some(Some(Down::CrashAndWipe)));
            Ok(())
        });
    });
    assert_eq!([FaultFamily::Crash, FaultFamily::GracefulReboot].map(|it| report.acted(it)), [1, 1]);
}

#[test]
fn an_injector_partitions_members_by_tag_and_by_locality() {
    check(1, |test| {
        let _servers = test.node("server", 4, idle).tag("rack", &["a", "b"]);
        test.client("user", |context| async move {
            context.sleep(Duration::from_secs(1)).await;
            Ok(())
        });
        test.inject("parts", |context| async move {
            let partition = context.part(context.tagged("rack", "b"));
            assert_eq!(side(&context), set(["server-1", "server-3"]));
            context.heal(partition);
            assert_eq!(side(&context), set([]));
            assert_eq!(context.located(|_| true).count(), 0);
            Ok(())
        });
        test.chaos(Chaos::none().for_secs(1));
    });
}

/// Runs four servers, every other one tagged with an old disk. Returns the servers that were rebooted in any run.
fn rebooted(scope: AttritionScope, tag: Option<(&str, &str)>) -> BTreeSet<String> {
    let tag = tag.map(|(key, value)| (key.to_owned(), value.to_owned()));
    let attrition = Attrition { every: 500 * MS..1_000 * MS, scope, tag, ..Attrition::default() };
    let rebooted = std::sync::Arc::new(std::sync::Mutex::new(BTreeSet::new()));
    check(4, |test| {
        let noted = std::sync::Arc::clone(&rebooted);
        let servers = test.node("server", 4, move |context| {
            if context.boot() > 0 {
                noted.lock().unwrap().insert(context.name().to_owned());
            }
            idle(context)
        });
        let _servers = servers.tag("disk", &["old", "new"]);
        test.client("user", |context| async move {
            context.sleep(Duration::from_secs(20)).await;
            Ok(())
        });
        test.chaos(Chaos::none().attrition(attrition.clone()).for_secs(20));
    });
    rebooted.lock().unwrap().clone()
}

#[test]
fn attrition_by_tag_leaves_others_alone() {
    let each = AttritionScope::PerProcess;
    assert_eq!(rebooted(each, Some(("disk", "old"))), set(["server-0", "server-2"]));
    assert_eq!(rebooted(each, Some(("disk", "new"))), set(["server-1", "server-3"]));
    assert_eq!(rebooted(each, Some(("disk", "none"))), set([]));
    assert_eq!(rebooted(each, None).len(), 4);
}

/// Wall clocks jump only while faults act.
#[test]
fn no_clock_jumps_once_faults_are_healed() {
    let report = check(10, |test| {
        test.client("user", |context| async move {
            let start = context.time().now();
            let off = |context: &SimContext| {
                let wall = context.time().wall_clock().duration_since(std::time::UNIX_EPOCH);
                wall.unwrap_or_default().as_nanos().wrapping_sub(context.time().now().as_nanos())
            };
            let (mut jumps, mut before, mut late) = (0, off(&context), 0);
            while context.time().now() - start < Duration::from_secs(60) {
                context.sleep(100 * MS).await;
                if off(&context) != before {
                    before = off(&context);
                    jumps += 1;
                    late += u32::from(context.time().now() > Duration::from_millis(10_150));
                }
            }
            assert!(jumps > 3, "{jumps}");
            assert_eq!(late, 0, "of {jumps}");
            Ok(())
        });
        let clocks = ClockConfiguration {
            steps_per_second: 2.0,
            step_max: Duration::from_secs(1),
            ..ClockConfiguration::default()
        };
        test.chaos(Chaos::none().clocks(clocks).for_secs(10));
    });
    assert!(report.acted(FaultFamily::ClockStep) > 30);
}
