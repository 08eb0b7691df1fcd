//! Judges the progress under a lasting condition. It knows only servers, and the times at which calls succeed.
//!
//! Many systems rightly stop without a server, so starved calls alone prove nothing. A *control* takes the condition back
//! in one way after the other, and only a cure is a verdict. An ordinary run is too short for more than a suspicion.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

use super::condition::Trouble;
use super::{Begun, Lasting};
use crate::failure::Failure;
use crate::failure::record::Record;
use crate::kernel::fault_log::incident::Happened;
use crate::kernel::progress::duties::Duty;
use crate::scenario::faults::driver::Driver;

/// A control.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cure {
    Speed,
    /// Lookups are fast again.
    FastDns,
    /// The faulty servers' processes are killed and their links healed, so that their sockets close.
    Kill,
    /// The killed servers boot again. Only a test that declares that it survives their death has this control.
    Return,
}

/// A duty at one moment.
#[derive(Clone, Debug)]
struct Seen {
    name: String,
    /// The name without its server.
    kind: String,
    has_server: bool,
    duty: Duty,
}

impl Lasting {
    pub(super) async fn judge(&self, driver: &Driver, begun: &Begun) -> Option<()> {
        let (began_at, is_long) = (driver.now()?, self.condition.is_long);
        // The clients may already be in their last calls when the faults end.
        let end = driver.duration - self.usual_time / 32;
        let (control_at, patience) = if is_long {
            (driver.duration - CONTROL_TIME, STARVED_TIME)
        } else {
            let time = driver.duration.checked_sub(began_at)? / 7 * 4;
            (began_at + time, time / 3 * 2)
        };
        driver.sleep_until(control_at - patience).await?;
        let before = duties(driver, begun)?;
        // The replay of a long run waits in the same steps, so that it has the same events.
        while is_long && driver.now()? + REFUTATION_POLL_TIME < control_at {
            driver.sleep_until(driver.now()? + REFUTATION_POLL_TIME).await?;
            let now = duties(driver, begun)?;
            if now.iter().all(|it| successes(it, &before) > 0)
                && driver.with_state(|core| core.kernel.progress.duties.until_refuted)?
            {
                record(driver, begun, &now, &[])?;
                return driver.with_state(|core| core.kernel.progress.duties.is_refuted = true);
            }
        }
        driver.sleep_until(control_at).await?;
        let (mut starved, mut others): (Vec<_>, Vec<_>) =
            duties(driver, begun)?.into_iter().partition(|it| successes(it, &before) == 0);
        record(driver, begun, &others, &starved)?;
        let count = if is_long { STEADY_COUNT } else { 1 };
        others.retain(|it| successes(it, &before) >= count);
        // The last one names the failure, so it should not depend on a server.
        starved.sort_by_key(|it| !it.has_server);
        let is_declared = begun.faulty.first().is_some_and(|it| driver.cluster.survives(*it) > 0);
        let cures: &[Cure] = match begun.faulty[..] {
            _ if starved.is_empty() => &[],
            [] if self.condition.trouble == Trouble::SlowDns => &[Cure::FastDns],
            // A system that stops as a whole may be tuned for a fast network.
            [] if others.is_empty() => &[],
            [] => &[Cure::Speed],
            _ if is_declared && is_long => &[Cure::Kill, Cure::Return],
            _ => &[Cure::Kill],
        };
        let (details, time) =
            (self.details(driver)?, (end - control_at) / cures.len().max(1).try_into().ok()?);
        for cure in cures {
            let cured_at = driver.now()?;
            take_back(driver, begun, *cure)?;
            let Some((resumed, resumed_at)) =
                next_cured(driver, begun, *cure, &starved, count, cured_at + time).await
            else {
                continue;
            };
            if !is_long {
                return suspect(driver, format!("{:?} starves {}", resumed.kind, cure.condition(self)));
            }
            let [began_at, control_at, cured_at] =
                [began_at, control_at, cured_at].map(|it| it + driver.began_at);
            let (name, text) = (&resumed.name, &begun.text);
            let mut message = format!("{name:?} starves {}", cure.condition(self));
            let _ = write!(message, "\n    {:>8}  from here on, {text}", seconds(began_at));
            let _ = write!(message, "\n    {:>8}  the last success of {name:?}", seconds(resumed.duty.last));
            let gap = seconds(control_at - resumed.duty.last);
            let _ = write!(message, "\n    {:>8}  none for {gap}", seconds(control_at));
            if let Some(other) = others.iter().max_by_key(|it| (!it.has_server, successes(it, &before))) {
                let _ = write!(message, ", although {:?} went on", other.name);
            }
            let (action, after) = (cure.action(driver, begun), seconds(resumed_at - cured_at));
            let _ = write!(
                message,
                "\n    {:>8}  {action}, and {name:?} works again after {after}",
                seconds(cured_at)
            );
            let failure = Failure::Check { name: CHECK.to_owned(), message: message + &details };
            let cause = Some(format!("{CHECK} {} {cure:?}", resumed.kind));
            return driver.with_state(|core| core.record_failure(Record { cause, ..failure.into() }));
        }
        // A server that has left its cluster also stops its own calls, which no control cures.
        if let Some(first) = starved.last().filter(|it| is_declared && !it.has_server) {
            return suspect(driver, format!("{:?} starves {}", first.kind, Cure::Return.condition(self)));
        }
        driver.sleep_until(end).await?;
        let mut later = duties(driver, begun).filter(|_| cures.is_empty())?;
        later.retain(|it| starved.iter().all(|other| other.name != it.name));
        record(driver, begun, &later, &[])
    }

