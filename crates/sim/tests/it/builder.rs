//! The builder: the names, defaults and rules of moonpool-sim 0.2.

use std::error::Error;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use samestep_provider_traits::workload::{Role, Workload, WorkloadContext, WorkloadResult};
use samestep_provider_traits::{
    NetworkProvider, Providers, TaskProvider, TcpListener, TcpStream, TimeProvider,
};
use samestep_sim::{
    FaultFamily, InvariantCheck, IterationControl, NetworkConfiguration, SimContext, SimulationBuilder,
    WorkloadTopology, buggify, panic_on_assertion_violations, sometimes_assert,
};

fn quiet() -> SimulationBuilder {
    SimulationBuilder::new().network(NetworkConfiguration::without_faults()).ignore_environment()
}

const TWO_AND_ONE: WorkloadTopology = WorkloadTopology::ClientServer { clients: 2, servers: 1 };

#[test]
fn each_member_of_the_topology_runs_the_workload() {
    let report = quiet().topology(TWO_AND_ONE).run(|ctx: SimContext| async move {
        let (servers, clients) = (ctx.servers().count(), ctx.clients().count());
        assert_eq!((servers, clients, ctx.peers().count()), (1, 2, 2));
        assert_eq!(ctx.get_peer_by_name("server-0").map(|peer| peer.role), Some(Role::Server));
        assert_eq!(ctx.get_peers_with_prefix("client-").count(), 2);
        ctx.state().publish(ctx.name(), true);
        ctx.sleep(Duration::from_millis(1)).await;
        assert!(ctx.state().contains("client-0") && ctx.state().contains("server-0"));
    });
    assert_eq!((report.iterations, report.successful_runs, report.failed_runs), (1, 1, 0));
    assert!(report.metrics.simulated_time >= Duration::from_millis(1) && report.metrics.events_processed > 5);
    assert!((report.success_rate() - 100.0).abs() < 1e-9);
}

#[test]
fn the_first_client_to_finish_shuts_down_the_others() {
    let report = quiet().topology(TWO_AND_ONE).run(|ctx: SimContext| async move {
        if ctx.name() == "client-0" {
            ctx.sleep(Duration::from_secs(1)).await;
        } else {
            ctx.shutdown().requested().await;
        }
    });
    let simulated = report.average_simulated_time();
    assert!((Duration::from_secs(1)..Duration::from_secs(2)).contains(&simulated), "{simulated:?}");
}

/// Of 2,000 attempts with the default faults, half fail, and half of those never complete.
#[test]
fn by_default_half_of_all_connects_fail() {
    let report = SimulationBuilder::new()
        .ignore_environment()
        .run_count(IterationControl::FixedCount(40))
        .topology(WorkloadTopology::ClientServer { clients: 1, servers: 1 })
        .run(|ctx: SimContext| async move {
            if ctx.me().role == Role::Server {
                let listener = ctx.listen(80).await?;
                loop {
                    drop(listener.accept().await?);
                }
            }
            ctx.sleep(Duration::from_millis(10)).await;
            for _ in 0..50 {
                let connecting = ctx.connect("server-0:80");
                let _outcome = ctx.time().timeout(Duration::from_secs(1), connecting).await;
            }
            Ok::<(), Box<dyn Error>>(())
        });
    let refused = report.faults.get(&FaultFamily::ConnectRefused).copied().unwrap_or(0);
    let hung = report.faults.get(&FaultFamily::ConnectHang).copied().unwrap_or(0);
    // The binomial distribution of 2,000 at 1/4 has a standard deviation of 19. The bounds allow six.
    assert!((380..=620).contains(&refused), "{refused}");
    assert!((380..=620).contains(&hung), "{hung}");
    assert!(report.faults.contains_key(&FaultFamily::BuggifiedDelay), "{:?}", report.faults);
}

#[test]
fn run_panics_on_failure_and_run_report_does_not() {
    let workload = |ctx: SimContext| async move {
        ctx.sleep(Duration::from_millis(1)).await;
        Err::<(), _>("no answer")
    };
    let report = quiet().run_count(IterationControl::FixedCount(2)).run_report(workload);
    assert_eq!((report.failed_runs, report.seeds_failing.len(), report.replays.len()), (2, 2, 2));
    assert!(report.individual_metrics[0].as_ref().unwrap_err().contains("client-0: no answer"), "{report}");
    let loud = std::panic::catch_unwind(|| quiet().run(workload)).unwrap_err();
    let text = loud.downcast_ref::<String>().unwrap();
    assert!(text.contains("no answer") && text.contains("SIM_REPLAY="), "{text}");
}

#[test]
fn seeds_are_those_that_were_set() {
    let seeds = |builder: SimulationBuilder| builder.run(|_| async {}).seeds_used;
    assert_eq!(seeds(quiet().set_seed(7).run_count(IterationControl::FixedCount(1))), [7]);
    let three = seeds(quiet().set_seed(3).run_count(IterationControl::FixedCount(3)));
    assert_eq!((three.len(), three[0]), (3, 3));
    assert_eq!(
        seeds(quiet().run_count(IterationControl::FixedCount(3))),
        seeds(quiet().run_count(IterationControl::FixedCount(3)))
    );
    let in_no_time = seeds(quiet().jobs(1).run_count(IterationControl::TimeLimit(Duration::ZERO)));
    assert_eq!(in_no_time.len(), 1);
}

