//! Turns `x-samestep.faults` into the chaos of a test.

use samestep_sim::command::{Effect, Role};
use samestep_sim::{Attrition, Chaos};

use crate::file::{Faults, Preset};
use crate::plan::Plan;

/// The tag of the servers that are not spared, if any is.
pub(super) const TAG: (&str, &str) = ("faults", "on");

pub(super) fn chaos(plan: &Plan) -> Chaos {
    let faults = &plan.settings.faults;
    let mut chaos = match faults.preset {
        Preset::Datacenter => Chaos::datacenter(),
        Preset::Swarm => Chaos::swarm(),
        Preset::None => Chaos::none(),
    };
    let unspared = Attrition::default().tag(Some((TAG.0.to_owned(), TAG.1.to_owned())));
    let has_wrong_clock = faults.requested.contains(&Effect::WrongClock);
    match faults.preset {
        _ if faults.spare.is_empty() => {}
        // The attrition then only selects the servers whose clock can be wrong.
        Preset::None if has_wrong_clock => chaos = chaos.attrition(unspared.crash(0).graceful(0).pause(0)),
        Preset::None => {}
        Preset::Datacenter | Preset::Swarm => chaos = chaos.attrition(unspared),
    }
    if has_wrong_clock {
        chaos = chaos.with_wrong_clock();
    }
    if faults.requested.contains(&Effect::SlowDns) {
        chaos = chaos.with_slow_dns();
    }
    let left_out = faults.without.iter().flat_map(|kind| kind.families);
    left_out
        .fold(chaos, |chaos, family| chaos.without(*family))
        .for_duration(plan.duration())
        .without_first_start_crashes()
}

/// The faults that the file rules out, for the result of a search.
pub(super) fn untried(plan: &Plan) -> Vec<(String, String)> {
    let Faults { preset, spare, without, power_cuts, .. } = &plan.settings.faults;
    let mut untried = Vec::new();
    let mut add = |key: &str, text: String| untried.push((key.to_owned(), text));
    for name in &plan.pinned {
        add(
            &format!("pinned {name}"),
            format!("other values of {name}, which the environment sets (`vary`)"),
        );
    }
    if plan.movable().is_some_and(|names| names.is_empty()) {
        add(
            "new_address",
            "`new_address`, because each server has an `ipv4_address` or is spared".to_owned(),
        );
    }
    if let Some(text) = unpaused_holders(plan) {
        add("holders", text);
    }
    if *preset == Preset::None {
        let other = if plan.has_requested_faults() { "other " } else { "" };
        add("none", format!("any {other}fault (`faults` is `none`)"));
        return untried;
    }
    if !spare.is_empty() {
        let names = spare.join(", ");
        add(&format!("spare {names}"), format!("crashes, restarts and pauses of {names} (`faults.spare`)"));
    }
    if !without.is_empty() {
        let names = without.iter().map(|kind| kind.name).collect::<Vec<_>>().join(", ");
        add(&format!("without {names}"), format!("faults of the kinds {names} (`faults.without`)"));
    }
    if let Some(count) = power_cuts {
        let text = match count {
            0 => "power cuts, so no unsynced data was lost (`faults.power_cuts`)".to_owned(),
            _ => format!("runs with more power cuts than {count} (`faults.power_cuts`)"),
        };
        add(&format!("power_cuts {count}"), text);
    }
    if !plan.templates.is_empty() && !plan.settings.crash_templates {
        add("crash_templates", "the loss of files that test commands write (`crash_templates`)".to_owned());
    }
    untried
}

/// A missing fence shows when the holder of a lease is paused, and clients never are.
fn unpaused_holders(plan: &Plan) -> Option<String> {
    let (_, checkers) = plan.settings.checker.as_ref()?;
    let clients = plan.containers.iter().filter(|it| matches!(it.role, Role::Client | Role::TemplateHost));
    let names: Vec<&str> = clients.map(|it| it.name.as_str()).collect();
    (checkers.has_leases() && !names.is_empty()).then(|| {
        format!(
            "pauses of clients ({}), so a lease without fencing can pass; run its holders as servers",
            names.join(", ")
        )
    })
}