    /// The state of the starved system.
    fn details(&self, driver: &Driver) -> Option<String> {
        let world = driver.cluster.world().filter(|_| !driver.cluster.is_healed())?;
        let is_shown = self.shows_tasks && self.condition.is_long;
        Some(if is_shown {
            format!("\n    these tasks were there in the outage:\n{}", world.task_dump())
        } else {
            String::new()
        })
    }
}

impl Cure {
    /// Entries of `x-samestep.known` match these words, so they name no server.
    fn condition(self, lasting: &Lasting) -> String {
        let trouble = lasting.condition.trouble.words();
        match self {
            Self::Speed => format!("with {trouble}, while other calls go on"),
            Self::FastDns => format!("with {trouble}, although each lookup succeeds"),
            Self::Kill => format!("beside {trouble}, and works once that server is killed"),
            Self::Return => {
                "beside a dead server, although the test declares that it survives one".to_owned()
            }
        }
    }

    fn action(self, driver: &Driver, begun: &Begun) -> String {
        let names: Vec<&str> = begun.faulty.iter().map(|it| driver.cluster.peer(*it).name.as_str()).collect();
        match self {
            Self::Speed => "the servers are fast again".to_owned(),
            Self::FastDns => "lookups are fast again".to_owned(),
            Self::Kill => format!("the control kills {} and closes its sockets", names.join(" and ")),
            Self::Return => format!("the control boots {} again", names.join(" and ")),
        }
    }
}

/// A control is no fault: a run of a fixed program has none, and must still count as a similar one.
fn take_back(driver: &Driver, begun: &Begun, cure: Cure) -> Option<()> {
    let (cluster, text) = (&driver.cluster, cure.action(driver, begun));
    driver.with_state(|core| core.kernel.incident(None, || Happened::Operated(text)))?;
    for index in begun.faulty.iter().filter(|_| cure == Cure::Kill) {
        cluster.end_process(*index, None);
        driver.with_state(|core| core.network.end_silence(&mut core.kernel, cluster.node(*index)))?;
    }
    driver.with_state(|core| {
        core.network.end_slow_down();
        core.network.dns_outage = None;
        core.network.heal_all(&mut core.kernel);
        core.disks.end_delays(core.kernel.now);
    })?;
    begun.faulty.iter().filter(|_| cure == Cure::Return).for_each(|index| cluster.bring_up(*index));
    Some(())
}

