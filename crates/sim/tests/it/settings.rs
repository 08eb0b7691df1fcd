//! A library varies its own settings.

use std::collections::BTreeSet;
use std::sync::Mutex;

use samestep_provider_traits::Providers;
use samestep_sim::{Chaos, Check, CheckReport, SimContext};

fn setting(context: &SimContext) -> u64 {
    context.providers().setting("batch", 1_000, 1..9)
}

fn search(
    chaos: Option<&Chaos>,
    check: impl Fn([u64; 2]) -> bool + Send + Sync + Clone + 'static,
) -> CheckReport {
    let search = Check::new().check_every(0).without_regressions().ignore_environment();
    search.allow_inconclusive().report(|test| {
        let (state, check) = (test.state(), check.clone());
        let _server = test.node("server", 1, |context| async move {
            context.state().publish("first", setting(&context));
            Ok(())
        });
        test.client("client", |context| async move {
            context.sleep(std::time::Duration::from_secs(2)).await;
            Ok(())
        });
        // Faults are healed by now.
        test.finally("same", |context| async move {
            let values = [state.get("first").unwrap_or(0), setting(&context)];
            check(values).then_some(()).ok_or("wrong value".into())
        });
        if let Some(chaos) = chaos {
            test.chaos(chaos.clone());
        }
    })
}

#[test]
fn some_runs_draw_a_value_and_all_nodes_keep_it() {
    static SEEN: Mutex<BTreeSet<u64>> = Mutex::new(BTreeSet::new());
    let report = search(Some(&Chaos::none().for_secs(1)), |[first, last]| {
        SEEN.lock().unwrap().insert(first);
        first == last && (first == 1_000 || (1..9).contains(&first))
    });
    assert!(report.is_ok(), "{}", report.text());
    let seen = SEEN.lock().unwrap();
    assert!(seen.contains(&1_000) && seen.len() > 3, "{seen:?}");
}

#[test]
fn a_failure_names_the_value_and_a_test_without_chaos_has_the_default() {
    let is_default = |values| values == [1_000; 2];
    let report = search(Some(&Chaos::none().for_secs(1)), is_default);
    assert!(report.text().contains("the setting \"batch\" is 1\n"), "{}", report.text());
    assert!(search(None, is_default).is_ok());
}