mod coin {
    use super::sometimes_assert;

    pub(super) fn toss() {
        let side = samestep_sim::sim_random_range(0..8_u64);
        sometimes_assert!(lands_on_seven, side == 7, "one in eight");
    }
}

#[test]
fn runs_continue_until_all_sometimes_checks_have_passed() {
    let until = |control| quiet().jobs(1).run_count(control).run(|_| async { coin::toss() });
    let report = until(IterationControl::UntilAllSometimesReached(1000));
    assert!((1..200).contains(&report.iterations), "{}", report.iterations);
    assert_eq!(report.assertion_results["lands_on_seven"].successes, 1);
    let capped = quiet().jobs(1).run_count(IterationControl::UntilAllSometimesReached(5)).run(|_| async {});
    assert_eq!(capped.iterations, 5);
    let stable = until(IterationControl::UntilCoverageStable { plateau_seeds: 30, max_iterations: 500 });
    assert!((30..500).contains(&stable.iterations), "{}", stable.iterations);
}

#[test]
fn json_invariants_are_checked_and_violations_panic_on_request() {
    let check: InvariantCheck = Box::new(|states, _| {
        let leaders = states.values().filter(|state| **state == serde_json::json!("leader")).count();
        assert!(leaders < 2, "{leaders} leaders");
    });
    let report =
        quiet().topology(TWO_AND_ONE).with_invariants(vec![check]).run_report(|ctx: SimContext| async move {
            ctx.state().register_state(ctx.name(), serde_json::json!("leader"));
            ctx.sleep(Duration::from_millis(1)).await;
        });
    assert_eq!(report.failed_runs, 1);
    assert!(report.individual_metrics[0].as_ref().unwrap_err().contains("leaders"), "{report}");

    let report = quiet().run_report(|_| async {
        samestep_sim::always_assert!(seven_is_even, 7 % 2 == 0, "it is not");
    });
    assert_eq!(report.failed_runs, 1);
    assert!(std::panic::catch_unwind(|| panic_on_assertion_violations(&report)).is_err());
}

#[test]
fn buggify_sites_are_active_in_a_quarter_of_runs_and_listed() {
    let report = quiet().run_count(IterationControl::FixedCount(400)).run(|_| async {
        for _ in 0..20 {
            let _ = buggify!("slow path");
        }
    });
    let site = report.buggify_sites.iter().find(|site| site.site.name() == "slow path").unwrap();
    assert_eq!(site.calls, 8_000);
    // The standard deviation is sqrt(400 * 3/16) = 8.7. The bounds allow six.
    assert!((48..=152).contains(&site.active_runs), "{site}");
    assert!(site.to_string().contains("builder.rs:"), "{site}");
    let off = quiet().buggify(0.0, 0.0).run(|_| async { assert!(!buggify!("never")) });
    assert_eq!(off.failed_runs, 0);
}

struct Greeter;

impl<P: Providers> Workload<P> for Greeter {
    async fn run(&mut self, context: &WorkloadContext<P>) -> WorkloadResult {
        let listener = context.providers().network().bind(context.me().address()).await?;
        let (stream, _) = listener.accept().await?;
        stream.write_all("hello").await.0?;
        Ok(())
    }
}

static CHECKED: AtomicU32 = AtomicU32::new(0);

struct Caller;

impl<P: Providers> Workload<P> for Caller {
    async fn setup(&mut self, context: &WorkloadContext<P>) -> WorkloadResult {
        context.providers().task().yield_now().await;
        Ok(())
    }

    async fn run(&mut self, context: &WorkloadContext<P>) -> WorkloadResult {
        context.providers().time().sleep(Duration::from_millis(100)).await;
        let server = context.topology().servers().next().unwrap();
        let stream = context.providers().network().connect(server.address()).await?;
        let (outcome, greeting) = stream.read_exact(vec![0; 5]).await;
        outcome?;
        assert_eq!(greeting, b"hello");
        Ok(())
    }

    async fn check(&mut self, _: &WorkloadContext<P>) -> WorkloadResult {
        CHECKED.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }
}

/// The workloads are those of the example in tokio-providers, word for word.
#[test]
fn a_workload_that_runs_on_real_sockets_runs_here() {
    let report = quiet().jobs(1).workloads().servers(1, |_number| Greeter).clients(1, |_number| Caller).run();
    assert_eq!(report.successful_runs, 1);
    assert_eq!(CHECKED.load(Ordering::Relaxed), 1);
}

struct Visitor;

impl<P: Providers> Workload<P> for Visitor {
    async fn run(&mut self, context: &WorkloadContext<P>) -> WorkloadResult {
        context.providers().time().sleep(Duration::from_millis(100)).await;
        let server = context.topology().servers().next().unwrap();
        let stream = context.providers().network().connect(server.address()).await?;
        stream.read_exact(vec![0; 5]).await.0?;
        Ok(())
    }
}

#[test]
fn workloads_have_their_own_addresses_beside_other_members() {
    let builder = quiet().jobs(1).register_workload("user", |ctx: SimContext| async move {
        ctx.sleep(Duration::from_millis(1)).await;
    });
    let report = builder.workloads().servers(1, |_number| Greeter).clients(1, |_number| Visitor).run();
    assert_eq!(report.successful_runs, 1);
}