/// Waits until a `starved` duty has had `count` successes. Returns it, and about the time of its first one.
async fn next_cured<'a>(
    driver: &Driver,
    begun: &Begun,
    cure: Cure,
    starved: &'a [Seen],
    count: u64,
    until: Duration,
) -> Option<(&'a Seen, Duration)> {
    let (before, mut resumed, mut cured) = (duties(driver, begun)?, BTreeMap::new(), None);
    while driver.now()? < until && cured.is_none_or(|index| index + 1 < starved.len()) {
        driver.sleep_until(until.min(driver.now()? + POLL_TIME)).await?;
        // A server that was about to restart would be the cure, and not its death.
        (cure != Cure::Kill || !begun.faulty.iter().any(|it| driver.cluster.is_up(*it))).then_some(())?;
        for now in duties(driver, begun)?.iter().filter(|it| successes(it, &before) > 0) {
            // A duty that has resumed under an earlier control is not cured by this one.
            let is_same =
                |it: &Seen| it.name == now.name && successes(now, &before) == now.duty.count - it.duty.count;
            let Some(index) = starved.iter().position(is_same) else { continue };
            resumed.entry(index).or_insert(now.duty.last);
            cured = cured.max((successes(now, &before) >= count).then_some(index));
        }
    }
    cured.map(|index| (&starved[index], resumed[&index]))
}

/// The duties that are judged. One that names a server counts only if that server is healthy, and if another server has
/// the same duty. Otherwise it belongs to a role, which can move.
fn duties(driver: &Driver, begun: &Begun) -> Option<Vec<Seen>> {
    let cluster = &driver.cluster;
    let all = driver.with_state(|core| core.kernel.progress.duties.all.clone())?;
    let seen = |(name, duty): (String, Duty)| {
        let server = name.split(' ').find_map(|word| cluster.server_named(word));
        let words =
            name.split(' ').map(|it| if cluster.server_named(it).is_some() { "a server" } else { it });
        let kind = words.collect::<Vec<_>>().join(" ");
        (Seen { name, kind, has_server: server.is_some(), duty }, server)
    };
    let all: Vec<_> = all.into_iter().map(seen).collect();
    let is_judged = |(seen, server): &&(Seen, Option<usize>)| {
        let is_shared = || all.iter().filter(|(other, _)| other.kind == seen.kind).count() > 1;
        server.is_none_or(|server| !begun.faulty.contains(&server) && is_shared())
    };
    Some(all.iter().filter(is_judged).map(|(seen, _)| seen.clone()).collect())
}

/// The number of successes of a duty since an `earlier` moment.
fn successes(now: &Seen, earlier: &[Seen]) -> u64 {
    now.duty.count - earlier.iter().find(|it| it.name == now.name).map_or(0, |it| it.duty.count)
}

fn record(driver: &Driver, begun: &Begun, working: &[Seen], starved: &[Seen]) -> Option<()> {
    driver.with_state(|core| {
        let judgement = &mut core.kernel.progress.duties.judgement;
        judgement.is_complete = true;
        for Seen { kind, duty, .. } in working {
            let gap = judgement.gaps.entry(kind.clone()).or_default();
            *gap = duty.gap.max(*gap);
        }
        let outage = |it: &Seen| format!("{:?} stops while {}", it.name, begun.text);
        judgement.outages.extend(starved.iter().rfind(|it| !it.has_server).map(outage));
    })
}

fn suspect(driver: &Driver, suspicion: String) -> Option<()> {
    driver.with_state(|core| core.kernel.progress.duties.judgement.suspicion = Some(suspicion))
}

fn seconds(time: Duration) -> String {
    format!("{:.1}s", time.as_secs_f64())
}

/// The name of the failure.
pub(crate) const CHECK: &str = "availability";
/// The end of a long run, which its controls share.
const CONTROL_TIME: Duration = Duration::from_secs(30);
/// The time before that in which a starved duty has no success.
const STARVED_TIME: Duration = Duration::from_secs(80);
/// Fewer successes can be those of a client's last calls.
const STEADY_COUNT: u64 = 3;
const POLL_TIME: Duration = Duration::from_millis(100);
const REFUTATION_POLL_TIME: Duration = Duration::from_secs(1);
